/** A writeback that meets a damaged page must not take the other pages with it. */
import { expect, test, vi } from "vitest";
import { utf8 } from "../../../../shared/base/bytes.ts";
import { StorageDamage } from "../../../../shared/base/storage-damage.ts";
import { SqlBackend } from "../../../../worker/sql/sql-backend.ts";
import { consume } from "../../../../worker/sql/sql.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { ManualTimers, SMALL_PAGES } from "./support.ts";

const KEYS = Array.from({ length: 200 }, (_, number) => `k${1000 + number}`);

function putAll(backend: SqlBackend, keys: readonly string[]): void {
  backend.apply(backend.visibleIndex + 1, (writer) => {
    for (const key of keys) writer.put("lease", utf8(key), utf8(`value of ${key}`));
  });
}

function readable(backend: SqlBackend): string[] {
  return KEYS.filter((key) => {
    try {
      return backend.get("lease", utf8(key)) !== undefined;
    } catch {
      return false;
    }
  });
}

test.each([1040, 1100, 1190])(
  "it pauses and reports, and writes go on until the journal is full (k%i)",
  async (spoiled) => {
    const sql = new NodeSql();
    const open = (): SqlBackend => new SqlBackend(sql, { limits: SMALL_PAGES });
    const timers = new ManualTimers();
    const fatal = vi.spyOn(timers, "fatal").mockReturnValue();
    const first = open();
    await first.addChecksums();
    putAll(first, KEYS);
    first.startBackground(new ManualTimers());
    const added = KEYS.map((key) => `${key}+`);
    putAll(first, added);
    const damage = "UPDATE g1_pages SET checksum = checksum + ? WHERE instr(v, CAST(? AS BLOB))";
    consume(sql.exec(damage, 1, `value of k${spoiled}`));
    const intact = readable(open());
    expect(intact.length).toBeGreaterThan(KEYS.length - 10);

    const backend = open();
    backend.startBackground(timers);
    for (let steps = 0; steps < 100; steps += 1) timers.fire();
    expect(fatal.mock.calls).toEqual([[expect.objectContaining({ extent: "rows" })]]);
    expect(readable(open())).toEqual(intact);
    const fill = (): void => KEYS.forEach(() => putAll(backend, added));
    expect(fill).toThrow(StorageDamage);
    expect(backend.visibleIndex).toBeGreaterThan(5);
    expect([readable(backend), readable(open())]).toEqual([intact, intact]);
  },
);
