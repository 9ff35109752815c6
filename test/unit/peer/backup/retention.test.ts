/** Which bases a retention of seven days keeps, with sound and with wrong clocks. */
import { expect, test } from "vitest";
import { EMPTY } from "../../../../shared/base/bytes.ts";
import { baseName, listBases, partName } from "../../../../shared/peer/backup/names.ts";
import { prune } from "../../../../shared/peer/backup/retention.ts";
import { MemoryBucket } from "../../../support/backup/memory-bucket.ts";

const DAY = 86_400_000;
const timeline = "20260101T000000Z-00000000";

/** Uploads a base on each of these days of the leader's clock, and returns the days of those that stay. */
async function kept(days: readonly number[]): Promise<number[]> {
  const bucket = new MemoryBucket();
  for (const [index, day] of days.entries()) {
    const now = day * DAY;
    const base = { timeline, index, revision: 1, time: now, digest: 0, id: `${index}`, parts: 1 };
    await bucket.put(partName(base, 0), EMPTY);
    await bucket.put(baseName(base), EMPTY);
    await prune(bucket, timeline, { retentionMilliseconds: 7 * DAY, now });
  }
  return (await listBases(bucket, timeline)).map(({ time }) => time / DAY);
}

const range = (first: number, last: number, step = 1): number[] =>
  Array.from({ length: (last - first) / step + 1 }, (_, place) => first + place * step);

test("a busy store keeps the retention, and one more interval between bases", async () => {
  expect(await kept(range(0, 20))).toEqual(range(12, 20));
  expect(await kept(range(0, 20, 0.25))).toEqual(range(12.75, 20, 0.25));
});

test.each([20.5, 27, 4000])("a clock that jumps from day 20 to %d keeps day 13", async (day) => {
  for (const step of [1, 0.25]) {
    expect((await kept([...range(0, 20, step), day]))[0]).toBeLessThanOrEqual(13);
  }
});

test("bases from the future expire in their turn, once the clock is back", async () => {
  expect(await kept([...range(0, 20), 4000, ...range(20, 30)])).toEqual(range(22, 30));
});

test("a store that is rarely written keeps a bounded number of bases", async () => {
  expect(await kept(range(0, 600, 30))).toEqual(range(360, 600, 30));
});
