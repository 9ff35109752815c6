/** Continuous backup under faults of the bucket and the cluster. `backup/scenarios.ts` has the checks. */
import { expect, test } from "vitest";
import { SCENARIOS } from "./backup/scenarios.ts";
import { replayCommand } from "./command-line.ts";
import { runPool } from "./pool.ts";

const SEEDS_PER_SCENARIO = 2;

test("every moment is restored with the cluster's hash", async () => {
  const first = Math.floor(Math.random() * 1_000_000) * 1000;
  const scenarios = Object.values(SCENARIOS);
  const optionsOf = (seed: number) => ({
    seed,
    backup: scenarios[(seed - first) % scenarios.length] as number,
  });
  const count = SEEDS_PER_SCENARIO * scenarios.length;
  const failed: string[] = [];
  const sums: Record<string, number> = {};
  await runPool(
    Array.from({ length: count }, (_, place) => optionsOf(first + place)),
    {
      ended: ({ seed, failure, figures }) => {
        if (failure !== undefined) failed.push(`${failure}\n${replayCommand(optionsOf(seed))}`);
        for (const [name, value] of Object.entries(figures)) sums[name] = (sums[name] ?? 0) + value;
        return false;
      },
    },
  );
  expect(failed).toEqual([]);
  for (const name of ["comparedHashes", "failedCalls", "deletedObjects"]) {
    expect(sums[name], name).toBeGreaterThan(10);
  }
});
