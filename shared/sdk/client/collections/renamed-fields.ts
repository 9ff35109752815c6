/**
 * After a rename, the codec hides the old field, but still stores it for older code. That code then sees two
 * fields with equal values, which is no sign of a rename (`sample.ts`). So the record's manifest names the hidden one.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { json, unlessInvalid } from "../data/values.ts";
import type { Declaration } from "./declaration.ts";
import { fieldsIn, isOfFields } from "./identity.ts";
import type { CatalogIndex } from "./layout.ts";
import type { Fields } from "./sample.ts";

/** Returns a record's fields before its codec has changed them. It finds none unless they are JSON. */
export function storedFields(stored: Bytes): Fields {
  return unlessInvalid(() => Object(json().decode(stored)) as Fields, {});
}

/** Returns the stored fields that have the value of an indexed one, and that the codec hides; undefined if none. */
export function hiddenFields<Value>(
  { codec }: Declaration<Value>,
  indexes: readonly CatalogIndex[],
  stored: Bytes,
): string[] | undefined {
  const indexed = indexes
    .filter(({ identity, isManaged }) => !isManaged && isOfFields(identity))
    .flatMap(({ identity }) => fieldsIn(identity));
  if (indexed.length === 0) return undefined;
  const all = storedFields(stored);
  const twins = Object.keys(all).filter((name) =>
    indexed.some((field) => field !== name && all[field] === all[name]),
  );
  if (twins.length === 0) return undefined;
  const record = Object(codec.decode(stored)) as Fields;
  const hidden = twins.filter((name) => record[name] === undefined);
  return hidden.length > 0 ? hidden : undefined;
}
