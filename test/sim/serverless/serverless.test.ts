/**
 * The Worker and its Durable Objects on a simulated platform, in each of their protocols.
 *
 * @module-tag long
 */
import { expect, test } from "vitest";
import { PROTOCOLS, type Protocol } from "../runner/command-line.ts";
import { expectClean, freshRuns, total } from "../runner/expect-clean.ts";

const FRESH_SEEDS = 12;
/** The rarest step is in about one run of four, so it is missing from this many batches only if it is gone. */
const BATCHES_MAX = 5;

/** The figures that show that the runs of each protocol reach its steps. */
const FIGURES: Readonly<Record<Protocol, readonly string[]>> = {
  rosters: ["changes", "losses"],
  controller: ["creations", "forks", "deletions"],
  restore: ["restores", "failedRestores"],
  functions: ["failedCalls", "laterAttempts"],
  relays: ["relayedCalls", "innerCalls", "laterParts"],
  regions: [
    "relayedEvents",
    "relayedGets",
    "groupedGets",
    "trunkFeeds",
    "watchesFromNow",
    "compactedWatches",
  ],
  pages: ["renders", "unknownCalls", "relayedSockets", "deploysDuringBuilds", "floods"],
};

test.for(PROTOCOLS)("%s: the rules hold under the faults of fresh seeds", async (serverless) => {
  let unreached = [...FIGURES[serverless], "acknowledged", "strikes"];
  for (let batch = 0; batch < BATCHES_MAX && unreached.length > 0; batch += 1) {
    const results = await expectClean(freshRuns(FRESH_SEEDS, () => ({ serverless })));
    unreached = unreached.filter((figure) => total(results, figure) === 0);
  }
  expect(unreached).toEqual([]);
});

test("a seed gives the same trace in any thread, and after other runs", async () => {
  const run = { seed: 2, serverless: "controller" } as const;
  const traces = (await expectClean([run, run, run])).map(({ trace }) => trace);
  expect(new Set(traces).size).toBe(1);
});
