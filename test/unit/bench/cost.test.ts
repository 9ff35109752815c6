/** The verdict of the cost gate. `planted-cost.test.ts` exercises the counting itself. */
import { expect, test } from "vitest";
import { compareCosts, type Comparison, type Cost } from "../../bench/cost/counts.ts";

const GET: Cost = {
  blocks: 1000,
  bytes: 5000,
  systemCalls: 4,
  files: { "a.ts": 600, "b.ts": 400 },
};

function compare(change: Partial<Cost>): Comparison {
  return compareCosts({ get: GET }, { get: { ...GET, ...change } });
}

test("a change of 2 % either way passes without a remark", () => {
  expect(compare({ blocks: 1020, bytes: 4900 })).toMatchObject({ failures: [], hasFallen: false });
});

test.each([
  [{ blocks: 1021 }, "get: blocks rose from 1000 to 1021"],
  [{ bytes: 5101, blocks: 500 }, "get: bytes rose from 5000 to 5101"],
  [{ systemCalls: 5 }, "get: systemCalls rose from 4 to 5"],
  [{ blocks: 0 }, "get: blocks were not counted"],
])("%j fails", (change, text) => {
  expect(compare(change).failures).toEqual([expect.stringContaining(text)]);
});

test("a failure names the files that rose, the largest rise first", () => {
  const { failures } = compare({ blocks: 1050, files: { "a.ts": 610, "b.ts": 390, "new.ts": 50 } });
  expect(failures).toEqual([
    "get: blocks rose from 1000 to 1050\n  +50 blocks in new.ts\n  +10 blocks in a.ts",
  ]);
});

test("a fall is reported apart from the rises", () => {
  expect(compare({ bytes: 4899 })).toMatchObject({ failures: [], hasFallen: true });
});

test("a use that only one side has fails", () => {
  const { failures } = compareCosts({ get: GET }, { put: GET });
  expect(failures).toEqual(["put has no baseline", "get was not counted"]);
});
