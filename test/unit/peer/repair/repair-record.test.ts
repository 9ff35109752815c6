/** The durable steps of a repair, and their bounds. */
import { expect, test } from "vitest";
import { EMPTY, textOf, type Bytes } from "../../../../shared/base/bytes.ts";
import { type Extent, StorageDamage } from "../../../../shared/base/storage-damage.ts";
import { DiskRecord, type RecordStore } from "../../../../shared/peer/admission/disk-record.ts";
import {
  condemn,
  REPAIRS_PER_HOUR_MAX,
  setAsideCondemned,
  type SetAside,
} from "../../../../shared/peer/repair/repair-record.ts";
import { openUndamaged } from "../../../../worker/sql/set-aside.ts";
import { consume } from "../../../../worker/sql/sql.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";

function newDisk() {
  let stored: Bytes | undefined;
  const store: RecordStore = { read: () => stored, write: (bytes) => void (stored = bytes) };
  const record = (): DiskRecord => DiskRecord.open(store, { disk: () => 1, takesPart: true });
  const orders: SetAside[] = [];
  return {
    store,
    record,
    orders,
    text: () => textOf(stored ?? EMPTY),
    damage: (term: number, extent: Extent = "structure") =>
      condemn(record(), {
        damage: new StorageDamage("bad", { extent }),
        hardState: { term, vote: `${term}` },
      }),
    start: (wallClock = 0) =>
      setAsideCondemned(store, { wallClock, isAttended: false }, (order) => orders.push(order)),
    finish: () => record().setRepair(undefined, record().history),
  };
}

test("more damage during a repair loses neither the term nor the data that it began with", () => {
  const disk = newDisk();
  for (const term of [7, 0, 0]) {
    disk.damage(term);
    disk.start();
    disk.start();
  }
  expect(disk.record().repair).toMatchObject({ term: 7, vote: "7" });
  disk.finish();
  disk.damage(9);
  disk.start();
  expect(disk.orders.map(({ keptNumbers }) => keptNumbers.join())).toEqual([
    "1",
    "1,2",
    "1,3",
    "4",
  ]);
});

test("a repair that began with the log also keeps the database that it sets aside later", () => {
  const disk = newDisk();
  for (const extent of ["log", "rows", "rows", "rows"] as const) {
    disk.damage(1, extent);
    disk.start();
  }
  expect(disk.orders.at(-1)?.keptNumbers).toEqual([1, 2, 4]);
});

test("a disk that keeps failing gets a bounded number of repairs per hour", () => {
  const disk = newDisk();
  for (let count = 0; count < REPAIRS_PER_HOUR_MAX; count += 1) {
    disk.damage(1);
    disk.start();
    disk.finish();
  }
  disk.damage(1);
  expect(() => disk.start(3_599_000)).toThrow("Replace this member");
  disk.start(3_600_000);
  expect(disk.orders).toHaveLength(REPAIRS_PER_HOUR_MAX + 1);
});

test("the record has a format that 0.4.0 refuses only during a repair", () => {
  const disk = newDisk();
  disk.damage(1);
  expect(disk.text()).toContain('"format":2');
  disk.finish();
  expect(disk.text()).toContain('"format":1');
});

test.for([
  { table: "damaged2_log", lost: "all" },
  { table: "log", lost: "database" },
])("a voter whose log 0.5.0 has left in $table has lost $lost", ({ table, lost }) => {
  const disk = newDisk();
  const sql = new NodeSql();
  disk.damage(7);
  consume(sql.exec(`CREATE TABLE ${table} (entry BLOB)`));
  openUndamaged({ sql, record: disk.store, wallClock: 0 }, () => undefined);
  expect(disk.record().repair).toMatchObject({ stage: "refilling", lost, term: 7 });
});
