/**
 * A tree whose rows have checksums (`row-checksums.ts`). A read returns what was written, or throws
 * `StorageDamage`.
 *
 * A damaged key hides its row from a search, which would then report an older version, or none. But a
 * binary search that a key has misled ends next to that key. So a scan also verifies the row before
 * its range and the one after it, and a lookup that finds nothing verifies both neighbours. A row
 * that has vanished without a trace is left to the members' hash comparison.
 *
 * A key can only be verified with its stored value. So that neighbours and keys-only scans stay cheap,
 * a large value leaves a stub, and is stored in the tree "large":
 *
 *     tree's number, 1 byte | key   ->   value, with its own checksum
 *
 * If a small value replaces a large one, the large one stays until the key is deleted. That spares
 * every put a delete, and the rows of users' values are never replaced.
 */
import type { Transaction } from "lmdb";
import { type Bytes, compareBytes, concatBytes, equalBytes } from "../../../shared/base/bytes.ts";
import { checkStored, damageOrThrow } from "../../../shared/base/storage-damage.ts";
import { DAMAGED_VALUE, RowChecksums, STUB } from "./row-checksums.ts";
import { lookUp, nextOf, TreeScans } from "./tree.ts";
import type { Database, Root, Rows, StoredRow, Tree, TreeRange, TreeScan } from "./tree.ts";

/** LMDB gives a longer value pages of its own anyway. */
const INLINE_BYTES_MAX = 2048;
const OUT_OF_ORDER = "the database's rows are out of order";

/** Where a tree keeps its large values. */
export interface LargeValues {
  readonly tree: Tree;
  /** The one byte that precedes this tree's keys there. */
  readonly prefix: Bytes;
}

export class CheckedTree implements Tree {
  readonly database: Database;
  readonly #checksums: RowChecksums;
  readonly #scans: TreeScans;
  readonly #large: LargeValues | undefined;
  /** False only if the tree has no large value, so that a delete needn't look for one. */
  #mayHaveLarge: boolean;

  constructor(root: Root, name: string, large?: LargeValues) {
    this.#checksums = new RowChecksums(name);
    this.database = root.openDB<Bytes, Bytes>(name, this.#checksums.treeOptions);
    this.#scans = new TreeScans(this.database, { values: true });
    this.#large = large;
    this.#mayHaveLarge = large !== undefined && mayHaveAny(large);
  }

  get(key: Bytes, transaction?: Transaction): Bytes | undefined {
    this.#checksums.expect(key);
    const value = lookUp(this.database, key, transaction);
    if (value === DAMAGED_VALUE) throw this.#checksums.damage();
    if (value === STUB) return this.largeValue(key, transaction);
    if (value !== undefined) return value;
    // A scan moves on to the next leaf, so it may find a key that a damaged branch hides from a lookup.
    // It ends at the key, because a damaged value in the next row hides nothing.
    const range = {
      start: key,
      end: key,
      reverse: false,
      exclusiveStart: false,
      inclusiveEnd: true,
      transaction,
    };
    const scan = this.scan(range, true);
    try {
      checkStored(scan.next(true) === undefined, OUT_OF_ORDER);
    } finally {
      scan.close();
    }
    return undefined;
  }

  scan(range: TreeRange, keysOnly: boolean): TreeScan {
    return new CheckedScan(this.#scans, this.#checksums, range, keysOnly ? undefined : this);
  }

  put(key: Bytes, value: Bytes): void {
    const large = value.length > INLINE_BYTES_MAX ? this.#large : undefined;
    void this.database.put(key, this.#checksums.encode(key, large === undefined ? value : STUB));
    if (large === undefined) return;
    this.#mayHaveLarge = true;
    large.tree.put(concatBytes(large.prefix, key), value);
  }

  remove(key: Bytes): void {
    void this.database.remove(key);
    if (this.#mayHaveLarge) this.#large?.tree.remove(concatBytes(this.#large.prefix, key));
  }

  /** Returns the value of a row that holds a stub. */
  largeValue(key: Bytes, transaction: Transaction | undefined): Bytes {
    const value = this.#large?.tree.get(concatBytes(this.#large.prefix, key), transaction);
    checkStored(value !== undefined, "a large value of the database is missing");
    return value;
  }
}

/** LMDB would end a range at a damaged key without showing it, so this scan applies the end itself. */
class CheckedScan implements TreeScan {
  readonly #scans: TreeScans;
  readonly #checksums: RowChecksums;
  readonly #range: TreeRange;
  readonly #endless: TreeRange;
  readonly #rows: Rows;
  /** Resolves stubs; undefined if only keys are wanted. */
  readonly #values: CheckedTree | undefined;
  /** The key with which the scan must begin, if a look in the other direction has found it. */
  readonly #firstKey: Bytes | undefined;
  #count = 0;

  constructor(
    scans: TreeScans,
    checksums: RowChecksums,
    range: TreeRange,
    values: CheckedTree | undefined,
  ) {
    this.#scans = scans;
    this.#checksums = checksums;
    this.#range = range;
    this.#values = values;
    const hasStart = lookBehind(scans, range);
    this.#firstKey = hasStart && !range.exclusiveStart ? range.start : undefined;
    this.#endless = onwardsFrom(
      range.start,
      range.reverse,
      range.exclusiveStart,
      range.transaction,
    );
    this.#rows = scans.open(this.#endless);
  }

  next(lent: boolean): StoredRow | undefined {
    const range = this.#range;
    const row = nextOf(this.#rows, lent);
    if (this.#count === 0) checkStored(this.#mayBeginWith(row?.key), OUT_OF_ORDER);
    if (row === undefined) {
      checkEnd(this.#scans, this.#endless, this.#count);
      return undefined;
    }
    this.#count += 1;
    if (isPastEnd(row.key, range)) return undefined;
    if (row.value === DAMAGED_VALUE) throw this.#checksums.damage();
    if (row.value !== STUB || this.#values === undefined) return row;
    // The lookup overwrites the buffer of a lent key.
    const key = lent ? row.key.slice() : row.key;
    return { key, value: this.#values.largeValue(key, range.transaction) };
  }

  close(): void {
    this.#scans.close(this.#rows);
  }

  #mayBeginWith(key: Bytes | undefined): boolean {
    if (this.#firstKey !== undefined) return key !== undefined && equalBytes(key, this.#firstKey);
    return key === undefined || !isBeforeStart(key, this.#range);
  }
}

function onwardsFrom(
  start: Bytes | undefined,
  reverse: boolean,
  exclusiveStart: boolean,
  transaction: Transaction | undefined,
): TreeRange {
  return { start, end: undefined, reverse, exclusiveStart, inclusiveEnd: false, transaction };
}

/** Verifies the row at a range's start, or else the one before it. Returns true in the first case. */
function lookBehind(scans: TreeScans, { start, reverse, transaction }: TreeRange): boolean {
  // No row precedes the empty key, and lmdb-js would take it for no bound at all.
  if (start === undefined || start.length === 0) return false;
  const range = onwardsFrom(start, !reverse, false, transaction);
  const rows = scans.open(range);
  let row: StoredRow | undefined;
  try {
    row = nextOf(rows, true);
  } finally {
    scans.close(rows);
  }
  if (row === undefined) checkEnd(scans, range, 0);
  else checkStored(!isBeforeStart(row.key, range), OUT_OF_ORDER);
  return row !== undefined && equalBytes(row.key, start);
}

/** lmdb-js takes a zeroed row for the tree's end, but it does count such a row. */
function checkEnd(scans: TreeScans, range: TreeRange, rowsRead: number): void {
  checkStored(scans.count(range) === rowsRead, "a row of the database has no key");
}

function isBeforeStart(key: Bytes, { start, reverse, exclusiveStart }: TreeRange): boolean {
  if (start === undefined) return false;
  const order = reverse ? compareBytes(start, key) : compareBytes(key, start);
  return order < 0 || (order === 0 && exclusiveStart);
}

function isPastEnd(key: Bytes, { end, reverse, inclusiveEnd }: TreeRange): boolean {
  if (end === undefined) return false;
  const order = reverse ? compareBytes(end, key) : compareBytes(key, end);
  return order > 0 || (order === 0 && !inclusiveEnd);
}

/** The result is only a hint, so damage is left to the read that needs the row. */
function mayHaveAny({ tree, prefix }: LargeValues): boolean {
  let scan: TreeScan | undefined;
  try {
    scan = tree.scan(onwardsFrom(prefix, false, false, undefined), true);
    return scan.next(true)?.key[0] === prefix[0];
  } catch (error) {
    damageOrThrow(error);
    return true;
  } finally {
    scan?.close();
  }
}
