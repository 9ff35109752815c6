/**
 * The row format of the multi-version store: the tables `key` and `revision`, and mvcc's part of
 * `meta`.
 *
 * Every change of a key is one row in `key`, ordered by key, and one in `revision`, ordered by
 * time. Rows are immutable: they are added, and removed by compaction. So a revision is a stable
 * view. A change is identified by its revision `main` and its position `sub` (0, 1, ...) among the
 * changes of that revision.
 *
 *     key       escaped key | 2^53-1 - main, 8 bytes | (2^31-1 - sub) * 2 + tombstone, 4 bytes   ->  key-value
 *     revision  main, 8 bytes | sub * 2 + tombstone, 4 bytes                                     ->  key
 *     meta      "mvcc/compactRevision"                                                           ->  revision, 8 bytes
 *               "mvcc/compaction": the pending removal, see backend-compaction.ts
 *               "mvcc/keys": the number of existing keys                                         ->  count, 8 bytes
 *               "mvcc/unpublished": the revision that is being written in steps                  ->  revision, 8 bytes
 *
 *     key-value of a put         flags (1: has a lease) | varint version | varint (main - create revision)
 *                                | lease, 8 bytes, if it has one | value to the end
 *     key-value of a tombstone   empty
 *
 * Numbers are big-endian; varints are little-endian base 128. Revisions descend in `key`, so the
 * first row at or after (key, R) is the newest at R, and one seek finds it. The tombstone bit is
 * part of the row's key, so counting reads no values. A zero byte of a key is escaped as 00 ff. The
 * first byte of `2^53-1 - main` is always 00 and the second at most 1f, so it terminates the
 * escaped key. Rows therefore sort by key first, and a key's rows lie between those of its prefixes
 * and its extensions.
 *
 * In this example revisions appear uninverted, and `x` marks a tombstone. An empty store is at
 * revision 1.
 *
 *     put a=1        key: (a 2.0)                          revision: 2.0 a
 *     put a=2        key: (a 3.0) (a 2.0)                  revision: 2.0 a, 3.0 a
 *     delete a       key: (a 4.0x) (a 3.0) (a 2.0)         revision: 2.0 a, 3.0 a, 4.0x a
 *     put a=3, b=4   key: (a 5.0) (a 4.0x) .. (b 5.1)      revision: .., 5.0 a, 5.1 b
 *     compact 3      key: (a 5.0) (a 4.0x) (a 3.0) (b 5.1) the newest row at 3 stays: reads at 3 need it
 *     compact 4      key: (a 5.0) (a 4.0x) (b 5.1)         a tombstone at exactly 4 stays: watches from 4 need it
 *     compact 5      key: (a 5.0) (b 5.1)                  an older tombstone means the same as no row
 *
 * The current revision needs no row of its own. Compaction always keeps the last change, so it is
 * the revision of the last row of `revision`, or the compacted revision. While a revision is
 * unpublished, the current one is the one before it.
 */
import { assert } from "../base/assert.ts";
import { type Bytes, EMPTY, ofHalves, readUint32, utf8, writeUint32 } from "../base/bytes.ts";
import type { KeyRange } from "../base/key-value.ts";
import type { Slab } from "../base/slab.ts";
import { checkStored } from "../base/storage-damage.ts";
import { sizeOfVarint } from "../base/wire-format.ts";
import type { BackendReader } from "../backend/backend.ts";
import type { KeyValue } from "./types.ts";

/** The bytes after the escaped key in a row of `key`, and the length of a row key in `revision`. */
export const SUFFIX_BYTES = 12;
/** A seek starts at the tree's root, and costs about as much as reading this many rows. */
export const IDLE_ROWS_MAX = 8;
/** The revision of an empty store. The first write gets revision 2. */
export const FIRST_REVISION = 1;
/** The highest position of a change within a revision. */
export const SUB_MAX = 0x7fff_ffff;

export const COMPACT_REVISION_ROW: Bytes = utf8("mvcc/compactRevision");
export const COMPACTION_ROW: Bytes = utf8("mvcc/compaction");
export const KEYS_ALIVE_ROW: Bytes = utf8("mvcc/keys");
export const UNPUBLISHED_ROW: Bytes = utf8("mvcc/unpublished");

const FLAG_LEASE = 1;
/** The upper four bytes of 2^53 - 1. */
const HIGH_HALF_MAX = 0x1f_ffff;
/** For shorter keys, a loop is faster than a call into the runtime. */
const SHORT_KEY_BYTES = 100;

/** A change's position in the history. */
export interface ChangeId {
  readonly main: number;
  readonly sub: number;
  readonly tombstone: boolean;
}

/** Allocates a row key, from the slab if there is one. */
function newRow(length: number, slab: Slab | undefined): Bytes {
  return slab === undefined ? new Uint8Array(length) : slab.take(length);
}

/**
 * Returns the escaped key followed by `extra` zero bytes. Without a suffix it is a lower bound for
 * the rows of all keys >= `key`.
 */
export function escapeKey(key: Bytes, extra = 0, slab?: Slab): Bytes {
  const { length } = key;
  const plain = newRow(length + extra, slab);
  if (length <= SHORT_KEY_BYTES) {
    let offset = 0;
    for (; offset < length && key[offset] !== 0; offset += 1) plain[offset] = key[offset] as number;
    if (offset === length) return plain;
  } else if (!key.includes(0)) {
    plain.set(key);
    return plain;
  }
  let zeros = 0;
  for (const byte of key) if (byte === 0) zeros += 1;
  const escaped = newRow(key.length + zeros + extra, slab);
  let offset = 0;
  for (const byte of key) {
    escaped[offset] = byte;
    offset += 1;
    if (byte !== 0) continue;
    escaped[offset] = 0xff;
    offset += 1;
  }
  return escaped;
}

function hasZero(key: Bytes): boolean {
  if (key.length > SHORT_KEY_BYTES) return key.includes(0);
  for (let offset = 0; offset < key.length; offset += 1) if (key[offset] === 0) return true;
  return false;
}

/** Returns the user's key in a row key of `key`. */
export function keyOfRow(row: Bytes): Bytes {
  const escaped = row.subarray(0, row.length - SUFFIX_BYTES);
  if (!hasZero(escaped)) return escaped;
  const key = new Uint8Array(escaped.length);
  let length = 0;
  for (let offset = 0; offset < escaped.length; offset += 1) {
    const byte = escaped[offset] as number;
    key[length] = byte;
    length += 1;
    if (byte !== 0) continue;
    offset += 1;
    checkStored(escaped[offset] === 0xff, "a stored key has an unescaped zero byte");
  }
  return key.subarray(0, length);
}

function writeMain(target: Bytes, offset: number, main: number): void {
  const high = Math.floor(main / 0x1_0000_0000);
  writeUint32(target, offset, high);
  writeUint32(target, offset + 4, main - high * 0x1_0000_0000);
}

function readMain(source: Bytes, offset: number): number {
  return ofHalves(readUint32(source, offset), readUint32(source, offset + 4));
}

function assertChange(main: number, sub: number): void {
  assert(Number.isSafeInteger(main) && main >= 0, "revision {}", main);
  assert(Number.isInteger(sub) && sub >= 0 && sub <= SUB_MAX, "change {} of a revision", sub);
}

/** Returns a change's row key in `key`. */
export function keyRow(key: Bytes, { main, sub, tombstone }: ChangeId, slab?: Slab): Bytes {
  assertChange(main, sub);
  const row = escapeKey(key, SUFFIX_BYTES, slab);
  const offset = row.length - SUFFIX_BYTES;
  writeMain(row, offset, Number.MAX_SAFE_INTEGER - main);
  writeUint32(row, offset + 8, (SUB_MAX - sub) * 2 + (tombstone ? 1 : 0));
  return row;
}

/**
 * Returns a bound after the key's rows that are newer than `main`, and at or before all its other
 * rows.
 */
export function keyRowsAtMost(key: Bytes, main: number): Bytes {
  return keyRow(key, { main, sub: SUB_MAX, tombstone: false });
}

/** Whether a range end is the single zero byte that means no upper bound. */
export function isOpenEnd(rangeEnd: Bytes): boolean {
  return rangeEnd.length === 1 && rangeEnd[0] === 0;
}

/** Returns the bounds of the rows of a range, whose `rangeEnd` is not empty. */
export function rowsOfRange({ key, rangeEnd }: KeyRange): { start: Bytes; end: Bytes | undefined } {
  return { start: escapeKey(key), end: isOpenEnd(rangeEnd) ? undefined : escapeKey(rangeEnd) };
}

/** Returns a bound before all rows of this row's key, and after the rows of the previous key. */
export function beforeRowsOf(row: Bytes): Bytes {
  return row.slice(0, row.length - SUFFIX_BYTES);
}

/** Returns a bound after all rows of this row's key, and before the rows of the next key. */
export function pastRowsOf(row: Bytes): Bytes {
  const length = row.length - SUFFIX_BYTES;
  const past = new Uint8Array(length + 2);
  past.set(row.subarray(0, length));
  past[length + 1] = 0xff;
  return past;
}

/** Whether two rows belong to the same key. It compares from the end, where neighbours differ. */
export function isSameKey(a: Bytes, b: Bytes): boolean {
  if (a.length !== b.length) return false;
  for (let offset = a.length - SUFFIX_BYTES - 1; offset >= 0; offset -= 1) {
    if (a[offset] !== b[offset]) return false;
  }
  return true;
}

export function mainOfKeyRow(row: Bytes): number {
  const offset = row.length - SUFFIX_BYTES;
  const high = HIGH_HALF_MAX - readUint32(row, offset);
  const low = ~readUint32(row, offset + 4) >>> 0;
  return ofHalves(high, low);
}

export function subOfKeyRow(row: Bytes): number {
  return SUB_MAX - (readUint32(row, row.length - 4) >>> 1);
}

export function isTombstoneRow(row: Bytes): boolean {
  return ((row[row.length - 1] as number) & 1) === 1;
}

/** Whether the row is a tombstone from `revision` or earlier. */
export function isDeletedBy(row: Bytes, revision: number): boolean {
  return isTombstoneRow(row) && mainOfKeyRow(row) <= revision;
}

/** Returns a change's row key in `revision`. */
export function revisionRow({ main, sub, tombstone }: ChangeId, slab?: Slab): Bytes {
  assertChange(main, sub);
  const row = newRow(SUFFIX_BYTES, slab);
  writeMain(row, 0, main);
  writeUint32(row, 8, sub * 2 + (tombstone ? 1 : 0));
  return row;
}

export function changeOfRevisionRow(row: Bytes): ChangeId {
  checkStored(row.length === SUFFIX_BYTES, "a revision's row is malformed");
  const low = readUint32(row, 8);
  return { main: readMain(row, 0), sub: low >>> 1, tombstone: (low & 1) === 1 };
}

/** Returns the offset after the varint. */
function writeVarint(target: Bytes, offset: number, value: number): number {
  let rest = value;
  let at = offset;
  while (rest >= 128) {
    target[at] = (rest & 127) | 128;
    rest = Math.floor(rest / 128);
    at += 1;
  }
  target[at] = rest;
  return at + 1;
}

/** Encodes the value of a put's row in `key`. */
export function encodeValueRow(kv: KeyValue, slab: Slab): Bytes {
  const age = kv.modRevision - kv.createRevision;
  assert(age >= 0 && kv.version >= 1, "a key is created before it is modified, at version 1");
  const leaseBytes = kv.lease === 0n ? 0 : 8;
  const header = 1 + sizeOfVarint(kv.version) + sizeOfVarint(age) + leaseBytes;
  const row = slab.take(header + kv.value.length);
  row[0] = leaseBytes === 0 ? 0 : FLAG_LEASE;
  const offset = writeVarint(row, writeVarint(row, 1, kv.version), age);
  if (leaseBytes > 0) writeInt64(row, offset, kv.lease);
  row.set(kv.value, header);
  return row;
}

/** Decodes a put's row in `key`. A caller that already has the user's key may pass it. */
export function decodeKeyValue(row: Bytes, value: Bytes, key = keyOfRow(row)): KeyValue {
  const flags = value[0];
  checkStored(flags === 0 || flags === FLAG_LEASE, "a row's format is unknown");
  let offset = 1;
  let byte = value[offset] as number;
  let version = byte & 127;
  for (let unit = 128; byte >= 128; unit *= 128) {
    offset += 1;
    byte = value[offset] as number;
    version += (byte & 127) * unit;
  }
  offset += 1;
  byte = value[offset] as number;
  let age = byte & 127;
  for (let unit = 128; byte >= 128; unit *= 128) {
    offset += 1;
    byte = value[offset] as number;
    age += (byte & 127) * unit;
  }
  offset += 1;
  let lease = 0n;
  if (flags === FLAG_LEASE) {
    lease = readInt64(value, offset);
    offset += 8;
  }
  checkStored(offset <= value.length && version >= 1, "a stored value is cut short");
  const modRevision = mainOfKeyRow(row);
  return {
    key,
    value: value.subarray(offset),
    createRevision: modRevision - age,
    modRevision,
    version,
    lease,
  };
}

/** Writes a signed 64-bit number, big-endian. */
function writeInt64(target: Bytes, offset: number, value: bigint): void {
  const unsigned = BigInt.asUintN(64, value);
  writeUint32(target, offset, Number(unsigned >> 32n));
  writeUint32(target, offset + 4, Number(unsigned & 0xffff_ffffn));
}

function readInt64(source: Bytes, offset: number): bigint {
  const high = BigInt(readUint32(source, offset));
  return BigInt.asIntN(64, (high << 32n) | BigInt(readUint32(source, offset + 4)));
}

/** A row of `key` with its value. */
export interface FoundRow {
  readonly row: Bytes;
  readonly value: Bytes;
}

/**
 * Finds the key's newest row at `revision` (default: the latest) with one seek. It may be a
 * tombstone.
 */
export function findRow(
  reader: BackendReader,
  key: Bytes,
  revision?: number,
): FoundRow | undefined {
  let found: FoundRow | undefined;
  const options = newestRowScan(key, revision);
  reader.scan("key", options, (row, value) => {
    checkStored(row.length === options.end.length - 2 + SUFFIX_BYTES, "a stored key is malformed");
    found = { row, value };
    return false;
  });
  return found;
}

function newestRowScan(key: Bytes, revision: number | undefined) {
  // Exactly this key's rows lie between the escaped key followed by 00 and by 00 ff.
  const end = escapeKey(key, 2);
  end[end.length - 1] = 0xff;
  // A copy is four times faster than a view here, for which V8 would move a short array off the
  // heap.
  const start =
    revision === undefined ? end.slice(0, end.length - 1) : keyRowsAtMost(key, revision);
  return { start, end, firstOnly: true, newestFirst: true };
}

/** Like `findKeyValue`, without a copy of the value, which is valid only during `visit`. */
export function lendKeyValue(
  reader: BackendReader,
  { key, revision }: { readonly key: Bytes; readonly revision: number },
  visit: (kv: KeyValue) => void,
): void {
  reader.scan("key", { ...newestRowScan(key, revision), lent: true }, (row, value) => {
    if (!isTombstoneRow(row)) visit(decodeKeyValue(row, value, key));
    return false;
  });
}

/**
 * Returns the key's version at `revision` (default: the latest), or undefined if it didn't exist
 * then.
 */
export function findKeyValue(
  reader: BackendReader,
  key: Bytes,
  revision?: number,
): KeyValue | undefined {
  const found = findRow(reader, key, revision);
  if (found === undefined || isTombstoneRow(found.row)) return undefined;
  return decodeKeyValue(found.row, found.value, key);
}

/** Returns the key-value of a delete event, which has only a key and a revision. */
export function tombstoneKeyValue(key: Bytes, modRevision: number): KeyValue {
  return { key, value: EMPTY, createRevision: 0, modRevision, version: 0, lease: 0n };
}
