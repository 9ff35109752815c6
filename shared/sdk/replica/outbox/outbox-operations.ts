/**
 * Converts an app's operations and conditions to the plain data that an outbox stores: keys within
 * the outbox's namespace, and encoded values. A view can't be stored, so what carries one is
 * translated to the outbox's view, or rejected.
 */
import { equalBytes, startsWith, textOf, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { checkOptions, invalid, refuse } from "../../../api/arguments.ts";
import { KeySpace, OPEN_END } from "../../client/data/keys.ts";
import type { Key, Selector } from "../../client/data/keys.ts";
import { put, viewOf } from "../../client/data/operations.ts";
import type {
  BoundPut,
  BoundRemove,
  Condition,
  PutOperation,
  RemoveOperation,
  View,
} from "../../client/data/operations.ts";
import { encodeValue } from "../../client/data/values.ts";
import type { Codec } from "../../client/data/values.ts";

/** A put or a delete of the outbox's view, or of a view within its namespace. */
export type OutboxOperation<Value> =
  | PutOperation<Value>
  | RemoveOperation
  | BoundPut<unknown>
  | BoundRemove<unknown>;

export function keptOperation<Value>(
  outbox: View<Value>,
  operation: OutboxOperation<Value>,
): PutOperation<Bytes> | RemoveOperation {
  const { kind } = Object(operation) as typeof operation;
  if (kind !== "put" && kind !== "remove") {
    refuse("an operation of an outbox", "put() or remove()", operation);
  }
  const view = viewOf(outbox, operation);
  if (operation.kind === "remove") {
    const selector = translated(operation.selector, view, outbox, true);
    return { kind: "remove", selector, previous: operation.previous };
  }
  checkOptions(operation.options, ["ttl", "keepLease", "adds"]);
  const { ttl, keepLease, adds } = operation.options;
  const key = translated(operation.key, view, outbox) as Key;
  const value = encodeValue(view.codec, operation.value);
  // The app sees a waiting write through the outbox's codec, and may queue it again from there.
  if (view.codec !== outbox.codec && !preserves(outbox.codec, value)) {
    throw invalid(
      "the outbox's codec would change a value of another view: open the outbox with one that fits all its values, such as json()",
    );
  }
  return put(key, value, { ttl, keepLease, adds });
}

export function keptCondition(outbox: View<unknown>, condition: Condition): Condition {
  if (condition?.view === undefined) return condition;
  const { view: _, ...plain } = condition;
  return { ...plain, key: translated(plain.key, viewOf(outbox, condition), outbox) };
}

function preserves(codec: Codec<unknown>, value: Bytes): boolean {
  try {
    return equalBytes(codec.encode(codec.decode(value)), value);
  } catch {
    return false;
  }
}

/** Returns the selector that names the same keys in the outbox's view. */
function translated(
  selector: Selector,
  { space }: View<unknown>,
  outbox: View<unknown>,
  deletes = false,
): Selector {
  if (!startsWith(space.prefix, outbox.space.prefix)) {
    throw invalid(
      "an operation's view is outside the outbox's namespace: open the outbox on a view that contains it",
    );
  }
  const rest = outbox.space.decode(space.prefix);
  if (rest.length === 0) return selector;
  const { key, rangeEnd } = new KeySpace(rest).range(selector, deletes);
  if (rangeEnd.length === 0) return readable(key);
  const from = readable(key);
  return equalBytes(rangeEnd, OPEN_END) ? { from } : { from, to: readable(rangeEnd) };
}

/** Apps compare the keys of waiting writes with strings, so a key that is text becomes one. */
function readable(key: Bytes): Key {
  const text = textOf(key);
  return equalBytes(utf8(text), key) ? text : key;
}
