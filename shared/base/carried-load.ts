/**
 * The rate at which a store has recently finished calls, and whether the load exceeds it. As in a leaky bucket, the
 * calls above that rate add up. So a jump shows at once, and the chance clusters of a light load don't count.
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
  #last: { readonly started: number; readonly inFlight: number; readonly at: number } | undefined;

  get isExceeded(): boolean {
    return this.#excess > CARRIED_SLACK_CALLS + this.#rate * CARRIED_SLACK_MILLISECONDS;
  }

  /** `started` is the number of calls that have ever started. */
  update(started: number, inFlight: number, now: number): void {
    const last = this.#last;
    this.#last = { started, inFlight, at: now };
    if (!last) return;
    const elapsed = Math.max(0, now - last.at);
    const calls = started - last.started;
    const expected = this.#rate * elapsed;
    const excess = this.#excess + calls - CARRIED_FACTOR * expected;
    this.#excess = Math.min(inFlight, Math.max(0, excess));
    this.#span = this.#span * Math.exp(-elapsed / CARRIED_SPAN_MILLISECONDS) + elapsed;
    this.#rate += (calls + last.inFlight - inFlight - expected) / this.#span;
  }
}
