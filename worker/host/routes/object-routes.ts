/**
 * The HTTP routes of a member in a Durable Object besides the link: etcd's JSON gateway, the version,
 * metrics and replication progress. Only the edge can call them, and it has authorized the caller.
 */
import { ETCD_VERSIONS } from "../../../shared/api/versions.ts";
import { isGatewayTarget } from "../../../shared/peer/gateway/gateway.ts";
import { PROGRESS_PATH, progressOf } from "../../../shared/peer/progress.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { HttpError } from "../../http/problem.ts";
import type { LinkRoom } from "../link/link-room.ts";
import { ObjectGateway } from "./object-gateway.ts";
import { METRICS_TYPE } from "../../http/metrics-text.ts";
import { metricsText } from "./object-metrics.ts";
import type { ServedPeer } from "../peer-node.ts";

/** Each member's gateway, built at its first call. */
const gateways = new WeakMap<ServedPeer, ObjectGateway>();

/** `path` is the result of `routeOf`. Throws `HttpError`. */
export async function serveObjectRoute(
  node: ServedPeer,
  request: Request,
  path: string,
  room: LinkRoom,
): Promise<Response> {
  if (isGatewayTarget(path)) {
    const gateway = gateways.get(node) ?? new ObjectGateway(node, room);
    gateways.set(node, gateway);
    return gateway.fetch(request, path);
  }
  switch (path) {
    case "/version":
      return Response.json(ETCD_VERSIONS);
    case "/metrics":
      return new Response(await metricsText(node.peer, node.rows, room.timers.isSqlClockHeld), {
        headers: { "content-type": METRICS_TYPE },
      });
    case PROGRESS_PATH:
      return progressResponse(node);
    default:
      throw new HttpError(404, `a member in a Durable Object has no route ${path}`);
  }
}

/** Only the leader knows the progress. After a follower's 503 the edge tries the next member. */
async function progressResponse({ peer }: ServedPeer): Promise<Response> {
  // This wakes a sleeping store, which may have no leader yet.
  await peer.services.maintenance.status(OWN_CALL);
  const progress = progressOf(peer.raftStatus(), peer.counts());
  if (progress === undefined) throw new HttpError(503, "this member is not the leader");
  return Response.json(progress);
}
