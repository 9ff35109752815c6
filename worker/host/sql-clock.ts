/**
 * SQLite's clock in a Durable Object. In local workerd it is *free*: it shows the machine's time. On
 * Cloudflare it may be *held* by a pending timer, as `Date.now()` is.
 */
import type { Sql, SqlCursor } from "../sql/sql.ts";

type WorkerdCursor = SqlCursor & { one(): { readonly seconds: number } };

/** Returns milliseconds since 1970. The statement reads no row. */
export function readSqlClock(sql: Sql): number {
  // This runs for every input, and workerd's own `one` takes half the time of iterating.
  const cursor = sql.exec("SELECT unixepoch('subsec') AS seconds") as WorkerdCursor;
  return Math.round(cursor.one().seconds * 1000);
}
