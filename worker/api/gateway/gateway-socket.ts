/**
 * Proxies etcd's JSON gateway over WebSocket (`shared/peer/gateway/socket-exchange.ts` has the
 * protocol). Each client gets its own connection to a member, and all messages but its heartbeats
 * pass on. The edge connects to the member before it accepts the upgrade, so an unreachable
 * cluster is a plain 503, and a client's message is sent only once. When either side closes, so
 * does the other; a watcher then resumes at its revision.
 */
import type { RpcError } from "../../../shared/api/errors.ts";
import { textOf } from "../../../shared/base/bytes.ts";
import { HEARTBEAT } from "../../../shared/peer/gateway/heartbeat.ts";
import { CLOSE_SERVICE_RESTART } from "../../../shared/wire/close-codes.ts";
import { Gate } from "../../auth/gate.ts";
import { authorizeGateway } from "../../auth/gateway-guard.ts";
import { headWithin } from "../../cluster/head-within.ts";
import type { Exchange } from "../exchange.ts";
import { streamError } from "./etcd-errors.ts";
import { forwardedHeaders, isMonitored } from "./forwarded-headers.ts";
import { listsEdge, withEdgeUrl } from "./member-list.ts";
import { MEMBER_LIST_PATH, gatewayPath } from "./paths.ts";
import { StreamMonitor } from "./stream-monitor.ts";
import { LIMIT_ADVICE } from "../../http/body.ts";
import { HttpError } from "../../http/problem.ts";
import { demandSockets, openSocket, upgradedBy } from "../../http/upgrade.ts";
import { configForMember } from "./one-member.ts";
import { pipeSocket } from "./socket-pipe.ts";
import type { Frame } from "./socket-pipe.ts";
import { workerd } from "../../http/workerd.ts";
import type { ServerSocket, UpgradeResponse } from "../../http/workerd.ts";
import { withMember } from "../../upstream/members/failover.ts";
import { WATCH_ROUTE } from "../../cluster/object-url.ts";

export async function upgradeGateway(exchange: Exchange): Promise<Response> {
  const { request, grant } = exchange;
  demandSockets(request, "use a member's gateway directly");
  const pathname = gatewayPath(request);
  const { peer, monitor } = await openAtPeer(exchange, pathname);
  const editsList = pathname === MEMBER_LIST_PATH && listsEdge(exchange);
  const isUnrestricted = grant?.admin === true && grant.expiresAt === Number.POSITIVE_INFINITY;
  const needsPipe = !isUnrestricted || editsList || isMonitored(pathname, exchange.config);
  if (!needsPipe && workerd.WebSocketPair !== undefined) {
    // Nothing needs checking, so workerd joins the two sockets and propagates backpressure.
    return upgradedBy(request, peer);
  }
  const { client, server } = openSocket();
  peer.accept();
  const gate = new Gate(exchange.config, grant, exchange.upstream.origin.arrival);
  const countsWatches = pathname === WATCH_ROUTE && grant?.admin !== true;
  const ended = (): void => {
    gate.close();
    monitor.close();
  };
  const failed = (error: RpcError): void => {
    ended();
    server.send(streamError(error));
    for (const socket of [server, peer])
      socket.close(CLOSE_SERVICE_RESTART, "the member stopped responding");
  };
  pipeSocket(server, peer, (frame) => authorized(exchange, gate, pathname, frame), ended);
  pipeSocket(
    peer,
    server,
    (frame) => {
      gate.validGrant();
      if (frame === HEARTBEAT) monitor.hasHeartbeats = true;
      monitor.startWaiting(failed);
      if (frame === HEARTBEAT) return undefined;
      monitor.noteResponse(frame);
      if (countsWatches && endsWatch(frame)) gate.releaseWatches(1);
      return editsList ? withEdgeUrl(textIn(frame), exchange) : frame;
    },
    ended,
  );
  return upgradedBy(request, client);
}

/** Keys and values are in base64, so only a response's own field can look like this. */
function endsWatch(frame: Frame): boolean {
  return textIn(frame).includes('"canceled":true');
}

function textIn(frame: Frame): string {
  return typeof frame === "string" ? frame : textOf(frame);
}

/**
 * Returns the message to forward. A restricted caller must send whole JSON values, because a
 * partial one can't be authorized.
 */
function authorized({ config }: Exchange, gate: Gate, pathname: string, frame: Frame): Frame {
  if (gate.validGrant().admin) return frame;
  const text = textIn(frame);
  if (text.length > config.settings.jsonBytesMax) {
    throw new HttpError(
      413,
      `a message is larger than ${config.settings.jsonBytesMax} bytes${LIMIT_ADVICE}`,
    );
  }
  const { meter } = gate;
  // Any other call has one message, and was counted as a request.
  if (pathname === WATCH_ROUTE) meter.upkeep("watch");
  else if (pathname === "/v3/lease/keepalive") meter.upkeep("renewal");
  return authorizeGateway(gate, pathname, text, config.settings.itemLimit);
}

/** Returns a socket to the first member that accepts the upgrade. No message was sent to the others. */
async function openAtPeer(
  exchange: Exchange,
  pathname: string,
): Promise<{ peer: ServerSocket; monitor: StreamMonitor }> {
  const { members, settings } = await configForMember(exchange);
  const init = { headers: { ...forwardedHeaders(exchange, pathname), upgrade: "websocket" } };
  return withMember(members, settings.timeoutMilliseconds, async (member, turn) => {
    const response: UpgradeResponse = await headWithin(member, pathname, init, turn.milliseconds);
    const { webSocket, status } = response;
    if (webSocket !== undefined && webSocket !== null) {
      return { peer: webSocket, monitor: new StreamMonitor(members, member) };
    }
    await response.body?.cancel();
    if (status >= 500) throw new Error(`HTTP ${status}`);
    throw new HttpError(status, `the member refused the WebSocket: ${status}`);
  });
}
