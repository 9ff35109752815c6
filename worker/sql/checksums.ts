/**
 * The checksums of the tables that hold a member's data and log. Each row has a last column
 * `checksum`, which covers its numbers, such as its id, and its content. A row is a whole page or
 * record, so they cost no row, and next to no space.
 *
 * Release 0.4.0 can't write such tables. So a database begins without the column, and gains it on
 * request (`checksum-fill.ts`). Its layout says how far that has come. Once all rows have a checksum,
 * a row without one is damaged.
 */
import { utf8 } from "../../shared/base/bytes.ts";
import { xxhash32 } from "../../shared/base/xxhash32.ts";
import { DamagedStorageError } from "./damage.ts";
import { consume, type Sql, type SqlValue } from "./sql.ts";

type SqlRow = Readonly<Record<string, SqlValue>>;

/** Which rows of a database have a checksum. All its tables share one such object. */
export interface Checksums {
  coverage: "none" | "some" | "all";
}

/** The columns of each kind of table. The numbers come first, and identify a row. */
export const COLUMNS = {
  journal: ["slot", "sequence", "record"],
  pages: ["id", "v"],
  values: ["id", "v"],
  log: ["first", "last", "entries"],
  log_more: ["first", "piece", "entries"],
} as const;

const numberView = new DataView(new ArrayBuffer(8));

/** Each column is hashed alone, so that a change of one hash always changes the sum. */
export function checksumOf(values: readonly (SqlValue | undefined)[]): number {
  let checksum = 0;
  for (const [position, value] of values.entries()) {
    const view = viewOf(value);
    checksum ^= xxhash32(view, 0, view.byteLength, position);
  }
  return checksum;
}

function viewOf(value: SqlValue | undefined): DataView {
  if (value instanceof ArrayBuffer) return new DataView(value);
  if (typeof value === "number") {
    numberView.setFloat64(0, value);
    return numberView;
  }
  // One bit of SQLite's header turns a blob into a text, so the two must hash differently.
  const { buffer, byteOffset, length } = utf8(`text ${value}`);
  return new DataView(buffer, byteOffset, length);
}

/** Writes and verifies the rows of one table. */
export class CheckedTable {
  /** The latest damage that a read has found. */
  damage: DamagedStorageError | undefined;
  readonly #sql: Sql;
  readonly #name: string;
  readonly #columns: readonly string[];
  readonly #checksums: Checksums;
  /** These are built once, because the runtime hashes the text of each statement. */
  readonly #plain: Statements;
  readonly #checked: Statements;

  constructor(
    sql: Sql,
    name: string,
    columns: readonly string[],
    checksums: Checksums = { coverage: "none" },
  ) {
    this.#sql = sql;
    this.#name = name;
    this.#columns = columns;
    this.#checksums = checksums;
    this.#plain = statementsOf(name, columns);
    this.#checked = statementsOf(name, [...columns, "checksum"]);
  }

  /** The text that follows the other columns in `CREATE TABLE`. */
  get lastColumn(): string {
    return this.#checksums.coverage === "none" ? "" : ", checksum INTEGER";
  }

  put(values: readonly SqlValue[]): void {
    this.#write("put", values, []);
  }

  /** Replaces the row whose first column is `key`. */
  update(key: number, values: readonly SqlValue[]): void {
    this.#write("update", values, [key]);
  }

  /** Throws `DamagedStorageError` unless a result of `SELECT *` is as it was written. */
  verify(row: SqlRow): void {
    const stored = row["checksum"] ?? null;
    if (stored === null && this.#checksums.coverage !== "all") return;
    if (stored === checksumOf(this.#columns.map((column) => row[column]))) return;
    throw this.damaged(`a row of the table ${this.#name} has a wrong checksum`);
  }

  /** Remembers damage, and returns the error to throw. */
  damaged(proof: string, options?: ErrorOptions): DamagedStorageError {
    const isOfLog = this.#columns === COLUMNS.log || this.#columns === COLUMNS.log_more;
    this.damage = new DamagedStorageError(proof, { ...options, extent: isOfLog ? "log" : "rows" });
    return this.damage;
  }

  #write(kind: keyof Statements, values: readonly SqlValue[], where: readonly number[]): void {
    if (this.#checksums.coverage === "none") {
      consume(this.#sql.exec(this.#plain[kind], ...values, ...where));
    } else {
      consume(this.#sql.exec(this.#checked[kind], ...values, checksumOf(values), ...where));
    }
  }
}

interface Statements {
  readonly put: string;
  readonly update: string;
}

function statementsOf(table: string, columns: readonly string[]): Statements {
  const marks = columns.map(() => "?").join(", ");
  const assignments = columns.map((column) => `${column} = ?`).join(", ");
  return {
    put: `INSERT OR REPLACE INTO ${table} (${columns.join(", ")}) VALUES (${marks})`,
    update: `UPDATE ${table} SET ${assignments} WHERE ${columns[0]} = ?`,
  };
}
