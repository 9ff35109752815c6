/** Byte order, prefixes, binary strings and the encoding of numbers. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  compareBytes,
  fromBinaryString,
  hexOf,
  prefixEnd,
  readUint64,
  startsWith,
  toBinaryString,
  utf8,
  writeUint64,
} from "../../../shared/base/bytes.ts";

/** Few distinct bytes make prefixes frequent. */
const bytes = fc
  .array(fc.constantFrom(0, 0x80, 0xff), { maxLength: 3 })
  .map((each) => Uint8Array.from(each));

test("binary strings convert back, and sort and match prefixes as their bytes do", async () => {
  await fc.assert(
    fc.property(bytes, bytes, (a, b) => {
      const [textA, textB] = [toBinaryString(a), toBinaryString(b)];
      expect(fromBinaryString(textA)).toEqual(a);
      expect(textA < textB).toBe(compareBytes(a, b) < 0);
      expect(startsWith(a, b)).toBe(textA.startsWith(textB));
    }),
  );
});

test.for([1024, 1025, 500_000])("a binary string holds %i bytes", (length) => {
  const long = Uint8Array.from({ length }, (_, position) => position);
  expect(toBinaryString(long)).toBe(Buffer.from(long).toString("latin1"));
});

describe("bytes", () => {
  test("order is unsigned and a proper prefix comes first", () => {
    const sorted = [[], [0], [0, 255], [1], [127], [128], [255], [255, 0]].map((b) =>
      Uint8Array.from(b),
    );
    for (const [i, a] of sorted.entries()) {
      for (const [j, b] of sorted.entries()) expect(compareBytes(a, b)).toBe(Math.sign(i - j));
    }
  });

  test("prefixEnd raises the last byte below 0xff and is undefined for 0xff only", () => {
    expect(hexOf(prefixEnd(utf8("a")) ?? utf8(""))).toBe("62");
    expect(hexOf(prefixEnd(Uint8Array.of(1, 255, 255)) ?? utf8(""))).toBe("02");
    expect(prefixEnd(Uint8Array.of(255))).toBeUndefined();
    expect(prefixEnd(utf8(""))).toBeUndefined();
  });

  test("eight-byte numbers keep order and value up to the safe limit", () => {
    const buffer = new Uint8Array(9);
    for (const value of [0, 1, 255, 2 ** 32 - 1, 2 ** 32, Number.MAX_SAFE_INTEGER]) {
      writeUint64(buffer, 1, value);
      expect(readUint64(buffer, 1)).toBe(value);
    }
    expect(() => writeUint64(buffer, 0, 2 ** 53)).toThrow("not a safe integer");
    buffer.fill(255);
    expect(() => readUint64(buffer, 0)).toThrow("not a safe integer");
  });
});
