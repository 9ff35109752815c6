/** Adds counters: values that are 64-bit integers in decimal text. */
import { textOf, utf8 } from "./bytes.ts";
import type { Bytes } from "./bytes.ts";

/** The longest is "-9223372036854775808". */
const DIGITS = /^-?[0-9]{1,19}$/;

/** Returns undefined if the text isn't a 64-bit integer. */
export function wholeNumberOf(value: Bytes): bigint | undefined {
  if (value.length > 20) return undefined;
  const text = textOf(value);
  if (!DIGITS.test(text)) return undefined;
  const number = BigInt(text);
  return fits(number) ? number : undefined;
}

/** Adds `by` to `current`; a missing value counts as 0. */
export function sumOf(current: Bytes | undefined, by: Bytes): Bytes | "notANumber" | "sumTooLarge" {
  const left = current === undefined ? 0n : wholeNumberOf(current);
  const right = wholeNumberOf(by);
  if (left === undefined || right === undefined) return "notANumber";
  const sum = left + right;
  return fits(sum) ? utf8(`${sum}`) : "sumTooLarge";
}

function fits(number: bigint): boolean {
  return BigInt.asIntN(64, number) === number;
}
