/**
 * The real file system.
 *
 * A durable write is one O_DSYNC write in libuv's thread pool. The table shows the alternatives for
 * 1, 100 and 1000 log entries of 320 bytes, on ext4 over a virtual disk, in a file extended by
 * `truncate` (latency / CPU in microseconds, medians of a few hundred writes):
 *
 *   | bytes   | write + fdatasync in the pool | O_DSYNC in the pool | O_DSYNC on the main thread |
 *   |---------|-------------------------------|---------------------|----------------------------|
 *   | 320     | 203 / 142                     | 178 / 126           | 136 / 66                   |
 *   | 32 000  | 408 / 231                     | 310 / 167           | 267 / 117                  |
 *   | 320 000 | 615 / 312                     | 584 / 273           | 535 / 210                  |
 *
 * O_DSYNC takes one trip to the pool instead of two. The main thread would be 40 us faster for a
 * single writer, but would block the event loop, for tens of milliseconds on a slow disk. Extending
 * the file beforehand saves the journal a size change per write (322 -> 178 us at 320 bytes).
 * Allocated blocks save more (584 -> 336 us at 320 000 bytes), which is why the log reuses
 * segments.
 *
 * An extended region has no blocks yet, and each allocation commits the file system's journal,
 * which contends with the database. So a durable write into such a region appends `CLAIM_BYTES` of
 * zeros, and the following writes find their blocks allocated. With writes of 16 KiB next to
 * commits of 400 pages, a write takes 1.2 ms instead of 1.9, and 7 ms instead of 10 at p99. Readers
 * see no change, since the region read as zeros before.
 *
 * Outside Linux, O_DSYNC may not reach stable storage (macOS). There a durable write is a write and
 * an fdatasync, which libuv turns into a full sync.
 */
import * as fs from "node:fs";
import { dirname } from "node:path";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { Files, OpenFile } from "./files.ts";

const CLAIM_BYTES = 256 * 1024;
const ZEROS = new Uint8Array(CLAIM_BYTES);

const DSYNC = process.platform === "linux" ? fs.constants.O_DSYNC : 0;

class NodeFile implements OpenFile {
  readonly path: string;
  readonly #descriptor: number;
  /** A second descriptor with O_DSYNC, opened at the first durable write. */
  #durableDescriptor: number | undefined;
  /** The offset from which the file has no blocks allocated; `Infinity` if it has all. */
  #blocksEnd = Infinity;
  /** The owner, and each read in flight. The last of them closes the file, because descriptors are reused. */
  #holders = 1;

  constructor(path: string, create: boolean) {
    this.path = path;
    const flags = fs.constants.O_RDWR | (create ? fs.constants.O_CREAT : 0);
    this.#descriptor = fs.openSync(path, flags, 0o600);
  }

  size(): number {
    return fs.fstatSync(this.#descriptor).size;
  }

  read(position: number, length: number, buffer?: Bytes): Bytes {
    const wanted = Math.max(0, Math.min(length, this.size() - position));
    const fits = buffer !== undefined && buffer.length >= wanted;
    const target = fits ? buffer.subarray(0, wanted) : new Uint8Array(wanted);
    let filled = 0;
    while (filled < target.length) {
      const count = fs.readSync(this.#descriptor, target, {
        offset: filled,
        length: target.length - filled,
        position: position + filled,
      });
      if (count === 0) break;
      filled += count;
    }
    return target.subarray(0, filled);
  }

  readInBackground(position: number, length: number, done: (result: Bytes | Error) => void): void {
    const target = new Uint8Array(length);
    const end = (result: Bytes | Error): void => {
      this.#release();
      done(result);
    };
    const readFrom = (filled: number): void => {
      fs.read(
        this.#descriptor,
        target,
        filled,
        length - filled,
        position + filled,
        (fault, count) => {
          if (fault) end(fault);
          else if (count > 0 && filled + count < length) readFrom(filled + count);
          else end(target.subarray(0, filled + count));
        },
      );
    };
    this.#holders += 1;
    readFrom(0);
  }

  write(position: number, bytes: Bytes): void {
    let written = 0;
    while (written < bytes.length) {
      const rest = bytes.length - written;
      written += fs.writeSync(this.#descriptor, bytes, written, rest, position + written);
    }
    this.#zerosToAppend(position, position + written, 0);
  }

  writeBuffered(position: number, bytes: Bytes, done: (fault: Error | undefined) => void): void {
    this.#zerosToAppend(position, position + bytes.length, 0);
    fs.write(this.#descriptor, bytes, 0, bytes.length, position, (fault, count) => {
      if (fault || count === bytes.length) done(fault ?? undefined);
      else this.writeBuffered(position + count, bytes.subarray(count), done);
    });
  }

  writeDurable(position: number, bytes: Bytes, done: (fault: Error | undefined) => void): void {
    this.#durableDescriptor ??= fs.openSync(this.path, fs.constants.O_RDWR | DSYNC);
    const descriptor = this.#durableDescriptor;
    const zeros = this.#zerosToAppend(position, position + bytes.length, CLAIM_BYTES);
    if (zeros.length === 0) return this.#writeRest(descriptor, position, bytes, 0, done);
    fs.writev(descriptor, [bytes, zeros], position, (fault, count) => {
      // A short count is fine if only the zeros didn't fit on the disk.
      if (fault) done(fault);
      else this.#written(descriptor, position, bytes, Math.min(count, bytes.length), done);
    });
  }

  /**
   * Returns the zeros, at most `lengthMax` and usually none, that a write to [position, end)
   * appends to allocate blocks. A write that leaves a gap ends the tracking of the unwritten
   * region.
   */
  #zerosToAppend(position: number, end: number, lengthMax: number): Uint8Array {
    const isNew = end > this.#blocksEnd && position <= this.#blocksEnd;
    const length = isNew ? Math.max(0, Math.min(lengthMax, this.size() - end)) : 0;
    if (isNew) this.#blocksEnd = end + length;
    else if (position > this.#blocksEnd) this.#blocksEnd = Infinity;
    return ZEROS.subarray(0, length);
  }

  #writeRest(
    descriptor: number,
    position: number,
    bytes: Bytes,
    from: number,
    done: (fault: Error | undefined) => void,
  ): void {
    const rest = bytes.length - from;
    fs.write(descriptor, bytes, from, rest, position + from, (fault, count) => {
      if (fault) done(fault);
      else this.#written(descriptor, position, bytes, from + count, done);
    });
  }

  /** Continues after `count` of the bytes were written. */
  #written(
    descriptor: number,
    position: number,
    bytes: Bytes,
    count: number,
    done: (fault: Error | undefined) => void,
  ): void {
    if (count < bytes.length) this.#writeRest(descriptor, position, bytes, count, done);
    else if (DSYNC !== 0) done(undefined);
    else fs.fdatasync(descriptor, (fault) => done(fault ?? undefined));
  }

  truncate(size: number): void {
    const before = this.size();
    fs.ftruncateSync(this.#descriptor, size);
    if (size > before) this.#blocksEnd = Math.min(this.#blocksEnd, before);
    else if (size <= this.#blocksEnd) this.#blocksEnd = Infinity;
  }

  sync(): void {
    fs.fdatasyncSync(this.#descriptor);
  }

  close(): void {
    this.#release();
  }

  #release(): void {
    this.#holders -= 1;
    if (this.#holders > 0) return;
    fs.closeSync(this.#descriptor);
    if (this.#durableDescriptor !== undefined) fs.closeSync(this.#durableDescriptor);
  }
}

export class NodeFiles implements Files {
  open(path: string, options: { create: boolean }): OpenFile {
    return new NodeFile(path, options.create);
  }

  exists(path: string): boolean {
    return fs.existsSync(path);
  }

  list(directory: string): readonly string[] {
    return fs.readdirSync(directory).sort();
  }

  /** Syncs each new directory into its parent, so that the whole path is durable. */
  makeDirectory(path: string): void {
    if (fs.existsSync(path)) return;
    const parent = dirname(path);
    if (parent !== path) this.makeDirectory(parent);
    fs.mkdirSync(path, { mode: 0o700 });
    this.syncDirectory(parent);
  }

  rename(from: string, to: string): void {
    fs.renameSync(from, to);
  }

  remove(path: string): void {
    fs.unlinkSync(path);
  }

  syncDirectory(path: string): void {
    syncDirectory(path);
  }
}

/** The errors that Windows reports for file systems that can't sync a directory. */
const NO_DIRECTORY_SYNC: ReadonlySet<string | undefined> = new Set(["EPERM", "EISDIR", "EINVAL"]);

/**
 * Makes the names in a directory durable. Windows syncs only what is open for writing, which Linux
 * forbids for directories. Some Windows file systems can't sync them at all; their journal keeps
 * changes of names in order, but may lose the latest.
 */
export function syncDirectory(path: string): void {
  const isWindows = process.platform === "win32";
  try {
    const descriptor = fs.openSync(path, isWindows ? "r+" : "r");
    try {
      fs.fsyncSync(descriptor);
    } finally {
      fs.closeSync(descriptor);
    }
  } catch (error) {
    if (!isWindows || !NO_DIRECTORY_SYNC.has((error as NodeJS.ErrnoException).code)) throw error;
  }
}

/** Syncs a file's content or a directory's names in the thread pool, without blocking. */
export async function syncInPool(path: string, kind: "file" | "directory"): Promise<void> {
  if (kind === "directory" && process.platform === "win32") return syncDirectory(path);
  const handle = await fs.promises.open(path, kind === "file" ? "r+" : "r");
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}
