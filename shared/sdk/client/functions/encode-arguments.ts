/** The JSON form of the arguments of a call, and of `tx.share`. */
import type { Bytes } from "../../../base/bytes.ts";
import { invalid } from "../../../api/arguments.ts";
import { encodeValue, json } from "../data/values.ts";

/** Drops the last arguments if they are undefined, and refuses any other that JSON would turn into null. */
export function encodeArguments(args: readonly unknown[]): Bytes {
  const count = args.findLastIndex((each) => each !== undefined) + 1;
  const given = args.slice(0, count);
  for (const [position, argument] of given.entries()) {
    if (!becomesNull(argument)) continue;
    const what = typeof argument === "function" ? "a function" : String(argument);
    throw invalid(`argument ${position + 1} is ${what}, which has no JSON form`);
  }
  return encodeValue(json(), given);
}

function becomesNull(value: unknown): boolean {
  if (typeof value === "number") return !Number.isFinite(value);
  return ["undefined", "function", "symbol"].includes(typeof value);
}
