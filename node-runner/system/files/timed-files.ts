/** A `Files` wrapper that times durable writes. */
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { Files, OpenFile } from "./files.ts";

/** `took` receives the duration of each successful durable write, in seconds. */
export function timedFiles(files: Files, took: (seconds: number) => void): Files {
  return {
    open: (path, options) => new TimedFile(files.open(path, options), took),
    exists: (path) => files.exists(path),
    list: (directory) => files.list(directory),
    makeDirectory: (path) => files.makeDirectory(path),
    rename: (from, to) => files.rename(from, to),
    remove: (path) => files.remove(path),
    syncDirectory: (path) => files.syncDirectory(path),
  };
}

class TimedFile implements OpenFile {
  readonly #file: OpenFile;
  readonly #took: (seconds: number) => void;

  constructor(file: OpenFile, took: (seconds: number) => void) {
    this.#file = file;
    this.#took = took;
  }

  get path(): string {
    return this.#file.path;
  }

  size(): number {
    return this.#file.size();
  }

  read(position: number, length: number, buffer?: Bytes): Bytes {
    return this.#file.read(position, length, buffer);
  }

  readInBackground(position: number, length: number, done: (result: Bytes | Error) => void): void {
    this.#file.readInBackground(position, length, done);
  }

  write(position: number, bytes: Bytes): void {
    this.#file.write(position, bytes);
  }

  writeBuffered(position: number, bytes: Bytes, done: (fault: Error | undefined) => void): void {
    this.#file.writeBuffered(position, bytes, done);
  }

  writeDurable(position: number, bytes: Bytes, done: (fault: Error | undefined) => void): void {
    const began = performance.now();
    this.#file.writeDurable(position, bytes, (fault) => {
      if (fault === undefined) this.#took((performance.now() - began) / 1000);
      done(fault);
    });
  }

  truncate(size: number): void {
    this.#file.truncate(size);
  }

  sync(): void {
    this.#file.sync();
  }

  close(): void {
    this.#file.close();
  }
}
