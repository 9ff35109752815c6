/**
 * The simulator's share of `npm test`: a few fixed seeds. `simulation.test.ts` runs many new ones.
 *
 * @module-tag quick
 */
import { expect, test } from "vitest";
import { expectClean, total } from "./runner/expect-clean.ts";

/** The last seed checks a member's log in the turn between Raft's snapshot and the store's. */
const RUNS = [1, 2, 3, 4, 5, 6, 983_427_000].map((seed) => ({ seed }));

test("histories are linearizable under faults, and the healed cluster makes progress", async () => {
  expect(total(await expectClean(RUNS), "acknowledged")).toBeGreaterThan(0);
});
