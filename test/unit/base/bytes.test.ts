/** Prefix matching and binary strings agree with the order of bytes. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  compareBytes,
  fromBinaryString,
  startsWith,
  toBinaryString,
} from "../../../shared/base/bytes.ts";

/** Few distinct bytes make prefixes frequent. */
const bytes = fc
  .array(fc.constantFrom(0, 0x80, 0xff), { maxLength: 3 })
  .map((each) => Uint8Array.from(each));

test("binary strings convert back, and sort and match prefixes as their bytes do", () => {
  fc.assert(
    fc.property(bytes, bytes, (a, b) => {
      const [textA, textB] = [toBinaryString(a), toBinaryString(b)];
      expect(fromBinaryString(textA)).toEqual(a);
      expect(textA < textB).toBe(compareBytes(a, b) < 0);
      expect(startsWith(a, b)).toBe(textA.startsWith(textB));
    }),
  );
});
