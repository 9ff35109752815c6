/**
 * Physical compaction: removes the rows that a compaction made obsolete, in bounded, resumable steps.
 *
 * Each key keeps only its newest row at the compacted revision X. A tombstone is kept only if its
 * revision is exactly X (etcd: key_index.go, `compact`). The removal walks the `revision` table from
 * the previous compaction P up to X. Every obsolete row was superseded by a row in that range, so
 * rows below P are found as older rows of the same key. The cost therefore depends on what changed
 * since P, not on the size of the store. The oldest rows are removed first.
 *
 * Progress is stored in the `meta` row `mvcc/compaction`: X, then the position (main, sub) of the
 * next change to examine, 8 bytes each. The last step deletes that row. Steps are idempotent, so a
 * crash between them is harmless. If a compaction to Y > X arrives during the removal for X, the
 * work done stays valid for Y, except that tombstones at exactly X are now obsolete too. So the walk
 * continues from its position or from the start of X, whichever is earlier.
 */
import { assert } from "../base/assert.ts";
import { type Bytes, eightBytes, equalBytes, readUint64 } from "../base/bytes.ts";
import { checkStored } from "../base/storage-damage.ts";
import type { BackendReader, BatchWriter } from "../backend/backend.ts";
import {
  type ChangeId,
  changeOfRevisionRow,
  COMPACTION_ROW,
  isTombstoneRow,
  keyRow,
  keyRowsAtMost,
  mainOfKeyRow,
  pastRowsOf,
  revisionRow,
  subOfKeyRow,
} from "./key-layout.ts";
import type { StepBudget } from "./store.ts";

/** Changes are read in batches of this size before any is removed: nothing may be written during a scan. */
const ROWS_AT_ONCE = 256;

export interface OwedCompaction {
  readonly target: number;
  readonly main: number;
  readonly sub: number;
}

export function readOwedCompaction(reader: BackendReader): OwedCompaction | undefined {
  const row = reader.get("meta", COMPACTION_ROW);
  if (row === undefined) return undefined;
  checkStored(row.length === 24, `the compaction row has ${row.length} bytes`);
  return { target: readUint64(row, 0), main: readUint64(row, 8), sub: readUint64(row, 16) };
}

export function writeOwedCompaction(writer: BatchWriter, owed: OwedCompaction | undefined): void {
  if (owed === undefined) {
    writer.delete("meta", COMPACTION_ROW);
    return;
  }
  writer.put("meta", COMPACTION_ROW, eightBytes(owed.target, owed.main, owed.sub));
}

/** Returns the pending removal after a compaction to `target`. `previous` is the last compacted revision, or -1. */
export function oweCompaction(
  before: OwedCompaction | undefined,
  previous: number,
  target: number,
): OwedCompaction {
  assert(target > previous, "the compacted revision must increase");
  if (before === undefined || before.main >= before.target) {
    return { target, main: Math.max(previous, 0), sub: 0 };
  }
  return { target, main: before.main, sub: before.sub };
}

interface RevisionEntry extends ChangeId {
  readonly key: Bytes;
}

/** One step of the removal. */
export class BackendCompaction {
  readonly #reader: BackendReader;
  readonly #target: number;
  #main: number;
  #sub: number;
  #rows = 0;
  #bytes = 0;
  /** The backend's `touchedBytes` when the step began. */
  #touchedBefore = 0;
  removedRows = 0;

  constructor(reader: BackendReader, owed: OwedCompaction) {
    this.#reader = reader;
    this.#target = owed.target;
    this.#main = owed.main;
    this.#sub = owed.sub;
  }

  /** Removes rows within the budget, and returns what is still pending. */
  step(writer: BatchWriter, budget: StepBudget): OwedCompaction | undefined {
    this.#rows = budget.rows;
    this.#bytes = budget.bytes;
    this.#touchedBefore = this.#reader.touchedBytes ?? 0;
    let finished = false;
    while (!finished && this.#hasBudget()) {
      const entries = this.#readEntries(Math.min(ROWS_AT_ONCE, this.#rows));
      this.#cleanAll(entries, writer);
      finished = entries.length === 0;
    }
    const owed = { target: this.#target, main: this.#main, sub: this.#sub };
    writeOwedCompaction(writer, finished ? undefined : owed);
    return finished ? undefined : owed;
  }

  #cleanAll(entries: readonly RevisionEntry[], writer: BatchWriter): void {
    // The first entry is processed whatever reading it has cost, so that every step makes progress.
    for (const entry of entries) {
      if (!this.#clean(entry, writer)) return;
      this.#main = entry.main;
      this.#sub = entry.sub + 1;
      if (!this.#hasBudget()) return;
    }
  }

  #hasBudget(): boolean {
    const touched = (this.#reader.touchedBytes ?? 0) - this.#touchedBefore;
    return this.#rows > 0 && this.#bytes > touched;
  }

  #readEntries(count: number): RevisionEntry[] {
    const entries: RevisionEntry[] = [];
    const start = revisionRow({ main: this.#main, sub: this.#sub, tombstone: false });
    const end = revisionRow({ main: this.#target + 1, sub: 0, tombstone: false });
    let bytes = 0;
    this.#reader.scan("revision", { start, end }, (row, key) => {
      entries.push({ ...changeOfRevisionRow(row), key });
      bytes += key.length;
      return entries.length < count && bytes < this.#bytes;
    });
    return entries;
  }

  /** Removes the obsolete rows that `entry` leads to. Returns false if the budget ran out first. */
  #clean(entry: RevisionEntry, writer: BatchWriter): boolean {
    this.#rows -= 1;
    this.#bytes -= entry.key.length;
    const own = keyRow(entry.key, entry);
    const start = keyRowsAtMost(entry.key, this.#target);
    const older: Bytes[] = [];
    let isNewest: boolean | undefined;
    let whole = true;
    const options = { start, end: pastRowsOf(own), keysOnly: true, lent: true };
    this.#reader.scan("key", options, (row) => {
      if (isNewest === undefined) {
        isNewest = equalBytes(row, own);
        return isNewest;
      }
      whole = this.#hasBudget() || older.length === 0;
      if (!whole) return false;
      older.push(row.slice());
      this.#rows -= 1;
      this.#bytes -= row.length;
      return true;
    });
    checkStored(isNewest !== undefined, "a change lacks its row in the table of keys");
    if (!isNewest) {
      // The newest change up to the target comes later in the walk and removes the rows below P.
      this.#remove(writer, own);
      return true;
    }
    if (!this.#removeAll(older, writer)) return false;
    if (!whole) return false;
    if (entry.tombstone && entry.main < this.#target) this.#remove(writer, own);
    return true;
  }

  /** Returns false if deleting large values used up the byte budget first. Removes at least one row. */
  #removeAll(rows: readonly Bytes[], writer: BatchWriter): boolean {
    const before = this.#reader.touchedBytes ?? 0;
    for (const row of rows) {
      if ((this.#reader.touchedBytes ?? 0) - before > Math.max(this.#bytes, 0)) return false;
      this.#remove(writer, row);
    }
    return true;
  }

  #remove(writer: BatchWriter, row: Bytes): void {
    this.removedRows += 1;
    const change = {
      main: mainOfKeyRow(row),
      sub: subOfKeyRow(row),
      tombstone: isTombstoneRow(row),
    };
    writer.delete("key", row);
    writer.delete("revision", revisionRow(change));
  }
}
