/**
 * Large values of the SQLite backend, stored in a rowid table. Such a table packs rows of up to
 * 4 KB into shared pages, and finds a row without reading any other row's value.
 *
 *   id, v: one piece of a value. The pieces of a value have consecutive ids.
 *
 * A reference is the text "<bytes> <first id> <last id>". The length comes first so that
 * `CAST(reference AS INTEGER)` yields it.
 */
import { assert } from "../../shared/base/assert.ts";
import { bufferOf, type Bytes, concatBytes } from "../../shared/base/bytes.ts";
import { DamagedStorageError } from "./damage.ts";
import { bytesOfBlob, consume, numberOfColumn, oneRow, type Sql } from "./sql.ts";

export class SqlValues {
  /** The most bytes in one row. */
  readonly pieceBytes: number;
  /** The latest damage that a read has found. */
  damage: DamagedStorageError | undefined;
  readonly #sql: Sql;
  readonly #table: string;
  /** The highest id given out; undefined until first needed. */
  #lastId: number | undefined;

  constructor(sql: Sql, table: string, pieceBytes: number) {
    this.#sql = sql;
    this.#table = table;
    this.pieceBytes = pieceBytes;
  }

  create(): void {
    const columns = "id INTEGER PRIMARY KEY, v BLOB NOT NULL";
    consume(this.#sql.exec(`CREATE TABLE IF NOT EXISTS ${this.#table} (${columns})`));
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
      consume(this.#sql.exec(`INSERT INTO ${this.#table} VALUES (?, ?)`, id, piece));
    }
    this.#lastId = id - 1;
    return `${value.length} ${first} ${id - 1}`;
  }

  read(reference: string): Bytes {
    const { bytes, first, last } = parseReference(reference);
    const query = `SELECT v FROM ${this.#table} WHERE id BETWEEN ? AND ? ORDER BY id`;
    const pieces = [...this.#sql.exec(query, first, last)].map(({ v }) => bytesOfBlob(v));
    const value = pieces.length === 1 ? (pieces[0] as Bytes) : concatBytes(...pieces);
    if (value.length === bytes) return value;
    this.damage = new DamagedStorageError(`a large value has ${value.length} of ${bytes} bytes`);
    throw this.damage;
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
  assert(bytes !== undefined && first !== undefined && last !== undefined, "malformed reference");
  return { bytes, first, last };
}
