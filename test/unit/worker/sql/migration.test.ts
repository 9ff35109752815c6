/**
 * The migration from rows to pages: the stores of every release, room, rollbacks and snapshots.
 *
 * @module-tag slow
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { expect, onTestFinished, test } from "vitest";
import type { Backend } from "../../../../shared/backend/backend.ts";
import { eightBytes, utf8 } from "../../../../shared/base/bytes.ts";
import { KEYS_ALIVE_ROW } from "../../../../shared/mvcc/key-layout.ts";
import { ROW_LIMITS, RowTables } from "../../../../worker/sql/compat/row-tables.ts";
import { tableNames } from "../../../../worker/sql/table-set.ts";
import { SqlBackend } from "../../../../worker/sql/sql-backend.ts";
import { consume, type Sql } from "../../../../worker/sql/sql.ts";
import { unpackFile } from "../../../released/files.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { makeTempDir, removeTempDir } from "../../../support/processes/temp-dir.ts";
import { allRows, layoutOf, NO_ROOM, TurnSql, withRowLayout } from "./support.ts";

const RELEASED = join(import.meta.dirname, "..", "..", "..", "released");
/** The releases whose stores have the layout of rows. */
const ROW_RELEASES = ["bb54886", "40f91d5", "dba6851"];
const IN_STEPS = { rowLimits: { ...ROW_LIMITS, stepRows: 100 } };

function write(backend: Backend, first: number, count: number, fill = 1): void {
  backend.apply(backend.visibleIndex + 1, (writer) => {
    for (let each = first; each < first + count; each += 1) {
      writer.put("auth", eightBytes(each), new Uint8Array(500).fill(fill));
    }
  });
}

/** Returns a store of layout 2 with about 600 KB of rows. */
function oldStore(): NodeSql {
  const sql = withRowLayout(new NodeSql());
  write(new SqlBackend(sql, NO_ROOM), 0, 1000);
  return sql;
}

/** Applies nothing until the store is migrated. Returns how often. */
function migrate(sql: Sql, backend: Backend): number {
  let steps = 0;
  for (; layoutOf(sql) !== 3 && steps < 100; steps += 1) write(backend, 0, 0);
  expect(layoutOf(sql)).toBe(3);
  return steps;
}

const hasCopy = (sql: Sql): boolean => tableNames(sql).includes("g2_pages");

const recorded = ROW_RELEASES.flatMap((release) => [
  join(release, "voters", "0.sqlite.gz"),
  join(release, "replica.sqlite.gz"),
]);

test.each(recorded)("%s migrates whole, with a crash at each statement", (file) => {
  const folder = makeTempDir("migration");
  const path = join(folder, "store.sqlite");
  writeFileSync(path, unpackFile(join(RELEASED, file)));
  const database = new DatabaseSync(path);
  onTestFinished(() => {
    database.close();
    removeTempDir(folder);
  });
  database.exec("PRAGMA synchronous = OFF");
  const sql = new TurnSql(database);
  const old = new SqlBackend(sql, NO_ROOM);
  const rows = allRows(old);
  expect(rows.length).toBeGreaterThan(2);
  const rowLimits = { ...ROW_LIMITS, stepRows: Math.ceil(rows.length / 3) };
  const turn = (): void => new SqlBackend(sql, { rowLimits }).apply(old.visibleIndex, () => {});
  for (let steps = 0; layoutOf(sql) !== 3 && steps < 100; steps += 1) {
    for (let statements = 0; sql.crashes(statements, turn);) statements += 1;
  }
  const migrated = new SqlBackend(sql);
  expect([layoutOf(sql), migrated.visibleIndex]).toEqual([3, old.visibleIndex]);
  expect(allRows(migrated)).toEqual(rows);
});

test("the copy doesn't count against the quota, and restarts continue it", () => {
  const sql = oldStore();
  const { inUseBytes } = new SqlBackend(sql).sizes();
  for (let step = 0; step < 9; step += 1) write(new SqlBackend(sql, IN_STEPS), 0, 0);
  const backend = new SqlBackend(sql, IN_STEPS);
  expect(backend.sizes().totalBytes).toBeGreaterThan(1.7 * inUseBytes);
  expect(backend.sizes().inUseBytes).toBeLessThanOrEqual(inUseBytes + 4096);
  expect(migrate(sql, backend)).toBe(2);
  expect(backend.sizes().inUseBytes).toBeLessThan(1.1 * inUseBytes);
});

test("the old tables don't count against the quota while a long read keeps them", () => {
  const backend = new SqlBackend(oldStore());
  const { inUseBytes } = backend.sizes();
  const pin = backend.pin();
  write(backend, 0, 0);
  expect(backend.sizes().totalBytes).toBeGreaterThan(1.7 * inUseBytes);
  const pinned = backend.sizes().inUseBytes;
  pin.release();
  expect(backend.sizes().totalBytes).toBeLessThan(1.1 * inUseBytes);
  expect(pinned / backend.sizes().inUseBytes).toBeCloseTo(1, 1);
});

test("a store without room for a copy says so once, and serves as it is", () => {
  const sql = oldStore();
  const reports: string[] = [];
  const report = (level: string, message: string) => void reports.push(`${level} ${message}`);
  const backend = new SqlBackend(sql, { capacityBytes: 2 * sql.databaseSize, report });
  for (const fill of [2, 3]) write(backend, 0, 1, fill);
  expect([layoutOf(sql), hasCopy(sql)]).toEqual([2, false]);
  expect(new SqlBackend(sql).get("auth", eightBytes(0))?.[0]).toBe(3);
  expect(reports).toEqual([expect.stringMatching(/^warn .* no room for a copy/)]);
});

test.each([
  [0.3e9, true],
  [0.5e9, false],
  [3e9, true],
  [5e9, false],
])("a store of %d bytes on an unknown plan migrates: %s", (databaseSize, migrates) => {
  const sql = oldStore();
  write(new SqlBackend({ databaseSize, exec: (...call) => sql.exec(...call) }), 0, 1);
  expect(layoutOf(sql)).toBe(migrates ? 3 : 2);
});

test("a store that outgrows its room drops the copy, and tries again after it has shrunk", () => {
  const sql = oldStore();
  const options = { ...IN_STEPS, capacityBytes: 3 * sql.databaseSize };
  for (let step = 0; step < 30; step += 1) {
    write(new SqlBackend(sql, options), 1000 + 100 * step, step < 10 ? 100 : 0);
    expect(sql.databaseSize).toBeLessThan(options.capacityBytes);
  }
  expect([layoutOf(sql), hasCopy(sql)]).toEqual([2, false]);
  const backend = new SqlBackend(sql, options);
  backend.apply(backend.visibleIndex, (writer) => {
    for (let each = 500; each < 2000; each += 1) writer.delete("auth", eightBytes(each));
  });
  migrate(sql, backend);
  expect(backend.sizeOf("auth").rows).toBe(500);
});

test.each([false, true])(
  "a copy is not continued after a rollback (with a snapshot: %s)",
  (receives) => {
    const sql = oldStore();
    write(new SqlBackend(sql, IN_STEPS), 0, 0);
    // That release drops the tables that it knows of other table sets, and changes a copied row.
    consume(sql.exec("DROP TABLE g2_values"));
    if (receives) new RowTables(sql, 2, ROW_LIMITS).create();
    consume(sql.exec("UPDATE g1_auth SET v = x'07' WHERE k = x'0000000000000000'"));
    const backend = new SqlBackend(sql, IN_STEPS);
    migrate(sql, backend);
    expect(backend.get("auth", eightBytes(0))).toEqual(Uint8Array.of(7));
  },
);

test("a snapshot takes the copy's place, and a discarded one lets the migration begin again", async () => {
  const sql = oldStore();
  const backend = new SqlBackend(sql, IN_STEPS);
  const rows = allRows(backend);
  write(backend, 0, 0);
  const discarded = backend.shadow();
  write(backend, 0, 0);
  await discarded.discard();
  write(backend, 0, 0);
  expect([hasCopy(sql), allRows(backend)]).toEqual([true, rows]);
  const shadow = backend.shadow();
  shadow.apply((writer) => writer.put("auth", utf8("a"), utf8("b")));
  write(backend, 0, 1);
  await shadow.install(50);
  const restarted = new SqlBackend(sql);
  expect([layoutOf(sql), restarted.visibleIndex]).toEqual([3, 50]);
  expect(allRows(restarted)).toEqual(["auth 61 62"]);
});

test("rows of layout 1 are read, overwritten and deleted with their further pieces", () => {
  const sql = withRowLayout(new NodeSql());
  const rowLimits = { keyChunkBytes: 2000, pieceBytes: 2 };
  const backend = new SqlBackend(sql, { ...NO_ROOM, rowLimits });
  for (const key of ["x'61'", "x'62'", "x'63'"]) {
    consume(sql.exec(`INSERT INTO g1_auth VALUES (${key}, x'0102')`));
    consume(sql.exec(`INSERT INTO g1_more VALUES ('auth', ${key}, 1, x'03')`));
  }
  backend.apply(1, (writer) => {
    writer.put("auth", utf8("a"), Uint8Array.of(8, 9));
    writer.delete("auth", utf8("b"));
  });
  expect([...sql.exec("SELECT * FROM g1_more")]).toHaveLength(1);
  const migrated = new SqlBackend(sql, { rowLimits });
  migrate(sql, migrated);
  expect(allRows(migrated)).toEqual(["auth 61 0809", "auth 63 010203"]);
});

test("the key count, which layout 2 keeps apart, is current in pins and after the migration", () => {
  const sql = withRowLayout(new NodeSql());
  const backend = new SqlBackend(sql, NO_ROOM);
  const set = (count: number) =>
    backend.apply(count, (writer) => writer.put("meta", KEYS_ALIVE_ROW, eightBytes(count)));
  set(1);
  set(2);
  const pin = backend.pin();
  set(3);
  expect(pin.get("meta", KEYS_ALIVE_ROW)).toEqual(eightBytes(2));
  const migrated = new SqlBackend(sql);
  migrate(sql, migrated);
  expect(migrated.get("meta", KEYS_ALIVE_ROW)).toEqual(eightBytes(3));
});
