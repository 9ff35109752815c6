/**
 * Finds out how much a Durable Object's SQLite holds. That depends on the plan, and only
 * `SQLITE_FULL` tells it.
 *
 * That error rolls back the event's writes and restarts the object, so it is remembered in the
 * isolate, which outlives the object. The next start stores the database's size as its capacity.
 * An object that restarts in another isolate fails once more, and learns it there.
 *
 * A compaction must write before it frees anything. So a large database of unknown capacity holds a
 * ballast, which is dropped once it is full.
 */
import { isStorageFull } from "../../shared/base/cloudflare-errors.ts";
import { consume, numberOfColumn, type Sql, type SqlValue } from "./sql.ts";

/** No plan has less. A smaller database that is full has another cause, which may pass. */
const CAPACITY_BYTES_MIN = 500e6;
/** Shortly before the free plan's 1 GB. Smaller stores pay for no ballast. */
const BALLAST_FROM_BYTES = 800e6;
const BALLAST_BYTES = 32e6;
const BALLAST_ROW_BYTES = 250_000;
/** The database's size is checked after this many written bytes. A statement counts as at least 100. */
const CHECK_BYTES = 100_000;

/** The objects of this isolate whose last instance found its database full. */
const foundFull = new Set<string>();

export interface CapacityOptions {
  /** Identifies the object in its isolate. */
  readonly object: string;
  /** The configured quota. A capacity is forgotten when it changes, as after a change of plan. */
  readonly quotaBytes: number;
}

/** The member's `Sql`. It must be opened before anything else frees space. */
export class CapacitySql implements Sql {
  /** Undefined until the database has been full. */
  readonly capacityBytes: number | undefined;
  readonly #sql: Sql;
  readonly #options: CapacityOptions;
  #needsBallast: boolean;
  #uncheckedBytes = CHECK_BYTES;

  constructor(sql: Sql, options: CapacityOptions) {
    this.#sql = sql;
    this.#options = options;
    const query = "SELECT name FROM sqlite_master WHERE name IN ('capacity', 'ballast')";
    const tables = [...sql.exec(query)].map(({ name }) => name);
    const found = foundFull.delete(options.object) ? this.#storeCapacity() : undefined;
    this.capacityBytes = found ?? (tables.includes("capacity") ? this.#readCapacity() : undefined);
    this.#needsBallast = this.capacityBytes === undefined && !tables.includes("ballast");
  }

  get databaseSize(): number {
    return this.#sql.databaseSize;
  }

  exec(query: string, ...bindings: SqlValue[]): ReturnType<Sql["exec"]> {
    if (this.#needsBallast && query.startsWith("INSERT")) this.#count(bindings);
    try {
      return this.#sql.exec(query, ...bindings);
    } catch (error) {
      if (isStorageFull(error)) foundFull.add(this.#options.object);
      throw error;
    }
  }

  #storeCapacity(): number | undefined {
    const sql = this.#sql;
    const bytes = sql.databaseSize;
    if (bytes < CAPACITY_BYTES_MIN) return undefined;
    consume(sql.exec("DROP TABLE IF EXISTS ballast"));
    const columns = "one INTEGER PRIMARY KEY, bytes INTEGER, quota INTEGER";
    consume(sql.exec(`CREATE TABLE IF NOT EXISTS capacity (${columns})`));
    const { quotaBytes } = this.#options;
    consume(sql.exec("INSERT OR REPLACE INTO capacity VALUES (1, ?, ?)", bytes, quotaBytes));
    return bytes;
  }

  #readCapacity(): number | undefined {
    const [row] = [...this.#sql.exec("SELECT bytes, quota FROM capacity")];
    if (row?.["quota"] === this.#options.quotaBytes) return numberOfColumn(row["bytes"]);
    consume(this.#sql.exec("DROP TABLE capacity"));
    return undefined;
  }

  #count(bindings: readonly SqlValue[]): void {
    this.#uncheckedBytes += 100;
    for (const each of bindings)
      if (each instanceof ArrayBuffer) this.#uncheckedBytes += each.byteLength;
    if (this.#uncheckedBytes < CHECK_BYTES) return;
    this.#uncheckedBytes = 0;
    const size = this.#sql.databaseSize;
    if (size < BALLAST_FROM_BYTES) return;
    this.#needsBallast = false;
    consume(this.exec("CREATE TABLE ballast (v BLOB)"));
    for (let rows = 0; rows < BALLAST_BYTES / BALLAST_ROW_BYTES; rows += 1) {
      if (this.#sql.databaseSize >= size + BALLAST_BYTES) return;
      consume(this.exec("INSERT INTO ballast VALUES (?)", new ArrayBuffer(BALLAST_ROW_BYTES)));
    }
  }
}
