/**
 * The bytes of an overlay's rows, one behind the other in a few large blocks. A row is no object, so it costs the
 * garbage collector nothing. Rows are only added: a view of one stays valid for ever.
 *
 *     row   place of the table in `TABLES`, 1 byte | length of the key, 3 bytes
 *           | length of the value, 4 bytes, -1 if the row is deleted | key | value
 *
 * Numbers are big-endian. No row spans two blocks. `node-runner/lmdb/batch-file.ts` stores these bytes as they are.
 */
import { assert } from "../base/assert.ts";
import type { Bytes } from "../base/bytes.ts";
import { KEY_BYTES_MAX } from "./backend.ts";

/** Stands for "deleted"; told by identity, as a value may be empty too. */
export const DELETED: Bytes = new Uint8Array(0);

/** From a row's start to its key. */
export const ROW_HEAD_BYTES = 8;

/** Each block is twice as long as the one before: most overlays have a few rows. */
const BLOCK_BYTES_MIN = 1024;
const BLOCK_BYTES_MAX = 256 * 1024;
/** A longer row gets a block of its own, so that little of a block is left over. */
const SHARED_ROW_BYTES_MAX = BLOCK_BYTES_MAX / 16;

/** A row is named by the offset of its start. */
export class RowBlock {
  readonly bytes: Bytes;
  /** Asking `bytes` for it is a call into the runtime. */
  readonly #buffer: ArrayBuffer;
  readonly #view: DataView;
  /** Rows fill the block up to here. */
  used = 0;

  constructor(length: number) {
    this.#buffer = new ArrayBuffer(length);
    this.bytes = new Uint8Array(this.#buffer);
    this.#view = new DataView(this.#buffer);
  }

  /** Returns the row's offset. There must be room for it. */
  add(table: number, key: Bytes, value: Bytes): number {
    assert(key.length > 0 && key.length <= KEY_BYTES_MAX, "a key is neither empty nor too long");
    const offset = this.used;
    this.#view.setInt32(offset, (table << 24) | key.length);
    this.#view.setInt32(offset + 4, value === DELETED ? -1 : value.length);
    this.bytes.set(key, offset + ROW_HEAD_BYTES);
    this.bytes.set(value, offset + ROW_HEAD_BYTES + key.length);
    this.used = offset + ROW_HEAD_BYTES + key.length + value.length;
    return offset;
  }

  keyLength(offset: number): number {
    return this.#view.getInt32(offset) & 0xff_ffff;
  }

  key(offset: number): Bytes {
    return new Uint8Array(this.#buffer, offset + ROW_HEAD_BYTES, this.keyLength(offset));
  }

  /** `DELETED` for a deleted row. */
  value(offset: number): Bytes {
    const length = this.#view.getInt32(offset + 4);
    if (length < 0) return DELETED;
    return new Uint8Array(this.#buffer, offset + ROW_HEAD_BYTES + this.keyLength(offset), length);
  }

  /** Below 0, 0 or above 0, as the row's key sorts before, with or behind `key`. Their first `alike` bytes match. */
  compare(offset: number, key: Bytes, alike: number): number {
    const { bytes } = this;
    const start = offset + ROW_HEAD_BYTES;
    const length = this.keyLength(offset);
    const end = length < key.length ? length : key.length;
    for (let at = alike; at < end; at += 1) {
      const difference = (bytes[start + at] as number) - (key[at] as number);
      if (difference !== 0) return difference;
    }
    return length - key.length;
  }

  /** In the order in which they were added. */
  forEachRow(visit: (table: number, key: Bytes, value: Bytes) => void): void {
    for (let offset = 0; offset < this.used;) {
      const key = this.key(offset);
      const value = this.value(offset);
      visit(this.bytes[offset] as number, key, value);
      offset += ROW_HEAD_BYTES + key.length + value.length;
    }
  }
}

export class RowBlocks {
  /** The oldest first. */
  readonly all: RowBlock[] = [];
  #nextBytes = BLOCK_BYTES_MIN;

  /** The place in `all` of the block that takes the next row, whose key and value have this length together. */
  placeFor(length: number): number {
    const { all } = this;
    const needed = ROW_HEAD_BYTES + length;
    const last = all.at(-1);
    if (last !== undefined && last.used + needed <= last.bytes.length) return all.length - 1;
    const isShared = needed <= SHARED_ROW_BYTES_MAX;
    all.push(new RowBlock(isShared ? Math.max(needed, this.#nextBytes) : needed));
    this.#nextBytes = isShared ? Math.min(2 * this.#nextBytes, BLOCK_BYTES_MAX) : BLOCK_BYTES_MIN;
    return all.length - 1;
  }
}
