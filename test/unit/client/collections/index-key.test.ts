/** Encoded index keys sort as their values do. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compareBytes, utf8 } from "../../../../shared/base/bytes.ts";
import {
  ID_MARK,
  encodeKey,
  idAfterKey,
} from "../../../../shared/sdk/client/collections/index-key.ts";
import type { IndexKey } from "../../../../shared/sdk/client/collections/index-key.ts";

const stored = (key: IndexKey, id = "id"): string => encodeKey(key, "a key") + ID_MARK + id;
const order = (a: IndexKey, b: IndexKey): number => compareBytes(utf8(stored(a)), utf8(stored(b)));
const natural = (a: number | bigint, b: number | bigint): number => (a < b ? -1 : Number(a > b));
const text = fc.string({ unit: fc.constantFrom(...Array.from('\0 !"#/a~é\uffff😀')) });

test("numbers, bigints and dates sort by value", async () => {
  const double = fc.double({ noNaN: true });
  const integer = fc.oneof(fc.integer(), fc.bigInt());
  for (const number of [double, integer] as fc.Arbitrary<number | bigint>[]) {
    await fc.assert(
      fc.property(number, number, (a, b) => order(a, b) === natural(a, b)),
      { numRuns: 2000 },
    );
  }
  const date = fc.date({ noInvalidDate: true });
  await fc.assert(
    fc.property(date, date, (a, b) => order(a, b) === natural(+a, +b)),
    { numRuns: 2000 },
  );
});

test("a tuple sorts by its first part, then by its second", async () => {
  const pair = fc.tuple(text, fc.integer());
  const holds = (a: [string, number], b: [string, number]): boolean =>
    order(a, b) === (compareBytes(utf8(a[0]), utf8(b[0])) || natural(a[1], b[1]));
  await fc.assert(fc.property(pair, pair, holds), { numRuns: 2000 });
  expect(order(["a"], ["a", null])).toBe(-1);
});

test("the ID is recovered whatever the key and the ID contain", async () => {
  const key = fc.array(fc.oneof(text, fc.double({ noNaN: true }), fc.boolean(), fc.uint8Array()));
  await fc.assert(fc.property(key, text, (parts, id) => idAfterKey(stored(parts, id)) === id));
});
