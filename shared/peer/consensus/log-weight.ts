/**
 * Bounds the bytes of the committed entries that are retained for lagging members. The log is
 * verified whole at startup; five thousand of the largest requests would take 7 GB.
 * Bytes are counted in parts of several entries, so the bound may be exceeded by one entry per
 * part.
 */
import type { Entry } from "../../raft/types.ts";

const PARTS = 64;
/** Each entry counts as this much more, because decoding it takes time whatever its size. */
const ENTRY_BYTES = 200;

export class LogWeight {
  readonly #partBytes: number;
  /** The last entry of each part that stays, the oldest first. */
  readonly #parts: number[] = [];
  /** The bytes since the last part. */
  #bytes = 0;
  #surplusIndex = 0;

  constructor(bytesMax: number) {
    this.#partBytes = bytesMax / PARTS;
  }

  /** The last entry that exceeds the bound; 0 if everything since the start fits. */
  get surplusIndex(): number {
    return this.#surplusIndex;
  }

  /** Accounts for the next committed entries. */
  add(entries: readonly Entry[]): void {
    for (const { index, data } of entries) {
      this.#bytes += data.length + ENTRY_BYTES;
      if (this.#bytes < this.#partBytes) continue;
      this.#bytes = 0;
      this.#parts.push(index);
      if (this.#parts.length > PARTS) this.#surplusIndex = this.#parts.shift() as number;
    }
  }
}
