/**
 * Serves a store of layout 1 or 2 (`row-tables.ts`), and migrates it to pages meanwhile.
 *
 * Each apply copies some more rows into the next table set, in the order of `TABLES` and keys, and
 * repeats there its own changes of rows that are already copied. The old tables stay complete until
 * the last step switches over, so the copy can be dropped at any time. It needs no stored position:
 * its last row is one.
 *
 * Deleting each row once it is copied would need no room, but every deleted row is billed, and the
 * free plan allows 100 000 a day. So a store without room for the copy stays as it is.
 *
 *   g<n>_migration   the `Progress` of the migration from table set n, as JSON
 */
import { type Bytes, compareBytes, keyAfter, textOf, utf8 } from "../../../shared/base/bytes.ts";
import { TABLES } from "../../../shared/backend/backend.ts";
import type { ScanOptions, Table, TableSize } from "../../../shared/backend/backend.ts";
import type { Visit } from "../../../shared/backend/overlay.ts";
import type { Host } from "../../../shared/peer/host.ts";
import { dropTableSets, type TableSet, tableOf } from "../table-set.ts";
import { PAGED_TABLES, PagedTables, type PageLimits } from "../paged-tables.ts";
import { openSqlRecord } from "../sql-record.ts";
import { bytesOfBlob, consume, oneRow, type Sql } from "../sql.ts";
import { ROW_LIMITS, RowTables, type RowLimits } from "./row-tables.ts";
import { type Checksums } from "../checksums.ts";

/** The last layout of rows. Layout 1 had neither this number nor a table of large values. */
export const ROW_LAYOUT = 2;

/** What one apply copies. */
const STEP_ROWS = 4000;
const STEP_BYTES = 1024 * 1024;
/** Progress is reported after this many steps. */
const REPORTED_STEPS = 50;

/** The storage of the two plans. Only a size beyond the first tells them apart. */
const FREE_PLAN_BYTES = 1e9;
const PAID_PLAN_BYTES = 10e9;
const SURELY_PAID_BYTES = 1.1 * FREE_PLAN_BYTES;
/** The part of the capacity that a store and its copy may take. */
const ROOM_SHARE = 0.8;
/** A store whose copy didn't fit tries again once it has shrunk to this part, relative to its room. */
const RETRY_SHARE = 0.75;

interface Progress {
  /** The bytes of the database that the copy takes. */
  readonly copyBytes: number;
  /** The part of its room that the store must not exceed when a copy begins. */
  readonly shareMax: number;
}

const NO_PROGRESS: Progress = { copyBytes: 0, shareMax: 0.45 };

export interface MigrationOptions {
  /** What the database holds, if that is known (`capacity-sql.ts`). */
  readonly capacityBytes?: number | undefined;
  readonly report?: Host["report"];
  /** Smaller limits, for tests. */
  readonly rowLimits?: RowLimits & { readonly stepRows?: number };
}

export interface RowLayoutOptions extends MigrationOptions {
  readonly number: number;
  readonly index: number;
  readonly limits: PageLimits;
  readonly checksums: Checksums;
  readonly tableNames: readonly string[];
  /** Whether a shadow occupies the next table set. */
  hasShadow(): boolean;
}

/** The rows before `start` of a table are copied, and so are the tables before it. */
interface Position {
  readonly place: number;
  readonly start: Bytes | undefined;
}

export class RowLayout implements TableSet {
  readonly number: number;
  index: number;
  readonly #sql: Sql;
  readonly #options: RowLayoutOptions;
  readonly #rows: RowTables;
  #progress = NO_PROGRESS;
  #copy: { readonly tables: PagedTables; position: Position } | undefined;
  /** This apply's changes of copied rows. A deleted row has no value. */
  #changes: { table: Table; key: Bytes; value?: Bytes }[] = [];
  #steps = 0;
  #hasWarned = false;

  constructor(sql: Sql, options: RowLayoutOptions) {
    const { number, tableNames } = options;
    this.number = number;
    this.index = options.index;
    this.#sql = sql;
    this.#options = options;
    this.#rows = new RowTables(sql, number, options.rowLimits ?? ROW_LIMITS);
    const { layout, key_count } = oneRow(sql.exec("SELECT * FROM backend"));
    if (layout === undefined) this.#upgradeLayout1();
    if (key_count instanceof ArrayBuffer) this.#rows.keyCount = bytesOfBlob(key_count);
    const table = tableOf(number, "migration");
    const [row] = tableNames.includes(table) ? [...sql.exec(`SELECT record FROM ${table}`)] : [];
    if (row !== undefined)
      this.#progress = JSON.parse(textOf(bytesOfBlob(row["record"]))) as Progress;
    // After a rollback the copy is stale. The older release has then dropped its table of values,
    // and creates that again only beside the tables of a snapshot that it receives.
    const has = (name: string): boolean => tableNames.includes(tableOf(number + 1, name));
    const isWhole = PAGED_TABLES.every(has) && !has("key");
    if (this.#progress.copyBytes === 0 || !isWhole) return;
    const tables = PagedTables.open(sql, number + 1, options.limits, options.checksums);
    if (tables.index === this.index) this.#copy = { tables, position: positionAfter(tables) };
  }

  /** Whether the next table set is a copy that will be continued. */
  get hasCopy(): boolean {
    return this.#copy !== undefined;
  }

  /** The size to which the database must shrink before it migrates. Undefined if it has the room. */
  get migratesAtBytes(): number | undefined {
    const bytes = Math.floor(this.#roomBytes() * this.#progress.shareMax);
    return this.hasCopy || this.#sql.databaseSize <= bytes ? undefined : bytes;
  }

  get touchedBytes(): number {
    return this.#rows.touchedBytes;
  }

  get surplusBytes(): number {
    return this.hasCopy ? this.#progress.copyBytes : 0;
  }

  get(table: Table, key: Bytes): Bytes | undefined {
    return this.#rows.get(table, key);
  }

  scan(table: Table, options: ScanOptions, visit: Visit): boolean {
    return this.#rows.scan(table, options, visit);
  }

  sizeOf(table: Table): TableSize {
    return this.#rows.sizeOf(table);
  }

  put(table: Table, key: Bytes, value: Bytes): void {
    this.#rows.put(table, key, value);
    if (this.#isCopied(table, key)) this.#changes.push({ table, key, value });
  }

  delete(table: Table, key: Bytes): void {
    this.#rows.delete(table, key);
    if (this.#isCopied(table, key)) this.#changes.push({ table, key });
  }

  commit(index: number): TableSet | undefined {
    this.index = index;
    this.#rows.commit(index);
    if (this.#options.hasShadow()) return undefined;
    const room = this.#roomBytes();
    const share = (this.#sql.databaseSize - this.surplusBytes) / room;
    if (this.hasCopy && this.#sql.databaseSize > room) this.dropCopy(share * RETRY_SHARE);
    const bytesMax = this.migratesAtBytes;
    if (bytesMax === undefined) return this.#step();
    if (!this.#hasWarned) {
      const message =
        "the storage keeps its older layout, which costs more rows, because it has no room for a copy: compact its history, or restore it into a new store";
      this.#options.report?.("warn", message, { bytesMax });
    }
    this.#hasWarned = true;
    return undefined;
  }

  /** Gives up the copy, if there is one. A later apply begins another. */
  dropCopy(shareMax = Infinity): void {
    if (!this.hasCopy) return;
    this.#copy = undefined;
    this.#changes = [];
    dropTableSets(this.#sql, (setNumber) => setNumber === this.number + 1);
    this.#store({ copyBytes: 0, shareMax: Math.min(shareMax, this.#progress.shareMax) });
  }

  #roomBytes(): number {
    const plan = this.#sql.databaseSize > SURELY_PAID_BYTES ? PAID_PLAN_BYTES : FREE_PLAN_BYTES;
    return (this.#options.capacityBytes ?? plan) * ROOM_SHARE;
  }

  /** Returns the copy once it is complete. */
  #step(): PagedTables | undefined {
    const { limits, checksums, report } = this.#options;
    const storeBytes = this.#sql.databaseSize - this.surplusBytes;
    this.#copy ??= {
      tables: PagedTables.create(this.#sql, this.number + 1, limits, checksums),
      position: { place: 0, start: undefined },
    };
    const { tables, position } = this.#copy;
    for (const { table, key, value } of this.#changes.splice(0)) {
      if (value === undefined) tables.delete(table, key);
      else tables.put(table, key, value);
    }
    this.#copy.position = this.#copyFrom(position, tables);
    tables.writeBack(this.index);
    const copyBytes = Math.max(this.#sql.databaseSize - storeBytes, 1);
    if (this.#copy.position.place === TABLES.length) {
      this.#progress = { ...this.#progress, copyBytes };
      report?.("info", "the storage is migrated to its new layout");
      return tables;
    }
    this.#store({ ...this.#progress, copyBytes });
    if (this.#steps % REPORTED_STEPS === 0) {
      report?.("info", "each write migrates a part of the storage", { copyBytes, storeBytes });
    }
    this.#steps += 1;
    return undefined;
  }

  #copyFrom(position: Position, tables: PagedTables): Position {
    let { place, start } = position;
    let rows = this.#options.rowLimits?.stepRows ?? STEP_ROWS;
    let bytes = STEP_BYTES;
    for (; place < TABLES.length; place += 1, start = undefined) {
      const table = TABLES[place] as Table;
      const isDone = this.#rows.scan(table, { start }, (key, value) => {
        tables.put(table, key, value);
        rows -= 1;
        bytes -= key.length + value.length;
        if (rows > 0 && bytes > 0) return true;
        start = keyAfter(key);
        return false;
      });
      if (!isDone) break;
    }
    return { place, start };
  }

  #isCopied(table: Table, key: Bytes): boolean {
    if (this.#copy === undefined) return false;
    const { place, start } = this.#copy.position;
    if (table !== TABLES[place]) return TABLES.indexOf(table) < place;
    return start !== undefined && compareBytes(key, start) < 0;
  }

  #store(progress: Progress): void {
    this.#progress = progress;
    openSqlRecord(this.#sql, tableOf(this.number, "migration")).write(
      utf8(JSON.stringify(progress)),
    );
  }

  /**
   * Moves from layout 1 to 2 by changing the schema only. The added columns also make a release
   * that knows only layout 1 fail at its start, before it can misread a row.
   */
  #upgradeLayout1(): void {
    consume(this.#sql.exec(`ALTER TABLE backend ADD COLUMN layout INTEGER DEFAULT ${ROW_LAYOUT}`));
    consume(this.#sql.exec("ALTER TABLE backend ADD COLUMN key_count BLOB"));
    this.#rows.create();
  }
}

function positionAfter(copy: PagedTables): Position {
  const place = Math.max(
    TABLES.findLastIndex((table) => copy.sizeOf(table).rows > 0),
    0,
  );
  let start: Bytes | undefined;
  copy.scan(TABLES[place] as Table, { reverse: true, keysOnly: true }, (key) => {
    start = keyAfter(key);
    return false;
  });
  return { place, start };
}
