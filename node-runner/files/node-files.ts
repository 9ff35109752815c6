/**
 * The real disk.
 *
 * How a durable write is made was measured with 1, 100 and 1000 log entries of 320 bytes each, on
 * ext4 over a virtual disk (microseconds of latency / of CPU per write, file extended by `truncate`
 * beforehand, medians of a few hundred):
 *
 * | bytes   | write, then fdatasync, both in the pool | one O_DSYNC write in the pool | O_DSYNC on the main thread |
 * |---------|------------------------------------------|-------------------------------|----------------------------|
 * | 320     | 203 / 142                                | 178 / 126                     | 136 / 66                   |
 * | 32 000  | 408 / 231                                | 310 / 167                     | 267 / 117                  |
 * | 320 000 | 615 / 312                                | 584 / 273                     | 535 / 210                  |
 *
 * One O_DSYNC write in libuv's pool takes one hop instead of two. The main thread would be 40 us
 * faster for a lone writer, but it stands still meanwhile, and for tens of milliseconds on a slow
 * disk: the pool keeps it free for the next group. A file that was extended beforehand saves the
 * journal a size change per write (322 -> 178 us at 320 bytes); one whose blocks are there already
 * saves more (584 -> 336 us at 320 000 bytes), hence the log's reuse of old segments.
 *
 * Where a file was extended there are no blocks yet, and each write that needs some is a commit of the file system's
 * journal, in turn with whatever else commits there: the database. So a durable write that reaches such a place takes
 * `CLAIM_BYTES` of zeros along, behind its own bytes, and those that follow find blocks. 16 KiB at a time, beside
 * commits of 400 pages: 1.2 ms a write instead of 1.9, p99 7 instead of 10. To readers nothing changes, for zeros are
 * what was there.
 *
 * Off Linux, O_DSYNC may not reach the platter (macOS): there it is a write and an fdatasync, which libuv makes a full
 * one.
 */
import * as fs from "node:fs";
import { dirname } from "node:path";
import type { Bytes } from "../../shared/base/bytes.ts";
import type { Files, OpenFile } from "./files.ts";

const CLAIM_BYTES = 256 * 1024;
const ZEROS = new Uint8Array(CLAIM_BYTES);

const DSYNC = process.platform === "linux" ? fs.constants.O_DSYNC : 0;

class NodeFile implements OpenFile {
  readonly path: string;
  readonly #descriptor: number;
  /**
   * The same file, opened so that each write is durable when it returns. Opened at the first
   * durable write.
   */
  #durableDescriptor: number | undefined;
  /** From here on the file was extended and not written to yet, so it has no blocks; `Infinity`: it has all. */
  #blocksEnd = Infinity;

  constructor(path: string, create: boolean) {
    this.path = path;
    const flags = fs.constants.O_RDWR | (create ? fs.constants.O_CREAT : 0);
    this.#descriptor = fs.openSync(path, flags, 0o600);
  }

  size(): number {
    return fs.fstatSync(this.#descriptor).size;
  }

  read(position: number, length: number): Bytes {
    const target = new Uint8Array(Math.max(0, Math.min(length, this.size() - position)));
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

  write(position: number, bytes: Bytes): void {
    let written = 0;
    while (written < bytes.length) {
      const rest = bytes.length - written;
      written += fs.writeSync(this.#descriptor, bytes, written, rest, position + written);
    }
    this.#zerosBehind(position, position + written, 0);
  }

  writeDurable(position: number, bytes: Bytes, done: (fault: Error | undefined) => void): void {
    this.#durableDescriptor ??= fs.openSync(this.path, fs.constants.O_RDWR | DSYNC);
    const descriptor = this.#durableDescriptor;
    const zeros = this.#zerosBehind(position, position + bytes.length, CLAIM_BYTES);
    if (zeros.length === 0) return this.#writeRest(descriptor, position, bytes, 0, done);
    fs.writev(descriptor, [bytes, zeros], position, (fault, count) => {
      // A disk that has no room for the zeros has taken the bytes, and that is what counts.
      if (fault) done(fault);
      else this.#written(descriptor, position, bytes, Math.min(count, bytes.length), done);
    });
  }

  /**
   * What a write to [position, end) takes along so that the next ones find blocks, at most `lengthMax`; mostly
   * nothing. After a gap it isn't known any more where there are only zeros.
   */
  #zerosBehind(position: number, end: number, lengthMax: number): Uint8Array {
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

  /** So many of the bytes are written. */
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

  /** Each folder that is made is synced into its parent, so that the whole path survives. */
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

/** What Windows says of file systems that can't sync a directory. */
const NO_DIRECTORY_SYNC: ReadonlySet<string | undefined> = new Set(["EPERM", "EISDIR", "EINVAL"]);

/**
 * Names in the directory survive a crash once this returns. Windows syncs only what is open for
 * writing, which Linux forbids for directories. Some of its file systems can't sync them at all; their
 * journal then keeps names in the order of their changes, but may lose the latest.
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

/** A file's bytes, or the names in a directory, survive a crash once this resolves. Another thread waits. */
export async function syncInPool(path: string, kind: "file" | "directory"): Promise<void> {
  if (kind === "directory" && process.platform === "win32") return syncDirectory(path);
  const handle = await fs.promises.open(path, kind === "file" ? "r+" : "r");
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}
