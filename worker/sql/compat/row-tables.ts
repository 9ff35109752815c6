/**
 * A table set of the backend in layouts 1 and 2, which have a row of SQLite for each row of a
 * table. Such a row holds at most 2 MB.
 *
 *   g<n>_<table>   k, v: a row of the backend's table. v is the value (a blob) or a reference to a
 *                  large value (text, see `sql-values.ts`)
 *   g<n>_long      the tails of keys longer than `keyChunkBytes` (shared/backend/long-keys.ts)
 *   g<n>_values    large values
 *   g<n>_more      t, k, piece, v: layout 1 only; t is the table's name or "long"
 *
 * The tables are `WITHOUT ROWID`, so a row is an entry of an index b-tree. SQLite gives such an
 * entry an overflow page of its own once it exceeds 1002 bytes, and reads all of its overflow pages
 * for every key comparison. That is why large values are stored elsewhere.
 *
 * Layout 1 stored every value inline, with the bytes past `pieceBytes` in `more`: an inline value of
 * exactly that size may continue there. Layout 2 still reads such rows.
 *
 * Every statement is read to its end at once, and ranges are read in pages, because an open cursor
 * keeps SQLite from dropping any table.
 */
import { createHash } from "node:crypto";
import { assert } from "../../../shared/base/assert.ts";
import { bufferOf, concatBytes, EMPTY, equalBytes } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import {
  KEY_BYTES_MAX,
  TABLES,
  type BatchWriter,
  type ScanOptions,
  type Table,
  type TableSize,
} from "../../../shared/backend/backend.ts";
import {
  LongKeys,
  NODE_ID_BYTES,
  POINTER_VALUE,
  rootOf,
  type NodeRange,
} from "../../../shared/backend/long-keys.ts";
import { DELETED } from "../../../shared/backend/overlay.ts";
import type { Visit } from "../../../shared/backend/overlay.ts";
import { KEYS_ALIVE_ROW } from "../../../shared/mvcc/key-layout.ts";
import { tableOf } from "../table-set.ts";
import { SqlValues } from "../sql-values.ts";
import { bytesOfBlob, consume, numberOfColumn, oneRow } from "../sql.ts";
import type { Sql, SqlValue } from "../sql.ts";

/** The sizes at which keys and values are split. A key, a node id and a piece must fit in 2 MB. */
export interface RowLimits {
  readonly keyChunkBytes: number;
  readonly pieceBytes: number;
}

export const ROW_LIMITS: RowLimits = { keyChunkBytes: 1024 * 1024, pieceBytes: 768 * 1024 };

/** A key and value up to this size fit in an index page, with their record header. */
const INLINE_ROW_BYTES_MAX = 990;
/** A reference would be hardly shorter than a value of this size. */
const SHORT_VALUE_BYTES = 64;

/**
 * A scan starts with small pages, because most scans need few rows, and doubles them while the rows
 * are small. A value that exceeds its share of a page is read only when its row is visited.
 */
const PAGE_ROWS_FIRST = 8;
const PAGE_ROWS_MAX = 256;
const PAGE_BYTES = 1024 * 1024;

type RowTable = Table | "long";

/** The long-key node that a scan is in (no id: the table itself), and the prefix of its keys. */
interface Level {
  readonly id: Bytes | undefined;
  readonly lead: Bytes;
  readonly start: Bytes | undefined;
  readonly end: Bytes | undefined;
}

export class RowTables implements BatchWriter {
  readonly setNumber: number;
  /**
   * The current value of the row that counts the keys; undefined: the row itself is current. It
   * changes with every new key, so the backend stores it in the row of the applied index, which it
   * writes anyway.
   */
  keyCount: Bytes | undefined;
  /** See `BackendReader.touchedBytes`. */
  touchedBytes = 0;
  readonly #sql: Sql;
  readonly #pieceBytes: number;
  readonly #keys: LongKeys;
  readonly #values: SqlValues;
  /** Whether `more` may have rows; undefined until first needed. */
  #hasMore: boolean | undefined;

  constructor(sql: Sql, setNumber: number, { keyChunkBytes, pieceBytes }: RowLimits) {
    this.#sql = sql;
    this.setNumber = setNumber;
    this.#pieceBytes = pieceBytes;
    this.#values = new SqlValues(sql, this.#name("values"), pieceBytes);
    this.#keys = new LongKeys(keyChunkBytes, (a, b) =>
      // Copied, because `slice` on the runtime's Buffer would share memory.
      Uint8Array.from(createHash("sha256").update(a).update(b).digest()),
    );
  }

  create(): void {
    for (const table of [...TABLES, "long"] as const) {
      this.#run(
        `CREATE TABLE IF NOT EXISTS ${this.#name(table)} (k BLOB PRIMARY KEY, v BLOB NOT NULL) WITHOUT ROWID`,
      );
    }
    this.#run(
      `CREATE TABLE IF NOT EXISTS ${this.#name("more")} (t TEXT, k BLOB, piece INTEGER, v BLOB NOT NULL, PRIMARY KEY (t, k, piece)) WITHOUT ROWID`,
    );
    this.#values.create();
  }

  commit(index: number): void {
    const keyCount = this.keyCount === undefined ? null : bufferOf(this.keyCount);
    this.#run("UPDATE backend SET applied = ?, key_count = ?", index, keyCount);
  }

  get(table: Table, key: Bytes): Bytes | undefined {
    if (this.keyCount !== undefined && isKeyCount(table, key)) return this.keyCount;
    if (key.length <= this.#keys.chunkBytes) return this.#getRow(table, key);
    return this.#getRow("long", this.#keys.longPath(table, key).row);
  }

  put(table: Table, key: Bytes, value: Bytes): void {
    assert(key.length > 0 && key.length <= KEY_BYTES_MAX, `a key of ${key.length} bytes`);
    if (isKeyCount(table, key)) {
      // Scans must find the row, so it is written once.
      if (this.keyCount === undefined) this.#putRow(table, key, value);
      this.keyCount = value;
      return;
    }
    if (key.length <= this.#keys.chunkBytes) return this.#putRow(table, key, value);
    const { tablePointer, pointers, row } = this.#keys.longPath(table, key);
    this.#putRow(table, tablePointer, POINTER_VALUE);
    for (const pointer of pointers) this.#putRow("long", pointer, POINTER_VALUE);
    this.#putRow("long", row, value);
  }

  delete(table: Table, key: Bytes): void {
    if (isKeyCount(table, key)) this.keyCount = undefined;
    if (key.length <= this.#keys.chunkBytes) return this.#deleteRow(table, key);
    const { tablePointer, pointers, row } = this.#keys.longPath(table, key);
    this.#deleteRow("long", row);
    // Pointers to nodes that are now empty are deleted from the bottom up.
    let node = row.subarray(0, NODE_ID_BYTES);
    for (const pointer of pointers.toReversed()) {
      if (!this.#isEmpty(node)) return;
      this.#deleteRow("long", pointer);
      node = pointer.subarray(0, NODE_ID_BYTES);
    }
    if (this.#isEmpty(node)) this.#deleteRow(table, tablePointer);
  }

  /** Counts inside SQLite. The table must have no long keys. */
  sizeOf(table: Table): TableSize {
    const valueBytes = "CASE typeof(v) WHEN 'text' THEN CAST(v AS INTEGER) ELSE length(v) END";
    const { rows, bytes } = oneRow(
      this.#sql.exec(
        `SELECT count(*) AS rows, total(length(k) + ${valueBytes}) AS bytes FROM ${this.#name(table)}`,
      ),
    );
    return { rows: numberOfColumn(rows), bytes: numberOfColumn(bytes) };
  }

  /** Returns false if the visitor ended the scan. */
  scan(table: Table, options: ScanOptions, visit: Visit): boolean {
    const { start, end } = options;
    return this.#scanLevel(table, { id: undefined, lead: EMPTY, start, end }, options, visit);
  }

  #scanLevel(table: Table, level: Level, options: ScanOptions, visit: Visit): boolean {
    const { id, lead, start, end } = level;
    const { chunkBytes } = this.#keys;
    const from = id === undefined ? table : "long";
    const idBytes = id?.length ?? 0;
    for (const row of this.#rows(from, this.#keys.nodeRange(id, start, end), options)) {
      const key = bytesOfBlob(row["k"]);
      const rest = key.subarray(idBytes);
      if (rest.length > chunkBytes) {
        const chunk = rest.subarray(0, chunkBytes);
        const below = {
          id: this.#keys.nodeBelow(id ?? rootOf(table), chunk),
          lead: concatBytes(lead, chunk),
          start: this.#keys.boundBelow(start, chunk),
          end: this.#keys.boundBelow(end, chunk),
        };
        if (!this.#scanLevel(table, below, options, visit)) return false;
        continue;
      }
      const whole = id === undefined ? key : concatBytes(lead, rest);
      const value = options.keysOnly === true ? DELETED : this.#scannedValue(from, key, row["v"]);
      if (!visit(whole, value)) return false;
    }
    return true;
  }

  /** Yields the rows of a range, reading them page by page. */
  *#rows(
    table: RowTable,
    range: NodeRange,
    { reverse = false, keysOnly = false, firstOnly = false }: ScanOptions,
  ): Generator<Readonly<Record<string, SqlValue>>, void, undefined> {
    let { start: low, end: high, inclusiveEnd } = range;
    let lowIncluded = true;
    let pageRows = firstOnly ? 1 : PAGE_ROWS_FIRST;
    for (;;) {
      const where = [
        ...(low === undefined ? [] : [lowIncluded ? "k >= ?" : "k > ?"]),
        ...(high === undefined ? [] : [inclusiveEnd ? "k <= ?" : "k < ?"]),
      ];
      const share = Math.floor(PAGE_BYTES / pageRows);
      const columns = keysOnly ? "k, length(v) AS v" : `k, ${valueUpTo(share)} AS v`;
      // The limit is a literal: with `LIMIT ?`, SQLite compiles the statement again at every call.
      const page = this.#all(
        `SELECT ${columns} FROM ${this.#name(table)}` +
          (where.length === 0 ? "" : ` WHERE ${where.join(" AND ")}`) +
          ` ORDER BY k ${reverse ? "DESC" : "ASC"} LIMIT ${pageRows}`,
        ...[low, high].filter((bound) => bound !== undefined).map(bufferOf),
      );
      for (const { v } of page) if (typeof v === "number") this.touchedBytes += v;
      yield* page;
      const last = page.at(-1);
      if (last === undefined || page.length < pageRows) return;
      if (reverse) [high, inclusiveEnd] = [bytesOfBlob(last["k"]), false];
      else [low, lowIncluded] = [bytesOfBlob(last["k"]), false];
      const hasLargeRow = page.some(({ v }) => typeof v === "number" && v > share);
      if (hasLargeRow) pageRows = Math.max(pageRows / 2, PAGE_ROWS_FIRST);
      else if (2 * bytesOfPage(page) < PAGE_BYTES) pageRows = Math.min(2 * pageRows, PAGE_ROWS_MAX);
    }
  }

  #scannedValue(table: RowTable, key: Bytes, column: SqlValue | undefined): Bytes {
    if (this.keyCount !== undefined && isKeyCount(table, key)) return this.keyCount;
    if (typeof column === "number") return this.#getRow(table, key) as Bytes;
    return this.#valueOf(table, key, column);
  }

  #getRow(table: RowTable, key: Bytes): Bytes | undefined {
    const [row] = this.#all(`SELECT v FROM ${this.#name(table)} WHERE k = ?`, bufferOf(key));
    return row === undefined ? undefined : this.#valueOf(table, key, row["v"]);
  }

  #valueOf(table: RowTable, key: Bytes, column: SqlValue | undefined): Bytes {
    if (typeof column === "string") return this.#values.read(column);
    const first = bytesOfBlob(column);
    if (first.length !== this.#pieceBytes) return first;
    const more = this.#all(
      `SELECT v FROM ${this.#name("more")} WHERE t = ? AND k = ? ORDER BY piece`,
      table,
      bufferOf(key),
    );
    return more.length === 0 ? first : concatBytes(first, ...more.map(({ v }) => bytesOfBlob(v)));
  }

  #putRow(table: RowTable, key: Bytes, value: Bytes): void {
    this.#hasMore ??= this.#all(`SELECT 1 FROM ${this.#name("more")} LIMIT 1`).length > 0;
    if (this.#hasMore || !this.#values.isEmpty) this.#releaseValue(table, key);
    const isInline =
      value.length <= SHORT_VALUE_BYTES || key.length + value.length <= INLINE_ROW_BYTES_MAX;
    this.#run(
      `INSERT OR REPLACE INTO ${this.#name(table)} VALUES (?, ?)`,
      bufferOf(key),
      isInline ? bufferOf(value) : this.#values.add(value),
    );
  }

  #deleteRow(table: RowTable, key: Bytes): void {
    this.#releaseValue(table, key);
    this.#run(`DELETE FROM ${this.#name(table)} WHERE k = ?`, bufferOf(key));
  }

  /** Deletes the parts of a row's value that are stored outside the row. */
  #releaseValue(table: RowTable, key: Bytes): void {
    const query = `SELECT ${valueUpTo(-1)} AS v FROM ${this.#name(table)} WHERE k = ?`;
    const column = this.#all(query, bufferOf(key))[0]?.["v"];
    if (typeof column === "string") this.touchedBytes += this.#values.remove(column);
    if (typeof column !== "number") return;
    this.touchedBytes += column;
    if (column !== this.#pieceBytes) return;
    this.#run(`DELETE FROM ${this.#name("more")} WHERE t = ? AND k = ?`, table, bufferOf(key));
  }

  #isEmpty(node: Bytes): boolean {
    const range = this.#keys.nodeRange(node, undefined, undefined);
    for (const _ of this.#rows("long", range, { keysOnly: true, firstOnly: true })) return false;
    return true;
  }

  #all(query: string, ...bindings: SqlValue[]): Readonly<Record<string, SqlValue>>[] {
    return [...this.#sql.exec(query, ...bindings)];
  }

  #run(query: string, ...bindings: SqlValue[]): void {
    consume(this.#sql.exec(query, ...bindings));
  }

  #name(table: RowTable | "more" | "values"): string {
    return tableOf(this.setNumber, table);
  }
}

/**
 * SQL for v if it is a reference or has at most `bytes` bytes, and for its length otherwise. SQLite
 * reads only the record header for a blob's length.
 */
function valueUpTo(bytes: number): string {
  return `CASE WHEN typeof(v) = 'text' OR length(v) <= ${bytes} THEN v ELSE length(v) END`;
}

function isKeyCount(table: RowTable, key: Bytes): boolean {
  return table === "meta" && equalBytes(key, KEYS_ALIVE_ROW);
}

function bytesOfPage(page: readonly Readonly<Record<string, SqlValue>>[]): number {
  let bytes = 0;
  for (const row of page) {
    for (const column of Object.values(row)) {
      if (column instanceof ArrayBuffer) bytes += column.byteLength;
    }
  }
  return bytes;
}
