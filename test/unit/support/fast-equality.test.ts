/** The shortcut for byte arrays, which every suite loads, hides no difference. */
import { expect, test } from "vitest";

test("byte arrays are equal only with the same bytes", () => {
  const bytes = Uint8Array.of(1, 2, 3, 1, 2);
  expect({ value: bytes.subarray(0, 2) }).toEqual({ value: bytes.subarray(3) });
  expect(bytes.subarray(0, 2)).not.toEqual(bytes.subarray(1, 3));
  expect(bytes.subarray(0, 2)).not.toEqual(bytes.subarray(0, 3));
  expect({ value: bytes }).not.toMatchObject({ value: bytes.toReversed() });
});

test("a Buffer differs from a Uint8Array with the same bytes", () => {
  expect(Buffer.of(1)).not.toStrictEqual(Uint8Array.of(1));
});
