/**
 * The `Backend` of a Durable Object, stored in its SQLite database. What a turn applies is durable
 * before any output leaves the object, so the visible and the durable index are the same.
 *
 *   backend     one row: the number of the current table set (column `generation`), and its layout. The
 *               other columns belong to older layouts (`compat/row-tables.ts`)
 *   g<n>_hint   `BackendReader.hint`, created when first used
 *
 * A table set holds the whole content (`paged-tables.ts`). A received snapshot or a migration fills
 * the next table set, and updating that one row switches to it.
 *
 * The backend keeps a part of its state in memory, so only one instance may use a database.
 *
 * A writeback has a budget of rows for each turn. Whenever some of it was spent, a timer refills it in
 * a later turn, and continues the writeback. So there is no timer once the writeback has finished.
 *
 * A read transaction can't outlive a turn here. So a pin reads the current tables through an
 * overlay of the rows that have changed since. That overlay is in memory, and it is bounded.
 */
import { assert, assertCount } from "../../shared/base/assert.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import type { Reserve } from "../../shared/base/fair-share.ts";
import { findDamage } from "../../shared/base/storage-damage.ts";
import {
  BackendError,
  type Backend,
  type BackendSizes,
  type BackgroundHost,
  type BatchWriter,
  type KeyIndex,
  type PinnedReader,
  type Remnant,
  type ScanOptions,
  type ShadowBackend,
  type Table,
  type TableSize,
} from "../../shared/backend/backend.ts";
import { DELETED, mergedScan, Overlay, OverlayCursor } from "../../shared/backend/overlay.ts";
import type { Visit } from "../../shared/backend/overlay.ts";
import { scannedRemnants } from "../../shared/backend/scanned-remnants.ts";
import type { RecordStore } from "../../shared/peer/admission/disk-record.ts";
import { type MigrationOptions, ROW_LAYOUT, RowLayout } from "./compat/row-layout.ts";
import { dropTableSets, type TableSet, tableNames, tableOf, type TurnBudget } from "./table-set.ts";
import { PAGE_LIMITS, PAGED_TABLES, PagedTables, type PageLimits } from "./paged-tables.ts";
import { openSqlRecord } from "./sql-record.ts";
import { consume, numberOfColumn, oneRow, type Sql } from "./sql.ts";
import { type Checksums } from "./checksums.ts";
import { ChecksumFill } from "./checksum-fill.ts";
import { DamagedStorageError } from "./damage.ts";

/** The layouts of journal and pages, by the rows that have a checksum (`checksums.ts`). */
const LAYOUTS = { none: 3, some: 4, all: 5 } as const;
const COVERAGES = ["none", "some", "all"] as const;

/** Compaction pauses once pins hold this much: every row that it deletes would stay in memory. */
const PINNED_BYTES_HIGH = 8 * 1024 * 1024;
/** A pin that holds more than this is dropped. An object has 128 MB of memory. */
const PINNED_BYTES_MAX = 32 * 1024 * 1024;

/**
 * A start continues an unfinished writeback after this long, or with the first apply. If the writeback
 * itself has stopped the object, the store still serves reads in between.
 */
const RESUME_MILLISECONDS = 1000;

export interface SqlBackendOptions extends MigrationOptions {
  /** Smaller limits, for tests. */
  readonly limits?: PageLimits | undefined;
  /** Called after an `apply` has changed a row. */
  readonly onWrite?: () => void;
  /** Returns the bytes of the database that the Raft log takes. They don't count as in use. */
  readonly logBytes?: () => number;
  /** Its share of the isolate's memory for compactions. */
  readonly reserveForCompaction?: Reserve;
}

export class SqlBackend implements Backend {
  /** About 20 000 keys. Many stores may share an isolate. */
  readonly recentKeysBytesMax = 1024 * 1024;
  readonly reserveForCompaction: Reserve | undefined;
  /** The log shares it, because it is in the same database. */
  readonly checksums: Checksums = { coverage: "none" };
  readonly #sql: Sql;
  readonly #options: SqlBackendOptions;
  readonly #limits: PageLimits;
  #tables: TableSet;
  #visibleIndex: number;
  /** The open pins on the current table set. */
  #pins = new Set<SqlPin>();
  /** The tables of the one shadow that may still be installed. */
  #shadow: PagedTables | undefined;
  /** The bytes of a migrated table set that pins still read. They don't count as in use. */
  #retiredBytes = 0;
  #background: BackgroundHost | undefined;
  #budget: TurnBudget = { rows: Infinity };
  #cancelStep: (() => void) | undefined;
  #state: "open" | "applying" | "broken" | "closed" = "open";

  constructor(sql: Sql, options: SqlBackendOptions = {}) {
    this.#sql = sql;
    this.#options = options;
    this.reserveForCompaction = options.reserveForCompaction;
    this.#limits = options.limits ?? PAGE_LIMITS;
    const names = tableNames(sql);
    const tables = names.includes("backend") ? this.#open(names) : this.#create(names);
    this.#tables = tables;
    this.#visibleIndex = tables.index;
    // Any other table set is the leftover of a crash, or of a pin that was never released.
    const isMigrating = tables instanceof RowLayout && tables.hasCopy;
    const last = isMigrating ? tables.number + 1 : tables.number;
    dropTableSets(sql, (number) => number < tables.number || number > last, names);
  }

  get visibleIndex(): number {
    return this.#visibleIndex;
  }

  get durableIndex(): number {
    return this.#visibleIndex;
  }

  /** True if the next writeback is due before the last one has finished. */
  get congested(): boolean {
    return this.#tables.congested === true;
  }

  get touchedBytes(): number {
    return this.#tables.touchedBytes;
  }

  get pinsAreFull(): boolean {
    let bytes = 0;
    for (const pin of this.#pins) bytes += pin.heldBytes;
    return bytes > PINNED_BYTES_HIGH;
  }

  get hint(): RecordStore {
    this.#assertUsable();
    return openSqlRecord(this.#sql, tableOf(this.#tables.number, "hint"));
  }

  get keyIndex(): KeyIndex | undefined {
    this.#assertUsable();
    return this.#tables.keyIndex;
  }

  /** See `TableSet.damage`. */
  get damage(): Error | undefined {
    return this.#tables.damage;
  }

  get hasOlderLayout(): boolean {
    return this.#tables instanceof RowLayout;
  }

  /** Defined if the store keeps an older layout for lack of room: the size at which it migrates. */
  get migratesAtBytes(): number | undefined {
    return this.#tables instanceof RowLayout ? this.#tables.migratesAtBytes : undefined;
  }

  isSuperseded(): boolean {
    this.#assertUsable();
    return this.#tables.isSuperseded?.() === true;
  }

  sizeOf(table: Table): TableSize {
    this.#assertUsable();
    return this.#tables.sizeOf(table);
  }

  get(table: Table, key: Bytes): Bytes | undefined {
    this.#assertUsable();
    return this.#tables.get(table, key);
  }

  scan(table: Table, options: ScanOptions, visit: Visit): void {
    this.#assertUsable();
    this.#tables.scan(table, options, visit);
  }

  apply(index: number | (() => number), fill: (writer: BatchWriter) => void): void {
    this.#assertUsable();
    assert(this.#state === "open", "apply is not reentrant");
    if (typeof index === "number") this.#assertFollows(index);
    this.#state = "applying";
    const before = this.#visibleIndex;
    const budgetBefore = this.#budget.rows;
    let reached: number | undefined;
    try {
      fill({
        put: (table, key, value) => {
          this.#keepForPins(table, key);
          this.#tables.put(table, key, value);
        },
        delete: (table, key) => {
          this.#keepForPins(table, key);
          this.#tables.delete(table, key);
        },
      });
      reached = typeof index === "number" ? index : index();
      const migrated = this.#tables.commit(reached, this.#budget);
      if (migrated !== undefined) {
        if (this.#pins.size > 0) this.#retiredBytes = this.sizes().inUseBytes;
        this.#switchTo(migrated);
      }
    } catch (cause) {
      this.#state = "broken";
      const damage = findDamage(cause);
      if (damage === undefined || reached !== undefined || this.#tables.rollBack === undefined) {
        // This turn's writes must not become durable. The host aborts the object.
        throw damage?.widenedTo("structure") ?? cause;
      }
      this.#tables.rollBack();
      this.#state = "open";
      throw cause;
    }
    this.#state = "open";
    // An apply that changes nothing writes nothing, so only a new index proves a write.
    if (reached > before) this.#options.onWrite?.();
    this.#visibleIndex = reached;
    const lacksStep = this.#tables.isWritingBack === true && this.#cancelStep === undefined;
    if (lacksStep || this.#budget.rows < budgetBefore) this.#scheduleStep(0);
  }

  startBackground(host: BackgroundHost): void {
    this.#background = host;
    this.#budget = { rows: this.#limits.stepRows };
    if (this.#tables.isWritingBack === true) this.#scheduleStep(RESUME_MILLISECONDS);
  }

  stopBackground(): void {
    this.#cancelStep?.();
    this.#cancelStep = undefined;
    this.#background = undefined;
    this.#budget = { rows: Infinity };
  }

  flush(): void {
    this.#assertUsable();
  }

  pin(): PinnedReader {
    this.#assertUsable();
    const pins = this.#pins;
    const tables = this.#tables;
    const pin = new SqlPin(this.#visibleIndex, tables, () => {
      pins.delete(pin);
      // The last reader of a replaced table set drops it. If it can't, the next start does.
      const isLast = pins.size === 0 && tables !== this.#tables;
      if (!isLast || this.#state !== "open") return;
      this.#drop(tables.number);
      if (tables instanceof RowLayout) this.#retiredBytes = 0;
    });
    pins.add(pin);
    return pin;
  }

  /** Opening a shadow ends the previous one, whose tables it reuses. */
  shadow(): ShadowBackend {
    this.#assertUsable();
    const number = this.#tables.number + 1;
    this.#shadow = undefined;
    if (this.#tables instanceof RowLayout) this.#tables.dropCopy();
    this.#drop(number);
    const tables = PagedTables.create(this.#sql, number, this.#limits, this.checksums);
    this.#shadow = tables;
    let isIntact = true;
    const write = (work: () => void): void => {
      if (this.#shadow !== tables) throw new BackendError("the shadow was closed or replaced");
      if (!isIntact) throw new BackendError("the shadow is unusable after a failed write");
      isIntact = false;
      work();
      isIntact = true;
    };
    return {
      congested: false,
      apply: (fill) =>
        write(() => {
          fill(tables);
          if (tables.isWritebackDue) tables.writeBack(0);
        }),
      install: async (index, switched) => {
        this.#assertUsable();
        write(() => tables.writeBack(assertCount(index, "index")));
        this.#shadow = undefined;
        this.#switchTo(tables);
        switched?.();
      },
      discard: async () => {
        if (this.#shadow !== tables) return;
        this.#shadow = undefined;
        this.#drop(number);
      },
    };
  }

  get lacksChecksums(): boolean {
    return this.checksums.coverage !== "all";
  }

  /** A store of an older layout must migrate first. */
  async addChecksums(): Promise<void> {
    this.#assertUsable();
    if (!this.lacksChecksums || this.hasOlderLayout) return;
    const host = this.#background;
    try {
      const fill = new ChecksumFill(this.#sql);
      while (!fill.step(this.#limits.stepRows)) {
        this.#cover("some");
        if (host === undefined) continue;
        await new Promise<void>((resolve) => void host.schedule(0, resolve));
        if (this.#background !== host || this.#state !== "open") return;
      }
      this.#cover("all");
    } catch (error) {
      // The columns and the layout must change together, so this turn must not become durable.
      this.#state = "broken";
      host?.fatal(findDamage(error)?.widenedTo("structure") ?? (error as Error));
      throw error;
    }
  }

  #cover(coverage: Checksums["coverage"]): void {
    if (coverage === this.checksums.coverage) return;
    consume(this.#sql.exec("UPDATE backend SET layout = ?", LAYOUTS[coverage]));
    this.checksums.coverage = coverage;
  }

  /**
   * The platform reclaims free pages itself, so an ordinary defragmentation does nothing. With `isFresh`, it empties
   * the journal into the pages, because the journal may still hold deleted rows.
   */
  async defragment(options?: { readonly isFresh?: boolean }): Promise<void> {
    this.#assertUsable();
    if (options?.isFresh !== true) return;
    const tables = this.#tables;
    const isSwept = tables.sweep?.();
    if (isSwept === undefined) return;
    while (!isSwept() && tables === this.#tables) {
      if (tables.writebackDamage !== undefined) throw tables.writebackDamage;
      const host = this.#background;
      try {
        this.apply(this.#visibleIndex, () => {});
      } catch (error) {
        // The pages may be half written, so this turn must not become durable.
        host?.fatal(error as Error);
        throw error;
      }
      if (host !== undefined) await new Promise<void>((resolve) => void host.schedule(0, resolve));
    }
  }

  sizes(): BackendSizes {
    this.#assertUsable();
    const storedBytes = this.#sql.databaseSize;
    const logBytes = this.#options.logBytes?.() ?? 0;
    const surplusBytes = logBytes + this.#tables.surplusBytes + this.#retiredBytes;
    const inUseBytes = Math.max(storedBytes - surplusBytes, 0);
    return { totalBytes: Math.max(storedBytes, inUseBytes), inUseBytes };
  }

  async close(): Promise<void> {
    this.stopBackground();
    this.#state = "closed";
  }

  /** It replaces a pending step, because that one might be due in the turn that has just written. */
  #scheduleStep(milliseconds: number): void {
    const host = this.#background;
    this.#cancelStep?.();
    this.#cancelStep = host?.schedule(milliseconds, () => {
      this.#cancelStep = undefined;
      this.#budget = { rows: this.#limits.stepRows };
      if (this.#state !== "open" || this.#tables.isWritingBack !== true) return;
      const { writebackDamage } = this.#tables;
      if (writebackDamage !== undefined) return host.fatal(writebackDamage);
      try {
        this.apply(this.#visibleIndex, () => {});
      } catch (error) {
        host.fatal(error as Error);
      }
    });
  }

  #create(names: readonly string[]): TableSet {
    // A log that has outlived its database keeps its checksums.
    if (names.includes("log") && hasCheckedLog(this.#sql)) this.checksums.coverage = "some";
    const layout = LAYOUTS[this.checksums.coverage];
    const columns = "generation INTEGER, applied INTEGER, layout INTEGER, key_count BLOB";
    consume(this.#sql.exec(`CREATE TABLE backend (one INTEGER PRIMARY KEY, ${columns})`));
    consume(this.#sql.exec(`INSERT INTO backend VALUES (1, 1, 0, ${layout}, NULL)`));
    return PagedTables.create(this.#sql, 1, this.#limits, this.checksums);
  }

  #open(names: readonly string[]): TableSet {
    const row = oneRow(this.#sql.exec("SELECT * FROM backend"));
    const number = numberOfColumn(row["generation"]);
    const layout = numberOfColumn(row["layout"] ?? 1);
    const coverage = COVERAGES.find((each) => LAYOUTS[each] === layout);
    if (coverage !== undefined) {
      if (!PAGED_TABLES.every((name) => names.includes(tableOf(number, name)))) {
        throw new DamagedStorageError("a table is missing");
      }
      this.checksums.coverage = coverage;
      return PagedTables.open(this.#sql, number, this.#limits, this.checksums);
    }
    if (layout > ROW_LAYOUT) {
      throw new BackendError(
        `the storage has layout ${layout}, and this version of Quorate reads up to ${LAYOUTS.all}: deploy a newer version`,
      );
    }
    return new RowLayout(this.#sql, {
      ...this.#options,
      number,
      index: numberOfColumn(row["applied"]),
      limits: this.#limits,
      checksums: this.checksums,
      tableNames: names,
      hasShadow: () => this.#shadow !== undefined,
    });
  }

  #switchTo(tables: TableSet): void {
    const layout = LAYOUTS[this.checksums.coverage];
    consume(this.#sql.exec("UPDATE backend SET generation = ?, layout = ?", tables.number, layout));
    const before = this.#tables;
    this.#tables = tables;
    this.#visibleIndex = tables.index;
    // Open pins keep reading the old table set, which no longer changes.
    if (this.#pins.size === 0) this.#drop(before.number);
    this.#pins = new Set();
  }

  #drop(setNumber: number): void {
    dropTableSets(this.#sql, (number) => number === setNumber);
  }

  /** Gives each open pin the current state of a row that is about to change. */
  #keepForPins(table: Table, key: Bytes): void {
    if (this.#pins.size === 0) return;
    const lacking = [...this.#pins].filter((pin) => pin.lacks(table, key));
    if (lacking.length === 0) return;
    const value = this.#tables.get(table, key);
    for (const pin of lacking) pin.keep(table, key, value);
  }

  #assertFollows(index: number): void {
    assertCount(index, "index");
    assert(
      index >= this.#visibleIndex,
      `index ${index} is below the visible index ${this.#visibleIndex}`,
    );
  }

  #assertUsable(): void {
    if (this.#state === "open" || this.#state === "applying") return;
    throw new BackendError(
      this.#state === "closed"
        ? "the backend is closed"
        : "the backend is unusable after a failed apply",
    );
  }
}

function hasCheckedLog(sql: Sql): boolean {
  const query = "SELECT 1 FROM sqlite_master WHERE name = 'log' AND sql LIKE '%checksum%'";
  return [...sql.exec(query)].length > 0;
}

class SqlPin implements PinnedReader {
  readonly index: number;
  readonly #tables: TableSet;
  readonly #onRelease: () => void;
  /** The pinned state of the rows that have changed; undefined once it has grown too large. */
  #before: Overlay | undefined = new Overlay();
  #isReleased = false;

  constructor(index: number, tables: TableSet, onRelease: () => void) {
    this.index = index;
    this.#tables = tables;
    this.#onRelease = onRelease;
  }

  get heldBytes(): number {
    return this.#before?.bytes ?? 0;
  }

  /** Whether the pin still depends on the table for this row. */
  lacks(table: Table, key: Bytes): boolean {
    return this.#before !== undefined && this.#before.maps[table].get(key) === undefined;
  }

  /** Remembers a row's pinned value; undefined: the row didn't exist. */
  keep(table: Table, key: Bytes, value: Bytes | undefined): void {
    this.#before?.put(table, key, value ?? DELETED);
    if (this.heldBytes > PINNED_BYTES_MAX) this.#before = undefined;
  }

  get(table: Table, key: Bytes): Bytes | undefined {
    const before = this.#overlay().maps[table].get(key);
    if (before !== undefined) return before === DELETED ? undefined : before;
    return this.#tables.get(table, key);
  }

  scan(table: Table, options: ScanOptions, visit: Visit): void {
    const overlay = new OverlayCursor([this.#overlay()], table, options);
    // The overlay may hide the table's first row.
    const whole = { ...options, firstOnly: false };
    mergedScan(overlay, (each) => this.#tables.scan(table, whole, each), visit);
  }

  remnants(): Iterable<readonly Remnant[]> {
    const tables = this.#tables;
    return scannedRemnants((table, start, visit, skip) =>
      mergedScan(
        new OverlayCursor([this.#overlay()], table, { start }),
        (each) =>
          tables.scanIntact?.(table, start, each, skip) ?? tables.scan(table, { start }, each),
        visit,
      ),
    );
  }

  release(): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#onRelease();
  }

  #overlay(): Overlay {
    assert(!this.#isReleased, "a released pin must not be read");
    if (this.#before !== undefined) return this.#before;
    throw new Error(
      "too much was written while this long read was in progress: retry when there are fewer writes",
    );
  }
}
