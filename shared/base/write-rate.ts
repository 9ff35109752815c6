/**
 * The rate at which a store commits the writes of all its callers, read from the revisions in one caller's responses.
 * That caller's own rate would not show whether the store is busy, because the others may have taken its share.
 */
import { WRITE_RATE_SPAN_MILLISECONDS } from "./delay-tuning.ts";

export class WriteRate {
  /** In revisions per millisecond, as of the last response. Older revisions count less. */
  rate = 0;
  #revision: number | undefined;
  #at = 0;

  update(revision: number, now: number): void {
    const last = this.#revision ?? revision;
    // A response that others have overtaken has an old revision.
    this.#revision = Math.max(last, revision);
    const revisions = this.rate * WRITE_RATE_SPAN_MILLISECONDS + this.#revision - last;
    this.rate = revisions / (WRITE_RATE_SPAN_MILLISECONDS + Math.max(0, now - this.#at));
    this.#at = now;
  }
}
