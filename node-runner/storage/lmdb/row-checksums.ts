/**
 * The checksums of one tree's rows. They are verified in lmdb-js's own buffers, before a row is
 * copied or lent, so no read can bypass them.
 *
 *     stored value   value | XXH32(key) xor XXH32(value), 4 bytes, big-endian
 *     stub           the inverted checksum of an empty value: the value is in the tree "large"
 *
 * The key's seed is derived from the tree's name, so a row is valid only in its own tree.
 */
import type { RootDatabaseOptions } from "lmdb";
import { type Bytes, EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import { crc32c } from "../../../shared/base/crc32c.ts";
import { StorageDamage } from "../../../shared/base/storage-damage.ts";
import { xxhash32 } from "../../../shared/base/xxhash32.ts";
import { readKey, readValue, writeKey } from "./tree.ts";

const CHECKSUM_BYTES = 4;
/** Stands for the value of a stub. It is compared by identity. */
export const STUB: Bytes = new Uint8Array(0);
/** Stands for a damaged value whose key is intact. Such a row can't have misled a search for its neighbour. */
export const DAMAGED_VALUE: Bytes = new Uint8Array(0);
/** The search for a flipped bit takes quadratic time: about 20 ms for the longest value that a page holds. */
const SEARCHED_BYTES_MAX = 2048;

/** LMDB's keys have at most 1978 bytes. */
const keyCopy = new Uint8Array(2048);
const keyCopyView = new DataView(keyCopy.buffer);

/** lmdb-js reads a queued value on another thread, so values are appended to blocks of this size. */
const BLOCK_BYTES = 64 * 1024;
let block = EMPTY;
let blockView = new DataView(block.buffer);
let blockUsed = 0;

/** Remembers the view of the buffer in which lmdb-js passes every key, or every value. */
class ViewCache {
  #source = EMPTY;
  #view = new DataView(EMPTY.buffer);

  of(source: Bytes): DataView {
    if (source === this.#source) return this.#view;
    this.#source = source;
    this.#view = new DataView(source.buffer, source.byteOffset);
    return this.#view;
  }
}

const keyViews = new ViewCache();
const valueViews = new ViewCache();

export class RowChecksums {
  /** The options with which lmdb-js verifies each row that it reads. */
  readonly treeOptions: RootDatabaseOptions;
  readonly #name: string;
  readonly #seed: number;
  /** The hash of the key whose value is read next. */
  #keyHash = 0;
  /** The latest row that was searched for a flipped bit, by the difference of its checksums. */
  #searched = { difference: 0, hasFlippedBit: false };

  constructor(name: string) {
    this.#name = name;
    this.#seed = crc32c(utf8(name)) | 0;
    this.treeOptions = {
      encoder: {
        encode: (stored: Bytes): Bytes => stored,
        decode: (source: Bytes): Bytes => this.#verify(source),
      },
      keyEncoder: {
        writeKey,
        readKey: (source: Bytes, start: number, end: number): Bytes => {
          this.#keyHash = xxhash32(keyViews.of(source), start, end, this.#seed);
          return readKey(source, start, end);
        },
      },
    };
  }

  /** Must precede a lookup, because lmdb-js then reads only the value. */
  expect(key: Bytes): void {
    this.#keyHash = this.#hashOf(key);
  }

  /** Returns the bytes to store for a value, which may be `STUB`. */
  encode(key: Bytes, value: Bytes): Bytes {
    const length = value.length + CHECKSUM_BYTES;
    if (blockUsed + length > block.length) {
      block = new Uint8Array(Math.max(length, BLOCK_BYTES));
      blockView = new DataView(block.buffer);
      blockUsed = 0;
    }
    const start = blockUsed;
    const end = start + value.length;
    block.set(value, start);
    const checksum = this.#hashOf(key) ^ xxhash32(blockView, start, end, 0);
    blockView.setInt32(end, value === STUB ? ~checksum : checksum);
    blockUsed += length;
    return block.subarray(start, blockUsed);
  }

  /** Verifies a row that was read without lmdb-js. Returns its value, `STUB`, or undefined for damage. */
  intactValue(key: Bytes, stored: Bytes): Bytes | undefined {
    const end = stored.length - CHECKSUM_BYTES;
    if (end < 0 || key.length > keyCopy.length) return undefined;
    const view = new DataView(stored.buffer, stored.byteOffset);
    const checksum = this.#hashOf(key) ^ xxhash32(view, 0, end, 0);
    if (view.getInt32(end) === checksum) return stored.subarray(0, end);
    return view.getInt32(end) === ~checksum && end === 0 ? STUB : undefined;
  }

  #hashOf(key: Bytes): number {
    keyCopy.set(key);
    return xxhash32(keyCopyView, 0, key.length, this.#seed);
  }

  #verify(source: Bytes): Bytes {
    const end = source.length - CHECKSUM_BYTES;
    if (end >= 0) {
      const view = valueViews.of(source);
      const checksum = this.#keyHash ^ xxhash32(view, 0, end, 0);
      const stored = view.getInt32(end);
      if (stored === checksum) return readValue(source, end);
      if (stored === ~checksum && end === 0) return STUB;
      if (this.#hasFlippedBit(view, end, stored ^ checksum)) return DAMAGED_VALUE;
    }
    throw this.damage();
  }

  /** Returns whether one flipped bit in the value explains a wrong checksum, which shows that the key is intact. */
  #hasFlippedBit(stored: DataView, end: number, difference: number): boolean {
    if (end > SEARCHED_BYTES_MAX) return false;
    if (difference === this.#searched.difference) return this.#searched.hasFlippedBit;
    const value = new DataView(
      new Uint8Array(stored.buffer, stored.byteOffset, end).slice().buffer,
    );
    let hasFlippedBit = false;
    for (let bit = 0; bit < 8 * end && !hasFlippedBit; bit += 1) {
      const byte = value.getUint8(bit >> 3);
      value.setUint8(bit >> 3, byte ^ (1 << (bit & 7)));
      hasFlippedBit = (this.#keyHash ^ xxhash32(value, 0, end, 0)) === stored.getInt32(end);
      value.setUint8(bit >> 3, byte);
    }
    this.#searched = { difference, hasFlippedBit };
    return hasFlippedBit;
  }

  damage(): StorageDamage {
    return new StorageDamage(`a row of the database's table "${this.#name}" has a wrong checksum`);
  }
}
