/**
 * A cache of the revisions, version and lease of recently used keys, without their values. A put
 * needs no more of the previous version, nor do most transaction conditions. Looking it up in the
 * backend took a fifth of the CPU time of overwriting keys.
 *
 * A get learns here which row is the newest, and looks up exactly that one. A search for it costs
 * LMDB two seeks, because it must also verify the row before.
 *
 * Each key has a record. Records are packed into blocks and never move: an object per key would
 * take three times the memory, and time in every garbage collection. A hash table with linear
 * probing points to them, and only that table is rebuilt when the number of keys doubles. The cache
 * is cleared when its blocks are full. It is also cleared when many records are of deleted keys, as
 * with a lock for each order, so that those don't make it grow.
 */
import type { Bytes } from "../base/bytes.ts";
import { keyHash } from "./key-hash.ts";
import type { ChangeId } from "./key-layout.ts";
import type { KeyState } from "./types.ts";

/**
 * The cache of recently used keys: its initial capacity (a power of two), its total bytes (37
 * per key, plus the key), and its longest key, whose length must fit in a byte. Longer keys are
 * looked up in the backend.
 */
export const RECENT_KEYS_MIN = 2048;
export const RECENT_KEYS_BYTES_MAX = 12 * 1024 * 1024;
export const RECENT_KEY_BYTES_MAX = 255;

/** Offsets of a record's fields. The version of a deleted key is 0. */
const CREATE_REVISION = 0;
const MOD_REVISION = 8;
const VERSION = 16;
const LEASE = 24;
const SUB = 32;
const KEY_LENGTH = 36;
const KEY = 37;

/** A record's address is a byte offset across all blocks. Every store that has served a get holds a block. */
const BLOCK_BITS = 13;
const BLOCK_BYTES = 1 << BLOCK_BITS;
/** The address in a free slot. */
const NONE = 0;
const FIRST_ADDRESS = 1;
/**
 * A key that finds no slot within this many probes isn't cached, so that colliding keys can't slow
 * down others.
 */
const PROBES_MAX = 32;
/** Past this many bytes, the cache grows only while at most this share of its keys is deleted. */
const DELETED = { fromBytes: 1024 * 1024, shareMax: 1 / 4 };

export class RecentKeys {
  /** Pairs of hash and address; at most half of them are in use. */
  #slots = new Int32Array(4 * RECENT_KEYS_MIN);
  readonly #blocks: DataView[] = [];
  #count = 0;
  #deletedCount = 0;
  /** The address of the next record. */
  #end = FIRST_ADDRESS;
  readonly #bytesMax: number;

  constructor(bytesMax: number = RECENT_KEYS_BYTES_MAX) {
    this.#bytesMax = bytesMax;
  }

  /** Returns undefined if the key isn't cached, although it may exist. */
  get(key: Bytes): KeyState | undefined {
    const address = this.#find(key, keyHash(key));
    if (address === NONE || this.#isDeleted(address)) return undefined;
    const block = this.#blockOf(address);
    const at = address % BLOCK_BYTES;
    return {
      createRevision: countAt(block, at + CREATE_REVISION),
      modRevision: countAt(block, at + MOD_REVISION),
      version: countAt(block, at + VERSION),
      lease: block.getBigInt64(at + LEASE),
    };
  }

  /** Returns the change that wrote the version which `get` describes. */
  changeOf(key: Bytes): ChangeId | undefined {
    const address = this.#find(key, keyHash(key));
    if (address === NONE || this.#isDeleted(address)) return undefined;
    const block = this.#blockOf(address);
    const at = address % BLOCK_BYTES;
    const main = countAt(block, at + MOD_REVISION);
    return { main, sub: block.getInt32(at + SUB), tombstone: false };
  }

  /** Must be called for every put. `sub` is its position among the changes of its revision. */
  put(key: Bytes, state: KeyState, sub: number): void {
    if (key.length > RECENT_KEY_BYTES_MAX) return;
    const hash = keyHash(key);
    let address = this.#find(key, hash);
    if (address === NONE) address = this.#add(key, hash);
    else if (this.#isDeleted(address)) this.#deletedCount -= 1;
    const block = this.#blockOf(address);
    const at = address % BLOCK_BYTES;
    block.setFloat64(at + CREATE_REVISION, state.createRevision);
    block.setFloat64(at + MOD_REVISION, state.modRevision);
    block.setFloat64(at + VERSION, state.version);
    block.setBigInt64(at + LEASE, state.lease);
    block.setInt32(at + SUB, sub);
  }

  /** Must be called for every delete. */
  delete(key: Bytes): void {
    const address = this.#find(key, keyHash(key));
    if (address === NONE || this.#isDeleted(address)) return;
    this.#blockOf(address).setFloat64((address % BLOCK_BYTES) + VERSION, 0);
    this.#deletedCount += 1;
  }

  #isDeleted(address: number): boolean {
    return this.#blockOf(address).getFloat64((address % BLOCK_BYTES) + VERSION) === 0;
  }

  #blockOf(address: number): DataView {
    return this.#blocks[address >> BLOCK_BITS] as DataView;
  }

  #find(key: Bytes, hash: number): number {
    const slots = this.#slots;
    for (let probe = 0; probe < PROBES_MAX; probe += 1) {
      const slot = ((hash + probe) << 1) & (slots.length - 1);
      const address = slots[slot + 1] as number;
      if (address === NONE || (slots[slot] === hash && this.#holds(address, key))) return address;
    }
    return NONE;
  }

  #holds(address: number, key: Bytes): boolean {
    const block = this.#blockOf(address);
    const at = address % BLOCK_BYTES;
    if (block.getUint8(at + KEY_LENGTH) !== key.length) return false;
    for (let offset = key.length - 1; offset >= 0; offset -= 1) {
      if (block.getUint8(at + KEY + offset) !== key[offset]) return false;
    }
    return true;
  }

  /** Returns the address of the key's new record. */
  #add(key: Bytes, hash: number): number {
    this.#makeRoom(KEY + key.length);
    const address = this.#end;
    const block = this.#blockOf(address);
    const at = address % BLOCK_BYTES;
    block.setUint8(at + KEY_LENGTH, key.length);
    for (let offset = 0; offset < key.length; offset += 1) {
      block.setUint8(at + KEY + offset, key[offset] as number);
    }
    this.#end += KEY + key.length;
    this.#count += 1;
    enter(this.#slots, hash, address);
    return address;
  }

  get #isFull(): boolean {
    if (this.#end >= this.#bytesMax) return true;
    const bytesFree = Math.max(DELETED.fromBytes, this.#blocks.length * BLOCK_BYTES) - this.#end;
    return bytesFree <= 0 && this.#deletedCount > this.#count * DELETED.shareMax;
  }

  #makeRoom(recordBytes: number): void {
    const left = BLOCK_BYTES - (this.#end % BLOCK_BYTES);
    if (left < recordBytes) this.#end += left;
    if (this.#isFull) {
      this.#slots.fill(NONE);
      this.#count = 0;
      this.#deletedCount = 0;
      this.#end = FIRST_ADDRESS;
    }
    if (this.#end >> BLOCK_BITS === this.#blocks.length) {
      this.#blocks.push(new DataView(new ArrayBuffer(BLOCK_BYTES)));
    }
    if (4 * this.#count >= this.#slots.length) this.#slots = doubled(this.#slots);
  }
}

/** Rounding changes no value, but makes it an integer to V8 (see `ofHalves`). */
function countAt(block: DataView, offset: number): number {
  return Math.trunc(block.getFloat64(offset));
}

function doubled(slots: Int32Array): Int32Array<ArrayBuffer> {
  const more = new Int32Array(2 * slots.length);
  for (let slot = 0; slot < slots.length; slot += 2) {
    if (slots[slot + 1] !== NONE) enter(more, slots[slot] as number, slots[slot + 1] as number);
  }
  return more;
}

function enter(slots: Int32Array, hash: number, address: number): void {
  for (let probe = 0; probe < PROBES_MAX; probe += 1) {
    const slot = ((hash + probe) << 1) & (slots.length - 1);
    if (slots[slot + 1] !== NONE) continue;
    slots[slot] = hash;
    slots[slot + 1] = address;
    return;
  }
}
