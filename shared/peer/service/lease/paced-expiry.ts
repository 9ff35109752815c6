/**
 * Splits a round of expiries into small log entries, each proposed once the one before is applied.
 * Other requests then wait for one part, and not for the whole round.
 *
 * If commits are too slow for that, the next round starts with the parts that were left. So the
 * rate of expiry doesn't depend on the latency between members.
 */

/**
 * Proposes one entry that expires up to that share of a round, of what is due by that time. Returns
 * its log index, or undefined if nothing is due.
 */
export type ProposeShare = (dueBy: number, share: number) => number | undefined;

export class PacedExpiry {
  readonly #parts: number;
  readonly #propose: ProposeShare;
  readonly #defer: (run: () => void) => void;
  #dueBy = 0;
  #partsLeft = 0;
  /** The log index of the last entry; Infinity once the next part is scheduled. */
  #index = 0;

  constructor(parts: number, defer: (run: () => void) => void, propose: ProposeShare) {
    this.#parts = parts;
    this.#defer = defer;
    this.#propose = propose;
  }

  beginRound(now: number): void {
    const late = this.#partsLeft;
    [this.#dueBy, this.#partsLeft] = [now, this.#parts];
    this.#next(late);
  }

  applied(index: number): void {
    if (this.#partsLeft === 0 || index < this.#index) return;
    this.#index = Infinity;
    // Where the log is durable at once, all parts would otherwise run in one event-loop iteration.
    this.#defer(() => {
      if (this.#partsLeft > 0 && this.#index === Infinity) this.#next(0);
    });
  }

  /** Abandons the round. */
  reset(): void {
    this.#partsLeft = 0;
  }

  #next(late: number): void {
    const index = this.#propose(this.#dueBy, (1 + late) / this.#parts);
    if (index === undefined) return this.reset();
    this.#index = index;
    this.#partsLeft -= 1;
  }
}
