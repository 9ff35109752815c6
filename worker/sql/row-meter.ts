/**
 * Counts the rows that a member's statements read and write, as Cloudflare bills them. Storing the
 * counts would cost rows, so they are kept in the isolate, which usually outlives an eviction.
 */
import { evictOldest } from "../../shared/base/bounded-map.ts";
import type { Sql, SqlValue } from "./sql.ts";

/** The objects whose counts an isolate keeps after their eviction. The oldest is dropped first. */
const OBJECTS_MAX = 10_000;

export interface RowCounts {
  read: number;
  written: number;
  /** When the counting began, in milliseconds since 1970. */
  readonly since: number;
}

type Rows = ReturnType<Sql["exec"]>;

const byObject = new Map<string, RowCounts>();

export class RowMeter implements Sql {
  readonly counts: RowCounts;
  readonly #sql: Sql;

  /** `object` identifies the object in its isolate. */
  constructor(sql: Sql, object: string) {
    this.#sql = sql;
    this.counts = byObject.get(object) ?? { read: 0, written: 0, since: Date.now() };
    byObject.set(object, this.counts);
    evictOldest(byObject, OBJECTS_MAX);
  }

  get databaseSize(): number {
    return this.#sql.databaseSize;
  }

  exec(query: string, ...bindings: SqlValue[]): Rows {
    return this.#counted(this.#sql.exec(query, ...bindings));
  }

  *#counted(cursor: Rows): Rows {
    try {
      yield* cursor;
    } finally {
      this.counts.read += cursor.rowsRead ?? 0;
      this.counts.written += cursor.rowsWritten ?? 0;
    }
  }
}
