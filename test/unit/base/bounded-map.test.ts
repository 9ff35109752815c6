/** Maps and sets with a bounded number of entries. */
import { expect, test } from "vitest";
import { evictOldest, setNewest } from "../../../shared/base/bounded-map.ts";

test("setting a key of a full map again evicts nothing, and saves that key from the next eviction", () => {
  const map = new Map(Object.entries({ a: 1, b: 2, c: 3 }));
  setNewest(map, "b", 4, 3);
  setNewest(map, "b", 5, 3);
  expect([...map].flat()).toEqual(["a", 1, "c", 3, "b", 5]);
  setNewest(map, "a", 6, 3);
  setNewest(map, "d", 7, 3);
  expect([...map].flat()).toEqual(["b", 5, "a", 6, "d", 7]);
});

test.each([
  { sizeMax: 4, kept: [0, 1, 2] },
  { sizeMax: 3, kept: [0, 1, 2] },
  { sizeMax: 1, kept: [2] },
  { sizeMax: 0, kept: [] },
])("a bound of $sizeMax keeps $kept of three entries", ({ sizeMax, kept }) => {
  const set = new Set([0, 1, 2]);
  evictOldest(set, sizeMax);
  expect([...set]).toEqual(kept);
});
