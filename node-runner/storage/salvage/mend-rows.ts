/**
 * Makes the intact rows of a damaged database consistent, so that **no key gets an older value, and no deleted
 * key returns, without a report.**
 * Every change has a row in `key` and one in `revision` (`shared/mvcc/key-layout.ts`), so each
 * table says what the other has lost:
 *
 * - A lost row of `revision`, and a lost tombstone, are rebuilt exactly.
 * - A lost put becomes a tombstone, which hides the key's older versions.
 * - If both tables have gaps, a change may be lost in both. A key's newer rows come first, so only the key that
 *   follows a gap can look older than it is. It is left out too. Stray rows within such a gap may be most of
 *   the store, so they stay, and are reported.
 *
 * Those tombstones never happened, so the history in which they would show must be compacted.
 */
import { ENABLED_ROW, REVISION_ROW, USER_PREFIX } from "../../../shared/auth/auth-table.ts";
import type {
  Backend,
  BatchWriter,
  KeyRange,
  ScanOptions,
  Table,
} from "../../../shared/backend/backend.ts";
import {
  type Bytes,
  compareBytes,
  concatBytes,
  eightBytes,
  EMPTY,
  equalBytes,
  utf8,
} from "../../../shared/base/bytes.ts";
import { findLease, writeAttachment, writeLease } from "../../../shared/lease/lease-layout.ts";
import {
  beforeRowsOf,
  type ChangeId,
  changeOfRevisionRow,
  decodeKeyValue,
  isTombstoneRow,
  keyOfRow,
  keyRow,
  KEYS_ALIVE_ROW,
  mainOfKeyRow,
  revisionRow,
  subOfKeyRow,
} from "../../../shared/mvcc/key-layout.ts";
import { stepsOfRows } from "../backup/replayed-state.ts";
import { pace } from "../backup/scratch.ts";
import type { ReportLoss } from "./loss.ts";

/** Without a lease a lock would be held for ever. This leaves the operator time to put the key again. */
const LOST_LEASE_SECONDS = 3600;

export type Gaps = Readonly<Record<Table, readonly KeyRange[]>>;

/** Whether `revision` lists this row of `key`. Rows never change, so a stray row that it lists is right. */
export function isListed(backend: Backend, row: Bytes): boolean {
  const key = backend.get("revision", revisionRow(changeOf(row)));
  return key !== undefined && equalBytes(key, keyOfRow(row));
}

function changeOf(row: Bytes): ChangeId {
  return { main: mainOfKeyRow(row), sub: subOfKeyRow(row), tombstone: isTombstoneRow(row) };
}

function endsAfter({ end }: KeyRange, row: Bytes): boolean {
  return end === undefined || compareBytes(row, end) < 0;
}

function contains(range: KeyRange, row: Bytes): boolean {
  return compareBytes(range.start ?? EMPTY, row) <= 0 && endsAfter(range, row);
}

export class RowMender {
  /** The history is exact from this revision on. It is Infinity if even the current state is not. */
  exactFrom = 0;
  readonly #backend: Backend;
  readonly #gaps: Gaps;
  readonly #report: ReportLoss;

  constructor(backend: Backend, gaps: Gaps, report: ReportLoss) {
    this.#backend = backend;
    this.#gaps = gaps;
    this.#report = report;
  }

  async run(): Promise<void> {
    const gaps = this.#gaps;
    await this.#mendKeys();
    await this.#eachRow("key", (row, _value, writer) => this.#mendRevision(row, writer));
    if (gaps.revision.length > 0) {
      for (const gap of gaps.key) this.#write((writer) => this.#distrust(gap, writer));
    }
    if (gaps.lease.length > 0) await this.#mendLeases();
    if (gaps.auth.length > 0) this.#write((writer) => this.#mendUsers(writer));
    this.#write((writer) => writer.delete("meta", KEYS_ALIVE_ROW));
  }

  async #mendKeys(): Promise<void> {
    const lost: Bytes[] = [];
    await this.#eachRow("revision", (listed, key, writer) => {
      const row = keyRow(key, changeOfRevisionRow(listed));
      if (this.#backend.get("key", row) !== undefined) return;
      if (isTombstoneRow(row)) writer.put("key", row, EMPTY);
      else lost.push(row);
    });
    // The newest go first, so that an older version finds the change that has replaced it.
    for (const row of lost.toReversed()) {
      this.#write((writer) => this.#leaveOut(row, writer));
      if (this.#backend.congested) await pace(this.#backend);
    }
  }

  #mendRevision(row: Bytes, writer: BatchWriter): void {
    if (isListed(this.#backend, row)) return;
    const listed = revisionRow(changeOf(row));
    const isExplained = this.#gaps.revision.some((gap) => contains(gap, listed));
    // A compaction unlists superseded rows first. Any other may come from an outdated page.
    if (!isExplained && this.#isCurrentPut(row)) this.#leaveOut(row, writer);
    else writer.put("revision", listed, keyOfRow(row));
  }

  /** Handles a gap of `key` whose changes may be missing in `revision` too. */
  #distrust({ start, end }: KeyRange, writer: BatchWriter): void {
    const before = start && this.#firstRow({ end: start, reverse: true });
    const after = end && this.#firstRow({ start: end });
    this.exactFrom = Infinity;
    this.#report({
      kind: "range",
      first: before && keyOfRow(before),
      last: after && keyOfRow(after),
    });
    const mayBeOutdated = (row: Bytes): boolean =>
      endsAfter({ end }, beforeRowsOf(row)) &&
      this.#gaps.revision.some((gap) => endsAfter(gap, revisionRow(changeOf(row)))) &&
      this.#isCurrentPut(row);
    if (after !== undefined && mayBeOutdated(after)) this.#leaveOut(after, writer);
    this.#backend.scan("key", { start, end, keysOnly: true }, (row) => {
      if (mayBeOutdated(row)) this.#report({ kind: "unconfirmed", key: keyOfRow(row) });
      return true;
    });
  }

  /** Replaces a put with a tombstone. */
  #leaveOut(row: Bytes, writer: BatchWriter): void {
    const key = keyOfRow(row);
    const change = changeOf(row);
    const successor = this.#successorOf(row);
    writer.delete("key", row);
    writer.delete("revision", revisionRow(change));
    writer.put("key", keyRow(key, { ...change, tombstone: true }), EMPTY);
    writer.put("revision", revisionRow({ ...change, tombstone: true }), key);
    this.exactFrom = Math.max(
      this.exactFrom,
      successor === undefined ? Infinity : mainOfKeyRow(successor),
    );
    this.#report({ kind: successor === undefined ? "key" : "version", key, revision: change.main });
  }

  async #mendLeases(): Promise<void> {
    this.#report({ kind: "warning", text: "leases are damaged: some without keys may be missing" });
    const granted = new Set<bigint>();
    await this.#eachRow("key", (row, value, writer) => {
      if (isTombstoneRow(row)) return;
      const { key, lease: id, modRevision } = decodeKeyValue(row, value);
      if (id === 0n || !this.#isCurrentPut(row)) return;
      const lease = findLease(this.#backend, id);
      if (lease === undefined) {
        writeLease({ id, ttlSeconds: LOST_LEASE_SECONDS }, writer);
        granted.add(id);
      }
      writeAttachment(id, key, writer, lease?.isShared === true ? modRevision : undefined);
      if (granted.has(id)) this.#report({ kind: "lease", key, ttlSeconds: LOST_LEASE_SECONDS });
    });
  }

  /** Authentication stays on if it may have been, unless nobody could administer the restored store. */
  #mendUsers(writer: BatchWriter): void {
    const has = (row: Bytes): boolean => this.#backend.get("auth", row) !== undefined;
    const mayBeOn = has(ENABLED_ROW) || this.#gaps.auth.some((gap) => contains(gap, ENABLED_ROW));
    const isOn = mayBeOn && has(concatBytes(USER_PREFIX, utf8("root")));
    if (isOn) writer.put("auth", ENABLED_ROW, EMPTY);
    else writer.delete("auth", ENABLED_ROW);
    if (!has(REVISION_ROW)) writer.put("auth", REVISION_ROW, eightBytes(1));
    const text = `users or roles are damaged, and authentication is ${isOn ? "on" : "OFF"} in the snapshot: check them before clients connect`;
    this.#report({ kind: "warning", text });
  }

  #isCurrentPut(row: Bytes): boolean {
    return !isTombstoneRow(row) && this.#successorOf(row) === undefined;
  }

  /** Returns the row of the same key's next change. */
  #successorOf(row: Bytes): Bytes | undefined {
    return this.#firstRow({ start: beforeRowsOf(row), end: row, reverse: true });
  }

  #firstRow(range: ScanOptions): Bytes | undefined {
    let first: Bytes | undefined;
    this.#backend.scan("key", { ...range, keysOnly: true }, (row) => {
      first = row;
      return false;
    });
    return first;
  }

  async #eachRow(
    table: Table,
    mend: (key: Bytes, value: Bytes, writer: BatchWriter) => void,
  ): Promise<void> {
    for (const rows of stepsOfRows(this.#backend, table)) {
      this.#write((writer) => rows.forEach(([key, value]) => mend(key, value, writer)));
      await pace(this.#backend);
    }
  }

  #write(fill: (writer: BatchWriter) => void): void {
    this.#backend.apply(this.#backend.visibleIndex, fill);
  }
}
