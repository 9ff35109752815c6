/**
 * Rate limiting with one token bucket per caller. The number of buckets is bounded. The least
 * recently used one is dropped, which can only let its caller through more often.
 */
import { setNewest } from "./bounded-map.ts";

/** The callers whose rates are tracked. */
const CALLERS_MAX = 10_000;

interface Bucket {
  tokens: number;
  filledAt: number;
}

export class TokenBuckets {
  readonly #perSecond: number;
  readonly #burst: number;
  readonly #buckets = new Map<string, Bucket>();

  constructor(perSecond: number, burst = 2 * perSecond) {
    this.#perSecond = perSecond;
    this.#burst = burst;
  }

  /**
   * Takes `cost` tokens, or returns false if the caller is over its limit. A cost above the burst
   * size needs a full bucket and leaves a debt, so that it is slow but never impossible.
   */
  take(caller: string, nowMilliseconds: number, cost = 1): boolean {
    const bucket = this.#filled(caller, nowMilliseconds);
    if (bucket.tokens < Math.min(cost, this.#burst)) return false;
    bucket.tokens -= cost;
    return true;
  }

  /** Takes tokens for work that is already done. Returns the milliseconds until that debt is paid. */
  charge(caller: string, nowMilliseconds: number, cost: number): number {
    const bucket = this.#filled(caller, nowMilliseconds);
    bucket.tokens -= cost;
    return (1000 * Math.max(0, -bucket.tokens)) / this.#perSecond;
  }

  #filled(caller: string, nowMilliseconds: number): Bucket {
    const bucket = this.#buckets.get(caller) ?? { tokens: this.#burst, filledAt: nowMilliseconds };
    const passed = Math.max(0, nowMilliseconds - bucket.filledAt) / 1000;
    bucket.tokens = Math.min(this.#burst, bucket.tokens + passed * this.#perSecond);
    bucket.filledAt = nowMilliseconds;
    setNewest(this.#buckets, caller, bucket, CALLERS_MAX);
    return bucket;
  }

  isFull(caller: string, nowMilliseconds: number): boolean {
    const bucket = this.#buckets.get(caller);
    if (bucket === undefined) return true;
    const passed = Math.max(0, nowMilliseconds - bucket.filledAt) / 1000;
    return bucket.tokens + passed * this.#perSecond >= this.#burst;
  }

  /** Returns tokens that the caller has taken. */
  refund(caller: string, cost: number): void {
    const bucket = this.#buckets.get(caller);
    if (bucket !== undefined) bucket.tokens = Math.min(this.#burst, bucket.tokens + cost);
  }
}
