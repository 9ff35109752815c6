/**
 * Proxies one HTTP request to a member. A read fails over to the next member. A write is sent once,
 * and if that request breaks, its outcome is unknown. So its member gets a probe first.
 * This serves etcd's JSON gateway and the operator's routes.
 * Calls in the link's form take `path/call-path.ts`.
 */
import type { Bytes } from "../../shared/base/bytes.ts";
import { isRecent } from "../../shared/base/time/is-recent.ts";
import { reportFailure } from "../../shared/transport/endpoint-health.ts";
import { headWithin } from "../cluster/head-within.ts";
import type { EdgeConfig } from "./edge-config.ts";
import { withMember } from "./members/failover.ts";
import type { Member } from "./members/members.ts";

/** The status of a member that can't serve right now. */
const UNAVAILABLE = 503;

/**
 * With `QUORATE_PROBE_EACH_WRITE=off`, a member gets no probe for this long after a response.
 * It covers Patroni's loop of ten seconds.
 */
const HEALTHY_MILLISECONDS = 15_000;

type Route = Pick<EdgeConfig, "members" | "settings" | "health">;

export interface PeerRequest {
  /** The default is POST. */
  readonly method?: "GET";
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Bytes;
  /** A write is sent only once. */
  readonly write: boolean;
  /** With this, the call has no deadline and is sent only once. It ends when the signal aborts. */
  readonly until?: AbortSignal;
}

/**
 * Sends the request. The deadline applies to the response's headers; its body may stream for
 * longer.
 */
export async function sendToPeer(route: Route, request: PeerRequest): Promise<Response> {
  return passOn((await requestPeer(route, request)).response);
}

/** Like `sendToPeer`, and also returns which member responded. */
export function requestPeer(
  route: Route,
  request: PeerRequest,
): Promise<{ readonly response: Response; readonly member: Member }> {
  const { members, settings } = route;
  const { method = "POST", path, headers, until, write } = request;
  const isOnce = until !== undefined || write;
  const init = { method, headers, body: method === "GET" ? null : new Uint8Array(request.body) };
  return withMember(members, settings.timeoutMilliseconds, async (member, turn) => {
    // The write has not been sent yet, so a failed probe can still fail over.
    if (until !== undefined || (write && !isTrusted(route, member)))
      await probe(member, turn.milliseconds);
    if (isOnce) turn.sendingWrite();
    const responding =
      until === undefined
        ? headWithin(member, path, init, isOnce ? turn.rest() : turn.milliseconds)
        : member.fetch(path, { ...init, signal: until });
    const response = await noteHealth(route, member, responding);
    if (response.status !== UNAVAILABLE) return { response, member };
    // This member has no leader or is shutting down. The others may be healthy.
    if (isOnce || turn.isLast) {
      reportFailure(members, member, "unfit");
      return { response, member };
    }
    await response.body?.cancel();
    throw new Error(`HTTP ${UNAVAILABLE}`);
  });
}

/**
 * A sole voter starts with any call, and no other could take over. A sole Node member may be down, and only
 * a probe lets its writes fail with a known outcome.
 */
function isTrusted({ members, settings, health }: Route, { name, isServerless }: Member): boolean {
  if (members.count === 1 && isServerless === true) return true;
  if (settings.probesEachWrite) return false;
  return isRecent(health.of({ name }).proxiedAt, HEALTHY_MILLISECONDS, Date.now());
}

async function noteHealth(
  { health }: Route,
  { name }: Member,
  responding: Promise<Response>,
): Promise<Response> {
  const response = await responding.finally(() => {
    health.of({ name }).proxiedAt = -Infinity;
  });
  if (response.status !== UNAVAILABLE) health.of({ name }).proxiedAt = Date.now();
  return response;
}

/** Rejects unless the member responds. */
async function probe(member: Member, milliseconds: number): Promise<void> {
  const response = await headWithin(member, "/version", { method: "GET" }, milliseconds);
  await response.body?.cancel();
}

/** Copies a member's response for the caller, optionally with another `body`. */
export function passOn(
  response: Response,
  body: string | Uint8Array<ArrayBuffer> | Response["body"] = response.body,
): Response {
  const headers = new Headers({ "cache-control": "no-store" });
  for (const name of ["content-type", "grpc-metadata-content-type"]) {
    const value = response.headers.get(name);
    if (value !== null) headers.set(name, value);
  }
  return new Response(body, { status: response.status, headers });
}
