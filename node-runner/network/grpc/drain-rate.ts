/**
 * The rate at which calls leave one connection's backlog. A new call may be refused by it, so it is optimistic:
 * a pause of the process lowers the average and one iteration's rate, but not that of the next.
 */
export class DrainRate {
  /** When the backlog formed. */
  readonly since: number;
  /** The calls that have left it and started. */
  started = 0;
  #last: { readonly at: number; readonly started: number; readonly rate: number };
  #perMillisecond = Infinity;

  constructor(now: number) {
    this.since = now;
    this.#last = { at: now, started: 0, rate: Infinity };
  }

  /** The best of the average and the last two iterations that started any call; infinite until there were two. */
  get perMillisecond(): number {
    return this.#perMillisecond;
  }

  iterationEnded(now: number): void {
    const { started } = this;
    const last = this.#last;
    if (started === last.started) return;
    const rate = (started - last.started) / (now - last.at);
    this.#perMillisecond = Math.max(started / (now - this.since), last.rate, rate);
    this.#last = { at: now, started, rate };
  }
}
