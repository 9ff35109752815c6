/**
 * Tracks the reads that this follower has forwarded to its leader. Each travels under a number that
 * includes a per-start salt. So a response from before a restart, or a duplicate, matches nothing,
 * and can't be mistaken for that of a newer read.
 */
import { assert } from "../base/assert.ts";
import { setNewest } from "../base/bounded-map.ts";

/** The range of the counter below the salt; far more than can be in flight. */
const COUNTER_SPAN = 2 ** 21;

export class ForwardedReads {
  readonly #pendingMax: number;
  readonly #salt: number;
  readonly #contexts = new Map<number, number>();
  #counter = 0;

  constructor(options: { readonly salt: number; readonly pendingMax: number }) {
    assert(options.salt >= 0 && options.salt < 2 ** 32, "the salt has 32 bits");
    assert(options.pendingMax < COUNTER_SPAN, "numbers outlast the reads in flight");
    this.#salt = options.salt;
    this.#pendingMax = options.pendingMax;
  }

  /** Returns the number under which this read travels. Evicts the oldest read if there are too many. */
  add(context: number): number {
    // The counter starts at 1, because the leader reserves 0.
    this.#counter = (this.#counter % (COUNTER_SPAN - 1)) + 1;
    const number = this.#salt * COUNTER_SPAN + this.#counter;
    setNewest(this.#contexts, number, context, this.#pendingMax);
    return number;
  }

  /** Returns the context of the read that a response is for, once; undefined if none is waiting. */
  take(number: number): number | undefined {
    const context = this.#contexts.get(number);
    this.#contexts.delete(number);
    return context;
  }
}
