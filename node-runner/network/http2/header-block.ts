/**
 * Collects an incomplete header block from HEADERS and CONTINUATION frames, with limits on bytes
 * and frames. Until it is complete, it counts against the server's memory budget.
 */
import { HEADER_BLOCK_BYTES_MAX, CONTINUATIONS_MAX } from "./limits.ts";

export class HeaderBlock {
  readonly id: number;
  readonly endsStream: boolean;
  readonly #hold: (bytes: number) => boolean;
  readonly #parts: Buffer[] = [];
  #bytes = 0;

  /** `hold` accounts for bytes held or released, and returns false if they exceed the budget. */
  constructor(id: number, endsStream: boolean, hold: (bytes: number) => boolean) {
    this.id = id;
    this.endsStream = endsStream;
    this.#hold = hold;
  }

  /** Appends a copy of `source[start, end)`. Returns false if the block exceeds its limits. */
  add(source: Buffer, start: number, end: number): boolean {
    this.#bytes += end - start;
    if (!this.#hold(end - start)) return false;
    if (this.#bytes > HEADER_BLOCK_BYTES_MAX) return false;
    if (this.#parts.length > CONTINUATIONS_MAX) return false;
    this.#parts.push(Buffer.from(source.subarray(start, end)));
    return true;
  }

  join(): Buffer {
    return Buffer.concat(this.#parts, this.#bytes);
  }

  /** Releases the block's bytes from the budget. */
  drop(): void {
    this.#hold(-this.#bytes);
    this.#bytes = 0;
  }
}
