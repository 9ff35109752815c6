/**
 * The stage that sends a slow read to a second member as well. `members/hedge.ts` decides what is slow,
 * and how many hedges the isolate can afford.
 */
import { RpcError } from "../../../../shared/api/errors.ts";
import type { Aborter } from "../../../../shared/transport/aborter.ts";
import { isEndpointFailure } from "../../../../shared/transport/caller.ts";
import { heard } from "../../../../shared/transport/link-caller.ts";
import { HEDGE_LOSSES_MAX, type Hedges } from "../../members/hedge.ts";
import type { Reply } from "../../members/member-caller.ts";
import type { Member } from "../../members/members.ts";
import { DECLINED, timeLeft } from "../call.ts";
import type { Call, Forwarded, Outcome, Stage } from "../call.ts";

export const hedgeRead: Stage = (call) => {
  const { route } = call;
  const { hedges } = route.config;
  if (call.frame.request.method !== "range" || call.isRetry) return DECLINED;
  if (hedges === undefined || route.members.count < 2 || route.hedgesLeft === 0) return DECLINED;
  const first = call.transport.firstMember(call);
  if (first === undefined) return DECLINED;
  if (first instanceof Promise) return first.then((member) => race(hedges, member, call));
  return race(hedges, first, call);
};

async function race(hedges: Hedges, first: Member, call: Call): Promise<Outcome> {
  const { members, client } = call.route;
  try {
    const { response: reply, losses } = await hedges.read<Reply | Forwarded>({
      signal: call.signal,
      after: call.transport.after,
      // A member that hangs must leave time for the others.
      milliseconds: timeLeft(call) / members.count,
      first: (aborter) => call.transport.readMember(first, call, aborter),
      second: (aborter) => readSecond(first, call, aborter),
    });
    if (losses >= HEDGE_LOSSES_MAX) members.leave(first);
    if ("kind" in reply) return reply;
    if (reply.welcome !== undefined) heard(client.options, reply.welcome);
    return { kind: "responded", response: reply.response };
  } catch (error) {
    if (isEndpointFailure(error)) client.options.endpoints.leave(first, error);
    throw error;
  }
}

async function readSecond(first: Member, call: Call, aborter: Aborter): Promise<Reply> {
  const { route, clusterId } = call;
  const { members, client } = route;
  const { request, requireLeader, traceparent } = call.frame;
  route.hedgesLeft -= 1;
  // A socket stays with its member when the ring moves on.
  const second = members.current.name === first.name ? members.at(1) : members.current;
  const bounds = { timeoutMilliseconds: timeLeft(call), signal: aborter.signal };
  const how = { ...bounds, requireLeader, traceparent };
  const reply = await client.send(second, request, how);
  if (clusterId !== undefined && reply.welcome?.clusterId !== clusterId) {
    throw new RpcError("unavailable", `${second.name} belongs to another cluster`);
  }
  return reply;
}
