/**
 * Monitors the member behind a gateway stream that may be quiet, such as a watch. A client sees only the
 * edge, whose other calls fail over, so it would never leave such a stream by itself.
 *
 * - A member without a leader ends the stream, because the edge asks it to (`forwarded-headers.ts`).
 * - A member that the edge no longer hears misses a heartbeat.
 *
 * Either way the client gets etcd's `Unavailable`, and its next stream goes to another member.
 */
import { RpcError, errorText, rpcError } from "../../../shared/api/errors.ts";
import { textOf, type Bytes } from "../../../shared/base/bytes.ts";
import { runtimeTimer } from "../../../shared/base/time/timers.ts";
import { HEARTBEAT_MILLISECONDS } from "../../../shared/peer/gateway/heartbeat.ts";
import { reportFailure } from "../../../shared/transport/endpoint-health.ts";
import type { Member, Members } from "../../upstream/members/members.ts";

export const SILENCE_MILLISECONDS = HEARTBEAT_MILLISECONDS + 5000;
/** The error of a member without a leader is shorter than this. */
const ERROR_LENGTH_MAX = 100;

export class StreamMonitor {
  readonly #members: Pick<Members, "leave">;
  readonly #member: Member;
  /** Set at the first heartbeat. Until then, silence means nothing. */
  hasHeartbeats = false;
  #isClosed = false;
  #cancelTimer = (): void => undefined;

  constructor(members: Pick<Members, "leave">, member: Member) {
    this.#members = members;
    this.#member = member;
  }

  noteResponse(response: Bytes | string): void {
    if (response.length > ERROR_LENGTH_MAX) return;
    const text = typeof response === "string" ? response : textOf(response);
    if (text.includes(errorText("noLeader")))
      reportFailure(this.#members, this.#member, "unfit", rpcError("noLeader"));
  }

  /** Calls `failed` if the member stays silent from now on. It replaces the previous wait. */
  startWaiting(failed: (error: RpcError) => void): void {
    this.stopWaiting();
    if (!this.hasHeartbeats || this.#isClosed) return;
    this.#cancelTimer = runtimeTimer(SILENCE_MILLISECONDS, () => failed(this.fail()));
  }

  stopWaiting(): void {
    this.#cancelTimer();
  }

  close(): void {
    this.#isClosed = true;
    this.stopWaiting();
  }

  /** Leaves the member, and returns the error for the client. */
  fail(): RpcError {
    reportFailure(this.#members, this.#member, "lost");
    // A listed member's name is its URL, which not every reader may learn.
    const name = this.#member.name.includes("://") ? "the member" : this.#member.name;
    return new RpcError("unavailable", `${name} stopped responding`, {
      code: "unreachable",
    });
  }
}
