/**
 * Helpers that keep the hooks' results referentially stable when their arguments are written inline.
 * They write their ref only in an effect, so a render that React discards leaves no trace.
 */
import { useEffect, useRef } from "react";
import { kindOf } from "../../api/arguments.ts";
import { Entry } from "../client/data/values.ts";

/** Returns what `derive` makes of its own result in the last committed render. */
export function useDerived<Value>(derive: (committed: Value | undefined) => Value): Value {
  const committed = useRef<Value | undefined>(undefined);
  const value = derive(committed.current);
  useEffect(() => {
    committed.current = value;
  }, [value]);
  return value;
}

/** Returns the previous render's value as long as the new one is equal to it. */
export function useStable<Value>(value: Value): Value {
  return useDerived<Value>((committed) =>
    isEqual(committed, value) ? (committed as Value) : value,
  );
}

/** Deeper values count as different, which also ends the comparison of cyclic ones. */
const DEPTH_MAX = 32;

/** Compares plain data by structure, errors by message, and anything else by identity. */
export function isEqual(one: unknown, other: unknown, depth = 0): boolean {
  if (Object.is(one, other)) return true;
  if (depth > DEPTH_MAX || kindOf(one) !== kindOf(other)) return false;
  const a = partsOf(one);
  const b = partsOf(other);
  if (a === undefined || a.length !== b?.length) return false;
  return a.every((part, position) => isEqual(part, b[position], depth + 1));
}

function partsOf(value: unknown): readonly unknown[] | undefined {
  switch (kindOf(value)) {
    case "Array":
    case "Map":
    case "Set":
    case "Uint8Array":
      return [...(value as Iterable<unknown>)];
    case "Date":
      return [Number(value)];
    case "Error":
      return [(value as Error).message];
    case "Object": {
      // An instance of a class may have private state, and a React element refers to its whole tree.
      const isPlain =
        Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null;
      const fields = value as object;
      // An entry's value is a getter that can throw.
      const isOpaque = "$$typeof" in fields || fields instanceof Entry;
      return isPlain && !isOpaque ? Object.entries(fields).flat() : undefined;
    }
    default:
      return undefined;
  }
}
