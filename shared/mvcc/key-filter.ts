/**
 * A Bloom filter of the existing keys, which spares most puts of a new key the lookup of its
 * previous version. Those lookups took a fifth of the CPU time of writing new keys.
 *
 * Each key sets three bits. If one of them is clear, the key doesn't exist. Other keys may have set
 * all three, so a positive result guarantees nothing.
 *
 * A new store starts with an empty filter. Any other store fills one incrementally from the
 * `revision` table, which has the keys without their values. Each new key pays for reading a few
 * rows, so a start costs nothing, and neither does a store whose set of keys is stable. A filter
 * that exceeds its capacity, through growth or churn, is replaced in the same way.
 */
import type { Bytes } from "../base/bytes.ts";
import { findDamage } from "../base/storage-damage.ts";
import type { BackendReader } from "../backend/backend.ts";
import { keyHash, spread } from "./key-hash.ts";
import { changeOfRevisionRow, FIRST_REVISION, isTombstoneRow, revisionRow } from "./key-layout.ts";

/**
 * The capacities of the smallest and the largest Bloom filter of existing keys, which take 16 KB
 * and 32 MB.
 */
export const FILTERED_KEYS_MIN = 16_384;
const FILTERED_KEYS_MAX = 33_554_432;

/** Bits set per key, and bits allocated per key. A full filter has 3% false positives. */
const BITS_OF_A_KEY = 3;
const BITS_PER_KEY = 8;
/** Rows read per new key, and rows read per batch. */
const ROWS_PER_KEY = 16;
const ROWS_AT_ONCE = 256;
/**
 * Capacity per existing key. With half as much, a growing store would read each key's row twice as
 * often.
 */
const ROOM_PER_KEY = 4;
/** A longer history costs more to read than the filter would save. */
const REVISIONS_PER_ROOM_MAX = 2;

export interface FilteredStore {
  readonly reader: BackendReader;
  readonly keysAlive: number;
  /** The latest revision that has rows, published or not. */
  readonly writtenRevision: number;
  readonly compactRevision: number;
}

/** A filter that is being filled. It gets every put since it began, and reads the older rows. */
interface Filling {
  readonly bits: Bits;
  /** The range of rows that remain to be read. */
  start: Bytes;
  readonly end: Bytes;
  rowsPaid: number;
}

export class KeyFilter {
  readonly #store: FilteredStore;
  /** The filter that contains every existing key, if there is one. */
  #whole: Bits | undefined;
  #filling: Filling | undefined;

  constructor(store: FilteredStore) {
    this.#store = store;
    if (store.writtenRevision === FIRST_REVISION) this.#whole = new Bits(FILTERED_KEYS_MIN);
  }

  /** Returns false only if the key doesn't exist now. */
  mayHave(key: Bytes): boolean {
    return this.#whole === undefined || this.#whole.has(keyHash(key));
  }

  /** Must be called for every put, right after its rows are written. */
  put(key: Bytes, revision: number, isNew: boolean): void {
    if (!isNew && this.#filling === undefined) return;
    const hash = keyHash(key);
    this.#whole?.add(hash);
    this.#filling?.bits.add(hash);
    if (!isNew) return;
    if (this.#filling !== undefined) this.#fillOn(this.#filling);
    else if (this.#whole === undefined || this.#whole.room <= 0) this.#beginFilling(revision);
  }

  #beginFilling(revision: number): void {
    const { keysAlive, compactRevision } = this.#store;
    const keys = Math.max(ROOM_PER_KEY * keysAlive, FILTERED_KEYS_MIN);
    if (keys > FILTERED_KEYS_MAX) {
      this.#whole = undefined;
      return;
    }
    if (revision - compactRevision > REVISIONS_PER_ROOM_MAX * keys) return;
    const start = revisionRow({ main: 0, sub: 0, tombstone: false });
    const end = revisionRow({ main: revision + 1, sub: 0, tombstone: false });
    this.#filling = { bits: new Bits(keys), start, end, rowsPaid: 0 };
  }

  #fillOn(filling: Filling): void {
    filling.rowsPaid += ROWS_PER_KEY;
    if (filling.rowsPaid < ROWS_AT_ONCE) return;
    filling.rowsPaid = 0;
    const { start, end, bits } = filling;
    let rows = 0;
    const add = (row: Bytes, key: Bytes): boolean => {
      if (!isTombstoneRow(row)) bits.add(keyHash(key));
      rows += 1;
      if (rows < ROWS_AT_ONCE) return true;
      const { main, sub } = changeOfRevisionRow(row);
      filling.start = revisionRow({ main, sub: sub + 1, tombstone: false });
      return false;
    };
    try {
      this.#store.reader.scan("revision", { start, end, lent: true }, add);
    } catch (error) {
      if (findDamage(error) === undefined) throw error;
      // The filter only saves lookups, so another key's damaged row must not fail this put.
      this.#filling = undefined;
      return;
    }
    if (rows === ROWS_AT_ONCE) return;
    this.#whole = bits;
    this.#filling = undefined;
  }
}

/** The bit array for a given number of keys, which are identified by their hashes. */
class Bits {
  readonly #words: Uint32Array;
  /** The remaining capacity. Below 0, false positives increase. */
  room: number;

  constructor(keys: number) {
    this.room = 2 ** Math.ceil(Math.log2(keys));
    this.#words = new Uint32Array((this.room * BITS_PER_KEY) / 32);
  }

  has(hash: number): boolean {
    let bit = hash;
    for (let nth = 0; nth < BITS_OF_A_KEY; nth += 1) {
      const word = this.#words[(bit >>> 5) & (this.#words.length - 1)] as number;
      if (((word >>> (bit & 31)) & 1) === 0) return false;
      bit = spread(bit);
    }
    return true;
  }

  add(hash: number): void {
    if (this.has(hash)) return;
    this.room -= 1;
    let bit = hash;
    for (let nth = 0; nth < BITS_OF_A_KEY; nth += 1) {
      const at = (bit >>> 5) & (this.#words.length - 1);
      this.#words[at] = (this.#words[at] as number) | (1 << (bit & 31));
      bit = spread(bit);
    }
  }
}
