/**
 * Turns snapshot chunks that arrive as separate calls into the stream that the member reads, one at
 * a time.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";

export class PushedChunks {
  readonly #installed: Promise<void>;
  #next = Promise.withResolvers<IteratorResult<Bytes, void>>();
  #asked = Promise.withResolvers<void>();

  /** `install` reads the chunks and resolves once they are installed. */
  constructor(install: (chunks: AsyncIterable<Bytes>) => Promise<void>) {
    this.#installed = install(this.#chunks());
    // The next `take` or `finish` reports the error.
    this.#installed.catch(() => {});
  }

  /** Resolves once the reader has taken the chunk. Rejects if the snapshot was rejected. */
  async take(bytes: Bytes): Promise<void> {
    await this.#give({ done: false, value: bytes });
  }

  async finish(): Promise<void> {
    await this.#give({ done: true, value: undefined });
    await this.#installed;
  }

  /** Aborts the stream. */
  cut(reason: string): void {
    this.#next.reject(new Error(reason));
    this.#next.promise.catch(() => {});
  }

  async #give(result: IteratorResult<Bytes, void>): Promise<void> {
    // The callback lives until the snapshot is installed, so it must not refer to the chunk.
    const { done } = result;
    const over = this.#installed.then(() => {
      if (done !== true) throw new Error("the snapshot was installed before its end");
    });
    await Promise.race([this.#asked.promise, over]);
    const { resolve } = this.#next;
    this.#next = Promise.withResolvers();
    this.#asked = Promise.withResolvers();
    resolve(result);
  }

  async *#chunks(): AsyncGenerator<Bytes, void, undefined> {
    for (;;) {
      const { promise } = this.#next;
      this.#asked.resolve();
      const result = await promise;
      if (result.done === true) return;
      yield result.value;
    }
  }
}
