/** The ranges that a listing reads hold exactly the stores that a token may use. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  matchesStore,
  nameRanges,
  parseStorePatterns,
} from "../../../../worker/auth/store-patterns.ts";

const name = fc.stringMatching(/^[az][az_-]{0,2}$/);
const pattern = fc.oneof(
  name,
  name.map((each) => `${each}*`),
  fc.constantFrom("", "*"),
);
const orEmpty = fc.oneof(name, fc.constant(""));

test("a listing finds each permitted name once, in order", async () => {
  const inputs = [
    fc.uniqueArray(name, { minLength: 10 }),
    fc.array(pattern),
    orEmpty,
    orEmpty,
  ] as const;
  await fc.assert(
    fc.property(...inputs, (unsorted, patterns, prefix, after) => {
      const names = unsorted.toSorted();
      const listed = nameRanges(patterns, { prefix, after }).flatMap(({ from, to }) =>
        names.filter((each) => each >= from && each < to),
      );
      const isWanted = (each: string) => each.startsWith(prefix) && each > after;
      expect(listed).toEqual(
        names.filter((each) => isWanted(each) && matchesStore(patterns, each)),
      );
    }),
  );
});

test("only the empty pattern names the default store, and * may only end a pattern", () => {
  expect([matchesStore(["*"], undefined), matchesStore([""], undefined)]).toEqual([false, true]);
  for (const invalid of ["a*b", "**", "a/b", 7, [["a"]], null]) {
    expect(parseStorePatterns(invalid)).toBeUndefined();
  }
});
