/**
 * The simulator's share of `npm test`: a few fixed seeds. `simulation.test.ts` runs many new ones.
 *
 * @module-tag quick
 */
import { expect, test } from "vitest";
import { expectClean, total } from "./runner/expect-clean.ts";

const RUNS = [1, 2, 3, 4, 5, 6].map((seed) => ({ seed }));

test("histories are linearizable under faults, and the healed cluster makes progress", async () => {
  expect(total(await expectClean(RUNS), "acknowledged")).toBeGreaterThan(0);
});
