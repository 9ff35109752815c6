/**
 * Whole clusters of production members in a simulated world: regressions first, then fresh seeds.
 *
 * @module-tag long
 */
import { readdirSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { expectClean, freshRuns, total } from "./runner/expect-clean.ts";
import type { SimulationOptions } from "./simulation.ts";

const FRESH_SEEDS = 200;

interface Regression {
  readonly runs: readonly SimulationOptions[];
  /** What went wrong. */
  readonly found: string;
}

const folder = new URL("regressions/", import.meta.url);
const regressions = readdirSync(folder).map((name) => ({
  name,
  ...(JSON.parse(readFileSync(new URL(name, folder), "utf8")) as Regression),
}));

describe("regressions", () => {
  test.each(regressions)("$name stays fixed", async (each) => {
    expect(each.found).not.toBe("");
    await expectClean(each.runs.map((run) => ({ distant: 0, ...run })));
  });
});

test("one seed twice gives one trace, another seed another", async () => {
  const [first, again, other] = [7, 7, 8].map((seed) => ({ seed, time: 5000 }));
  const results = [...(await expectClean([first, other] as SimulationOptions[]))];
  const [repeated] = await expectClean([again] as SimulationOptions[]);
  const known = results.find(({ seed }) => seed === 7);
  expect(repeated).toEqual(known);
  expect(results.find(({ seed }) => seed === 8)?.trace).not.toBe(known?.trace);
});

test("fresh seeds: faults, then healing, then progress and clean histories", async () => {
  const results = await expectClean(freshRuns(FRESH_SEEDS));
  // Faults that never happen would prove nothing.
  const counted = [
    "acknowledged",
    "unknown",
    "snapshots",
    "refusals",
    "diskFaults",
    "leaseReads",
    "earlyCommits",
    "jointChanges",
    "losses",
    "allowed",
    "denied",
    "ended",
  ];
  for (const name of counted) {
    expect(total(results, name), name).toBeGreaterThan(0);
  }
  // Progress isn't required of these runs, so they must be rare.
  expect(total(results, "orphaned")).toBeLessThan(FRESH_SEEDS / 30);
});
