/**
 * The chunks of one snapshot, produced once for several streams. The chunks that were in flight
 * when a stream broke are still here, so the next one resumes at the first that its receiver lacks.
 * The receiver's window bounds them; older ones are dropped.
 */
import { assert } from "../../base/assert.ts";
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";

/** The window, plus one chunk that waits for it and one that is being consumed. */
const KEPT_CHUNKS = LIMITS.snapshotWindowChunks + 2;

export class ResumableChunks {
  readonly #source: AsyncGenerator<Bytes, void, undefined>;
  /** The newest chunks, of which the first has the number `#first`; numbers begin with 0. */
  readonly #kept: Bytes[] = [];
  #first = 0;
  #pulling: Promise<void> | undefined;
  #ended = false;
  /** A source that has thrown yields nothing more, so its snapshot can never be completed. */
  #hasFailed = false;

  constructor(source: AsyncGenerator<Bytes, void, undefined>) {
    this.#source = source;
  }

  /** The number of chunks produced so far. */
  get made(): number {
    return this.#first + this.#kept.length;
  }

  /** Returns whether a stream can start at this chunk. */
  canResumeAt(number: number): boolean {
    return !this.#hasFailed && number >= this.#first && number <= this.made;
  }

  /**
   * Yields the chunks from this number on. Use one stream at a time; an abandoned one needs no
   * cleanup.
   */
  async *from(number: number): AsyncGenerator<Bytes, void, undefined> {
    for (let next = number; ; next += 1) {
      while (next === this.made) {
        if (this.#ended) return;
        await this.#pull();
      }
      const chunk = this.#kept[next - this.#first];
      assert(chunk !== undefined, `chunk ${next} of a snapshot is forgotten`);
      yield chunk;
    }
  }

  /** Ends the source. Resolves once nothing reads its view any more. */
  async end(): Promise<void> {
    this.#ended = true;
    await this.#source.return();
  }

  /** An abandoned stream may still be waiting for a chunk; the next one then shares that wait. */
  #pull(): Promise<void> {
    this.#pulling ??= this.#take().finally(() => {
      this.#pulling = undefined;
    });
    return this.#pulling;
  }

  async #take(): Promise<void> {
    const { done, value } = await this.#source.next().catch((error: unknown) => {
      this.#hasFailed = true;
      throw error;
    });
    if (done === true) this.#ended = true;
    else this.#kept.push(value);
    if (this.#kept.length <= KEPT_CHUNKS) return;
    this.#kept.shift();
    this.#first += 1;
  }
}
