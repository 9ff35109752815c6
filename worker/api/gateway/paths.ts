/** The paths of etcd's JSON gateway at the edge. */
import { routedPath } from "../../http/base-path.ts";

export const SIGN_IN_PATH = "/v3/auth/authenticate";
export const MEMBER_LIST_PATH = "/v3/cluster/member/list";

/** Calls with a streamed response. */
export const STREAMS =
  /^\/v3\/(watch|lease\/keepalive|maintenance\/snapshot|quorate\/salvage|election\/observe)$/;

/** Returns the request's path, with `/v3` in place of its older name `/v3beta`. */
export function gatewayPath(request: Request): string {
  return routedPath(request).replace(/^\/v3beta\//, "/v3/");
}
