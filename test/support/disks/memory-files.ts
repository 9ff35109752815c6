/**
 * An in-memory file system that can crash, for tests and the simulator.
 *
 * A file is its durable bytes plus its unsynced writes. `crash` decides at random for each 512-byte
 * sector of each unsynced write whether it reached the disk, so writes are lost, kept, torn or
 * corrupted. It keeps a random prefix of the unsynced changes of names, and everything that was
 * synced. Afterwards every open file is dead: pending `done` callbacks never run, and calls throw.
 *
 * `rot` flips a bit anywhere. `failNext` fails the next durable write, and `fail` all writes from
 * then on. Data of a failed flush is lost at the crash even if a later flush succeeds, as with a
 * kernel that drops the pages it couldn't write.
 */
import { assert } from "../../../shared/base/assert.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { Prng } from "../../../shared/base/prng.ts";
import type { Files, OpenFile } from "../../../node-runner/system/files/files.ts";

const SECTOR_BYTES = 512;
/** The probability that a sector in flight during a crash holds garbage afterwards. */
const ROTTEN = 0.1;

/** Schedules a completion: on the event loop, or on the simulator's clock. */
export type Schedule = (run: () => void) => void;

type Change =
  | { readonly kind: "write"; readonly position: number; readonly bytes: Bytes }
  | { readonly kind: "truncate"; readonly size: number };

function applyChange(content: Bytes, change: Change): Bytes {
  if (change.kind === "truncate") return resized(content, change.size);
  const end = change.position + change.bytes.length;
  const target = end > content.length ? resized(content, end) : content;
  target.set(change.bytes, change.position);
  return target;
}

function resized(content: Bytes, size: number): Bytes {
  const target = new Uint8Array(size);
  target.set(content.subarray(0, Math.min(size, content.length)));
  return target;
}

/** A file's content, independent of its name. */
class Inode {
  /** The content that readers see now. */
  content: Bytes = new Uint8Array(0);
  durable: Bytes = new Uint8Array(0);
  pending: Change[] = [];

  change(change: Change): void {
    this.content = applyChange(this.content, change);
    this.pending.push(change);
  }

  sync(): void {
    for (const change of this.pending) this.durable = applyChange(this.durable, change);
    this.pending = [];
  }

  /** Handles a failed flush: readers still see the writes, but they never reach the disk. */
  drop(): void {
    this.pending = [];
  }

  crash(prng: Prng): void {
    for (const change of this.pending) {
      if (change.kind === "truncate") {
        if (prng.chance(0.5)) this.durable = applyChange(this.durable, change);
        continue;
      }
      const keep = prng.pick([0, 0.5, 1]);
      const end = change.position + change.bytes.length;
      for (let from = change.position; from < end;) {
        const to = Math.min(end, (Math.floor(from / SECTOR_BYTES) + 1) * SECTOR_BYTES);
        const bytes = change.bytes.subarray(from - change.position, to - change.position);
        const rotten = keep === 0.5 && prng.chance(ROTTEN);
        if (rotten || prng.chance(keep)) {
          const found = rotten ? bytes.map(() => prng.below(256)) : bytes;
          this.durable = applyChange(this.durable, { kind: "write", position: from, bytes: found });
        }
        from = to;
      }
    }
    this.pending = [];
    this.content = this.durable.slice();
  }
}

class MemoryFile implements OpenFile {
  readonly path: string;
  readonly #disk: MemoryFiles;
  readonly #inode: Inode;
  readonly #boot: number;
  #closed = false;

  constructor(path: string, disk: MemoryFiles, inode: Inode) {
    this.path = path;
    this.#disk = disk;
    this.#inode = inode;
    this.#boot = disk.boot;
  }

  #assertOpen(): void {
    assert(!this.#closed && this.#boot === this.#disk.boot, `${this.path} is not open any more`);
  }

  size(): number {
    this.#assertOpen();
    return this.#inode.content.length;
  }

  read(position: number, length: number): Bytes {
    this.#assertOpen();
    return this.#inode.content.slice(position, position + length);
  }

  readInBackground(position: number, length: number, done: (result: Bytes | Error) => void): void {
    this.#assertOpen();
    this.#disk.schedule(() => {
      if (this.#boot === this.#disk.boot)
        done(this.#inode.content.slice(position, position + length));
    });
  }

  write(position: number, bytes: Bytes): void {
    this.#assertOpen();
    this.#disk.assertWorks();
    this.#inode.change({ kind: "write", position, bytes: bytes.slice() });
  }

  writeBuffered(position: number, bytes: Bytes, done: (fault: Error | undefined) => void): void {
    try {
      this.write(position, bytes);
    } catch (fault) {
      return done(fault as Error);
    }
    done(undefined);
  }

  writeDurable(position: number, bytes: Bytes, done: (fault: Error | undefined) => void): void {
    this.#assertOpen();
    this.#inode.change({ kind: "write", position, bytes: bytes.slice() });
    this.#disk.schedule(() => {
      if (this.#boot !== this.#disk.boot) return;
      const fault = this.#disk.takeFault();
      if (fault === undefined) this.#inode.sync();
      else this.#inode.drop();
      done(fault);
    });
  }

  truncate(size: number): void {
    this.#assertOpen();
    this.#disk.assertWorks();
    this.#inode.change({ kind: "truncate", size });
  }

  sync(): void {
    this.#assertOpen();
    this.#disk.assertWorks();
    this.#inode.sync();
  }

  close(): void {
    this.#closed = true;
  }
}

export class MemoryFiles implements Files {
  readonly schedule: Schedule;
  /** Counts the crashes: files of an earlier boot are dead. */
  boot = 0;
  /** Counts the flushes that failed. */
  failures = 0;
  #names = new Map<string, Inode>();
  #durableNames = new Map<string, Inode>();
  #nameChanges: ((names: Map<string, Inode>) => void)[] = [];
  /** The injected faults: one for the next durable write, one for all writes. */
  #fault: Error | undefined;
  #lasting: Error | undefined;

  constructor(schedule: Schedule) {
    this.schedule = schedule;
  }

  open(path: string, options: { create: boolean }): OpenFile {
    let inode = this.#names.get(path);
    if (inode === undefined) {
      if (!options.create) throw this.#absent(path);
      inode = new Inode();
      const made = inode;
      this.#change((names) => names.set(path, made));
    }
    return new MemoryFile(path, this, inode);
  }

  exists(path: string): boolean {
    return this.#names.has(path);
  }

  list(directory: string): readonly string[] {
    const prefix = `${directory}/`;
    const names = [...this.#names.keys()].filter((path) => path.startsWith(prefix));
    return names
      .map((path) => path.slice(prefix.length))
      .filter((name) => !name.includes("/"))
      .sort();
  }

  /** Does nothing: directories are only prefixes of names here. */
  makeDirectory(): void {}

  rename(from: string, to: string): void {
    if (!this.#names.has(from)) throw this.#absent(from);
    this.#change((names) => {
      const inode = names.get(from);
      assert(inode !== undefined, `${from} was renamed in order`);
      names.delete(from);
      names.set(to, inode);
    });
  }

  remove(path: string): void {
    if (!this.#names.has(path)) throw this.#absent(path);
    this.#change((names) => names.delete(path));
  }

  /** Makes all names durable, not only this directory's, as a journal does. */
  syncDirectory(): void {
    for (const change of this.#nameChanges) change(this.#durableNames);
    this.#nameChanges = [];
  }

  /** Simulates a power loss: unsynced data is kept, lost or torn at random. */
  crash(prng: Prng): void {
    this.boot += 1;
    const kept = prng.between(0, this.#nameChanges.length);
    for (const change of this.#nameChanges.slice(0, kept)) change(this.#durableNames);
    this.#nameChanges = [];
    for (const inode of new Set(this.#durableNames.values())) inode.crash(prng);
    this.#names = new Map(this.#durableNames);
    this.#fault = undefined;
    this.#lasting = undefined;
  }

  /** Flips one bit of a synced file. */
  rot(path: string, position: number): void {
    const inode = this.#names.get(path);
    assert(inode !== undefined, `${path} is there`);
    for (const content of new Set([inode.durable, inode.content])) {
      if (position < content.length) content[position] = (content[position] as number) ^ 1;
    }
  }

  /** Fails the next durable write with `fault`. */
  failNext(fault: Error): void {
    this.#fault = fault;
  }

  /** Fails all writes until it is called with `undefined`, or until a crash. */
  fail(fault: Error | undefined): void {
    this.#lasting = fault;
  }

  takeFault(): Error | undefined {
    const fault = this.#fault ?? this.#lasting;
    this.#fault = undefined;
    if (fault !== undefined) this.failures += 1;
    return fault;
  }

  assertWorks(): void {
    if (this.#lasting !== undefined) throw this.#lasting;
  }

  #change(change: (names: Map<string, Inode>) => void): void {
    this.assertWorks();
    change(this.#names);
    this.#nameChanges.push(change);
  }

  #absent(path: string): Error {
    return Object.assign(new Error(`ENOENT: no such file, '${path}'`), { code: "ENOENT", path });
  }
}
