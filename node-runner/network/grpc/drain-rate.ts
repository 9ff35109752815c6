/**
 * The rate at which calls leave a backlog. A new call may be refused by it, so it is the best of several estimates:
 * a pause of the process lowers the average and one iteration's rate, but not that of the next.
 */

/** Reading a call takes less than this share of its cost, so a burst that fits its timeout has been read by then. */
const READ_SHARE = 1 / 2;
/** A burst may be cheaper than the calls before it, so the forecast must hold for this share of the timeout. */
const GRACE_SHARE = 1 / 8;

export class DrainRate {
  /** When the backlog formed. */
  readonly #since: number;
  /** The calls that have left it and started. */
  started = 0;
  #last: { readonly at: number; readonly started: number; readonly rate: number };
  /** The best of the average and the last two iterations that started any call; infinite until there were two. */
  #perMillisecond = Infinity;
  #tooLongSince: number | undefined;

  constructor(now: number) {
    this.#since = now;
    this.#last = { at: now, started: 0, rate: Infinity };
  }

  fits(size: number, timeoutMilliseconds: number): boolean {
    return size <= this.#perMillisecond * timeoutMilliseconds;
  }

  /** Whether a call behind `size` others would miss its timeout, and that is not just the start of a burst. */
  isTooLong(size: number, timeoutMilliseconds: number, now: number): boolean {
    if (this.fits(size, timeoutMilliseconds)) {
      this.#tooLongSince = undefined;
      return false;
    }
    this.#tooLongSince ??= now;
    return (
      now - this.#since > READ_SHARE * timeoutMilliseconds &&
      now - this.#tooLongSince > GRACE_SHARE * timeoutMilliseconds
    );
  }

  iterationEnded(now: number): void {
    const { started } = this;
    const last = this.#last;
    if (started === last.started) return;
    const rate = (started - last.started) / (now - last.at);
    this.#perMillisecond = Math.max(started / (now - this.#since), last.rate, rate);
    this.#last = { at: now, started, rate };
  }
}
