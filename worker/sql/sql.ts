/**
 * The part of a Durable Object's SQLite API that a member uses. The statements of one turn commit
 * together, and the output gate lets nothing leave the object before they are durable, so "write,
 * then send" needs no explicit sync. A `bigint` can't be bound, and integers past 2^53 lose precision.
 */
export type SqlValue = ArrayBuffer | string | number | null;

/** A statement's rows. In a Durable Object it also has its billed rows so far. */
export interface SqlCursor extends Iterable<Readonly<Record<string, SqlValue>>> {
  readonly rowsRead?: number;
  readonly rowsWritten?: number;
}

export interface Sql {
  /** Runs one statement and yields its rows lazily. Throws SQLite's errors. */
  exec(query: string, ...bindings: SqlValue[]): SqlCursor;
  /** The size of the database in bytes, without its free pages. */
  readonly databaseSize: number;
}

/** Returns the only row of a query. It reads the cursor to its end, because an open one locks tables. */
export function oneRow(rows: Iterable<Readonly<Record<string, SqlValue>>>) {
  const [row] = [...rows];
  if (row === undefined) throw new TypeError("the query has no row");
  return row;
}

/** Returns the bytes of a blob column. */
export function bytesOfBlob(value: SqlValue | undefined): Uint8Array {
  if (!(value instanceof ArrayBuffer)) throw new TypeError("the column holds no blob");
  return new Uint8Array(value);
}

/** Returns the number in an integer column. */
export function numberOfColumn(value: SqlValue | undefined): number {
  if (typeof value !== "number") throw new TypeError("the column holds no number");
  return value;
}

/** Returns the text in a text column. */
export function textOfColumn(value: SqlValue | undefined): string {
  if (typeof value !== "string") throw new TypeError("the column holds no text");
  return value;
}

/** Runs a statement to its end: some runtimes start it only when its rows are read. */
export function consume(rows: Iterable<unknown>): void {
  for (const _ of rows);
}
