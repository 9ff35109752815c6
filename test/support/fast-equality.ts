/**
 * A setup file that lets `toEqual` and its relatives recognize equal byte arrays with one comparison. Vitest alone
 * compares them element by element, at about five seconds per megabyte.
 */
import { expect } from "vitest";

/** Only confirms equality. Every other pair, also of different classes, is left to vitest's own rules. */
function sameBytes(a: unknown, b: unknown): true | undefined {
  const isSame =
    a instanceof Uint8Array &&
    b instanceof Uint8Array &&
    a.constructor === b.constructor &&
    Buffer.compare(a, b) === 0;
  return isSame ? true : undefined;
}

expect.addEqualityTesters([sameBytes]);
