/**
 * An `Sql` that can be taken away from a member before its object's storage is erased.
 *
 * A stopped member stays in memory until its object restarts, and a running function or a message on an open
 * socket can still make it run a statement. On erased storage, that would fail with SQLite's "no such
 * table", an internal error, or would create a table that nobody deletes.
 */
import { rpcError } from "../../shared/api/errors.ts";
import type { Sql, SqlCursor, SqlValue } from "./sql.ts";

export class ClosableSql implements Sql {
  readonly #sql: Sql;
  #isClosed = false;

  constructor(sql: Sql) {
    this.#sql = sql;
  }

  get databaseSize(): number {
    return this.#sql.databaseSize;
  }

  /** After `close`, it throws the error of a stopped member, so that the client retries elsewhere. */
  exec(query: string, ...bindings: SqlValue[]): SqlCursor {
    // The statement may belong to a call whose write was proposed before the member stopped.
    // The link knows which calls are reads, and corrects their outcome (`linkFailure`).
    if (this.#isClosed) throw rpcError("stopped", { outcome: "unknown" });
    return this.#sql.exec(query, ...bindings);
  }

  close(): void {
    this.#isClosed = true;
  }
}
