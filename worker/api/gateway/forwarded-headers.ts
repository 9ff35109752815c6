/** The headers of a gateway call that the edge forwards to a member. */
import { encodeBase64 } from "../../../shared/base/base64.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import {
  HEARTBEAT_HEADER,
  QUIET_STREAMS,
  WAITING_CALLS,
} from "../../../shared/peer/gateway/heartbeat.ts";
import { TENANT_HEADER, encodeTenant } from "../../../shared/wire/tenant-header.ts";
import { isOpen, isSecret } from "../../auth/access.ts";
import { originName } from "../../auth/call-origin.ts";
import type { Grant } from "../../auth/grant.ts";
import { networkOf } from "../../auth/sign-in-limit.ts";
import { ADDRESS_HEADER, USER_ONLY_HEADER } from "../../cluster/http-call.ts";
import { HttpError } from "../../http/problem.ts";
import { socketToken } from "../../http/upgrade.ts";
import type { Settings } from "../../settings/settings.ts";
import type { EdgeConfig } from "../../upstream/edge-config.ts";
import type { Exchange } from "../exchange.ts";
import { SIGN_IN_PATH } from "./paths.ts";

const HAS_LEADER = "grpc-metadata-hasleader";
const MONITORED = { [HAS_LEADER]: "true", [HEARTBEAT_HEADER]: "true" };

type Call = Pick<Exchange, "request" | "config" | "grant">;

/** Whether a call of this path may be quiet for long, and so has a `StreamMonitor`. */
export function isMonitored(path: string, { voters }: EdgeConfig): boolean {
  return QUIET_STREAMS.test(path) || (voters !== undefined && WAITING_CALLS.test(path));
}

/** Returns the headers to send to the member, for POST and WebSocket alike. */
export function forwardedHeaders(call: Call, path: string): Record<string, string> {
  const { request, config, grant } = call;
  const { secret } = config.settings;
  // With `--require-secret`, a member tells only a caller with the secret that it has no users.
  const authorization = path === SIGN_IN_PATH ? secret : authorizationOf(call);
  const isUser = grant?.signIn?.kind === "user";
  const traceparent = request.headers.get("traceparent");
  // Calls as the edge's user have no address, so that relays can merge equal reads.
  const isCallersOwn = path === SIGN_IN_PATH || authorization !== edgeUser(config.settings);
  const tenant = grant === undefined || isUser ? "" : originName(grant);
  return {
    ...metadataOf(request, grant),
    ...(tenant !== "" && { [TENANT_HEADER]: encodeTenant(tenant) }),
    ...(isMonitored(path, config) && MONITORED),
    ...(authorization !== undefined && { authorization }),
    ...(isUser && { [USER_ONLY_HEADER]: "true" }),
    ...((isUser || isCallersOwn) && { [ADDRESS_HEADER]: networkOf(request) }),
    ...(traceparent !== null && { traceparent }),
    ...(secret !== undefined && { "x-quorate-secret": secret }),
  };
}

/** Returns what the caller presents where etcd's clients do. */
export function presentedAuthorization(request: Request): string | undefined {
  const inSocket = socketToken(request);
  if (inSocket !== undefined) return `Bearer ${inSocket}`;
  return request.headers.get("authorization") ?? undefined;
}

/** Whether the request has no credentials of one of etcd's users. */
export function actsAsEdgeUser(call: Call): boolean {
  if (call.grant?.signIn !== undefined || call.request.headers.has("grpc-metadata-token"))
    return false;
  return authorizationOf(call) === edgeUser(call.config.settings);
}

/** A caller acts as the edge's user, unless it has the credentials of another of etcd's users. */
function authorizationOf({ request, config, grant }: Call): string | undefined {
  if (grant?.signIn?.kind === "user") return grant.signIn.authorization;
  const presented = presentedAuthorization(request);
  if (presented === undefined || isForEdge(presented, request, config))
    return edgeUser(config.settings);
  if (grant?.admin === true) return presented;
  throw new HttpError(
    403,
    "only an administrator's token may come with an etcd user's: send one token",
  );
}

/** `Authorization` is the edge's, unless the edge needs none or has its own in `x-quorate-secret`. */
function isForEdge(authorization: string, request: Request, config: EdgeConfig): boolean {
  if (isOpen(config)) return false;
  const own = request.headers.get("x-quorate-secret");
  const token = authorization.replace(/^Bearer +/i, "");
  return own === null || token === own || isSecret(token, config.settings);
}

/** The edge's user as Basic credentials (RFC 7617). */
function edgeUser({ credentials }: Settings): string | undefined {
  if (typeof credentials === "string") return undefined;
  const [, user, password] = credentials;
  return `Basic ${encodeBase64(utf8(`${user}:${password}`))}`;
}

/** Returns the gRPC metadata. A restricted caller may not send any that could change its identity. */
function metadataOf(request: Request, grant: Grant | undefined): Record<string, string> {
  const all = [...request.headers].filter(([name]) => name.startsWith("grpc-metadata-"));
  const allowed = grant?.admin === true ? all : all.filter(([name]) => name === HAS_LEADER);
  return Object.fromEntries(allowed);
}
