/**
 * The rate at which a store commits the writes of all its callers, read from the revisions in one caller's responses.
 * That caller's own rate would not show whether the store is busy, because the others may have taken its share.
 */
import {
  WRITE_RATE_FALL_MAX,
  WRITE_RATE_OWN_SHARE,
  WRITE_RATE_SPAN_MILLISECONDS,
} from "./delay-tuning.ts";

export class WriteRate {
  /** The store's revisions and the caller's responses, each for one span of time. Older ones count less. */
  #revisions = 0;
  #responses = 0;
  /** The most revisions since `watchUntil`; 0 once that watch is over. */
  #peak = 0;
  #until = 0;
  #revision: number | undefined;
  #at = 0;

  /** Whether the store commits far fewer writes than it did during this watch. */
  get hasFallen(): boolean {
    return this.#peak > WRITE_RATE_FALL_MAX * this.#revisions;
  }

  /** Forgets the earlier peak. After `until`, no fall counts. */
  watchUntil(until: number): void {
    this.#peak = this.#revisions;
    this.#until = until;
  }

  update(revision: number, now: number): void {
    const last = this.#revision ?? revision;
    // A response that others have overtaken has an old revision.
    this.#revision = Math.max(last, revision);
    const age = 1 + Math.max(0, now - this.#at) / WRITE_RATE_SPAN_MILLISECONDS;
    this.#revisions = (this.#revisions + this.#revision - last) / age;
    this.#responses = (this.#responses + 1) / age;
    this.#at = now;
    // A write whose condition fails has no new revision, and a restored store repeats old ones. Both hide its work.
    if (this.#revisions < WRITE_RATE_OWN_SHARE * this.#responses) this.#until = 0;
    this.#peak = now < this.#until ? Math.max(this.#peak, this.#revisions) : 0;
  }
}
