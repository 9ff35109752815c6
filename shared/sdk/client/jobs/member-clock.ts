/**
 * The cluster's wall clock, for times that several machines must agree on: a browser's or a
 * laptop's clock may be hours off. A member is asked once, and again after the local clock was set
 * or the machine has slept.
 */
import { pickCallOptions } from "../../../transport/caller.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import type { Store } from "../store/store.ts";

/** A larger jump between the local clocks counts as a step. NTP slews by less. */
const STEP_MILLISECONDS = 1000;

export class MemberClock {
  readonly #store: Pick<Store<unknown>, "status">;
  #ahead = 0;
  /** The wall clock minus the monotonic clock, when a member was last asked. */
  #base = Number.NaN;

  constructor(store: Pick<Store<unknown>, "status">) {
    this.#store = store;
  }

  /** How many milliseconds the members' clock is ahead of the local one; 0 while unknown. */
  get ahead(): number {
    return this.#isKnown ? this.#ahead : 0;
  }

  /** The members' time, in milliseconds since 1970. */
  now(): number {
    return Date.now() + this.ahead;
  }

  get #isKnown(): boolean {
    return Math.abs(Date.now() - performance.now() - this.#base) < STEP_MILLISECONDS;
  }

  /** Fetches a member's time, unless it is already known. */
  async ask(options: CallOptions = {}): Promise<void> {
    if (this.#isKnown) return;
    const asked = Date.now();
    const { timeMilliseconds } = await this.#store.status(pickCallOptions(options));
    const answered = Date.now();
    // The member read its clock between the two local readings. Older members don't report it.
    const time = timeMilliseconds ?? answered;
    this.#ahead = time - Math.min(Math.max(time, asked), answered);
    this.#base = answered - performance.now();
  }
}
