/**
 * A table set of the backend since layout 3, which is built around Cloudflare's price per row. An
 * apply writes its changes into an overlay in memory, and as one row into the journal. Once the
 * overlay is large, a writeback merges it into pages, in steps (`writeback.ts`). A start replays the
 * journal.
 *
 *   g<n>_journal   `journal.ts`
 *   g<n>_pages     a tree for each table (`page-tree.ts`, `page-store.ts`)
 *   g<n>_values    large values (`sql-values.ts`)
 *
 *   record   index | pending bytes, signed | for each of `TABLES`: rows, bytes, and its root's id,
 *            height, live, newest | changes to the end
 *   change   position in `TABLES`, 1 byte | length, key | length, cell; no cell: the row is deleted
 *   cell     0 | value, or 1 | reference to a large value
 *
 * Numbers are varints. Overlay and leaves hold cells. A large value is stored and removed by its apply,
 * so a leaf may hold a stale reference, which the overlay hides until the writeback.
 * `compat/unfinished-writeback.ts` says how the records differ while a writeback is in progress.
 *
 * A writeback that meets a damaged page pauses. Writes then go on until the journal is full.
 */
import { assert } from "../../shared/base/assert.ts";
import { ByteReader } from "../../shared/base/byte-reader.ts";
import { ByteWriter } from "../../shared/base/byte-writer.ts";
import { type Bytes, EMPTY, keyAfter, textOf, utf8 } from "../../shared/base/bytes.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import {
  checkStored,
  damageOrThrow,
  findDamage,
  type StorageDamage,
} from "../../shared/base/storage-damage.ts";
import { byTable, TABLES } from "../../shared/backend/backend.ts";
import type { KeyRange, ScanOptions, Table, TableSize } from "../../shared/backend/backend.ts";
import {
  DELETED,
  mergedScan,
  Overlay,
  OverlayCursor,
  OverlayWalk,
} from "../../shared/backend/overlay.ts";
import type { Visit } from "../../shared/backend/overlay.ts";
import { ROW_HEAD_BYTES } from "../../shared/backend/row-blocks.ts";
import { BIAS_BYTES, isBiased, isMarker, markerOf } from "./compat/unfinished-writeback.ts";
import { DamagedStorageError } from "./damage.ts";
import { type TableSet, tableOf, type TurnBudget } from "./table-set.ts";
import { Journal, SLOTS } from "./journal.ts";
import { PageStore } from "./page-store.ts";
import { NO_ROOT, PageTree, PLAIN_ROWS } from "./page-tree.ts";
import { ENTRY_BYTES } from "./page.ts";
import { KEY_ROWS, PagedKeys } from "./paged-keys.ts";
import { bytesOfReference, SqlValues } from "./sql-values.ts";
import type { Sql } from "./sql.ts";
import { Writeback } from "./writeback.ts";
import { type Checksums } from "./checksums.ts";

export interface PageLimits {
  /** The size of a full page. A value above a quarter of it is a large value. */
  readonly pageBytes: number;
  /** The most bytes of a large value in one row, which holds 2 MB. */
  readonly pieceBytes: number;
  /** A writeback is made once this many rows have changed, times `writebackScale`. */
  readonly writebackRows: number;
  /** It is also made once this many bytes were written or freed, times the same factor. */
  readonly writebackBytes: number;
  /**
   * A writeback pauses once it has written this many rows in a turn. The branches above them follow,
   * and in its last step up to `SLOTS` rows of the journal.
   */
  readonly stepRows: number;
  /** The most bytes in a row of the journal. */
  readonly recordBytes: number;
}

export const PAGE_LIMITS: PageLimits = {
  pageBytes: 8 * 1024,
  pieceBytes: 768 * 1024,
  writebackRows: 1536,
  writebackBytes: 256 * 1024,
  stepRows: 240,
  recordBytes: 1536 * 1024,
};

const SCALE_RISES_FROM_PAGES = 256;
const SCALE_MAX = 5;

/**
 * Returns the factor for both limits of a writeback, if the table `key` fills this many pages.
 * Scattered changes share page writes only if they are about as many as the pages, so the factor
 * rises with the store. Its maximum bounds the memory, and the replay at a start.
 */
function writebackScale(pages: number): number {
  return Math.max(1, Math.min(pages / SCALE_RISES_FROM_PAGES, SCALE_MAX));
}

/** An overlay that would fill more records is merged at once, as for a writer that ignores `congested`. */
const OVERLAY_RECORDS_MAX = 8;
/**
 * Each large value has a row of its own. Freeing one counts as at least this much, so that a step of a
 * compaction deletes no more rows than a step of a writeback writes.
 */
const TOUCHED_BYTES_MIN = LIMITS.stepBytesMax / PAGE_LIMITS.stepRows;
/**
 * A writeback that shrinks the pages is mostly the work of a compaction, which requests should hardly
 * notice. So in a large store, where a compaction lasts long, its steps take only this part of a turn's
 * rows. A small store would gain little for the rows in which each step stores its progress.
 */
const SHRINKING_STEP_PART = 1 / 3;
/** The most bytes of a change in a record, besides its key and cell. */
const CHANGE_HEAD_BYTES = 9;
const KEY_PLACE = TABLES.indexOf("key");

/** The names of a table set's tables. */
export const PAGED_TABLES = ["journal", "pages", "values"] as const;

const INLINE = 0;
const REFERENCE = 1;
const writer = new ByteWriter();

/** What the next writeback will merge: the changes since the last one began. */
interface Backlog {
  /** The position of its first write in the overlay. */
  readonly start: number;
  /** Its distinct rows. Each may rewrite a page. */
  rows: number;
  /** How much it will add to the pages. It may be negative. */
  pendingBytes: number;
  /** Whether it has reached a limit. It stays true. */
  isLarge: boolean;
}

function backlogFrom(start: number): Backlog {
  return { start, rows: 0, pendingBytes: 0, isLarge: false };
}

/** A record of the journal, and the position of the first write after it. */
interface Piece {
  readonly record: Bytes;
  readonly end: number;
}

export class PagedTables implements TableSet {
  readonly number: number;
  readonly keyIndex: PagedKeys;
  index = 0;
  touchedBytes = 0;
  writebackDamage: StorageDamage | undefined;
  readonly #sql: Sql;
  readonly #limits: PageLimits;
  readonly #values: SqlValues;
  readonly #pages: PageStore;
  readonly #journal: Journal;
  readonly #trees: Record<Table, PageTree>;
  readonly #sizes = byTable(() => ({ rows: 0, bytes: 0 }));
  #overlay = new Overlay();
  /** The size of all writes in the overlay's blocks. It is also the position of the next one. */
  #writtenBytes = 0;
  /** The position of the first write of each record in the journal, and of the first that it lacks. */
  #recordStarts = [0];
  #backlog = backlogFrom(0);
  /** The writeback in progress. It merges the writes before the backlog's start. */
  #writeback: Writeback | undefined;
  /** How much that writeback has yet to add to the pages. */
  #mergingBytes = 0;
  /** Whether that writeback removes more from a large store than it adds. */
  #isShrinking = false;
  /** The rows of large values that were written or deleted, and that no step has made room for yet. */
  #valueRows = 0;
  /** The references of the large values that the next commit removes. */
  #freed: string[] = [];
  /** The writeback that `sweep` has asked for. */
  #sweep: "due" | "running" | undefined;

  /** Creates an empty table set. Its tables must not exist yet. */
  static create(sql: Sql, number: number, limits: PageLimits, checksums?: Checksums): PagedTables {
    const tables = new PagedTables(sql, number, limits, checksums);
    for (const part of [tables.#journal, tables.#pages, tables.#values]) part.create();
    return tables;
  }

  /** Opens a table set. It writes nothing. Throws `DamagedStorageError`. */
  static open(sql: Sql, number: number, limits: PageLimits, checksums?: Checksums): PagedTables {
    const tables = new PagedTables(sql, number, limits, checksums);
    const records = tables.#journal.load();
    if (records.length === 0 && !(tables.#pages.isEmpty && tables.#values.isEmpty)) {
      throw new DamagedStorageError("it has data, but its journal is empty");
    }
    try {
      for (const record of records) tables.#replay(new ByteReader(record));
    } catch (cause) {
      throw new DamagedStorageError("a row of the journal is malformed", { cause });
    }
    if (isBiased(tables.#backlog.pendingBytes)) {
      tables.#backlog.pendingBytes += BIAS_BYTES;
      tables.#begin({ isResumed: true });
    }
    return tables;
  }

  private constructor(sql: Sql, number: number, limits: PageLimits, checksums?: Checksums) {
    this.number = number;
    this.#sql = sql;
    this.#limits = limits;
    this.#values = new SqlValues(sql, tableOf(number, "values"), limits.pieceBytes, checksums);
    this.#pages = new PageStore(sql, tableOf(number, "pages"), this.#values, checksums);
    this.#journal = new Journal(sql, tableOf(number, "journal"), checksums);
    this.#trees = byTable((table) => {
      const rules = table === "key" ? KEY_ROWS : PLAIN_ROWS;
      return new PageTree(this.#pages, { root: NO_ROOT, rules, pageBytes: limits.pageBytes });
    });
    this.keyIndex = new PagedKeys({
      tree: this.#trees.key,
      changes: () => this.#overlay.maps.key,
      progressOf: (row) => this.#writeback?.progressOf(row),
      inlineValue: (cell) => (cell[0] === INLINE ? cell.subarray(1) : undefined),
    });
  }

  /** The journal counts as the bytes that its writeback will add to the pages, and not as its own size. */
  get surplusBytes(): number {
    return this.#journal.storedBytes - this.#pendingBytes;
  }

  get damage(): Error | undefined {
    return this.#pages.damage ?? this.#values.damage;
  }

  /** Whether the backlog needs a writeback. An earlier one may still be in progress. */
  get isWritebackDue(): boolean {
    const { isLarge, pendingBytes } = this.#backlog;
    if (this.#sweep === "due") return true;
    return isLarge || -pendingBytes >= this.#scale * this.#limits.writebackBytes;
  }

  get isWritingBack(): boolean {
    return this.#writeback !== undefined;
  }

  get congested(): boolean {
    return this.isWritingBack && this.isWritebackDue && this.writebackDamage === undefined;
  }

  get #pendingBytes(): number {
    return this.#mergingBytes + this.#backlog.pendingBytes;
  }

  get #scale(): number {
    return writebackScale(this.#sizes.key.bytes / this.#limits.pageBytes);
  }

  sweep(): () => boolean {
    this.#sweep = "due";
    return () => this.#sweep === undefined;
  }

  isSuperseded(): boolean {
    return this.#journal.hasOtherWriter();
  }

  sizeOf(table: Table): TableSize {
    return { ...this.#sizes[table] };
  }

  get(table: Table, key: Bytes): Bytes | undefined {
    const cell = this.#cellOf(table, key);
    return cell && this.#valueOf(cell, false);
  }

  scan(table: Table, options: ScanOptions, visit: Visit): boolean {
    const { keysOnly = false, lent = false } = options;
    let isWanted = true;
    mergedScan(
      new OverlayCursor([this.#overlay], table, options),
      (each) => this.#trees[table].scan(options, each),
      (key, cell) => {
        isWanted = visit(lent ? key : key.slice(), keysOnly ? EMPTY : this.#valueOf(cell, lent));
        return isWanted;
      },
    );
    return isWanted;
  }

  scanIntact(table: Table, start: Bytes, visit: Visit, skip: (range: KeyRange) => void): boolean {
    let isWanted = true;
    mergedScan(
      new OverlayCursor([this.#overlay], table, { start }),
      (each) => this.#trees[table].scanIntact(start, each, skip),
      (key, cell) => {
        try {
          isWanted = visit(key.slice(), this.#valueOf(cell, false));
        } catch (error) {
          if (findDamage(error) === undefined) throw error;
          skip({ start: key.slice(), end: keyAfter(key) });
        }
        return isWanted;
      },
    );
    return isWanted;
  }

  put(table: Table, key: Bytes, value: Bytes): void {
    if (this.writebackDamage !== undefined) this.#checkRoom(this.writebackDamage);
    this.#release(table, key);
    const isLarge = value.length > this.#limits.pageBytes / 4;
    const content = isLarge ? utf8(this.#values.add(value)) : value;
    const cell = new Uint8Array(1 + content.length);
    cell[0] = isLarge ? REFERENCE : INLINE;
    cell.set(content, 1);
    this.#sizes[table].rows += 1;
    this.#sizes[table].bytes += key.length + value.length;
    if (isLarge) this.#valueRows += 1;
    this.#backlog.pendingBytes += key.length + cell.length + ENTRY_BYTES;
    this.#change(table, key, cell);
  }

  delete(table: Table, key: Bytes): void {
    if (this.#release(table, key)) this.#change(table, key, DELETED);
  }

  /** Half of the overlay's limit is kept free, because reaching it would force the paused writeback. */
  #checkRoom(damage: StorageDamage): void {
    const bytesMax = (OVERLAY_RECORDS_MAX * this.#limits.recordBytes) / 2;
    if (this.#writtenBytes > bytesMax) throw damage.widenedTo("writes");
  }

  rollBack(): void {
    const torn = this.#overlay;
    const committed = this.#recordStarts.at(-1) as number;
    const { rows } = this.#backlog;
    const undone = new Overlay();
    this.#overlay = new Overlay();
    this.#writtenBytes = 0;
    this.#freed = [];
    forEachWrite(torn, 0, (place, key, cell) => {
      const table = TABLES[place] as Table;
      if (this.#writtenBytes < committed) return this.#enter(table, key, cell);
      if (cell[0] === REFERENCE) this.#values.remove(textOf(cell.subarray(1)));
      undone.put(table, key, cell);
    });
    this.#backlog.rows = rows;
    new OverlayWalk([undone]).take(Infinity, (table, key, cell) => {
      const before = this.#cellOf(table, key);
      if (cell !== DELETED) this.#count(table, key, cell, -1);
      if (before !== undefined) this.#count(table, key, before, 1);
    });
  }

  #removeFreed(): void {
    for (const reference of this.#freed.splice(0)) this.#values.remove(reference);
  }

  commit(index: number, budget: TurnBudget = { rows: Infinity }): undefined {
    if (this.#freed.length > 0) this.#removeFreed();
    const hasNews = index !== this.index || this.#recordStarts.at(-1) !== this.#writtenBytes;
    this.index = index;
    const begins = this.isWritebackDue && !this.isWritingBack;
    if (begins) this.#begin({ isResumed: false });
    const hasMerged = this.#step(budget);
    if (this.#writeback?.isDone === true) {
      this.#finish();
    } else if (begins) {
      // The earlier records lack what marks a writeback as unfinished, so they are replaced.
      this.#record(0);
    } else if (hasNews || hasMerged) {
      this.#record(this.#journal.nextSlot);
    }
  }

  /** Commits, and leaves all rows in the pages. */
  writeBack(index: number): void {
    this.#removeFreed();
    this.index = index;
    this.#begin({ isResumed: this.isWritingBack }).step(Infinity);
    this.#finish();
  }

  /** Begins a writeback of the whole overlay. */
  #begin({ isResumed }: { readonly isResumed: boolean }): Writeback {
    const parts = { overlay: this.#overlay, trees: this.#trees, pages: this.#pages, isResumed };
    this.#writeback = new Writeback(parts);
    this.#sweep &&= "running";
    this.#mergingBytes = this.#pendingBytes;
    this.#isShrinking = this.#mergingBytes < 0 && this.#scale === SCALE_MAX;
    this.#backlog = backlogFrom(this.#writtenBytes);
    return this.#writeback;
  }

  /** Continues the writeback, if there is one and the budget allows. Returns whether it did. */
  #step(budget: TurnBudget): boolean {
    const writeback = this.#writeback;
    if (writeback !== undefined && budget.rows <= 0) return false;
    const valueRows = this.#valueRows;
    this.#valueRows = 0;
    if (writeback === undefined || this.writebackDamage !== undefined) return false;
    budget.rows -= valueRows;
    if (budget.rows <= 0) return false;
    const bytesBefore = this.#sql.databaseSize;
    try {
      const rows = writeback.step(budget.rows * (this.#isShrinking ? SHRINKING_STEP_PART : 1));
      // An unfinished step takes the whole budget, because a tiny one would mostly rewrite branches.
      budget.rows = writeback.isDone ? budget.rows - rows : 0;
    } catch (error) {
      if (budget.rows === Infinity) throw error;
      this.writebackDamage = damageOrThrow(error);
    }
    this.#mergingBytes -= this.#sql.databaseSize - bytesBefore;
    return true;
  }

  /** Drops the merged writes from the overlay and the journal, which keep only the backlog. */
  #finish(): void {
    const before = this.#overlay;
    const { start, pendingBytes } = this.#backlog;
    const isSwept = this.#sweep === "running";
    if (isSwept) this.#sweep = undefined;
    this.#writeback = undefined;
    this.#mergingBytes = 0;
    this.#overlay = new Overlay();
    this.#writtenBytes = 0;
    this.#backlog = { ...backlogFrom(0), pendingBytes };
    forEachWrite(before, start, (place, key, cell) => {
      this.#change(TABLES[place] as Table, key, cell);
    });
    if (this.isWritebackDue) this.#begin({ isResumed: false });
    this.#journal.clear(isSwept ? 0 : undefined);
    this.#record(0);
  }

  /** Writes the journal from this slot on. If the overlay doesn't fit, it is merged at once instead. */
  #record(slot: number): void {
    const { recordBytes } = this.#limits;
    if (this.#writtenBytes > OVERLAY_RECORDS_MAX * recordBytes) return this.writeBack(this.index);
    // The records have every write from the start of the one that they replace.
    const start = this.#recordStarts[slot];
    assert(start !== undefined, "slot {} of the journal has a start", slot);
    const pieces = this.#piecesFrom(start);
    // Only a key of more than a megabyte makes a record too large.
    const isTooLarge = pieces.some(({ record }) => record.length > recordBytes);
    if (isTooLarge || pieces.length > SLOTS) return this.writeBack(this.index);
    if (slot + pieces.length > SLOTS) return this.#record(0);
    this.#recordStarts.length = slot + 1;
    for (const [offset, { record, end }] of pieces.entries()) {
      this.#journal.write(slot + offset, record);
      this.#recordStarts.push(end);
    }
  }

  /** Encodes the writes from a position on, as one record unless they need more. */
  #piecesFrom(start: number): Piece[] {
    const pieces: Piece[] = [];
    let end = start;
    this.#writeState();
    forEachWrite(this.#overlay, start, (place, key, cell) => {
      const isMarked = this.isWritingBack && place === KEY_PLACE && cell === DELETED;
      const bytes = (CHANGE_HEAD_BYTES + key.length + cell.length) * (isMarked ? 2 : 1);
      if (writer.length + bytes > this.#limits.recordBytes) {
        pieces.push({ record: writer.finish(), end });
        this.#writeState();
      }
      writeChange(place, key, cell);
      if (isMarked) writeChange(place, markerOf(key), DELETED);
      end += ROW_HEAD_BYTES + key.length + cell.length;
    });
    pieces.push({ record: writer.finish(), end });
    return pieces;
  }

  #cellOf(table: Table, key: Bytes): Bytes | undefined {
    const changed = this.#overlay.maps[table].get(key);
    if (changed !== undefined) return changed === DELETED ? undefined : changed;
    if (table === "key" && this.keyIndex.isNewerThanPages(key)) return undefined;
    return this.#trees[table].get(key);
  }

  /** A value that isn't lent is copied, because a view would keep its page in memory. */
  #valueOf(cell: Bytes, lent: boolean): Bytes {
    if (cell[0] === INLINE) return lent ? cell.subarray(1) : cell.slice(1);
    checkStored(cell[0] === REFERENCE, "a cell's format is unknown");
    return this.#values.read(textOf(cell.subarray(1)));
  }

  /** Frees what a row takes before it is replaced or deleted. Returns false if there is no such row. */
  #release(table: Table, key: Bytes): boolean {
    const cell = this.#cellOf(table, key);
    if (cell === undefined) return false;
    const valueBytes = this.#count(table, key, cell, -1);
    if (cell[0] === REFERENCE) {
      this.#freed.push(textOf(cell.subarray(1)));
      this.#valueRows += 1;
      this.touchedBytes += Math.max(valueBytes, TOUCHED_BYTES_MIN);
    } else this.touchedBytes += valueBytes;
    return true;
  }

  /** Adds a row to the sizes, or subtracts it. Returns the length of its value. */
  #count(table: Table, key: Bytes, cell: Bytes, sign: 1 | -1): number {
    const isLarge = cell[0] === REFERENCE;
    const valueBytes = isLarge ? bytesOfReference(textOf(cell.subarray(1))) : cell.length - 1;
    this.#sizes[table].rows += sign;
    this.#sizes[table].bytes += sign * (key.length + valueBytes);
    this.#backlog.pendingBytes += sign * (key.length + cell.length + ENTRY_BYTES);
    return valueBytes;
  }

  #change(table: Table, key: Bytes, cell: Bytes): void {
    this.#enter(table, key, cell);
    const { writebackRows, writebackBytes } = this.#limits;
    const backlog = this.#backlog;
    const bytes = this.#writtenBytes - backlog.start;
    const fill = Math.max(backlog.rows / writebackRows, bytes / writebackBytes);
    backlog.isLarge ||= fill >= this.#scale;
  }

  #enter(table: Table, key: Bytes, cell: Bytes): void {
    const rows = this.#overlay.maps[table];
    const before = rows.size;
    rows.set(key, cell);
    this.#backlog.rows += rows.size - before;
    this.#writtenBytes += ROW_HEAD_BYTES + key.length + cell.length;
  }

  #writeState(): void {
    writer.begin();
    writer.varint(this.index);
    writer.signedVarint(this.#pendingBytes - (this.isWritingBack ? BIAS_BYTES : 0));
    for (const table of TABLES) {
      const { rows, bytes } = this.#sizes[table];
      const { id, height, live, newest } = this.#trees[table].root;
      for (const number of [rows, bytes, id, height, live, newest]) writer.varint(number);
    }
  }

  #replay(record: ByteReader): void {
    const next = (): number => record.varint();
    this.index = next();
    this.#backlog.pendingBytes = record.signedVarint();
    const hasMarkers = isBiased(this.#backlog.pendingBytes);
    for (const table of TABLES) {
      this.#sizes[table] = { rows: next(), bytes: next() };
      this.#trees[table].root = { id: next(), height: next(), live: next(), newest: next() };
    }
    while (!record.atEnd) {
      const table = TABLES[record.byte()];
      const key = record.bytes();
      const cell = record.bytes();
      assert(table !== undefined, "a change in the journal names a table");
      if (hasMarkers && table === "key" && isMarker(key)) continue;
      this.#enter(table, key, cell.length === 0 ? DELETED : cell);
    }
    this.#recordStarts.push(this.#writtenBytes);
  }
}

/** Visits an overlay's writes from a position on, in their order. */
function forEachWrite(overlay: Overlay, start: number, visit: typeof writeChange): void {
  let skipped = start;
  for (const block of overlay.blocks) {
    block.forEachRow(visit, Math.max(skipped, 0));
    skipped -= block.used;
  }
}

function writeChange(table: number, key: Bytes, cell: Bytes): void {
  writer.byte(table);
  writer.bytes(key);
  writer.bytes(cell);
}
