/**
 * The pages of one table set, a row each, behind a cache (`page-cache.ts`).
 *
 *   id, v: the page. A page that long keys have made too large for a row is a reference to a large
 *          value (text, see `sql-values.ts`)
 */
import { assert } from "../../shared/base/assert.ts";
import { bufferOf, equalBytes } from "../../shared/base/bytes.ts";
import { findDamage } from "../../shared/base/storage-damage.ts";
import { PageCache, type StoredPage } from "./page-cache.ts";
import { Page } from "./page.ts";
import type { SqlValues } from "./sql-values.ts";
import { consume, numberOfColumn, oneRow, type Sql } from "./sql.ts";
import { CheckedTable, type Checksums, COLUMNS } from "./checksums.ts";

/** What an overflow page of SQLite holds, and what a row needs besides its blob to fit a leaf. */
const OVERFLOW_BYTES = 4092;
const ROW_OVERHEAD_BYTES = 34;
/**
 * SQLite rebalances its B-tree when a row is deleted, but not when one shrinks there. A page that
 * would leave a larger gap moves to a new id. Without that, splits waste a quarter of a database.
 * An update of the id does that, and is billed as one row, where a delete and an insert are two.
 */
const GAP_BYTES_MAX = 1024;

/** The write or the removal of one page. */
interface PageChange {
  readonly before: StoredPage | undefined;
  readonly after: StoredPage | undefined;
}

export class PageStore {
  /** Counts the written and deleted rows. An unchanged page counts too, because it took as long. */
  storedRows = 0;
  readonly #sql: Sql;
  readonly #table: string;
  readonly #rows: CheckedTable;
  readonly #values: SqlValues;
  /** It is built once, because the runtime hashes the text of each statement. */
  readonly #select: string;
  readonly #cache = new PageCache();
  /** The highest id given out; undefined until first needed. */
  #lastId: number | undefined;
  /** The changes so far, during `atomically`. */
  #changes: PageChange[] | undefined;

  constructor(sql: Sql, table: string, values: SqlValues, checksums?: Checksums) {
    this.#sql = sql;
    this.#rows = new CheckedTable(sql, table, COLUMNS.pages, checksums);
    this.#table = table;
    this.#values = values;
    this.#select = `SELECT * FROM ${table} WHERE id = ?`;
  }

  create(): void {
    const columns = "id INTEGER PRIMARY KEY, v BLOB NOT NULL";
    consume(this.#sql.exec(`CREATE TABLE ${this.#table} (${columns}${this.#rows.lastColumn})`));
  }

  get damage(): Error | undefined {
    return this.#rows.damage;
  }

  get isEmpty(): boolean {
    return [...this.#sql.exec(`SELECT id FROM ${this.#table} LIMIT 1`)].length === 0;
  }

  read(id: number): StoredPage {
    const cached = this.#cache.get(id);
    if (cached !== undefined) return cached;
    const [row] = [...this.#sql.exec(this.#select, id)];
    if (row !== undefined) this.#rows.verify(row);
    const v = row?.["v"];
    const reference = typeof v === "string" ? v : undefined;
    const buffer = reference === undefined ? v : bufferOf(this.#values.read(reference));
    const stored = { id, page: this.#decode(id, buffer), reference };
    this.#cache.set(stored);
    return stored;
  }

  #decode(id: number, buffer: unknown): Page {
    try {
      assert(buffer instanceof ArrayBuffer, "page {} is a blob", id);
      return new Page(buffer);
    } catch (cause) {
      throw this.#rows.damaged(`page ${id} is missing or malformed`, { cause });
    }
  }

  /** Stores a page, usually in the row of the one that it replaces. Returns its id. */
  write(page: Page, replaced: StoredPage | undefined): number {
    this.storedRows += 1;
    if (replaced !== undefined && equalBytes(page.bytes, replaced.page.bytes)) return replaced.id;
    if (replaced?.reference !== undefined) this.#values.remove(replaced.reference);
    const moves =
      replaced !== undefined && localBytes(replaced.page) - localBytes(page) > GAP_BYTES_MAX;
    const id = replaced === undefined || moves ? this.#nextId() : replaced.id;
    const after = this.#put(id, page, moves ? replaced.id : undefined);
    this.#changes?.push({ before: replaced, after });
    return id;
  }

  #put(id: number, page: Page, formerId?: number): StoredPage {
    const isLarge = page.bytes.length > this.#values.pieceBytes;
    const reference = isLarge ? this.#values.add(page.bytes) : undefined;
    const v = reference ?? page.buffer;
    if (formerId !== undefined) {
      this.#rows.update(formerId, [id, v]);
      this.#cache.delete(formerId);
    } else this.#rows.put([id, v]);
    const stored = { id, page, reference };
    this.#cache.set(stored);
    return stored;
  }

  /** Runs `work`, and undoes its changes if it meets damage. The changed pages stay in memory meanwhile. */
  atomically<Result>(work: () => Result): Result {
    this.#changes = [];
    try {
      return work();
    } catch (error) {
      if (findDamage(error) === undefined) throw error;
      for (const { before, after } of this.#changes.toReversed()) {
        // An undone change may have given the page another reference, so the page is read again.
        if (after !== undefined) this.remove(this.read(after.id));
        if (before !== undefined) this.#put(before.id, before.page);
      }
      throw error;
    } finally {
      this.#changes = undefined;
    }
  }

  remove(stored: StoredPage): void {
    const { id, reference } = stored;
    this.#changes?.push({ before: stored, after: undefined });
    this.storedRows += 1;
    if (reference !== undefined) this.#values.remove(reference);
    consume(this.#sql.exec(`DELETE FROM ${this.#table} WHERE id = ?`, id));
    this.#cache.delete(id);
  }

  #nextId(): number {
    const query = `SELECT coalesce(max(id), 0) AS id FROM ${this.#table}`;
    this.#lastId ??= numberOfColumn(oneRow(this.#sql.exec(query))["id"]);
    this.#lastId += 1;
    return this.#lastId;
  }
}

/** Returns about how much of a page SQLite stores in its B-tree. The rest fills overflow pages. */
function localBytes({ bytes }: Page): number {
  return (bytes.length + ROW_OVERHEAD_BYTES) % OVERFLOW_BYTES;
}
