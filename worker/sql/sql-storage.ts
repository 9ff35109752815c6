/** Opens a member's log and backend in its Durable Object's SQLite database. */
import type { Host } from "../../shared/peer/host.ts";
import { DeferredLog } from "./deferred-log.ts";
import type { Fence } from "./fence.ts";
import { SqlBackend, type SqlBackendOptions } from "./sql-backend.ts";
import { SqlLogStore } from "./sql-log-store.ts";
import type { Sql } from "./sql.ts";

/** The fence is told of every write of log and backend, which spares it rows of its own. */
export function openSqlStorage(
  sql: Sql,
  fence: Fence,
  options: Omit<SqlBackendOptions, "onWrite" | "logBytes"> = {},
): Pick<Host, "log"> & { readonly backend: SqlBackend } {
  const onWrite = (): void => fence.noteWrite();
  const backend = new SqlBackend(sql, { ...options, onWrite, logBytes: () => log.bytes });
  const log: SqlLogStore = new SqlLogStore(sql, { onWrite, checksums: backend.checksums });
  return { log: new DeferredLog(log), backend };
}
