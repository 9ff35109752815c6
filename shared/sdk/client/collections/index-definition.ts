/** The forms in which an app declares an index, and their validation. */
import { checkOptions, invalid, kindOf, refuse } from "../../../api/arguments.ts";
import { declaredIdentity } from "./identity.ts";
import type { Identity } from "./identity.ts";
import type { IndexKey, IndexPart } from "./index-key.ts";
import { checkIndexName, storedName } from "./layout.ts";

/** The empty tuple adds no value. It makes the compiler infer a tuple for `[owner, due]`. */
type InferredKey = IndexKey | readonly [];

/** The names of a record's fields that an index can sort. Any name will do for a record of unknown type. */
type SortableField<Value> = unknown extends Value
  ? string
  : Value extends unknown
    ? keyof {
        [Name in keyof Value as Value[Name] extends IndexPart | undefined ? Name : never]: true;
      }
    : never;

/**
 * An index, in one of two forms:
 *
 * - `{ fields }` sorts by these fields of a record. An index of one field leaves out the records that lack
 *   it. Among several fields, a missing one counts as null.
 * - `{ key, version }` sorts by the result of a pure function, which is undefined for a record that the index
 *   leaves out. With `keys` in place of `key`, a record has any number of keys, such as its tags. Raise
 *   `version` whenever the keys change. Without it, the store has to guess whether they have.
 *
 * A `unique` index allows each key to one record, except for keys that contain null. An entry holds a copy of
 * its record, unless the index is `idsOnly`: then writes cost less, and a query reads the records in a second step.
 */
export type IndexDefinition<Value> =
  | ((record: Value) => InferredKey | undefined)
  | {
      readonly fields: readonly [
        SortableField<Value> & string,
        ...(SortableField<Value> & string)[],
      ];
      readonly unique?: boolean | undefined;
      readonly idsOnly?: boolean | undefined;
    }
  | {
      readonly key: (record: Value) => InferredKey | undefined;
      readonly version?: number | undefined;
      readonly unique?: boolean | undefined;
      readonly idsOnly?: boolean | undefined;
    }
  | {
      readonly keys: (record: Value) => readonly InferredKey[] | undefined;
      readonly version?: number | undefined;
      readonly unique?: boolean | undefined;
      readonly idsOnly?: boolean | undefined;
    };

export interface DeclaredIndex<Value> {
  /** As `storedName` returns it. */
  readonly name: string;
  readonly unique: boolean;
  /**
   * It is undefined for a function without a version.
   * @internal
   */
  readonly declaredIdentity: Identity | undefined;
  /** The code of the app's function; empty for an index of fields. */
  readonly source: string;
  readonly keysOf: (record: Value) => readonly IndexKey[] | undefined;
}

interface GivenIndex<Value> {
  readonly fields?: unknown;
  readonly key?: (record: Value) => IndexKey | undefined;
  readonly keys?: DeclaredIndex<Value>["keysOf"];
  readonly version?: unknown;
  readonly unique?: unknown;
  readonly idsOnly?: unknown;
}

type Keying<Value> = Omit<DeclaredIndex<Value>, "name" | "unique">;

export function declaredIndex<Value>(
  name: string,
  given: IndexDefinition<Value>,
): DeclaredIndex<Value> {
  checkIndexName(name);
  const index: GivenIndex<Value> =
    kindOf(given) === "Object" ? (given as object) : { key: given as never };
  checkOptions(index, ["fields", "key", "keys", "version", "unique", "idsOnly"], []);
  const { fields, key, keys } = index;
  const forms = [fields, key, keys].filter(Boolean);
  if (forms.length !== 1 || (fields === undefined && typeof (key ?? keys) !== "function")) {
    refuse(`the index ${name}`, "a function, { key } or { keys }, or else { fields }", given);
  }
  return {
    name: storedName(name, { idsOnly: Boolean(index.idsOnly) }),
    unique: Boolean(index.unique),
    ...(fields === undefined ? byFunction(name, index) : byFields(name, index)),
  };
}

function byFunction<Value>(name: string, { key, keys, version }: GivenIndex<Value>): Keying<Value> {
  if (version !== undefined && !Number.isSafeInteger(version)) {
    refuse(`the version of the index ${name}`, "an integer", version);
  }
  const oneKey = (record: Value): IndexKey[] | undefined => {
    const found = key?.(record);
    return found === undefined ? undefined : [found];
  };
  const identity = version === undefined ? undefined : declaredIdentity("version", version);
  return { declaredIdentity: identity, source: String(key ?? keys), keysOf: keys ?? oneKey };
}

function byFields<Value>(name: string, { fields, version }: GivenIndex<Value>): Keying<Value> {
  const names: unknown[] = Array.isArray(fields) ? Array.from(fields) : [];
  if (names.length === 0 || !names.every((field) => typeof field === "string")) {
    return refuse(`the fields of the index ${name}`, 'names, such as ["owner", "due"]', fields);
  }
  if (version !== undefined) {
    throw invalid(`the index ${name} is identified by its fields: remove its version`);
  }
  if (names.some((field) => field.includes("."))) {
    throw invalid(`the index ${name} names a nested field: declare it as { key, version }`);
  }
  const keysOf = (record: Value): IndexKey[] => {
    const values = Object(record) as Readonly<Record<string, IndexPart | undefined>>;
    const parts = names.map((field) => values[field]);
    const isLeftOut = parts.length === 1 && parts[0] === undefined;
    return isLeftOut ? [] : [parts];
  };
  return { declaredIdentity: declaredIdentity("fields", names), source: "", keysOf };
}
