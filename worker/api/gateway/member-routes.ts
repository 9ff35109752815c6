/** GET /version, /metrics and /quorate/progress: routes of a member that the edge proxies. */
import { rpcError } from "../../../shared/api/errors.ts";
import { ETCD_VERSIONS } from "../../../shared/api/versions.ts";
import { EMPTY } from "../../../shared/base/bytes.ts";
import type { Exchange } from "../exchange.ts";
import { HttpError } from "../../http/problem.ts";
import { sendToPeer } from "../../upstream/peer-request.ts";
import { configForMember } from "./one-member.ts";

/** Who may call a route, once authenticated. */
type Access = "anyone" | "admin";

/** Throws unless the request only reads, and its caller has the access. */
export function checkReader({ request, grant }: Exchange, path: string, access: Access): void {
  if (request.method !== "GET" && request.method !== "HEAD") {
    throw new HttpError(405, `${path} accepts only GET`, { allow: "GET, HEAD" });
  }
  if (access === "admin" && grant?.admin !== true) throw rpcError("permissionDenied");
}

/** Returns the handler of one such route. */
export function memberRoute(path: string, access: Access) {
  const handler = async (exchange: Exchange): Promise<Response> => {
    checkReader(exchange, path, access);
    const config = await configForMember(exchange);
    return sendToPeer(config, { method: "GET", path, headers: {}, body: EMPTY, write: false });
  };
  return { path, handler };
}

const memberVersion = memberRoute("/version", "anyone").handler;

/** etcd's clients ask before they sign in. The edge responds to those itself, so that they wake no store. */
export function serveVersion(exchange: Exchange): Promise<Response> | Response {
  return exchange.grant === undefined ? Response.json(ETCD_VERSIONS) : memberVersion(exchange);
}
