/** One tree of an environment: how rows are encoded for lmdb-js, and scanned. */
import type {
  Database as LmdbDatabase,
  RangeOptions,
  RootDatabase,
  RootDatabaseOptions,
  Transaction,
} from "lmdb";
import { BackendError } from "../../../shared/backend/backend.ts";
import { type Bytes, EMPTY } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { Slab } from "../../../shared/base/slab.ts";
import { StorageDamage } from "../../../shared/base/storage-damage.ts";

export type Root = RootDatabase<Bytes, Bytes>;
export type Database = LmdbDatabase<Bytes, Bytes>;

/** A tree in one of the formats of `formats.ts`. Its writes join the current batch or transaction. */
export interface Tree {
  readonly database: Database;
  get(key: Bytes, transaction?: Transaction): Bytes | undefined;
  /** With `keysOnly`, the values are unspecified. Scans are closed in the reverse order of their opening. */
  scan(range: TreeRange, keysOnly: boolean): TreeScan;
  put(key: Bytes, value: Bytes): void;
  remove(key: Bytes): void;
}

export interface TreeScan {
  /** Returns undefined at the end. A `lent` row is valid only until the next read. */
  next(lent: boolean): StoredRow | undefined;
  close(): void;
}

export interface StoredRow {
  readonly key: Bytes;
  readonly value: Bytes;
}

export type Rows = Iterator<StoredRow>;

/**
 * A range as lmdb-js takes it. Absent bounds must be an explicit `undefined`, which its types don't
 * allow.
 */
export interface TreeRange {
  start: Bytes | undefined;
  end: Bytes | undefined;
  reverse: boolean;
  exclusiveStart: boolean;
  inclusiveEnd: boolean;
  transaction: Transaction | undefined;
}

const LENT_VIEWS = 64;

/** Rows that are read together are usually freed together. */
const slab = new Slab();

/**
 * lmdb-js reuses its buffers, so rows are copied, into a plain `Uint8Array` (slices of a `Buffer`
 * share memory).
 */
function copyOf(source: Bytes, start: number, end: number): Bytes {
  const length = end - start;
  if (length > 64)
    return slab.copyOf(new Uint8Array(source.buffer, source.byteOffset + start, length));
  const copy = slab.take(length);
  for (let at = 0; at < length; at += 1) copy[at] = source[start + at] as number;
  return copy;
}

/** True if the current row may be returned as a view of lmdb-js's buffer, without a copy. */
let isLent = false;

/**
 * Reads keys or values. lmdb-js puts each at the same offset, so one cached view serves all fields
 * of a length.
 */
class KeyOrValueReader {
  #source = EMPTY;
  #start = 0;
  readonly #views = Array.from({ length: LENT_VIEWS }, () => EMPTY);

  read(source: Bytes, start: number, end: number): Bytes {
    if (!isLent) return copyOf(source, start, end);
    if (source !== this.#source || start !== this.#start) {
      this.#source = source;
      this.#start = start;
      this.#views.fill(EMPTY);
    }
    const length = end - start;
    const place = length % LENT_VIEWS;
    const known = this.#views[place] as Bytes;
    if (known.length === length) return known;
    return (this.#views[place] = new Uint8Array(source.buffer, source.byteOffset + start, length));
  }
}

const keys = new KeyOrValueReader();
const values = new KeyOrValueReader();

export function readKey(source: Bytes, start: number, end: number): Bytes {
  return keys.read(source, start, end);
}

export function readValue(source: Bytes, end: number): Bytes {
  return values.read(source, 0, end);
}

export function writeKey(key: Bytes, target: Bytes, start: number): number {
  target.set(key, start);
  return start + key.length;
}

/** The options that store keys and values as they are. */
export const TREE_OPTIONS: RootDatabaseOptions = {
  encoder: {
    encode: (value: Bytes): Bytes => value,
    decode: (source: Bytes): Bytes => readValue(source, source.length),
  },
  keyEncoder: { writeKey, readKey },
};

/**
 * Opens scans of a tree. Creating a range costs lmdb-js more than reading a few rows, and leaves
 * garbage in V8's old generation. It rereads a range's bounds for each iterator (its `getRange`),
 * so ranges are reused.
 */
export class TreeScans {
  readonly #tree: Database;
  readonly #values: boolean;
  /** One range for each level of nested scans, because a range holds its iterator's end bound. */
  readonly #ranges: { readonly bounds: TreeRange; readonly rows: Iterable<StoredRow> }[] = [];
  #openCount = 0;
  readonly #counted = { values: false, onlyCount: true };
  readonly #counter: { iterate(): number };

  /** Without `values` a row is its key alone. */
  constructor(tree: Database, { values }: { readonly values: boolean }) {
    this.#tree = tree;
    this.#values = values;
    // This is what lmdb-js's `getKeysCount` does, with a range that is reused.
    this.#counter = tree.getRange(this.#counted as RangeOptions) as unknown as {
      iterate(): number;
    };
  }

  /** Scans are closed in the reverse order of their opening. */
  open(range: TreeRange): Rows {
    let kept = this.#ranges[this.#openCount];
    if (kept === undefined) {
      const bounds = { ...range, values: this.#values };
      kept = { bounds, rows: this.#tree.getRange(bounds as unknown as RangeOptions) };
      this.#ranges.push(kept);
    }
    setBounds(kept.bounds, range);
    let rows: Rows;
    try {
      rows = kept.rows[Symbol.iterator]();
    } catch (cause) {
      throw readFault(cause);
    }
    this.#openCount += 1;
    return rows;
  }

  count(range: TreeRange): number {
    setBounds(this.#counted as Partial<TreeRange>, range);
    try {
      return this.#counter.iterate();
    } catch (cause) {
      throw readFault(cause);
    }
  }

  close(rows: Rows): void {
    this.#openCount -= 1;
    rows.return?.();
  }
}

function setBounds(bounds: Partial<TreeRange>, range: TreeRange): void {
  bounds.start = range.start;
  bounds.end = range.end;
  bounds.reverse = range.reverse;
  bounds.exclusiveStart = range.exclusiveStart;
  bounds.inclusiveEnd = range.inclusiveEnd;
  bounds.transaction = range.transaction;
}

/** Returns the next row. LMDB's faults are wrapped, to distinguish them from a visitor's errors. */
export function nextOf(rows: Rows, lent: boolean): StoredRow | undefined {
  isLent = lent;
  try {
    const next = rows.next();
    return next.done === true ? undefined : next.value;
  } catch (cause) {
    throw readFault(cause);
  } finally {
    isLent = false;
  }
}

export function lookUp(tree: Database, key: Bytes, transaction?: Transaction): Bytes | undefined {
  try {
    return tree.get(key, transaction && { transaction });
  } catch (cause) {
    throw readFault(cause);
  }
}

/** What LMDB and lmdb-js say about a malformed page, and about every later use of that transaction. */
const MALFORMED =
  /MDB_(CORRUPTED|PAGE_NOTFOUND|INVALID|INCOMPATIBLE|CURSOR_FULL|PAGE_FULL|BAD_TXN|PROBLEM)|Invalid key size/;

/** Returns the damage that an error of LMDB proves, if any. */
export function damageOf(cause: unknown): StorageDamage | undefined {
  if (cause instanceof StorageDamage) return cause;
  const text = messageOf(cause);
  if (!MALFORMED.test(text)) return undefined;
  return new StorageDamage(`a page of the database is damaged: ${text}`, { cause });
}

/** Returns whether the process has run out of memory or stack, which says nothing about its disk. */
export function isExhaustion(cause: unknown): boolean {
  return cause instanceof RangeError && /allocation failed|call stack/.test(cause.message);
}

function readFault(cause: unknown): Error {
  const text = `the database can't be read: ${messageOf(cause)}`;
  // A row's damaged length points beyond lmdb-js's buffer.
  if (cause instanceof RangeError && !isExhaustion(cause)) {
    return new StorageDamage(text, { cause });
  }
  return damageOf(cause) ?? new BackendError(text, { cause });
}
