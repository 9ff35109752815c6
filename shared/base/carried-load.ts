/**
 * The rate at which calls have recently ended, with or without success. As in a leaky bucket, the calls above that
 * rate add up. So a jump shows at once, and the chance clusters of a light load don't count.
 */
import {
  CARRIED_FACTOR,
  CARRIED_PRIOR_MILLISECONDS,
  CARRIED_SLACK_CALLS,
  CARRIED_SLACK_MILLISECONDS,
  CARRIED_SPAN_MILLISECONDS,
} from "./delay-tuning.ts";

export class CarriedLoad {
  /** In calls per millisecond. */
  #rate = 0;
  /** The time that the rate covers. Older time counts less. */
  #span = CARRIED_PRIOR_MILLISECONDS;
  /** The calls in flight that started above that rate. At first, all count. */
  #excess = Infinity;
  #offered: { readonly started: number; readonly at: number } | undefined;
  #last: { readonly started: number; readonly inFlight: number; readonly at: number } | undefined;

  get isExceeded(): boolean {
    return this.#excess > CARRIED_SLACK_CALLS + this.#rate * CARRIED_SLACK_MILLISECONDS;
  }

  /** Returns the number of calls in flight that the known rate has at this latency, by Little's law. */
  callsAt(latency: number): number {
    return this.#rate * latency;
  }

  /** Makes the current load count as carried, so that only a further rise is a jump. */
  accept(callsPerMillisecond: number): void {
    this.#rate = Math.max(this.#rate, callsPerMillisecond);
    this.#excess = 0;
    this.#offered = this.#last = undefined;
  }

  /** `started` is the number of calls that have ever started. */
  offered(started: number, inFlight: number, now: number): void {
    const last = this.#offered;
    this.#offered = { started, at: now };
    if (!last) return;
    const allowed = CARRIED_FACTOR * this.#rate * Math.max(0, now - last.at);
    this.#excess = Math.min(inFlight, Math.max(0, this.#excess + started - last.started - allowed));
  }

  /** As `offered`, after responses. Between two convoys, no call ends, which would make the rate seem lower. */
  update(started: number, inFlight: number, now: number): void {
    this.offered(started, inFlight, now);
    const last = this.#last;
    this.#last = { started, inFlight, at: now };
    if (!last) return;
    const elapsed = Math.max(0, now - last.at);
    const calls = started - last.started;
    const expected = this.#rate * elapsed;
    const kept = Math.exp(-elapsed / CARRIED_SPAN_MILLISECONDS);
    this.#span = this.#span * kept + elapsed;
    // If late responses lowered the rate, a steady load would soon exceed it. So only a falling load lowers it.
    const carried = Math.min(calls, Math.max(expected, calls + last.inFlight - inFlight));
    this.#rate += (carried - expected) / this.#span;
  }
}
