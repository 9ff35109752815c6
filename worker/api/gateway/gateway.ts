/** Proxies POSTs of etcd's JSON gateway (`/v3/...`) to a member and streams the responses back. */
import { strictText, utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { WAITING_CALLS } from "../../../shared/peer/gateway/heartbeat.ts";
import { actsAsEdgeUser, forwardedHeaders, isMonitored } from "./forwarded-headers.ts";
import { configForMember } from "./one-member.ts";
import { Gate } from "../../auth/gate.ts";
import { authorizeGateway } from "../../auth/gateway-guard.ts";
import type { Exchange } from "../exchange.ts";
import { LIMIT_ADVICE, readBody } from "../../http/body.ts";
import { IDEMPOTENCY_KEY, refuseIdempotencyKey } from "../../http/idempotency-key.ts";
import { HttpError } from "../../http/problem.ts";
import { checkGatewayConditions } from "../../http/route-input.ts";
import { passOn, requestPeer } from "../../upstream/peer-request.ts";
import { keyedWriteAt } from "./keyed-writes.ts";
import { listsEdge, withEdgeUrl } from "./member-list.ts";
import { MEMBER_LIST_PATH, STREAMS, gatewayPath } from "./paths.ts";
import { StreamMonitor } from "./stream-monitor.ts";
import { pipeStream } from "./stream-pipe.ts";

/** Idempotent calls, which the edge may retry at another member. */
const READS =
  /^\/v3\/(kv\/range|watch|lease\/(keepalive|timetolive|leases)|kv\/lease\/(timetolive|leases)|cluster\/member\/list|maintenance\/status|quorate\/(activity|space)|auth\/(status|authenticate))$/;

/** Calls that read the whole store: the edge sets no deadline for them. */
const LONG_CALLS =
  /^\/v3\/(maintenance\/(snapshot|hash|hashkv|defragment)|quorate\/(space|salvage))$/;

/**
 * A compressor buffers its input, so an event would wait for later ones. An explicit encoding and
 * `no-transform` keep local workerd and caches from compressing.
 */
const UNTRANSFORMED = { "content-encoding": "identity", "cache-control": "no-store, no-transform" };

export async function proxyGateway(exchange: Exchange): Promise<Response> {
  // The request's own gate closes with the handler, and a stream outlasts that.
  const gate = new Gate(exchange.config, exchange.grant, exchange.upstream.origin.arrival);
  try {
    return await forward(exchange, gate);
  } catch (error) {
    gate.close();
    throw error;
  }
}

async function forward(exchange: Exchange, gate: Gate): Promise<Response> {
  const { request } = exchange;
  if (request.method !== "POST") {
    throw new HttpError(405, "the gateway accepts only POST with a JSON body", { allow: "POST" });
  }
  const pathname = gatewayPath(request);
  const { jsonBytesMax, itemLimit } = exchange.config.settings;
  const received = await readBody(request, jsonBytesMax, LIMIT_ADVICE);
  checkGatewayConditions(request, pathname);
  const write = !READS.test(pathname);
  if (write && request.headers.has(IDEMPOTENCY_KEY)) {
    // The link acts as the edge's user, whose permissions another of etcd's users must not get.
    const keyedWrite = actsAsEdgeUser(exchange) ? keyedWriteAt(pathname) : undefined;
    if (keyedWrite !== undefined) return keyedWrite(exchange, jsonText(received));
    refuseIdempotencyKey(request);
  }
  const grant = gate.validGrant();
  // A restricted caller's body is authorized and serialized again.
  const body = grant.admin
    ? received
    : utf8(authorizeGateway(gate, pathname, jsonText(received), itemLimit));
  const contentType = request.headers.get("content-type") ?? "application/json";
  const headers = { ...forwardedHeaders(exchange, pathname), "content-type": contentType };
  const config = await configForMember(exchange);
  // A wait has no deadline on a serverless store, whose voters notice a client that gives up. A Node
  // member wouldn't notice it behind the edge, and would give it the lock.
  const isWaiting = WAITING_CALLS.test(pathname) && config.voters !== undefined;
  const isLong = isWaiting || LONG_CALLS.test(pathname);
  // Unless the request names a member, it uses its tenant's share of the relays.
  const { members } = config === exchange.config ? exchange.upstream.route : config;
  const route = { ...config, members };
  const { response, member } = await requestPeer(route, {
    path: pathname,
    headers,
    body,
    write,
    ...(isLong && { until: request.signal }),
  });
  if (pathname === MEMBER_LIST_PATH && response.ok && listsEdge(exchange)) {
    return passOn(response, withEdgeUrl(await response.text(), exchange));
  }
  const isUnary = !STREAMS.test(pathname);
  if (isUnary && !isWaiting) return passOn(response);
  const needsPipe = isMonitored(pathname, config) || grant.expiresAt !== Number.POSITIVE_INFINITY;
  if (!needsPipe || !response.ok || response.body === null) {
    gate.close();
    return untransformed(passOn(response));
  }
  const monitor = new StreamMonitor(members, member);
  const stream = pipeStream(response.body, { grant, monitor, isUnary, ended: () => gate.close() });
  return untransformed(passOn(response, stream));
}

function untransformed(response: Response): Response {
  for (const [name, value] of Object.entries(UNTRANSFORMED)) response.headers.set(name, value);
  return response;
}

function jsonText(body: Bytes): string {
  const text = strictText(body);
  if (text === undefined) throw new HttpError(400, "the body is no UTF-8");
  return text;
}
