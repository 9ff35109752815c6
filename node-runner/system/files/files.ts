/**
 * The file system interface of the write-ahead log and the data directory: synchronous calls for
 * startup, shutdown and segment changes, and asynchronous writes for the hot path.
 * `node-files.ts` is the real implementation; `memory-files.ts` simulates crashes.
 *
 * An implementation guarantees:
 * - `writeDurable` calls `done` exactly once, never synchronously: when the bytes and their
 *   metadata would survive a power loss, or with the fault. Until then the caller leaves the bytes
 *   unchanged, and has no other such write in flight on the file. After a fault the file's content
 *   is unknown, and it must not be written again.
 * - `writeBuffered` is `write` without blocking the caller. It calls `done` exactly once, and may do so
 *   at once if it has no disk to wait for. Until then the caller leaves the bytes unchanged.
 * - `write` and `truncate` are durable once `sync` has returned. Changes of names (create, rename,
 *   remove, makeDirectory) are durable once `syncDirectory` of their directory has returned, and
 *   become durable in order.
 * - All calls throw system errors unchanged (an `Error` with a `code`).
 */
import type { Bytes } from "../../../shared/base/bytes.ts";

export interface OpenFile {
  readonly path: string;
  size(): number;
  /** The bytes of [position, position + length), fewer at the end of the file. They may be put into `buffer`. */
  read(position: number, length: number, buffer?: Bytes): Bytes;
  /** `read` without blocking. It calls `done` once, and never synchronously. The file may be closed meanwhile. */
  readInBackground(position: number, length: number, done: (result: Bytes | Error) => void): void;
  write(position: number, bytes: Bytes): void;
  writeBuffered(position: number, bytes: Bytes, done: (fault: Error | undefined) => void): void;
  writeDurable(position: number, bytes: Bytes, done: (fault: Error | undefined) => void): void;
  /** Shrinks the file, or extends it with zeros without allocating blocks. */
  truncate(size: number): void;
  sync(): void;
  close(): void;
}

export interface Files {
  /** `create` makes the file if it is absent; otherwise an absent file is an error. */
  open(path: string, options: { create: boolean }): OpenFile;
  exists(path: string): boolean;
  /** The names in a directory, sorted. */
  list(directory: string): readonly string[];
  /** Makes a directory and its absent parents; no error if it is there. */
  makeDirectory(path: string): void;
  rename(from: string, to: string): void;
  remove(path: string): void;
  syncDirectory(path: string): void;
}
