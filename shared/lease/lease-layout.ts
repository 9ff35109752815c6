/**
 * The byte layout of the table `lease`:
 *
 *     01 | id                ->  TTL in seconds; a shared lease has one more byte, a 1,
 *                                and a user's lease 4 more, its owner
 *     02 | id | key          ->  nothing: the key is attached to the lease;
 *                                for a shared lease, the revision at which the key joined
 *     03 | id                ->  TTL in seconds | expiresAt: a shared lease with a stored expiry
 *     04 | expiresAt | id    ->  nothing: the index of the rows 03 by expiry
 *     05                     ->  (expiresAt | id)...: the checkpoint of rows 01, soonest first
 *     06 | owner | id        ->  nothing: the index of users' leases
 *     ff                     ->  nothing: see `unfinished-entry.ts` in peer/state
 *
 * An owner has 4 bytes and every other number 8, big-endian. `expiresAt` is in milliseconds since
 * 1970. Ids are signed and have their sign bit flipped, so that rows sort by id. Rows 03 to 05 need
 * cluster version 5, and owners version 7.
 *
 * Leases with a stored expiry have rows of their own so that a new leader doesn't have to read
 * them: it finds the next ones through the index.
 */
import {
  type Bytes,
  concatBytes,
  EMPTY,
  eightBytes,
  readUint64,
  startsWith,
  writeUint64,
} from "../base/bytes.ts";
import { LIMITS } from "../base/limits.ts";
import { checkStored } from "../base/storage-damage.ts";
import type { BackendReader, BatchWriter } from "../backend/backend.ts";

export interface Lease {
  readonly id: bigint;
  /** The granted TTL. */
  readonly ttlSeconds: number;
  /** The lease belongs to keys that were put with a TTL. */
  readonly isShared?: boolean;
  /** The wall-clock expiry of a shared lease. Absent if it was created before cluster version 5. */
  readonly expiresAt?: number | undefined;
  /** The tag of the user that granted it, unless that user had the role root. */
  readonly owner?: number | undefined;
}

/** Whose leases are counted: a user's by their owner, and an edge's tenant's by their ids. */
export interface LeaseHolder {
  readonly kind: "user" | "tenant";
  readonly tag: number;
}

/** A lease's expiry in milliseconds since 1970. */
export interface LeaseExpiry {
  readonly id: bigint;
  readonly expiresAt: number;
}

const TAG_LEASE = 1;
const TAG_ATTACHMENT = 2;
const TAG_DATED_LEASE = 3;
const TAG_EXPIRY = 4;
const TAG_CHECKPOINT = 5;
const TAG_OWNER = 6;
/** The first tag that this version doesn't know. */
const TAG_END = 7;
export const UNFINISHED_ROW: Bytes = Uint8Array.of(0xff);
const ID_BYTES = 8;
const ROW_HEAD_BYTES = 1 + ID_BYTES;
const OWNER_BYTES = 4;
/** The length of a `holderPrefix`. */
export const HOLDER_BYTES = 1 + OWNER_BYTES;
const EXPIRY_BYTES = 8 + ID_BYTES;
const SIGN_BIT = 1n << 63n;
/** Leases that one step reads. */
export const STEP_LEASES = LIMITS.stepRowsMax / 10;

/** Throws if the table has rows of an unknown format. */
export function checkLeases(reader: BackendReader): void {
  reader.scan("lease", { start: Uint8Array.of(TAG_END), end: UNFINISHED_ROW }, (row) => {
    checkStored(false, `the table lease has a row of a format that is unknown: ${row[0]}`);
  });
}

export function findLease(reader: BackendReader, id: bigint): Lease | undefined {
  for (const tag of [TAG_LEASE, TAG_DATED_LEASE]) {
    const row = leaseRow(tag, id);
    const value = reader.get("lease", row);
    if (value !== undefined) return readLease(row, value);
  }
  return undefined;
}

/** All leases, at most `count` a step, ordered by their ids as unsigned numbers, as etcd stores them. */
export function storedLeases(
  reader: BackendReader,
  count: number,
): Generator<readonly Lease[], void, undefined> {
  return leasesInSteps(reader, [TAG_LEASE, TAG_DATED_LEASE], count);
}

/** Like `storedLeases`, but only the leases without a stored expiry. */
export function undatedLeases(
  reader: BackendReader,
  count: number,
): Generator<readonly Lease[], void, undefined> {
  return leasesInSteps(reader, [TAG_LEASE], count);
}

export function hasUndatedLease(reader: BackendReader): boolean {
  return readLeases(reader, TAG_LEASE, { from: -SIGN_BIT, count: 1 }).length > 0;
}

/** Returns the tenant's tag that an edge puts into the upper half of an id, or 0 for a small id. */
export function tenantTag(id: bigint): number {
  return Number(id >> 32n);
}

/** Returns the prefix of the rows that stand for a holder's leases, one row for each. */
export function holderPrefix({ kind, tag }: LeaseHolder): Bytes {
  if (kind === "user") return concatBytes(Uint8Array.of(TAG_OWNER), ownerBytes(tag));
  return leaseRow(TAG_LEASE, BigInt(tag) << 32n).slice(0, HOLDER_BYTES);
}

/** Returns a lease's rows that have a `holderPrefix`. */
export function holderRows({ id, expiresAt, owner }: Lease): Bytes[] {
  if (expiresAt !== undefined) return [];
  return [leaseRow(TAG_LEASE, id), ...(owner === undefined ? [] : [ownerRow(owner, id)])];
}

function* leasesInSteps(
  reader: BackendReader,
  tags: readonly number[],
  count: number,
): Generator<readonly Lease[], void, undefined> {
  for (const [first, end] of [
    [0n, SIGN_BIT],
    [-SIGN_BIT, 0n],
  ] as const) {
    for (let next: bigint | undefined = first; next !== undefined;) {
      const from: bigint = next;
      const leases = tags
        .flatMap((tag) => readLeases(reader, tag, { from, count: count + 1 }))
        .filter(({ id }) => id < end)
        .sort((a, b) => (a.id < b.id ? -1 : 1));
      next = leases[count]?.id;
      yield leases.slice(0, count);
    }
  }
}

function readLeases(
  reader: BackendReader,
  tag: number,
  { from, count }: { readonly from: bigint; readonly count: number },
): Lease[] {
  const leases: Lease[] = [];
  const range = { start: leaseRow(tag, from), end: Uint8Array.of(tag + 1) };
  reader.scan("lease", range, (row, value) => leases.push(readLease(row, value)) < count);
  return leases;
}

export function writeLease(lease: Lease, writer: BatchWriter): void {
  const { id, ttlSeconds, isShared = false, expiresAt, owner } = lease;
  if (expiresAt !== undefined) {
    writer.put("lease", leaseRow(TAG_DATED_LEASE, id), eightBytes(ttlSeconds, expiresAt));
    writer.put("lease", expiryRow({ id, expiresAt }), EMPTY);
    return;
  }
  let rest = isShared ? Uint8Array.of(1) : EMPTY;
  if (owner !== undefined) {
    rest = ownerBytes(owner);
    writer.put("lease", ownerRow(owner, id), EMPTY);
  }
  writer.put("lease", leaseRow(TAG_LEASE, id), concatBytes(eightBytes(ttlSeconds), rest));
}

export function removeLease({ id, expiresAt, owner }: Lease, writer: BatchWriter): void {
  if (owner !== undefined) writer.delete("lease", ownerRow(owner, id));
  writer.delete("lease", leaseRow(expiresAt === undefined ? TAG_LEASE : TAG_DATED_LEASE, id));
  if (expiresAt !== undefined) writer.delete("lease", expiryRow({ id, expiresAt }));
}

/** The first `count` stored expiries that follow `after`, soonest first. */
export function storedExpiries(
  reader: BackendReader,
  { after, count }: { readonly after: LeaseExpiry | undefined; readonly count: number },
): LeaseExpiry[] {
  const start =
    after === undefined ? Uint8Array.of(TAG_EXPIRY) : Uint8Array.of(...expiryRow(after), 0);
  const found: LeaseExpiry[] = [];
  const range = { start, end: Uint8Array.of(TAG_CHECKPOINT) };
  reader.scan("lease", range, (row) => found.push(readExpiry(row, 1)) < count);
  return found;
}

export function readCheckpoint(reader: BackendReader): LeaseExpiry[] {
  const value = reader.get("lease", Uint8Array.of(TAG_CHECKPOINT)) ?? EMPTY;
  checkStored(value.length % EXPIRY_BYTES === 0, "the lease checkpoint is cut short");
  return Array.from({ length: value.length / EXPIRY_BYTES }, (_, position) =>
    readExpiry(value, position * EXPIRY_BYTES),
  );
}

export function writeCheckpoint(expiries: readonly LeaseExpiry[], writer: BatchWriter): void {
  const row = Uint8Array.of(TAG_CHECKPOINT);
  if (expiries.length === 0) return writer.delete("lease", row);
  const value = new Uint8Array(expiries.length * EXPIRY_BYTES);
  for (const [position, each] of expiries.entries()) {
    writeExpiry(value, position * EXPIRY_BYTES, each);
  }
  writer.put("lease", row, value);
}

/** Visits the keys of a lease in order, starting at `from`. `joined` is the row's value. */
export function scanAttachments(
  reader: BackendReader,
  id: bigint,
  visit: (key: Bytes, joined: Bytes) => boolean,
  from: Bytes = EMPTY,
): void {
  const head = leaseRow(TAG_ATTACHMENT, id);
  reader.scan("lease", { start: attachmentRow(id, from) }, (row, joined) => {
    if (row.length < ROW_HEAD_BYTES || !startsWith(row, head)) return false;
    return visit(row.subarray(ROW_HEAD_BYTES), joined);
  });
}

/** `joined` is the revision at which the key joined a shared lease. */
export function writeAttachment(
  id: bigint,
  key: Bytes,
  writer: BatchWriter,
  joined?: number,
): void {
  writer.put("lease", attachmentRow(id, key), joined === undefined ? EMPTY : eightBytes(joined));
}

export function removeAttachment(id: bigint, key: Bytes, writer: BatchWriter): void {
  writer.delete("lease", attachmentRow(id, key));
}

function readLease(row: Bytes, value: Bytes): Lease {
  const isDated = row[0] === TAG_DATED_LEASE;
  const isShared = isDated ? value.length === 16 : value.length === 9 && value[8] === 1;
  const isOwned = value.length === 8 + OWNER_BYTES;
  const isGranted = !isDated && (isOwned || value.length === 8);
  checkStored(
    row.length === ROW_HEAD_BYTES && (isShared || isGranted),
    "a lease's row is malformed",
  );
  const lease = { id: readId(row, 1), ttlSeconds: readUint64(value, 0), isShared };
  if (isOwned)
    return { ...lease, owner: new DataView(value.buffer, value.byteOffset).getUint32(8) };
  return isDated ? { ...lease, expiresAt: readUint64(value, 8) } : lease;
}

function writeId(bytes: Bytes, offset: number, id: bigint): void {
  new DataView(bytes.buffer, bytes.byteOffset).setBigUint64(offset, id + SIGN_BIT);
}

function readId(bytes: Bytes, offset: number): bigint {
  return new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(offset) - SIGN_BIT;
}

function writeExpiry(bytes: Bytes, offset: number, { id, expiresAt }: LeaseExpiry): void {
  writeUint64(bytes, offset, expiresAt);
  writeId(bytes, offset + 8, id);
}

function readExpiry(bytes: Bytes, offset: number): LeaseExpiry {
  return { id: readId(bytes, offset + 8), expiresAt: readUint64(bytes, offset) };
}

function leaseRow(tag: number, id: bigint): Bytes {
  const row = new Uint8Array(ROW_HEAD_BYTES);
  row[0] = tag;
  writeId(row, 1, id);
  return row;
}

function ownerBytes(owner: number): Bytes {
  return eightBytes(owner).subarray(-OWNER_BYTES);
}

function ownerRow(owner: number, id: bigint): Bytes {
  const row = concatBytes(holderPrefix({ kind: "user", tag: owner }), new Uint8Array(ID_BYTES));
  writeId(row, HOLDER_BYTES, id);
  return row;
}

function expiryRow(expiry: LeaseExpiry): Bytes {
  const row = new Uint8Array(1 + EXPIRY_BYTES);
  row[0] = TAG_EXPIRY;
  writeExpiry(row, 1, expiry);
  return row;
}

function attachmentRow(id: bigint, key: Bytes): Bytes {
  const row = new Uint8Array(ROW_HEAD_BYTES + key.length);
  row[0] = TAG_ATTACHMENT;
  writeId(row, 1, id);
  row.set(key, ROW_HEAD_BYTES);
  return row;
}
