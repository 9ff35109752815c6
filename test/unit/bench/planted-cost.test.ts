/**
 * The cost gate's meter and verdict together, in real processes.
 *
 * @module-tag slow
 */
import { join } from "node:path";
import { expect, test } from "vitest";
import { compareCosts } from "../../bench/cost/counts.ts";
import { runCounted } from "../../bench/cost/run-counted.ts";

const SAMPLE = join(import.meta.dirname, "../../bench/cost/count-sample.ts");

test("the same work passes, and a planted loss of 5 % fails", { timeout: 60_000 }, () => {
  const baseline = runCounted(SAMPLE, "100");
  const same = compareCosts(baseline, runCounted(SAMPLE, "100"));
  expect(same).toMatchObject({ failures: [], hasFallen: false });
  expect(compareCosts(baseline, runCounted(SAMPLE, "105")).failures).toEqual([
    expect.stringMatching(/blocks rose .* bytes rose .* in shared\/wire\/cbor\.ts/s),
  ]);
});
