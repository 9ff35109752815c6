/**
 * The stage that sends a slow read to a second member as well. `members/hedge.ts` decides what is slow,
 * and how many hedges the isolate can afford.
 */
import { RpcError } from "../../../../shared/api/errors.ts";
import { turnMilliseconds } from "../../../../shared/transport/attempt-timeout.ts";
import { Aborter } from "../../../../shared/transport/aborter.ts";
import { reportFailure } from "../../../../shared/transport/endpoint-health.ts";
import { heard } from "../../../../shared/transport/link-caller.ts";
import type { Ask, Hedged, Hedges } from "../../members/hedge.ts";
import type { Reply } from "../../members/member-caller.ts";
import type { Member } from "../../members/members.ts";
import type { CallRoute } from "../call-route.ts";
import { DECLINED, timeLeft } from "../call.ts";
import type { Call, Forwarded, AttemptEnd, Stage } from "../call.ts";

export const hedgeRead: Stage = (call) => {
  const { route } = call;
  const { hedges } = route.config;
  if (call.frame.request.method !== "range" || call.isRetry) return DECLINED;
  if (hedges === undefined || route.members.count < 2 || route.hedgesLeft === 0) return DECLINED;
  const first = call.transport.firstMember(call);
  if (first === undefined) return DECLINED;
  if (first instanceof Promise) return readWhileLocating(hedges, first, call);
  return race(hedges, first, call);
};

/**
 * A new isolate has yet to find its nearest member. A get doesn't wait for that, but goes to the current member
 * meanwhile. If another turns out to be nearer, it starts again there.
 */
async function readWhileLocating(
  hedges: Hedges,
  locating: Promise<Member>,
  call: Call,
): Promise<AttemptEnd> {
  const { route, signal } = call;
  const { request, requireLeader, traceparent } = call.frame;
  const isGet = request.method === "range" && request.op.rangeEnd.length === 0;
  if (!isGet || route.earlyReadsLeft === 0) return race(hedges, await locating, call);
  route.earlyReadsLeft -= 1;
  const guess = route.members.current;
  const aborter = new Aborter();
  const how = { requireLeader, traceparent, signal, aborter, timeoutMilliseconds: timeLeft(call) };
  const early = route.client.send(guess, request, how);
  // Its failure counts only if its member is the nearest.
  early.catch(() => undefined);
  try {
    const nearest = await locating;
    if (nearest.name !== guess.name) return await race(hedges, nearest, call);
    return await race(hedges, guess, call, (own) => {
      if (own.isAborted) aborter.abort();
      own.signal.addEventListener("abort", () => aborter.abort());
      return early;
    });
  } finally {
    aborter.abort();
  }
}

async function race(
  hedges: Hedges,
  first: Member,
  call: Call,
  ask: Ask<Reply | Forwarded> = (aborter) => call.transport.readMember(first, call, aborter),
): Promise<AttemptEnd> {
  const left = timeLeft(call);
  const share = left / call.route.members.count;
  const { client } = call.route;
  try {
    const hedged = await hedges.read<Reply | Forwarded>({
      signal: call.signal,
      after: call.transport.after,
      // A member that hangs must leave time for the others.
      milliseconds: turnMilliseconds(left, share),
      delayMax: share,
      first: ask,
      second: (aborter) => readSecond(first, call, aborter),
    });
    const reply = settleHedge(call.route, first, hedged);
    if ("kind" in reply) return reply;
    if (reply.welcome !== undefined) heard(client.options, reply.welcome);
    return { kind: "responded", response: reply.response };
  } catch (error) {
    reportFailure(client.options.endpoints, first, "attempt", error);
    throw error;
  }
}

/** Returns the member for a hedge. A socket stays with its member when the ring moves on, so `first` may be any. */
export function secondMember({ members }: CallRoute, first: Member): Member {
  return members.current.name === first.name ? members.at(1) : members.current;
}

/** Reports who has won a read to the first member's record, and returns the response. */
export function settleHedge<Result>(
  { members, config }: CallRoute,
  first: Member,
  { response, by }: Hedged<Result>,
): Result {
  if (config.health.of(first).readEnded(by === "second")) reportFailure(members, first, "unfit");
  return response;
}

async function readSecond(first: Member, call: Call, aborter: Aborter): Promise<Reply> {
  const { route, clusterId } = call;
  const { request, requireLeader, traceparent } = call.frame;
  route.hedgesLeft -= 1;
  const second = secondMember(route, first);
  const bounds = { timeoutMilliseconds: timeLeft(call), signal: aborter.signal };
  const how = { ...bounds, requireLeader, traceparent };
  const reply = await route.client.send(second, request, how);
  if (clusterId !== undefined && reply.welcome?.clusterId !== clusterId) {
    throw new RpcError("unavailable", `${second.name} belongs to another cluster`, {
      code: "wrongCluster",
    });
  }
  return reply;
}
