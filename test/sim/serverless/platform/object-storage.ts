/**
 * The storage of a simulated Durable Object: SQLite, key-value pairs and the alarm. All writes since
 * the last `commit` are one transaction, which a crash rolls back.
 */
import { DatabaseSync } from "node:sqlite";
import { oneRow } from "../../../../worker/sql/sql.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";

/** What is stored beside the SQL tables. */
interface Values {
  readonly pairs: ReadonlyMap<string, unknown>;
  readonly alarm: number | null;
}

/** The instance that uses the storage. */
export interface StorageUser {
  /** Called before each SQL statement. */
  queries(query: string): void;
  /** The machine's clock, which SQLite reads. */
  realTime(): number;
  /** Called before each write. */
  writes(): void;
  /** Resolves when all earlier writes are durable. */
  sync(): Promise<void>;
}

export class ObjectStorage {
  /** The statements, pairs and alarms that were written. A small write is one billed row. */
  writeCount = 0;
  readonly #database = new DatabaseSync(":memory:");
  readonly #sql = new NodeSql(this.#database);
  #values: Values = { pairs: new Map(), alarm: null };
  #durable = this.#values;
  /** Whether the alarm's handler is running, and has not set or deleted the alarm. */
  #isAlarmConsumed = false;
  /** The instance that has opened the storage last. */
  #user: StorageUser | undefined;

  constructor() {
    const seconds = (): number => (this.#user?.realTime() ?? NaN) / 1000;
    this.#database.function("unixepoch", { varargs: true }, seconds);
  }

  get isDirty(): boolean {
    return this.#database.isTransaction;
  }

  get isEmpty(): boolean {
    const { pairs, alarm } = this.#values;
    return this.tables().length + pairs.size === 0 && alarm === null;
  }

  get durableAlarm(): number | null {
    return this.#durable.alarm;
  }

  /** The names of the tables. Checkers call it when the storage is not dirty. */
  tables(): string[] {
    const rows = this.#sql.exec("SELECT name FROM sqlite_master WHERE type = 'table'");
    return Array.from(rows, ({ name }) => name as string);
  }

  /** The first column of a query's first row, for checkers. */
  select(query: string): unknown {
    return Object.values([...this.#sql.exec(query)][0] ?? {})[0];
  }

  durableValue(key: string): unknown {
    return this.#durable.pairs.get(key);
  }

  commit(): void {
    if (this.isDirty) this.#database.exec("COMMIT");
    this.#durable = this.#values;
  }

  rollBack(): void {
    if (this.isDirty) this.#database.exec("ROLLBACK");
    this.#values = this.#durable;
    this.#isAlarmConsumed = false;
  }

  /** Commits, and returns an independent copy. */
  copy(): ObjectStorage {
    this.commit();
    const copy = new ObjectStorage();
    if (this.tables().length > 0) copy.#database.deserialize(this.#database.serialize());
    copy.#values = this.#durable;
    copy.commit();
    return copy;
  }

  close(): void {
    this.#database.close();
  }

  beginAlarm(): void {
    this.#isAlarmConsumed = true;
  }

  /** The handler has succeeded, which deletes the alarm unless it was set again. */
  endAlarm(user: StorageUser): void {
    if (this.#isAlarmConsumed) this.#setAlarm(user, null);
  }

  /** Returns the platform's `DurableObjectStorage`, as far as the product uses it. */
  open(user: StorageUser): object {
    this.#user = user;
    const sql = this.#sql;
    const changePairs = (change: (pairs: Map<string, unknown>) => void): void => {
      this.#write(user);
      const pairs = new Map(this.#values.pairs);
      change(pairs);
      this.#values = { ...this.#values, pairs };
    };
    return {
      sql: {
        exec: (...statement: Parameters<NodeSql["exec"]>) => {
          user.queries(statement[0]);
          if (/^\s*SELECT/i.test(statement[0])) {
            const cursor = sql.exec(...statement);
            return Object.assign(cursor, { one: () => oneRow(cursor) });
          }
          this.#write(user);
          return [...sql.exec(...statement)];
        },
        get databaseSize() {
          return sql.databaseSize;
        },
      },
      kv: {
        get: (key: string) => structuredClone(this.#values.pairs.get(key)),
        put: (key: string, value: unknown) =>
          changePairs((pairs) => pairs.set(key, structuredClone(value))),
        delete: (key: string) => changePairs((pairs) => pairs.delete(key)),
        list: ({ prefix = "" } = {}) =>
          structuredClone([...this.#values.pairs].filter(([key]) => key.startsWith(prefix))),
      },
      getAlarm: async () => (this.#isAlarmConsumed ? null : this.#values.alarm),
      setAlarm: async (time: number) => this.#setAlarm(user, time),
      deleteAlarm: async () => this.#setAlarm(user, null),
      deleteAll: async () => {
        changePairs((pairs) => pairs.clear());
        for (const table of this.tables()) this.#database.exec(`DROP TABLE "${table}"`);
      },
      sync: () => user.sync(),
    };
  }

  #setAlarm(user: StorageUser, alarm: number | null): void {
    this.#write(user);
    this.#isAlarmConsumed = false;
    this.#values = { ...this.#values, alarm };
  }

  #write(user: StorageUser): void {
    if (!this.isDirty) this.#database.exec("BEGIN");
    this.writeCount += 1;
    user.writes();
  }
}
