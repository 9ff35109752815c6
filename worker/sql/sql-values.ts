/**
 * Large values of the SQLite backend, stored in a rowid table. Such a table packs rows of up to
 * 4 KB into shared pages, and finds a row without reading any other row's value.
 *
 *   id, v: one piece of a value. The pieces of a value have consecutive ids.
 *
 * A reference is the text "<bytes> <first id> <last id>". The length comes first so that
 * `CAST(reference AS INTEGER)` yields it.
 */
import { bufferOf, type Bytes, concatBytes } from "../../shared/base/bytes.ts";
import { checkStored } from "../../shared/base/storage-damage.ts";
import { bytesOfBlob, consume, numberOfColumn, oneRow, type Sql } from "./sql.ts";
import { CheckedTable, type Checksums, COLUMNS } from "./checksums.ts";

export class SqlValues {
  /** The most bytes in one row. */
  readonly pieceBytes: number;
  readonly #sql: Sql;
  readonly #table: string;
  readonly #rows: CheckedTable;
  /** The highest id given out; undefined until first needed. */
  #lastId: number | undefined;

  constructor(sql: Sql, table: string, pieceBytes: number, checksums?: Checksums) {
    this.#sql = sql;
    this.#rows = new CheckedTable(sql, table, COLUMNS.values, checksums);
    this.#table = table;
    this.pieceBytes = pieceBytes;
  }

  create(): void {
    const columns = "id INTEGER PRIMARY KEY, v BLOB NOT NULL";
    consume(
      this.#sql.exec(
        `CREATE TABLE IF NOT EXISTS ${this.#table} (${columns}${this.#rows.lastColumn})`,
      ),
    );
  }

  get damage(): Error | undefined {
    return this.#rows.damage;
  }

  /** True only if no value is stored. It may stay false after the last one was removed. */
  get isEmpty(): boolean {
    return this.#readLastId() === 0;
  }

  /** Stores a value and returns its reference. */
  add(value: Bytes): string {
    const first = this.#readLastId() + 1;
    let id = first;
    for (let start = 0; start < value.length; start += this.pieceBytes, id += 1) {
      const piece = bufferOf(value.subarray(start, start + this.pieceBytes));
      this.#rows.put([id, piece]);
    }
    this.#lastId = id - 1;
    return `${value.length} ${first} ${id - 1}`;
  }

  read(reference: string): Bytes {
    const { bytes, first, last } = parseReference(reference);
    const query = `SELECT * FROM ${this.#table} WHERE id BETWEEN ? AND ? ORDER BY id`;
    const rows = [...this.#sql.exec(query, first, last)];
    for (const row of rows) this.#rows.verify(row);
    const pieces = rows.map(({ v }) => bytesOfBlob(v));
    const value = pieces.length === 1 ? (pieces[0] as Bytes) : concatBytes(...pieces);
    if (value.length === bytes) return value;
    throw this.#rows.damaged(`a large value has ${value.length} of ${bytes} bytes`);
  }

  /** Deletes a value and returns its length. */
  remove(reference: string): number {
    const { bytes, first, last } = parseReference(reference);
    consume(this.#sql.exec(`DELETE FROM ${this.#table} WHERE id BETWEEN ? AND ?`, first, last));
    return bytes;
  }

  #readLastId(): number {
    this.#lastId ??= numberOfColumn(
      oneRow(this.#sql.exec(`SELECT coalesce(max(id), 0) AS id FROM ${this.#table}`))["id"],
    );
    return this.#lastId;
  }
}

/** Returns the length of the value. */
export function bytesOfReference(reference: string): number {
  return parseReference(reference).bytes;
}

function parseReference(reference: string): { bytes: number; first: number; last: number } {
  const [bytes, first, last] = reference.split(" ").map(Number);
  checkStored(
    bytes !== undefined && first !== undefined && last !== undefined,
    "a reference is malformed",
  );
  return { bytes, first, last };
}
