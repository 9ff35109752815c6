/** Derives the types of a query's bounds from its index's fields or function. It has only types. */
import type { ListOptions } from "../transactions/stm.ts";
import type { IndexPart } from "./index-key.ts";
import type { QueryOptions } from "./query.ts";

/** The options of each index's queries. They are untyped if the definitions are unknown. */
export type QueriesOf<Indexes, Value = unknown> = unknown extends Indexes
  ? Record<string, QueryOptions>
  : { [Name in keyof Indexes]: ListOptions & RangeOf<KeyOf<Indexes[Name], Value>> };

/** Admits options that are declared with the general types, such as a `QueryOptions` that is passed on. */
export type Untyped<Options> = Options &
  (IndexPart extends Options[keyof Options] ? unknown : never);

type KeyOf<Definition, Value> = Definition extends (record: never) => infer Key
  ? Key
  : Definition extends { readonly key: (record: never) => infer Key }
    ? Key
    : Definition extends { readonly keys: (record: never) => readonly (infer Key)[] | undefined }
      ? Key
      : Definition extends { readonly fields: infer Fields }
        ? KeyOfFields<Fields, Value>
        : never;

type KeyOfFields<Fields, Value> = unknown extends Value
  ? unknown
  : { [At in keyof Fields]: FieldOf<Value, Fields[At]> };

/** In a union of records, the field has the types of the members that have it. */
type FieldOf<Value, Name> = Value extends unknown ? Value[Name & keyof Value] : never;

/** All values that are encoded like this part. A date is encoded as a string. */
type Comparable<Part> =
  | (Part extends string | Date ? string | Date : never)
  | (Part extends number | bigint ? number | bigint : never)
  | (Part extends boolean ? boolean : never)
  | (Part extends Uint8Array ? Uint8Array : never)
  | null;

type Parts<Key extends readonly unknown[]> = { readonly [At in keyof Key]: Comparable<Key[At]> };

/** A key's first part, or a tuple of its leading parts. */
type Leading<Key extends readonly unknown[]> = Comparable<Key[0]> | Partial<Parts<Key>>;

/** This is an alias, because an app's declaration file can't spell out an interface that isn't exported. */
type Bounds<Bound> = {
  readonly gt?: Bound | undefined;
  readonly gte?: Bound | undefined;
  readonly lt?: Bound | undefined;
  readonly lte?: Bound | undefined;
  readonly startsWith?: Extract<Bound, string> | undefined;
};

type RangeOf<Key> = unknown extends Key
  ? QueryOptions
  : [Extract<Key, readonly unknown[]>] extends [never]
    ? TupleRange<[Key]>
    : TupleRange<Key extends readonly unknown[] ? Key : [Key]>;

type TupleRange<Key extends readonly unknown[]> = number extends Key["length"]
  ? { readonly equals?: Leading<Key> } & Bounds<Leading<Key>>
  : ({ readonly equals?: Leading<Key> | ListOf<Key> } & Bounds<never>) | BoundedRange<[], Key>;

/** One choice for each number of parts that `equals` can fix. The bounds apply to the rest. */
type BoundedRange<Fixed extends unknown[], Rest> = Rest extends readonly [
  infer Next,
  ...infer Later,
]
  ? (Equals<Fixed> & Bounds<Leading<Rest> | ListOf<Rest>>) | BoundedRange<[...Fixed, Next], Later>
  : never;

type Equals<Fixed extends unknown[]> = Fixed extends []
  ? { readonly equals?: readonly [] }
  : {
      readonly equals:
        | Parts<Fixed>
        | ListOf<Fixed>
        | (Fixed extends [infer Only] ? Comparable<Only> : never);
    };

/** A variable that holds parts is inferred as an array, which unlike a tuple has no property "0". */
type ListOf<Key extends readonly unknown[]> = readonly Comparable<Key[number]>[] & {
  readonly "0"?: never;
};
