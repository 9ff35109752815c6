/** An object's storage on the strict platform: it meters rows and bytes, and enforces the plan's limits. */
import { oneRow } from "../../../worker/sql/sql.ts";
import { bytesIn } from "./invariants.ts";
import { REAL } from "./invocation.ts";
import type { ObjectInstance } from "./invocation.ts";
import { exceeds, noteEnforced, platform } from "./state.ts";

const FULL = "database or disk is full: SQLITE_FULL";
const NO_ROWS_LEFT = "Exceeded allowed rows written in Durable Objects free tier.";
const SQL_CLOCK = "unixepoch('subsec')";
const MAY_WRITE = /^\s*(INSERT|UPDATE|REPLACE|DELETE|CREATE|DROP|ALTER)\b/i;
const ONLY_FREES = /^\s*(DELETE|DROP)\b/i;
/** One statement grows a database by less than this: a row has at most 2 MB. */
const GROWTH_BYTES_MAX = 4_000_000;

type Cursor = SqlStorageCursor<Record<string, SqlStorageValue>>;
type Method = (...values: unknown[]) => unknown;

/** Replaces a method of one object. The replacement gets the original. */
function wrap(owner: object, name: string, replacement: (real: Method) => Method): void {
  const real = (Reflect.get(owner, name) as Method).bind(owner);
  Object.defineProperty(owner, name, { value: replacement(real), configurable: true });
}

export function dropTables(sql: SqlStorage): void {
  const query = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT GLOB '_cf_*'";
  for (const { name } of sql.exec<{ name: string }>(query).toArray()) {
    if (!name.startsWith("sqlite_")) sql.exec(`DROP TABLE "${name}"`);
  }
}

export function restrictStorage(storage: DurableObjectStorage, object: ObjectInstance): void {
  const { sql } = storage;
  const prototype = Object.getPrototypeOf(sql) as object;
  const size = (): number =>
    (Reflect.get(prototype, "databaseSize", sql) as number) * platform.rules.storageScale;
  Object.defineProperty(sql, "databaseSize", { get: size, configurable: true });

  function write<Result>(statement: () => Result, mayGrow: boolean): Result {
    const { storageBytesMax, storageScale, isResetWhenFull } = platform.rules;
    if (exceeds("dailyRowsMax", platform.report.bill.rowsWritten + 1))
      throw new Error(NO_ROWS_LEFT);
    object.noteWrite();
    if (!mayGrow || storageBytesMax === null) return statement();
    const before = size();
    if (before + GROWTH_BYTES_MAX * storageScale <= storageBytesMax) return statement();
    return storage.transactionSync(() => {
      const result = statement();
      if (size() <= Math.max(before, storageBytesMax)) return result;
      noteEnforced("storageBytesMax");
      // As in workerd, the statement throws first, and nothing leaves the object afterwards.
      if (isResetWhenFull) queueMicrotask(() => object.reset(FULL));
      throw new Error(FULL);
    });
  }

  function writeRow<Result>(statement: () => Result, mayGrow = false): Result {
    const result = write(statement, mayGrow);
    platform.report.bill.rowsWritten += 1;
    return result;
  }

  wrap(sql, "exec", (exec) => (query, ...bindings) => {
    const text = String(query);
    const sqlTime = (): number => (platform.rules.isSqlClockHeld ? object.now() : REAL.now());
    object.invariants.statementRan(text, sqlTime);
    if (platform.rules.isSqlClockHeld && text.includes(SQL_CLOCK)) {
      return metered(exec(text.replace(SQL_CLOCK, "?"), sqlTime() / 1000) as Cursor, object);
    }
    const run = () => metered(exec(text, ...bindings) as Cursor, object);
    return MAY_WRITE.test(text) ? write(run, !ONLY_FREES.test(text)) : run();
  });
  wrap(storage.kv, "put", (put) => (key, value) => writeRow(() => put(key, value), true));
  wrap(storage.kv, "delete", (remove) => (key) => writeRow(() => remove(key)));
  wrap(storage.kv, "get", (get) => (key) => {
    platform.report.bill.rowsRead += 1;
    return get(key);
  });
  wrap(storage, "deleteAlarm", (remove) => async () => writeRow(remove));
  wrap(storage, "setAlarm", (set) => async (time) => {
    return writeRow(() => set(Number(time) + platform.rules.alarmDelayMilliseconds));
  });
  wrap(storage, "getAlarm", (get) => async () => {
    const time = (await get()) as number | null;
    return time === null ? null : time - platform.rules.alarmDelayMilliseconds;
  });
  wrap(storage, "sync", (sync) => async () => {
    await object.completion(Promise.all([sync(), object.outputGate()]));
  });
}

/** Returns a cursor that counts the rows and bytes that are read through it. */
function metered(cursor: Cursor, object: ObjectInstance) {
  const billed = { rowsRead: 0, rowsWritten: 0 };
  const bill = (): void => {
    for (const name of ["rowsRead", "rowsWritten"] as const) {
      platform.report.bill[name] += cursor[name] - billed[name];
      billed[name] = cursor[name];
    }
  };
  bill();
  function* rows() {
    try {
      for (const row of cursor) {
        object.noteRead(bytesIn(row));
        yield row;
      }
    } finally {
      bill();
    }
  }
  return {
    [Symbol.iterator]: rows,
    toArray: () => [...rows()],
    one: () => oneRow(rows()),
    get rowsRead() {
      return cursor.rowsRead;
    },
    get rowsWritten() {
      return cursor.rowsWritten;
    },
  };
}
