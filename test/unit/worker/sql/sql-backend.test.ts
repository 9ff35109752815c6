/** The backend of a Durable Object, run on Node's SQLite: conformance, layout and bounds. */
import { expect, test, vi } from "vitest";
import { EMPTY, utf8 } from "../../../../shared/base/bytes.ts";
import { createStore } from "../../../../shared/mvcc/mvcc-store.ts";
import { backendConformance } from "../../backend/conformance/conformance.ts";
import { SqlBackend } from "../../../../worker/sql/sql-backend.ts";
import type { Sql } from "../../../../worker/sql/sql.ts";
import { PAGE_LIMITS, PagedTables, type PageLimits } from "../../../../worker/sql/paged-tables.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { NO_ROOM, SMALL_PAGES, withRowLayout } from "./support.ts";

/** Low `limits` make the suite's own keys and values fill deep trees. */
function conformanceWith(name: string, limits?: PageLimits): void {
  backendConformance(name, async () => {
    const sql = new NodeSql();
    return {
      backend: new SqlBackend(sql, { limits }),
      reopen: async (backend) => {
        await backend.close();
        return new SqlBackend(sql, { limits });
      },
    };
  });
}

conformanceWith("SQLite");
conformanceWith("SQLite, small pages", SMALL_PAGES);
backendConformance("SQLite, layout 2", async () => {
  const sql = withRowLayout(new NodeSql());
  const options = { ...NO_ROOM, rowLimits: { keyChunkBytes: 2000, pieceBytes: 1000 } };
  return {
    backend: new SqlBackend(sql, options),
    reopen: async (backend) => {
      await backend.close();
      return new SqlBackend(sql, options);
    },
  };
});

test("a scan holds little memory, also where large values follow small ones", () => {
  const sql = new NodeSql();
  let mostBytes = 0;
  const watched: Sql = {
    databaseSize: 0,
    exec: (...call) => {
      const rows = [...sql.exec(...call)];
      const columns = rows.flatMap((row) => Object.values(row));
      const sizes = columns.map((each) => (each instanceof ArrayBuffer ? each.byteLength : 0));
      mostBytes = Math.max(
        mostBytes,
        sizes.reduce((sum, size) => sum + size, 0),
      );
      return rows;
    },
  };
  const backend = new SqlBackend(watched);
  const sizes = Array.from({ length: 900 }, (_, place) => (place < 800 ? 10 : 300_000));
  backend.apply(1, (writer) => {
    for (const [place, size] of sizes.entries()) {
      writer.put("key", utf8(`${1000 + place}`), new Uint8Array(size).fill(place));
    }
  });
  for (const reverse of [false, true]) {
    const seen: number[] = [];
    backend.scan("key", { reverse }, (_key, value) => {
      seen.push(value.length);
      return true;
    });
    expect(seen).toEqual(reverse ? sizes.toReversed() : sizes);
  }
  expect(mostBytes).toBeLessThan(3_000_000);
});

test("tables that a snapshot has replaced are dropped with their last pin", async () => {
  const sql = new NodeSql();
  const backend = new SqlBackend(sql);
  const tables = (): number =>
    [...sql.exec("SELECT name FROM sqlite_master WHERE name GLOB 'g*_pages'")].length;
  backend.apply(1, (writer) => writer.put("key", utf8("a"), utf8("old")));
  const views = [backend.pin(), backend.pin()];
  const shadow = backend.shadow();
  shadow.apply((writer) => writer.put("key", utf8("a"), EMPTY));
  await shadow.install(2);
  for (const view of views) {
    expect(tables()).toBe(2);
    expect(view.get("key", utf8("a"))).toEqual(utf8("old"));
    view.release();
  }
  expect(tables()).toBe(1);
  expect(backend.get("key", utf8("a"))).toEqual(EMPTY);
});

test("a value of 1 KiB takes less than 1.5 KB, and overwriting or deleting it frees that", () => {
  const sql = new NodeSql();
  const backend = new SqlBackend(sql);
  const empty = sql.databaseSize;
  const keys = Array.from({ length: 500 }, (_, each) => utf8(`key/${each}`));
  for (const index of [1, 2]) {
    backend.apply(index, (writer) => {
      for (const key of keys) writer.put("key", key, new Uint8Array(1024));
    });
  }
  expect((sql.databaseSize - empty) / keys.length).toBeLessThan(1500);
  expect(backend.sizeOf("key")).toEqual({ rows: 500, bytes: 500 * 1024 + 3390 });
  backend.apply(3, (writer) => {
    for (const key of keys) writer.delete("key", key);
  });
  // Only the journal's table may have grown.
  expect(sql.databaseSize).toBeLessThanOrEqual(empty + 4096);
});

test.each([
  { change: "split", valueBytes: 120 },
  { change: "grow into an overflow page", valueBytes: 60 },
])("pages that $change leave little unused space in the database", ({ valueBytes }) => {
  const sql = new NodeSql();
  const backend = new SqlBackend(sql);
  const fill = (step: number, suffix: string, bytes: number): void =>
    backend.apply(1, (writer) => {
      for (let each = 0; each < 20_000; each += step) {
        writer.put("key", utf8(`${100_000 + each}/${suffix}`), new Uint8Array(bytes));
      }
    });
  fill(1, "", 120);
  fill(1, "", valueBytes);
  fill(5, "added", 120);
  expect(sql.databaseSize / backend.sizeOf("key").bytes).toBeLessThan(1.25);
});

test.each([
  { pages: 10, rows: 40 },
  { pages: 512, rows: 80 },
  { pages: 2000, rows: 200 },
  { pages: 20_000, rows: 200 },
])("a store of $pages pages makes a writeback after $rows distinct rows", ({ pages, rows }) => {
  const sql = new NodeSql();
  const limits = { ...SMALL_PAGES, pieceBytes: 1e6 };
  const tables = PagedTables.create(sql, 1, limits);
  tables.put("key", utf8("k"), new Uint8Array(pages * limits.pageBytes - 1));
  tables.writeBack(1);
  let changed = 1;
  for (; changed < 1000; changed += 1) {
    tables.put("meta", utf8("hot"), EMPTY);
    if (tables.isWritebackDue) break;
    tables.put("dedup", Uint8Array.of(changed), EMPTY);
  }
  expect(changed).toBe(rows);
});

test("a long journal rewrites a change only a few times, and every start finds all changes", () => {
  const limits = { ...PAGE_LIMITS, writebackRows: 10_000, writebackBytes: 1e6 };
  const sql = new NodeSql();
  const exec = vi.spyOn(sql, "exec");
  let tables = PagedTables.create(sql, 1, limits);
  const applies = 3000;
  const valueOf = (index: number) => utf8(String(index).padEnd(150));
  for (let index = 1; index <= applies; index += 1) {
    tables.put("dedup", utf8(String(index)), valueOf(index));
    tables.delete("dedup", utf8(String(index / 2)));
    tables.commit(index);
    if (index % 157 === 0) tables = PagedTables.open(sql, 1, limits);
  }
  const writes = exec.mock.calls.filter(([query]) => /^(INSERT|DELETE)/.test(query));
  expect(writes).toHaveLength(applies);
  const bytes = writes.reduce((sum, call) => sum + (call[3] as ArrayBuffer).byteLength, 0);
  // Rewriting all changes whenever the slots are used up would take 27 times their size.
  expect(bytes / (applies * 150)).toBeLessThan(6);
  tables = PagedTables.open(sql, 1, limits);
  for (let index = 1; index <= applies; index += 1) {
    const value = 2 * index > applies ? valueOf(index) : undefined;
    expect(tables.get("dedup", utf8(String(index)))).toEqual(value);
  }
});

test("a newer layout is refused", () => {
  const sql = new NodeSql();
  expect(new SqlBackend(sql).visibleIndex).toBe(0);
  Array.from(sql.exec("UPDATE backend SET layout = 6"));
  expect(() => new SqlBackend(sql)).toThrow("deploy a newer version");
});

test("a compaction step frees about its budget of bytes", () => {
  const sql = new NodeSql();
  const backend = new SqlBackend(sql);
  const store = createStore(backend);
  backend.apply(1, (writer) => {
    for (let count = 0; count < 40; count += 1) {
      const txn = store.begin(writer);
      txn.put(utf8("key"), new Uint8Array(100_000), 0n);
      txn.end();
    }
    store.compact(store.revision, writer);
  });
  const freed: number[] = [];
  while (store.compaction() !== undefined && freed.length < 40) {
    const before = sql.databaseSize;
    backend.apply(1, (writer) => store.compaction()?.step(writer, { rows: 1000, bytes: 500_000 }));
    freed.push(before - sql.databaseSize);
  }
  expect(freed[0]).toBeGreaterThan(400_000);
  expect(Math.max(...freed)).toBeLessThan(700_000);
  expect(backend.sizeOf("key").rows).toBe(1);
});

test("a pin asks compaction to wait, and is dropped before it exhausts the memory", () => {
  const backend = new SqlBackend(new NodeSql());
  const keys = Array.from({ length: 36 }, (_, each) => utf8(`key/${each}`));
  backend.apply(1, (writer) => {
    for (const key of keys) writer.put("key", key, new Uint8Array(1_000_000));
  });
  const pin = backend.pin();
  const remove = (count: number) =>
    backend.apply(1, (writer) => {
      for (const key of keys.splice(0, count)) writer.delete("key", key);
    });
  remove(8);
  expect(backend.pinsAreFull).toBe(false);
  remove(1);
  expect(backend.pinsAreFull).toBe(true);
  expect(pin.get("key", utf8("key/0"))?.length).toBe(1_000_000);
  remove(27);
  expect(backend.pinsAreFull).toBe(false);
  expect(() => pin.get("key", utf8("key/0"))).toThrow("too much was written");
  pin.release();
});

test("an instance notices that a later one has written, whichever slot that used", () => {
  const sql = new NodeSql();
  for (let index = 1; index <= 200; index += 1) {
    const [old, next] = [new SqlBackend(sql), new SqlBackend(sql)];
    expect(old.isSuperseded()).toBe(false);
    next.apply(index, (writer) => writer.put("meta", utf8("owner"), EMPTY));
    expect([old.isSuperseded(), next.isSuperseded()]).toEqual([true, false]);
  }
});

test("a second shadow ends the first", async () => {
  const backend = new SqlBackend(new NodeSql());
  const [first, second] = [backend.shadow(), backend.shadow()];
  second.apply((writer) => writer.put("key", utf8("a"), utf8("second")));
  expect(() => first.apply(() => undefined)).toThrow("replaced");
  await expect(first.install(1)).rejects.toThrow("replaced");
  await first.discard();
  await second.install(1);
  expect(backend.get("key", utf8("a"))).toEqual(utf8("second"));
});

test("an ordinary defragmentation runs no SQL, so it is not billed", async () => {
  const sql = new NodeSql();
  const backend = new SqlBackend(sql);
  backend.apply(1, (writer) => writer.put("key", utf8("a"), EMPTY));
  const exec = vi.spyOn(sql, "exec");
  await backend.defragment();
  expect(exec).not.toHaveBeenCalled();
});

test("a fresh defragmentation that fails in a write aborts the turn", async () => {
  const sql = new NodeSql();
  const backend = new SqlBackend(sql);
  const fatal = vi.fn<(error: Error) => void>();
  backend.startBackground({ schedule: () => () => {}, fatal });
  backend.apply(1, (writer) => writer.put("key", utf8("a"), EMPTY));
  const fault = new Error("SQLITE_FULL");
  vi.spyOn(sql, "exec").mockImplementation(() => {
    throw fault;
  });
  await expect(backend.defragment({ isFresh: true })).rejects.toBe(fault);
  expect(fatal).toHaveBeenCalledWith(fault);
});
