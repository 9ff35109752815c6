/** The Worker and its Durable Objects on a simulated platform, in each of their protocols. */
import { expect, test } from "vitest";
import type { Protocol } from "./command-line.ts";
import { expectClean, total } from "./expect-clean.ts";

/** Each protocol, its number of seeds, and the figures that show that the runs reach its steps. */
const PROTOCOLS: readonly (readonly [Protocol, number, readonly string[]])[] = [
  ["rosters", 8, ["changes", "losses"]],
  ["controller", 8, ["creations", "forks", "deletions"]],
  ["restore", 12, ["restores", "failedRestores"]],
  ["functions", 4, ["failedCalls", "laterAttempts"]],
  ["relays", 3, ["relayedCalls", "innerCalls", "laterParts"]],
  [
    "regions",
    4,
    [
      "relayedEvents",
      "relayedGets",
      "groupedGets",
      "trunkFeeds",
      "watchesFromNow",
      "compactedWatches",
    ],
  ],
];

test.for(PROTOCOLS)("%s: the rules hold under faults", async ([serverless, length, figures]) => {
  const runs = Array.from({ length }, (_, index) => ({ seed: index + 1, serverless }));
  const results = await expectClean(runs);
  for (const figure of [...figures, "acknowledged", "strikes"]) {
    expect(total(results, figure), figure).toBeGreaterThan(0);
  }
});

test("a seed gives the same trace in any thread, and after other runs", async () => {
  const run = { seed: 2, serverless: "controller" } as const;
  const traces = (await expectClean([run, run, run])).map(({ trace }) => trace);
  expect(new Set(traces).size).toBe(1);
});
