/**
 * The memory budgets that the Durable Objects of one isolate share, since its 128 MB are for all of them.
 *
 * An object may be evicted or stopped at any line, and never says so. So a budget keeps only numbers,
 * and forgets a reservation that is not renewed. It never calls an object: each one shrinks to its
 * share when it next renews.
 */
import type { Reserve } from "../../shared/base/fair-share.ts";
import { Scheduler } from "../../shared/functions/scheduler.ts";

const MIB = 1024 * 1024;
/** Every holder gets this much, so that it makes progress while the others shrink. */
export const SHARE_BYTES_MIN = 128 * 1024;

interface Reservation {
  bytes: number;
  renewedAt: number;
}

/** The reservations add up to at most the total, plus `SHARE_BYTES_MIN` for each holder. */
export class IsolateBudget {
  readonly #totalBytes: number;
  readonly #ttlMilliseconds: number;
  readonly #reservations = new Set<Reservation>();

  constructor(limits: { readonly totalBytes: number; readonly ttlMilliseconds: number }) {
    this.#totalBytes = limits.totalBytes;
    this.#ttlMilliseconds = limits.ttlMilliseconds;
  }

  /** Returns the function with which one holder reserves its bytes. */
  join(): Reserve {
    const own: Reservation = { bytes: 0, renewedAt: 0 };
    return (wantedBytes) => {
      own.renewedAt = Date.now();
      this.#reservations.delete(own);
      const share = this.#shareOfNewcomer(own.renewedAt);
      own.bytes = Math.min(wantedBytes, share);
      if (own.bytes > 0) this.#reservations.add(own);
      return share;
    };
  }

  /** Returns an equal share, or less while the others still hold more than theirs. */
  #shareOfNewcomer(now: number): number {
    let freeBytes = this.#totalBytes;
    for (const other of this.#reservations) {
      const isExpired = Math.abs(now - other.renewedAt) > this.#ttlMilliseconds;
      if (isExpired) this.#reservations.delete(other);
      else freeBytes -= other.bytes;
    }
    const equalShare = this.#totalBytes / (this.#reservations.size + 1);
    return Math.max(SHARE_BYTES_MIN, Math.min(equalShare, freeBytes));
  }
}

/** The events and cached keys of regional relays, which renew them every ten seconds. */
export const RELAY_CACHES = new IsolateBudget({ totalBytes: 24 * MIB, ttlMilliseconds: 30_000 });
/** The large results that wait at relays for their turn to be sent. */
export const RELAY_RESULTS = new IsolateBudget({ totalBytes: 24 * MIB, ttlMilliseconds: 30_000 });
/** What objects have lately sent on their sockets, and may still buffer. */
export const UNSENT_BYTES = new IsolateBudget({ totalBytes: 24 * MIB, ttlMilliseconds: 1000 });
/** The rows that compactions sort. Each window renews its reservation, and takes a few seconds. */
export const COMPACTION_WINDOWS = new IsolateBudget({
  totalBytes: 24 * MIB,
  ttlMilliseconds: 60_000,
});
/** The calls of functions, in voters and at the edge. They can't shrink to a share, so they take turns. */
export const FUNCTION_RUNS = new Scheduler();
