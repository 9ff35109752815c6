/**
 * The rate at which calls leave a backlog, for a forecast of a new call's wait. The forecast may refuse that call, so it
 * is optimistic: a pause of the process lowers the average and one iteration's rate, but not that of the next.
 */
export class DrainRate {
  /** When the backlog formed. */
  readonly since: number;
  readonly #firstCount: number;
  #last: { readonly at: number; readonly count: number; readonly rate: number };
  #perMillisecond = Infinity;

  /** `count` is the number of calls that were ever started. */
  constructor(count: number, now: number) {
    this.since = now;
    this.#firstCount = count;
    this.#last = { at: now, count, rate: Infinity };
  }

  /** The best of the average and the last two iterations; infinite until there were two. */
  get perMillisecond(): number {
    return this.#perMillisecond;
  }

  iterationEnded(count: number, now: number): void {
    const last = this.#last;
    if (now === last.at || count === last.count) return;
    const rate = (count - last.count) / (now - last.at);
    const average = (count - this.#firstCount) / (now - this.since);
    this.#perMillisecond = Math.max(average, last.rate, rate);
    this.#last = { at: now, count, rate };
  }
}
