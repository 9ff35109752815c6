/**
 * What a voter stores durably about a restore. The tables exist only after one.
 *
 *   restore        one row: the session, and whether it is "prepared" (a participant that waits for the
 *                  outcome) or "committed"; the applied index before the restore
 *   restore_undo   the empty store's rows as pieces, while the session is prepared
 */
import { bufferOf, type Bytes } from "../../../shared/base/bytes.ts";
import { bytesOfBlob, consume, numberOfColumn, oneRow, textOfColumn } from "../../sql/sql.ts";
import type { Sql } from "../../sql/sql.ts";

export interface RestoreRecord {
  readonly session: string;
  readonly state: "prepared" | "committed";
  readonly formerIndex: number;
}

export function readRestore(sql: Sql): RestoreRecord | undefined {
  if ([...sql.exec("SELECT 1 FROM sqlite_master WHERE name = 'restore'")].length === 0)
    return undefined;
  const row = oneRow(sql.exec("SELECT session, state, former_index FROM restore"));
  return {
    session: textOfColumn(row["session"]),
    state: row["state"] === "committed" ? "committed" : "prepared",
    formerIndex: numberOfColumn(row["former_index"]),
  };
}

export function writeRestore(sql: Sql, record: RestoreRecord, undo: readonly Bytes[]): void {
  const { session, state, formerIndex } = record;
  clearRestore(sql);
  consume(sql.exec("CREATE TABLE restore (session TEXT, state TEXT, former_index INTEGER)"));
  consume(sql.exec("INSERT INTO restore VALUES (?, ?, ?)", session, state, formerIndex));
  consume(sql.exec("CREATE TABLE restore_undo (piece BLOB)"));
  for (const piece of undo)
    consume(sql.exec("INSERT INTO restore_undo VALUES (?)", bufferOf(piece)));
}

export function readUndo(sql: Sql): Bytes[] {
  return [...sql.exec("SELECT piece FROM restore_undo")].map(({ piece }) => bytesOfBlob(piece));
}

export function clearRestore(sql: Sql): void {
  consume(sql.exec("DROP TABLE IF EXISTS restore"));
  consume(sql.exec("DROP TABLE IF EXISTS restore_undo"));
}
