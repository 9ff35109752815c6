/** The types of the call path (`call-path.ts`): a call, what can become of it, and how it travels. */
import type { Schedule } from "../../../shared/base/time/timers.ts";
import type { Aborter } from "../../../shared/transport/aborter.ts";
import type { CallFrame } from "../../../shared/transport/unary-call.ts";
import type { LinkResponse } from "../../../shared/wire/link.ts";
import type { Served } from "../../http/response-headers.ts";
import type { Reply } from "../members/member-caller.ts";
import type { Member } from "../members/members.ts";
import type { CallRoute } from "./call-route.ts";

/** One attempt of an authorized call. */
export interface Call {
  /** The request and its idempotency key, in the link's form whatever the caller's protocol is. */
  readonly frame: CallFrame;
  /** When the caller stops waiting, on the platform's clock. */
  readonly deadline: number;
  /** The caller's store, tenant and region. */
  readonly route: CallRoute;
  readonly transport: Transport;
  /** The cluster that the caller has seen. No replica, hub or hedge may respond from another one. */
  readonly clusterId?: bigint | undefined;
  readonly signal?: AbortSignal | undefined;
  /** The edge has attempted this call before. It can't tell that of a client's own retries. */
  readonly isRetry?: boolean;
}

/** The call has had no effect at this stage, so the next stage gets it. */
export const DECLINED = { kind: "declined" } as const;
export type Declined = typeof DECLINED;

/** The transport has passed the frame on to a member, and passes its reply back without decoding it. */
export const FORWARDED = { kind: "forwarded" } as const;
export type Forwarded = typeof FORWARDED;

export interface Responded {
  readonly kind: "responded";
  readonly response: LinkResponse;
  /** The cluster behind a replica or a hub. A member names its cluster in its welcome instead. */
  readonly clusterId?: bigint | undefined;
  /** Describes the replica, if one has responded. */
  readonly replica?: Served;
}

/** The end of an attempt that has not failed. */
export type AttemptEnd = Responded | Forwarded;

/**
 * A step of the path. It declines synchronously if the call is not its concern, so that such a call
 * waits for nothing. It rejects with an `RpcError` if the attempt has failed, and never retries.
 */
export type Stage = (call: Call) => Declined | Promise<AttemptEnd | Declined>;

/** How an entry point reaches members and replicas. It decides nothing about where a call goes. */
export interface Transport {
  /** The timers of a transport that carries many calls in one request. */
  readonly after?: Schedule;
  /** Makes one attempt at a member. If the member has failed, the next call goes to another. */
  callMember(call: Call): Forwarded | Promise<AttemptEnd>;
  /** Returns the member that gets a hedged read first, or undefined if this read can't be hedged. */
  firstMember(call: Call): Member | Promise<Member> | undefined;
  /** Sends a hedged read to its first member. Settles when that member has responded. */
  readMember(member: Member, call: Call, aborter: Aborter): Promise<Reply | Forwarded>;
  /**
   * Sends a renewal that a hub has too on the caller's open connection, and resolves when its member has responded.
   * Returns undefined if it has no room. A transport without such a connection lacks the method.
   */
  hedgeRenewal?(call: Call): Promise<Forwarded> | undefined;
  readReplica(replica: Member, call: Call, timeoutMilliseconds: number): Promise<Reply> | Declined;
}

/** Returns the milliseconds until a call's deadline, and at least 1. */
export function timeLeft({ deadline, route }: Pick<Call, "deadline" | "route">): number {
  return Math.max(1, deadline - route.config.platform.now());
}
