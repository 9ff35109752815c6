/**
 * SQLite's clock in a Durable Object. In local workerd it is *free*: it shows the machine's time. On
 * Cloudflare it may be *held* by a pending timer, as `Date.now()` is.
 */
import { realTimer } from "../../shared/base/time/real-time.ts";
import type { Sql, SqlCursor } from "../sql/sql.ts";

/** Together the rounds compute for a few milliseconds. */
const PROBE_ROUNDS = 8;
const ROUND_TERMS = 100_000;

type WorkerdCursor = SqlCursor & { one(): { readonly seconds: number } };

/** Returns milliseconds since 1970. The statement reads no row. */
export function readSqlClock(sql: Sql): number {
  // This runs for every input, and workerd's own `one` takes half the time of iterating.
  const cursor = sql.exec("SELECT unixepoch('subsec') AS seconds") as WorkerdCursor;
  return Math.round(cursor.one().seconds * 1000);
}

/** Tests whether the clock passes a timer that is due. A coarse clock counts as held, which is safe. */
export function isSqlClockHeld(sql: Sql): boolean {
  const clearTimer = realTimer(0, () => undefined);
  try {
    const began = readSqlClock(sql);
    let root = began;
    for (let round = 0; round < PROBE_ROUNDS; round += 1) {
      for (let term = 1; term <= ROUND_TERMS; term += 1) root = Math.sqrt(root + term);
      // The condition uses the root so that the compiler can't remove its computation.
      if (root > 0 && readSqlClock(sql) > began) return false;
    }
    return true;
  } finally {
    clearTimer();
  }
}
