/**
 * Converts a member's state into etcd's database (server/storage/schema), the file that `etcdutl`
 * restores. Numbers in keys and values are big-endian.
 *
 *     key     the changes (`mvcc/stored-changes.ts`)
 *     lease   id (8)  ->  leasepb.Lease { ID = 1, TTL = 2 }
 *     meta    "consistent_index", "term"                       ->  those of the last applied entry (8)
 *             "finishedCompactRev", "scheduledCompactRev"      ->  a revision, as in `key`
 *             "storageVersion"                                 ->  text
 *     auth, authRoles, authUsers                               ->  users and roles (`auth/etcd-buckets.ts`)
 *
 * Everything else belongs to the source cluster. Those buckets exist, as etcd's tools require, but
 * are empty: a restore would remove the members anyway, and alarms would carry over into the new
 * cluster.
 */
import { sizeOfInt64, sizeOfVarint, WireWriter } from "../../base/wire-format.ts";
import { storedAuth, storedRoles, storedUsers } from "../../auth/etcd-buckets.ts";
import type { PinnedReader, Row, RowSizes } from "../../backend/backend.ts";
import type { Bytes } from "../../base/bytes.ts";
import { eightBytes, readUint64, utf8 } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import { storedLeases } from "../../lease/lease-layout.ts";
import type { Lease } from "../../lease/lease-layout.ts";
import { COMPACT_REVISION_ROW } from "../../mvcc/key-layout.ts";
import { encodeBucketKey } from "../../mvcc/key-value-proto.ts";
import { storedChanges, storedSizes } from "../../mvcc/stored-changes.ts";
import { appliedTermOf } from "../state/member-table.ts";
import { databaseBytes, encodeDatabase } from "./bbolt-writer.ts";
import type { BucketContent } from "./bbolt-writer.ts";

/**
 * The layout hasn't changed since etcd 3.6, and each version rejects a later version's number.
 * Versions before 3.6 ignore it.
 */
const STORAGE_VERSION = "3.6.0";
const STEP = { rows: LIMITS.snapshotRowsPerStep, bytes: LIMITS.snapshotChunkBytes } as const;

type Steps = Iterable<readonly Row[]>;

interface Bucket {
  /** Yields the rows in key order, in steps. */
  rows(view: PinnedReader): Steps;
  /** Computes the rows' total sizes, in steps. */
  sizes(view: PinnedReader): Generator<void, RowSizes, undefined>;
}

const EMPTY = bucketOf(() => []);

/** The buckets, sorted by name. */
const BUCKETS: Readonly<Record<string, Bucket>> = {
  alarm: EMPTY,
  auth: bucketOf((view) => [storedAuth(view)]),
  authRoles: bucketOf((view) => [storedRoles(view)]),
  authUsers: bucketOf((view) => [storedUsers(view)]),
  cluster: EMPTY,
  key: { rows: (view) => storedChanges(view, STEP), sizes: (view) => storedSizes(view, STEP) },
  lease: bucketOf(leaseRows),
  members: EMPTY,
  members_removed: EMPTY,
  meta: bucketOf(metaRows),
};

export interface EtcdDatabase {
  readonly length: number;
  /** Each step yields the pieces that it has completed. */
  readonly steps: Iterable<readonly Bytes[]>;
}

/** Reads the whole view once, in steps, to size the file. The result's `steps` read it again. */
export function* etcdDatabaseOf(view: PinnedReader): Generator<void, EtcdDatabase, undefined> {
  const buckets: BucketContent[] = [];
  for (const [name, bucket] of Object.entries(BUCKETS)) {
    buckets.push({ name, sizes: yield* bucket.sizes(view), steps: bucket.rows(view) });
  }
  return { length: databaseBytes(buckets), steps: encodeDatabase(buckets) };
}

/** Makes a bucket that is sized by reading all its rows. */
function bucketOf(rows: Bucket["rows"]): Bucket {
  return { rows, sizes: (view) => sizesOf(rows(view)) };
}

function* sizesOf(steps: Steps): Generator<void, RowSizes, undefined> {
  let count = 0;
  let bytes = 0;
  let rowBytesMax = 0;
  let keyBytesMax = 0;
  for (const rows of steps) {
    for (const [key, value] of rows) {
      count += 1;
      bytes += key.length + value.length;
      rowBytesMax = Math.max(rowBytesMax, key.length + value.length);
      keyBytesMax = Math.max(keyBytesMax, key.length);
    }
    yield;
  }
  return { rows: count, bytes, rowBytesMax, keyBytesMax };
}

function* leaseRows(view: PinnedReader): Generator<readonly Row[], void, undefined> {
  for (const leases of storedLeases(view, STEP.rows)) yield leases.map(leaseRow);
}

function leaseRow({ id, ttlSeconds }: Lease): Row {
  const key = new Uint8Array(8);
  new DataView(key.buffer).setBigInt64(0, id);
  const writer = new WireWriter(2 + sizeOfInt64(id) + sizeOfVarint(ttlSeconds));
  writer.bigint(1, id);
  writer.number(2, ttlSeconds);
  return [key, writer.bytes];
}

function metaRows(view: PinnedReader): Steps {
  const compacted = view.get("meta", COMPACT_REVISION_ROW);
  const rows: Row[] = [[utf8("consistent_index"), eightBytes(view.index)]];
  if (compacted !== undefined) {
    const main = readUint64(compacted, 0);
    const revision = encodeBucketKey({ main, sub: 0, tombstone: false });
    rows.push([utf8("finishedCompactRev"), revision], [utf8("scheduledCompactRev"), revision]);
  }
  rows.push([utf8("storageVersion"), utf8(STORAGE_VERSION)]);
  rows.push([utf8("term"), eightBytes(appliedTermOf(view) ?? 0)]);
  return [rows];
}
