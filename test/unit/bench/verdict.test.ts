/** Which differences `npm run bench -- --against` marks. */
import { expect, test } from "vitest";
import { verdictOf } from "../../bench/against/verdict.ts";

test.each([
  ["a steady loss of a tenth", [0.9, 0.88, 0.92, 0.9], "slower"],
  [
    "a collapse that spares the first turn",
    [1, 0.05, 0.04, 0.05, 0.04, 0.05, 0.04, 0.05],
    "slower",
  ],
  ["a loss in a few scattered turns", [0.7, 0.9, 0.75, 0.85], "none"],
  ["one stalled turn", [1, 1.02, 0.3, 0.98, 1, 1], "none"],
  ["what two equal processes differ by", [0.97, 0.97, 0.97, 0.97], "none"],
  ["a steady gain", [1.3, 1.2, 1.25, 1.3], "faster"],
])("%s, %j, is marked as %s", (_, ratios, change) => {
  expect(verdictOf(ratios).change).toBe(change);
});

test("a turn without a step gives no verdict", () => {
  expect(() => verdictOf([1, 0, 1, 1])).toThrow("completed a step");
});
