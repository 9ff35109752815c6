/**
 * Exports all changes of a state as etcd stores them: as rows of its bucket `key`
 * (`key-value-proto.ts`), in revision order.
 *
 * A pending compaction is treated as finished, and the rows that it has yet to remove are left out.
 * If only some of a key's versions were missing, etcd would miscount them.
 */
import type { Bytes } from "../base/bytes.ts";
import { checkStored } from "../base/storage-damage.ts";
import type { BackendReader, Row, RowSizes } from "../backend/backend.ts";
import { readOwedCompaction } from "./backend-compaction.ts";
import {
  type ChangeId,
  changeOfRevisionRow,
  decodeKeyValue,
  findRow,
  isSameKey,
  isTombstoneRow,
  keyOfRow,
  keyRow,
  mainOfKeyRow,
  revisionRow,
  subOfKeyRow,
} from "./key-layout.ts";
import {
  BUCKET_KEY_BYTES_MAX,
  encodeBucketKey,
  encodeKeyValueProto,
  encodeTombstoneProto,
  sizeOfKeyValue,
  sizeOfTombstone,
} from "./key-value-proto.ts";
import type { StepBudget } from "./store.ts";

/** Yields the rows in batches. A single row may exceed the budget's bytes. */
export function* storedChanges(
  reader: BackendReader,
  budget: StepBudget,
): Generator<readonly Row[], void, undefined> {
  const compacting = readOwedCompaction(reader)?.target ?? 0;
  let next: ChangeId = { main: 0, sub: 0, tombstone: false };
  for (;;) {
    const changes = readChanges(reader, next, budget.rows);
    let rows: Row[] = [];
    let bytes = 0;
    for (const { change, key } of changes) {
      next = { ...change, sub: change.sub + 1 };
      if (change.main <= compacting && isObsolete(reader, { change, key, compacting })) continue;
      const row: Row = [encodeBucketKey(change), encodeChange(reader, change, key)];
      rows.push(row);
      bytes += row[0].length + row[1].length;
      if (bytes < budget.bytes) continue;
      yield rows;
      [rows, bytes] = [[], 0];
    }
    yield rows;
    if (changes.length < budget.rows) return;
  }
}

/** Measures those rows. It reads in key order, which costs a fraction of reading in revision order. */
export function* storedSizes(
  reader: BackendReader,
  budget: StepBudget,
): Generator<void, RowSizes, undefined> {
  const compacting = readOwedCompaction(reader)?.target ?? 0;
  let rows = 0;
  let bytes = 0;
  let rowBytesMax = 0;
  /** The row that the compaction keeps of the current key. */
  let kept: Bytes | undefined;
  let start: Bytes | undefined;
  do {
    let left = budget.rows;
    let bytesLeft = budget.bytes;
    const from = start;
    start = undefined;
    reader.scan("key", { start: from }, (row, value) => {
      if (left <= 0 || bytesLeft <= 0) {
        start = row;
        return false;
      }
      left -= 1;
      bytesLeft -= row.length + value.length;
      if (mainOfKeyRow(row) <= compacting) {
        if (kept !== undefined && isSameKey(row, kept)) return true;
        kept = row;
        if (isTombstoneRow(row) && mainOfKeyRow(row) < compacting) return true;
      }
      const valueBytes = isTombstoneRow(row)
        ? sizeOfTombstone(keyOfRow(row))
        : sizeOfKeyValue(decodeKeyValue(row, value));
      rows += 1;
      bytes += BUCKET_KEY_BYTES_MAX + valueBytes;
      rowBytesMax = Math.max(rowBytesMax, BUCKET_KEY_BYTES_MAX + valueBytes);
      return true;
    });
    yield;
  } while (start !== undefined);
  return { rows, bytes, rowBytesMax, keyBytesMax: BUCKET_KEY_BYTES_MAX };
}

interface KeyChange {
  readonly change: ChangeId;
  readonly key: Bytes;
}

function readChanges(reader: BackendReader, start: ChangeId, count: number): KeyChange[] {
  const changes: KeyChange[] = [];
  reader.scan("revision", { start: revisionRow(start) }, (row, key) => {
    changes.push({ change: changeOfRevisionRow(row), key });
    return changes.length < count;
  });
  return changes;
}

/** Whether the pending compaction removes this change. */
function isObsolete(
  reader: BackendReader,
  { change, key, compacting }: KeyChange & { readonly compacting: number },
): boolean {
  const newest = findRow(reader, key, compacting)?.row;
  checkStored(newest !== undefined, "a change lacks its row in the table of keys");
  if (mainOfKeyRow(newest) !== change.main || subOfKeyRow(newest) !== change.sub) return true;
  return change.tombstone && change.main < compacting;
}

function encodeChange(reader: BackendReader, change: ChangeId, key: Bytes): Bytes {
  if (change.tombstone) return encodeTombstoneProto(key);
  const row = keyRow(key, change);
  const value = reader.get("key", row);
  checkStored(value !== undefined, "a change lacks its row in the table of keys");
  return encodeKeyValueProto(decodeKeyValue(row, value));
}
