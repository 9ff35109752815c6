/** The part of a `Transport` that all entry points without a socket share: each attempt is a POST or an RPC. */
import type { Aborter } from "../../../shared/transport/aborter.ts";
import type { Reply } from "../members/member-caller.ts";
import type { Member } from "../members/members.ts";
import { timeLeft, type Call, type Forwarded, type AttemptEnd, type Transport } from "./call.ts";

/** Sends a call to this member in a request of its own. */
export function sendUnary(member: Member, call: Call, aborter?: Aborter): Promise<Reply> {
  const { frame, route, signal } = call;
  const { request, requireLeader, traceparent } = frame;
  const how = { requireLeader, traceparent, timeoutMilliseconds: timeLeft(call) };
  return route.client.send(member, request, { ...how, signal, aborter });
}

export abstract class UnaryTransport implements Transport {
  abstract callMember(call: Call): Promise<AttemptEnd>;

  firstMember(call: Call): Member | Promise<Member> {
    const { members } = call.route;
    call.route.seekNearestVoter();
    const locating = members.locate?.(timeLeft(call));
    return locating === undefined ? members.current : locating.then(() => members.current);
  }

  readMember(member: Member, call: Call, aborter: Aborter): Promise<Reply | Forwarded> {
    return sendUnary(member, call, aborter);
  }

  readReplica(
    replica: Member,
    { frame, route, signal }: Call,
    timeoutMilliseconds: number,
  ): Promise<Reply> {
    const how = { requireLeader: true, timeoutMilliseconds, signal };
    return route.client.send(replica, frame.request, how);
  }
}
