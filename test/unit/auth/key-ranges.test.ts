/** Compares merged ranges with a brute-force check over a small key space. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { KeyRanges, keyAlone } from "../../../shared/auth/key-ranges.ts";
import type { KeyRange } from "../../../shared/base/key-value.ts";
import { EMPTY, compareBytes, utf8 } from "../../../shared/base/bytes.ts";

const NO_END = Uint8Array.of(0);
const range = (key: string, end: string | Uint8Array = EMPTY): KeyRange => ({
  key: utf8(key),
  rangeEnd: typeof end === "string" ? utf8(end) : end,
});

test("ranges that touch are one; a byte outside is outside", () => {
  const ranges = new KeyRanges([range("a", "c"), range("c", "e"), range("k"), range("x", NO_END)]);
  expect(ranges.covers(range("a", "e"))).toBe(true);
  expect(ranges.covers(range("a", "e\0"))).toBe(false);
  expect(ranges.covers(range("`\u007f", "e"))).toBe(false);
  expect(ranges.covers(keyAlone(utf8("k")))).toBe(true);
  expect(ranges.covers(range("k", "k\0"))).toBe(true);
  expect(ranges.covers(keyAlone(utf8("k\0")))).toBe(false);
  expect(ranges.covers(range("a", NO_END))).toBe(false);
  expect(ranges.covers(range("y", NO_END))).toBe(true);
  expect(new KeyRanges([]).covers(keyAlone(utf8("a")))).toBe(false);
});

/** Every key of up to two bytes, made of the lowest byte, the highest, and some in between. */
const BYTES = [0, 1, 7, 255];
const WORLD = [
  ...BYTES.map((byte) => Uint8Array.of(byte)),
  ...BYTES.flatMap((first) => BYTES.map((second) => Uint8Array.of(first, second))),
];

function keysIn({ key, rangeEnd }: KeyRange): Uint8Array[] {
  const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
  if (!isOpen && compareBytes(key, rangeEnd) >= 0) return [key];
  return WORLD.filter(
    (each) => compareBytes(each, key) >= 0 && (isOpen || compareBytes(each, rangeEnd) < 0),
  );
}

test("a covered range has only covered keys (random ranges)", async () => {
  const anyKey = fc.constantFrom(...WORLD);
  const anyRange = fc.record({ key: anyKey, rangeEnd: fc.oneof(anyKey, fc.constant(EMPTY)) });
  await fc.assert(
    fc.property(fc.array(anyRange, { maxLength: 6 }), anyRange, (granted, asked) => {
      const ranges = new KeyRanges(granted);
      const isGranted = (key: Uint8Array): boolean =>
        granted.some((each) => keysIn(each).some((other) => compareBytes(key, other) === 0));
      const covers = ranges.covers(asked);
      // For a single key the result is exact. A range may also contain keys outside this key space.
      if (covers) expect(keysIn(asked).every(isGranted)).toBe(true);
      for (const key of WORLD) expect(ranges.covers(keyAlone(key))).toBe(isGranted(key));
    }),
  );
});
