/** A member set's start: no mix of volumes, stale names and start orders gives two clusters or an empty one. */
import { expect, test } from "vitest";
import { expectClean, freshRuns, total } from "../runner/expect-clean.ts";

const SCENARIOS = [1, 1, 2, 3, 4, 5, 6, 7];

test("a set is never two clusters, and never starts empty while data exist", async () => {
  const runs = freshRuns(32, (at) => ({ memberSet: SCENARIOS[at % SCENARIOS.length] as number }));
  const results = await expectClean(runs);
  for (const name of ["bootstraps", "restores", "refusals", "misdirected"]) {
    expect(total(results, name), name).toBeGreaterThan(0);
  }
});
