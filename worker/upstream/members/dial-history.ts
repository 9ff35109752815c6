/**
 * What an isolate's dials have shown of one member, as a part of its `HealthRecord`. It tells a dial in the member's
 * backlog from a lost one. An accepted dial is no sign of life for other paths, because a relay may have accepted it.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import { isRecent } from "../../../shared/base/time/is-recent.ts";

/** Dials that begin within this time may reach a member in any order. */
const REORDER_MILLISECONDS = 300;
/** Dials in one backlog differ by less than this. */
const FASTER_FACTOR = 1.5;
/** A crowd's dial that waits this long is worth a probe, which can then decide by a lone dial's timeout. */
export const STALL_MILLISECONDS = LIMITS.clientConnectMilliseconds / 2;

export class DialHistory {
  /** When the member last accepted a socket. */
  #acceptedAt = -Infinity;
  /** How long that dial took. */
  #acceptedMilliseconds = 0;
  /** When another member last accepted a probe while this one's dials were waiting. */
  #outrunAt = -Infinity;
  /** When the newest of the dials that it has accepted began. */
  #newestDialAt = -Infinity;
  #probedAt = -Infinity;

  /** Whether the sockets that wait for it should dial the next member too. */
  get isOutrun(): boolean {
    return isRecent(this.#outrunAt, LIMITS.clientConnectMilliseconds, Date.now());
  }

  hasAcceptedWithin(milliseconds: number): boolean {
    return isRecent(this.#acceptedAt, milliseconds, Date.now());
  }

  /** Whether it has just accepted a dial in clearly less than this time. */
  hasAcceptedFasterThan(milliseconds: number): boolean {
    const isFaster = FASTER_FACTOR * this.#acceptedMilliseconds < milliseconds;
    return isFaster && this.hasAcceptedWithin(STALL_MILLISECONDS);
  }

  accepted(dialedAt: number): void {
    this.#acceptedAt = Date.now();
    this.#acceptedMilliseconds = this.#acceptedAt - dialedAt;
    if (!this.hasOvertaken(dialedAt)) this.#newestDialAt = dialedAt;
  }

  /** Whether it has accepted a dial that began clearly later than this one. */
  hasOvertaken(dialedAt: number): boolean {
    // After the clock has jumped back, an old dial must not pass for a later one.
    if (this.#newestDialAt > Date.now() + REORDER_MILLISECONDS) return false;
    return this.#newestDialAt > dialedAt + REORDER_MILLISECONDS;
  }

  /** Returns whether the caller is the one to send the probes for the dials that wait for this member. */
  claimProbe(): boolean {
    if (isRecent(this.#probedAt, STALL_MILLISECONDS, Date.now())) return false;
    this.#probedAt = Date.now();
    return true;
  }

  /** Reports that another member has accepted a probe, while this one's dials were waiting. */
  outrun(): void {
    this.#outrunAt = Date.now();
  }
}
