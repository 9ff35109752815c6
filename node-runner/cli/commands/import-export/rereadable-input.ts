/** A file, a pipe or standard input that can be read twice in bounded memory. */
import { randomUUID } from "node:crypto";
import { open, rm } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { inputPieces, isRegularFile } from "./input-pieces.ts";

/** A pipe with more than this is copied to a file. A smaller one needs no writable disk, which a container may lack. */
const HELD_BYTES_MAX = 32 * 1024 * 1024;

export class RereadableInput {
  /** It is "-" for standard input. */
  readonly path: string;
  /** What a pipe has delivered, until `#copy` takes its place. */
  #held: Bytes[] | undefined;
  /** The file has no name, so even a killed process leaves no data behind. */
  #copy: FileHandle | undefined;

  constructor(path = "-") {
    this.path = path;
  }

  /** Yields the input from its start. An earlier read must have reached the end. */
  async *read(onOpenPipe?: () => void): AsyncGenerator<Bytes, void, undefined> {
    const { path } = this;
    if (this.#copy !== undefined) {
      return yield* this.#copy.createReadStream({ start: 0 });
    }
    if (this.#held !== undefined) return yield* this.#held;
    if (await isRegularFile(path)) return yield* inputPieces(path);
    const held: Bytes[] = [];
    this.#held = held;
    let size = 0;
    for await (const piece of inputPieces(path, onOpenPipe)) {
      held.push(piece);
      size += piece.length;
      if (size > HELD_BYTES_MAX) await this.#moveToFile(held);
      yield piece;
    }
  }

  async #moveToFile(held: Bytes[]): Promise<void> {
    if (this.#copy === undefined) {
      const name = join(tmpdir(), `quorate-import-${randomUUID()}`);
      this.#copy = await open(name, "wx+", 0o600);
      await rm(name);
    }
    for (const piece of held.splice(0)) await this.#copy.appendFile(piece);
  }

  async close(): Promise<void> {
    await this.#copy?.close();
  }
}
