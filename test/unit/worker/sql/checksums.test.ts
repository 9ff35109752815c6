/** Once a Durable Object's database has checksums, a changed row of its data or log is never served. */
import { expect, test, vi } from "vitest";
import { utf8 } from "../../../../shared/base/bytes.ts";
import { StorageDamage } from "../../../../shared/base/storage-damage.ts";
import { storeVersions } from "../../../../worker/objects/voter/store-versions.ts";
import { DIRECTORY_CLUSTER, settingsOf } from "../../../../worker/settings/settings.ts";
import { SqlBackend } from "../../../../worker/sql/sql-backend.ts";
import { SqlLogStore } from "../../../../worker/sql/sql-log-store.ts";
import { consume, type SqlValue } from "../../../../worker/sql/sql.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { allRows, SMALL_PAGES } from "./support.ts";

function open(sql: NodeSql) {
  const backend = new SqlBackend(sql, { limits: SMALL_PAGES });
  const log = new SqlLogStore(sql, { pieceBytes: 50, checksums: backend.checksums });
  const write = (count: number): void => {
    for (let left = count; left > 0; left -= 1) {
      const index = backend.visibleIndex + 1;
      const data = new Uint8Array(index % 5 === 0 ? 60 : 5).fill(index);
      const entries = [{ index, term: 1, kind: "normal", data } as const];
      log.append({
        sequence: index,
        entries,
        snapshot: undefined,
        hardState: undefined,
        mustSync: true,
      });
      backend.apply(index, (writer) => writer.put("lease", utf8(`k${index}`), data));
    }
  };
  const content = (): unknown => [allRows(backend), log.slice(1, log.lastIndex + 1, Infinity)];
  return { backend, write, content };
}

function changed(value: SqlValue): SqlValue {
  if (typeof value === "number") return value ^ 4096;
  if (!(value instanceof ArrayBuffer)) return `${value}0`;
  const bytes = new Uint8Array(value);
  return bytes.with(0, (bytes[0] ?? 0) ^ 1).buffer;
}

test("old rows gain checksums in steps, across a restart, and then every changed column is noticed", async () => {
  const sql = new NodeSql();
  const first = open(sql);
  first.write(30);
  first.backend.startBackground({ schedule: () => () => {}, fatal: () => {} });
  void first.backend.addChecksums();
  const second = open(sql);
  expect(second.backend.checksums.coverage).toBe("some");
  second.write(10);
  await second.backend.addChecksums();
  second.write(10);
  const plain = open(new NodeSql());
  plain.write(50);
  expect(open(sql).content()).toEqual(plain.content());

  for (const table of ["g1_journal", "g1_pages", "g1_values", "log", "log_more"]) {
    const rows = [...sql.exec(`SELECT * FROM ${table}`)];
    expect(rows.length, table).toBeGreaterThan(0);
    for (const row of rows) {
      const changes = Object.entries(row).map(
        ([column, value]) => [column, changed(value)] as const,
      );
      for (const [column, value] of [...changes, ["checksum", null] as const]) {
        consume(sql.exec("BEGIN"));
        const update = `UPDATE ${table} SET ${column} = ? WHERE checksum = ?`;
        consume(sql.exec(update, value, row["checksum"] ?? null));
        expect(() => open(sql).content(), update).toThrow(StorageDamage);
        consume(sql.exec("ROLLBACK"));
      }
    }
  }
});

test("checksums cost no statement, and so no row", async () => {
  const statements = async (hasChecksums: boolean): Promise<number> => {
    const sql = new NodeSql();
    if (hasChecksums) await open(sql).backend.addChecksums();
    else open(sql);
    const exec = vi.spyOn(sql, "exec");
    open(sql).write(100);
    return exec.mock.calls.length;
  };
  expect(await statements(true)).toBe(await statements(false));
});

test.each([
  ["", undefined, { bootstrapVersion: 9 }],
  ["", DIRECTORY_CLUSTER, {}],
  ["on", DIRECTORY_CLUSTER, { baseVersion: 9 }],
  ["off", undefined, {}],
])("QUORATE_CHECKSUMS=%s gives the cluster %s the versions %j", (value, cluster, versions) => {
  const env = { QUORATE_CHECKSUMS: value };
  expect(storeVersions(settingsOf(env, cluster), settingsOf(env))).toEqual(versions);
});
