/**
 * The `Host` of a member in a Durable Object. It stores data in the object's SQLite, and uses its
 * clock, which is frozen within an event and may jump. A backward jump is ignored. The leader lease
 * would need a better clock, so it is never enabled here.
 */
import { createHash } from "node:crypto";
import type { Host, PeerTransport } from "../../shared/peer/host.ts";
import { deferredPasswords } from "../../shared/peer/service/auth/bcrypt-passwords.ts";
import type { Fence } from "../sql/fence.ts";
import type { ObjectTimers } from "./object-timers.ts";
import type { SqlBackend } from "../sql/sql-backend.ts";
import { openSqlRecord } from "../sql/sql-record.ts";
import { openSqlStorage } from "../sql/sql-storage.ts";
import type { Sql } from "../sql/sql.ts";
import { COMPACTION_WINDOWS } from "./isolate-budget.ts";
import { storedTokens } from "../sql/stored-tokens.ts";
import { openUndamaged } from "../sql/set-aside.ts";

export interface DurableHostOptions {
  readonly sql: Sql;
  /** The same database without the wrappers of `sql`, for the clock's statement at each input. */
  readonly plainSql?: Sql;
  /** What the database holds, if that is known. */
  readonly capacityBytes?: number | undefined;
  readonly fence: Fence;
  readonly transport: PeerTransport;
  readonly timers: ObjectTimers;
  readonly sleep?: Host["sleep"];
  readonly outputDelay?: Host["outputDelay"];
  readonly report: Host["report"];
  readonly onFatal: (error: Error) => void;
}

export function createDurableHost(
  options: DurableHostOptions,
): Host & { readonly backend: SqlBackend } {
  const { sql, timers, capacityBytes, report } = options;
  timers.correctWith(options.plainSql ?? options.sql);
  const record = openSqlRecord(sql, "disk_record");
  const reserveForCompaction = COMPACTION_WINDOWS.join();
  const open = () =>
    openSqlStorage(sql, options.fence, { capacityBytes, report, reserveForCompaction });
  return {
    ...openUndamaged({ sql, record, wallClock: timers.wallClock() }, open),
    record,
    transport: options.transport,
    sleep: options.sleep,
    outputDelay: options.outputDelay,
    flushesOnLoop: () => timers.isSelfHosted,
    now: timers.now,
    wallClock: timers.wallClock,
    schedule: (milliseconds, callback) => timers.after(milliseconds, callback),
    defer: (callback) => timers.defer(callback),
    endOfEvent: (callback) => queueMicrotask(callback),
    randomBytes: (count) => crypto.getRandomValues(new Uint8Array(count)),
    sha256() {
      const hash = createHash("sha256");
      return {
        update: (bytes) => void hash.update(bytes),
        digest: () => new Uint8Array(hash.digest()),
      };
    },
    passwords: deferredPasswords((callback) => timers.defer(callback)),
    tokens: storedTokens(options.sql),
    report,
    fatal: options.onFatal,
  };
}
