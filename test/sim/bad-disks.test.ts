/** A minority's disks are damaged or hang, among the other faults. */
import { expect, test } from "vitest";
import { expectClean, freshRuns, total } from "./runner/expect-clean.ts";

const SEEDS = 8;

test("no write is lost, and every member ends healthy", async () => {
  const runs = freshRuns(SEEDS, (index) => ({ badDisks: 1, onDemand: Number(index % 3 === 0) }));
  expect(total(await expectClean(runs), "repairs")).toBeGreaterThan(0);
});
