/**
 * Failover at the edge: one request tries each member at most once. A write moves on only while it is
 * certain that it was not applied, by the client's own rule (`brokenError`). An overloaded Durable Object
 * ends the request, since further calls would add to the load.
 *
 * Link calls that the edge makes itself go through `MemberCaller` instead, whose idempotency
 * keys make it safe to repeat a write.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { reportFailure } from "../../../shared/transport/endpoint-health.ts";
import { brokenError } from "../../../shared/transport/unary-call.ts";
import { reasonAt } from "../../../shared/transport/unreachable.ts";
import { HttpError } from "../../http/problem.ts";
import type { Member, Members } from "./members.ts";

export interface Turn {
  /**
   * This member's share of the time that is left. Unlike in `attempt-timeout.ts`, no probe extends it: a partitioned
   * member responds to probes while it holds a proxied read.
   */
  readonly milliseconds: number;
  /** Returns the time that is left. */
  rest(): number;
  readonly isLast: boolean;
  /** Declares that a write is about to leave: after a broken connection its outcome is unknown. */
  sendingWrite(): void;
}

/**
 * Returns the result of the first attempt that succeeds. An attempt refuses for all members with an
 * `HttpError`, or with an `RpcError` other than `unavailable`. Any other error is its member's failure.
 */
export async function withMember<Result>(
  members: Members,
  timeoutMilliseconds: number,
  attempt: (member: Member, turn: Turn) => Promise<Result>,
): Promise<Result> {
  const deadline = Date.now() + timeoutMilliseconds;
  const rest = (): number => deadline - Date.now();
  const reasons: string[] = [];
  const locating = members.locate?.(timeoutMilliseconds);
  if (locating !== undefined) await locating;
  // The ring may learn of more members meanwhile.
  for (let tried = 0; tried < members.count && rest() > 0; tried += 1) {
    const member = members.current;
    const turns = members.count - tried;
    let write = false;
    try {
      return await attempt(member, {
        milliseconds: rest() / turns,
        rest,
        isLast: turns === 1,
        sendingWrite: () => void (write = true),
      });
    } catch (cause) {
      if (cause instanceof HttpError) throw cause;
      if (cause instanceof RpcError && cause.status !== "unavailable") throw cause;
      const error = brokenError(cause, write);
      if (!reportFailure(members, member, "attempt", error)) throw error;
      if (error.outcome === "unknown") {
        const text = `the connection to ${member.name} broke: ${error.message}`;
        throw new RpcError("unavailable", text, { code: "unreachable", outcome: "unknown", cause });
      }
      reasons.push(reasonAt(member.name, error));
    }
  }
  throw new RpcError("unavailable", `no member can be reached: ${reasons.join("; ")}`, {
    code: "unreachable",
  });
}
