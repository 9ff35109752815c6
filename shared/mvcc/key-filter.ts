/**
 * Tells of nearly all keys that don't exist that they don't, without a look into the backend. A put asks what was there
 * before; where keys are new, such searches were a fifth of the CPU time of writing them.
 *
 * This is a Bloom filter: three bits stand for each key. If one of them isn't set, the key doesn't exist. Other keys
 * may have set them all by chance, so "it may exist" promises nothing.
 *
 * A new store begins with an empty filter. For any other, one is filled from the table `revision`, which names the keys
 * without their values. Each new key pays for a few of these rows, so a start costs nothing, nor does a store whose
 * keys stay. A filter that has got more keys than it has room for, because the store has grown or because keys come and
 * go, is replaced in the same way.
 */
import type { Bytes } from "../base/bytes.ts";
import { LIMITS } from "../base/limits.ts";
import type { BackendReader } from "../backend/backend.ts";
import { keyHash, spread } from "./key-hash.ts";
import { changeOfRevisionRow, FIRST_REVISION, isTombstoneRow, revisionRow } from "./key-layout.ts";

/** Bits that stand for a key, and that there are for each: a full filter takes 3 of 100 absent keys for possible. */
const BITS_OF_A_KEY = 3;
const BITS_PER_KEY = 8;
/** Rows that a new key pays for, and rows that are read at once. */
const ROWS_PER_KEY = 16;
const ROWS_AT_ONCE = 256;
/** With half of it, a store that grows reads each key's row twice as often. */
const ROOM_PER_KEY = 4;
/** A longer history costs more to read than the filter would save. */
const REVISIONS_PER_ROOM_MAX = 2;

export interface FilteredStore {
  readonly reader: BackendReader;
  readonly keysAlive: number;
  readonly revision: number;
  readonly compactRevision: number;
}

/** A filter that is being filled: it gets every put since it began, and reads the rows written before. */
interface Filling {
  readonly bits: Bits;
  /** Of the rows left. */
  start: Bytes;
  readonly end: Bytes;
  rowsPaid: number;
}

export class KeyFilter {
  readonly #store: FilteredStore;
  /** Has every key that exists. */
  #whole: Bits | undefined;
  #filling: Filling | undefined;

  constructor(store: FilteredStore) {
    this.#store = store;
    if (store.revision === FIRST_REVISION) this.#whole = new Bits(LIMITS.filteredKeysMin);
  }

  /** False: the key doesn't exist now. */
  mayHave(key: Bytes): boolean {
    return this.#whole === undefined || this.#whole.has(keyHash(key));
  }

  /** Hears of every put at `revision`, right after its rows are written. */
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
    const keys = Math.max(ROOM_PER_KEY * keysAlive, LIMITS.filteredKeysMin);
    if (keys > LIMITS.filteredKeysMax) {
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
    this.#store.reader.scan("revision", { start, end, lent: true }, (row, key) => {
      if (!isTombstoneRow(row)) bits.add(keyHash(key));
      rows += 1;
      if (rows < ROWS_AT_ONCE) return true;
      const { main, sub } = changeOfRevisionRow(row);
      filling.start = revisionRow({ main, sub: sub + 1, tombstone: false });
      return false;
    });
    if (rows === ROWS_AT_ONCE) return;
    this.#whole = bits;
    this.#filling = undefined;
  }
}

/** The bits of a number of keys, each given by its hash. */
class Bits {
  readonly #words: Uint32Array;
  /** Keys that it may still get; below 0, more and more absent keys seem possible. */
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
