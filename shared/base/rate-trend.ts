/** Tells whether calls start faster than they used to, by two moving averages of their rate. */

const RECENT_MILLISECONDS = 1000;
const USUAL_MILLISECONDS = 8000;
/** The usual rate starts at zero, so a constant one counts as rising for its first ten seconds. */
const RISE_FACTOR = 1.4;

export class RateTrend {
  /** In calls per millisecond. */
  #recent = 0;
  #usual = 0;
  #last: { readonly count: number; readonly at: number } | undefined;

  get isRising(): boolean {
    return this.#recent >= this.#usual * RISE_FACTOR;
  }

  /** `count` is the number of calls that have ever started. */
  update(count: number, now: number): void {
    const last = this.#last;
    this.#last = { count, at: now };
    if (last === undefined || now <= last.at) return;
    const elapsed = now - last.at;
    const rate = (count - last.count) / elapsed;
    this.#recent = rate + (this.#recent - rate) * Math.exp(-elapsed / RECENT_MILLISECONDS);
    this.#usual = rate + (this.#usual - rate) * Math.exp(-elapsed / USUAL_MILLISECONDS);
  }
}
