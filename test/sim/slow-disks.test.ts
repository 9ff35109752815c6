/**
 * Disks of unequal slowness, and disks that hang (`world/slow-disks.ts`).
 *
 * @module-tag extended
 */
import { expect, test } from "vitest";
import { expectClean, freshRuns, total } from "./runner/expect-clean.ts";
import { SLOW_DISK_SEEDS } from "./world/slow-disks.ts";

test("the reaction is never worse than doing nothing", async () => {
  const results = await expectClean(freshRuns(SLOW_DISK_SEEDS, () => ({ slowDisks: 1 })));
  expect(total(results, "finishedRaces")).toBe(SLOW_DISK_SEEDS);
});
