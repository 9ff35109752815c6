/**
 * The rate of calls that a store has served without a queue, and whether the load exceeds it. As in a leaky bucket,
 * the calls above that rate add up. So a jump shows at once, and the chance clusters of a light load don't count.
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
  /** The calls above that rate. At first, all count. */
  #excess = Infinity;
  /** The last report of each kind. */
  #started = 0;
  #startedAt = 0;
  #served = 0;
  #servedAt = Infinity;

  get isExceeded(): boolean {
    return this.#excess > CARRIED_SLACK_CALLS + this.#rate * CARRIED_SLACK_MILLISECONDS;
  }

  /** `started` is the number of calls that have ever started. */
  update(started: number, now: number): void {
    this.#excess += started - this.#started - CARRIED_FACTOR * this.#rate * (now - this.#startedAt);
    this.#excess = Math.max(0, this.#excess);
    this.#started = started;
    this.#startedAt = now;
  }

  /** Reports, after `update`, that a call which started at this time has found no queue. */
  served(inFlight: number, startedAt: number): void {
    const served = this.#started - inFlight;
    const elapsed = startedAt - this.#servedAt;
    if (elapsed > 0) {
      this.#span = this.#span * Math.exp(-elapsed / CARRIED_SPAN_MILLISECONDS) + elapsed;
      this.#rate += (served - this.#served - this.#rate * elapsed) / this.#span;
    }
    this.#served = served;
    this.#servedAt = startedAt;
    this.#excess = Math.min(this.#excess, inFlight);
  }
}
