/** What Cloudflare bills for calls that wake a store, counted by the strict platform. */
import { expect, test } from "vitest";
import { MeteredStore, dollarsPerMillion } from "../../bench/serverless/metered-store.ts";

test("a get that wakes a store writes no row, and its metrics count rows across evictions", async () => {
  await using metered = await MeteredStore.start();
  const metric = async (kind: string): Promise<number> => {
    const text = await (await metered.edge.fetch("/metrics")).text();
    return Number(new RegExp(`^quorate_sql_rows_${kind}_total (\\d+)$`, "m").exec(text)?.[1]);
  };
  await metered.store.put("live/00000000", "value", { ttl: 3600 });
  // The first wake moves the alarm from the key's deadline in memory to its stored one.
  await metered.woken("get", 1);
  expect(await metered.woken("get", 2)).toMatchObject({ calls: 1, rowsWritten: 0 });
  const before = { read: await metric("read"), written: await metric("written") };
  const bill = await metered.woken("overwrite among 20 keys", 1);
  // A wake lasts a quarter of a second, unless the machine is busy.
  expect(dollarsPerMillion({ ...bill, awakeMilliseconds: 250 })).toBeLessThan(5 / 2);
  expect(bill.rowsWritten).toBeGreaterThan(0);
  expect((await metric("written")) - before.written).toBe(bill.rowsWritten);
  expect(((await metric("read")) - before.read) / bill.rowsRead).toBeCloseTo(1, 0);
});

test("a put that wakes a store with a backup uploads once, and lists nothing", async () => {
  await using metered = await MeteredStore.start({ hasBackup: true });
  await metered.woken("overwrite among 20 keys", 1);
  expect(await metered.woken("overwrite among 20 keys", 2)).toMatchObject({
    r2ClassA: 1,
    r2ClassB: 1,
  });
});
