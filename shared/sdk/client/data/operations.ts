/**
 * The building blocks of a transaction: `key`, `put`, `get`, `remove` and `nested`. They are plain
 * values, and get the namespace and codec of the store that commits them. A bound operation, as
 * `Store.op` and `JobQueue.job` build it, has a `view` of its own, which applies instead.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../base/key-value.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import type { Compare, CompareResult, Op, RangeOp, TxnOp } from "../../../wire/command.ts";
import { COMPARE_TARGETS, SORT_TARGETS } from "../../../wire/link-values.ts";
import type { OpResult } from "../../../wire/link.ts";
import { bytesFrom, checkOptions, invalid, nameFrom, refuse } from "../../../api/arguments.ts";
import type { Key, KeySpace, Selector } from "./keys.ts";
import { Entry, encodeValue } from "./values.ts";
import type { Codec } from "./values.ts";
import { sortOf } from "./order.ts";
import type { OrderOptions } from "./order.ts";

/** Options of a put. */
export interface PutOptions {
  /** Attaches the key to a lease, so that it is deleted when the lease expires. */
  readonly lease?: bigint | { readonly id: bigint } | undefined;
  /** Keeps the key's current lease or TTL. The put fails if the key does not exist. */
  readonly keepLease?: boolean | undefined;
  /**
   * TTL in whole seconds. The key expires at most one second late. It cannot be combined with a
   * lease. A later put without `ttl` removes the expiry.
   */
  readonly ttl?: number | undefined;
  /**
   * Adds the value, an integer as a string, to the key's value. A missing key counts as 0. An
   * existing key keeps its TTL or lease.
   *
   * @deprecated Use `increment` of the store, of `store.op`, of a transaction or of an outbox.
   */
  readonly adds?: boolean | undefined;
  /** Returns the entry that was replaced. */
  readonly previous?: boolean | undefined;
}

/** When a written key expires: with a lease, or after a TTL. */
export type ExpiryOptions = Pick<PutOptions, "lease" | "ttl">;

/** Options of a delete. */
export interface RemoveOptions {
  /** Returns the entries that were deleted. */
  readonly previous?: boolean | undefined;
}

/** Options that shape the result of a read. */
export interface RangeOptions extends OrderOptions {
  /** Reads at this past revision. Fails as `compacted` if that is no longer kept. */
  readonly revision?: number | undefined;
  /** The maximum number of entries to return. */
  readonly limit?: number | undefined;
  /** Returns entries without their values. */
  readonly keysOnly?: boolean | undefined;
  /** Returns only `count`, and no entries. */
  readonly countOnly?: boolean | undefined;
  /**
   * Returns only entries whose `createRevision` is within these bounds. `count` ignores this
   * filter.
   */
  readonly created?: RevisionBounds | undefined;
  /** The same filter for `modRevision`. */
  readonly modified?: RevisionBounds | undefined;
}

/** A range of revisions. */
export interface RevisionBounds {
  /** The lowest revision, inclusive. */
  readonly from?: number | undefined;
  /** The highest revision, inclusive. */
  readonly to?: number | undefined;
}

/** The operator of a condition. */
export type CompareSign = "=" | "!=" | ">" | "<";

/**
 * A condition on a key, or on every key of a range. A missing key compares as zero, except that a
 * comparison of its value is always false.
 */
export interface Condition {
  readonly key: Selector;
  readonly target: Compare["target"];
  readonly sign: CompareSign;
  readonly operand: number | bigint | string | Bytes;
  /** The view that built the condition, if one did. */
  readonly view?: View<unknown> | undefined;
}

/** A put inside a transaction, as `put` returns it. */
export interface PutOperation<Value> {
  readonly kind: "put";
  readonly key: Key;
  readonly value: Value;
  readonly options: PutOptions;
  readonly view?: View<Value> | undefined;
}
/** A read inside a transaction, as `get` returns it. */
export interface GetOperation {
  readonly kind: "get";
  readonly selector: Selector;
  readonly options: RangeOptions;
  /**
   * As in `ReadOptions`, and only for a transaction that doesn't write.
   * @deprecated Only the SDK uses this. @hidden
   */
  readonly skipsCount?: boolean | undefined;
  readonly view?: undefined;
}
/** A delete inside a transaction, as `remove` returns it. */
export interface RemoveOperation {
  readonly kind: "remove";
  readonly selector: Selector;
  readonly previous: boolean;
  readonly view?: undefined;
}
/** A nested transaction, as `nested` returns it. */
export interface TxnOperation<Value> {
  readonly kind: "txn";
  readonly txn: Transaction<Value>;
  readonly view?: undefined;
}

/** An operation on the keys and values of the view that commits it. */
export type Operation<Value> =
  | PutOperation<Value>
  | GetOperation
  | RemoveOperation
  | TxnOperation<Value>;

/** A put that carries its view. */
export interface BoundPut<Value> extends PutOperation<Value> {
  readonly view: View<Value>;
}
/** A read that carries its view. */
export interface BoundGet<Value> extends Omit<GetOperation, "view"> {
  readonly view: View<Value>;
}
/** A delete that carries its view. */
export interface BoundRemove<Value> extends Omit<RemoveOperation, "view"> {
  readonly view: View<Value>;
}
/** A nested transaction that carries its view. The values of its results can be of any view. */
export interface BoundTxn {
  readonly kind: "txn";
  /** A `Transaction`. If its type said so, a `nested` beside it would infer unknown values. */
  readonly txn: object;
  readonly view: View<unknown>;
}

/** An operation that any view of its store can commit. */
export type BoundOperation =
  | BoundPut<unknown>
  | BoundGet<unknown>
  | BoundRemove<unknown>
  | BoundTxn;

/** Any operation that a transaction of a view with this type of values can contain. */
export type AnyOperation<Value> = Operation<Value> | BoundOperation;

/** A transaction whose operations may be of several views. */
export type AnyTransaction<Value> = Transaction<
  Value,
  readonly AnyOperation<Value>[],
  readonly AnyOperation<Value>[]
>;

/** An atomic if/else. All of its writes get the same revision. */
export interface Transaction<
  Value,
  Do extends readonly AnyOperation<Value>[] = readonly Operation<Value>[],
  Else extends readonly AnyOperation<Value>[] = readonly Operation<Value>[],
> {
  /** Conditions that must all hold. */
  readonly if?: readonly Condition[] | undefined;
  /** Operations that run if they do. */
  readonly do?: Do | undefined;
  /** Operations that run otherwise. */
  readonly else?: Else | undefined;
}

/** The result of a `put` operation. */
export interface PutResult<Value> {
  readonly kind: "put";
  /** The replaced entry, if the option `previous` was set and the key existed. */
  readonly previous: Entry<Value> | undefined;
}
/** The result of a `get` operation. */
export interface GetResult<Value> {
  readonly kind: "get";
  /** The first of `entries`, for reads of a single key. */
  readonly entry: Entry<Value> | undefined;
  readonly entries: readonly Entry<Value>[];
  /** The number of keys in the range, regardless of `limit`. */
  readonly count: number;
  /** Whether `limit` cut the result short. */
  readonly more: boolean;
}
/** The result of a `remove` operation. */
export interface RemoveResult<Value> {
  readonly kind: "remove";
  /** The number of deleted keys. */
  readonly removed: number;
  /** The deleted entries, if the option `previous` was set. */
  readonly previous: readonly Entry<Value>[];
}
/** The result of a `nested` transaction. */
export interface NestedResult<Value> {
  readonly kind: "txn";
  readonly succeeded: boolean;
  readonly results: readonly OperationResult<Value>[];
}

/** The result of any operation; `kind` tells which. */
export type OperationResult<Value> =
  | PutResult<Value>
  | GetResult<Value>
  | RemoveResult<Value>
  | NestedResult<Value>;

/** The result type of an operation type. A bound operation's result has its own view's values. */
export type ResultOf<Op, Value> = Op extends { readonly kind: infer Kind }
  ? Extract<
      OperationResult<Op extends { readonly view: View<infer Own> } ? Own : Value>,
      { readonly kind: Kind }
    >
  : never;

/** The result types of a tuple of operations. */
export type ResultsOf<Ops extends readonly unknown[], Value> = {
  readonly [Place in keyof Ops]: ResultOf<Ops[Place], Value>;
};

/**
 * Builds a condition. `target` is version, create, mod, value or lease.
 *
 * @deprecated Use `key`, as in `key("k").modRevision.equals(5)`.
 */
export function compare(
  key: Selector,
  target: Compare["target"],
  sign: CompareSign,
  operand: Condition["operand"],
): Condition {
  return { key, target, sign, operand };
}

/** The left side of a comparison. Each method completes it to a condition. */
export interface Comparand<Operand extends Condition["operand"]> {
  /** Holds if the field equals `operand`. */
  equals(operand: Operand): Condition;
  /** Holds if the field differs from `operand`. */
  notEquals(operand: Operand): Condition;
  /** Holds if the field is greater than `operand`. Values compare bytewise. */
  greaterThan(operand: Operand): Condition;
  /** Holds if the field is less than `operand`. Values compare bytewise. */
  lessThan(operand: Operand): Condition;
}

/** The conditions that `key` offers. */
export interface KeyConditions {
  /** The number of puts since the key was created; 0 if it does not exist. */
  readonly version: Comparand<number>;
  /** The revision that created the key; 0 if it does not exist. */
  readonly createRevision: Comparand<number>;
  /** The revision that last changed the key; 0 if it does not exist. */
  readonly modRevision: Comparand<number>;
  /** The stored value, without the store's codec. */
  readonly value: Comparand<string | Bytes>;
  /** The ID of the key's lease; 0n if it has none. */
  readonly lease: Comparand<bigint>;
  /** Holds if the key exists. */
  exists(): Condition;
  /** Holds if the key does not exist. */
  isMissing(): Condition;
}

/**
 * Builds a condition on a key. With a range, every key in it must meet the condition.
 *
 * @example
 * ```ts
 * await store.txn({ if: [key("a").isMissing(), key("b").version.equals(2)], do: [put("a", "1")] });
 * ```
 */
export function key(selector: Selector): KeyConditions {
  return conditionsOn(selector, {});
}

/** Returns the conditions on a selector, each with the fields of `bound`. */
export function conditionsOn(selector: Selector, bound: Pick<Condition, "view">): KeyConditions {
  const side = <Operand extends Condition["operand"]>(
    target: Compare["target"],
  ): Comparand<Operand> => {
    const when = (sign: CompareSign) => (operand: Operand) => ({
      ...compare(selector, target, sign, operand),
      ...bound,
    });
    return {
      equals: when("="),
      notEquals: when("!="),
      greaterThan: when(">"),
      lessThan: when("<"),
    };
  };
  return {
    version: side("version"),
    createRevision: side("create"),
    modRevision: side("mod"),
    value: side("value"),
    lease: side("lease"),
    exists: () => side("create").greaterThan(0),
    isMissing: () => side("create").equals(0),
  };
}

/**
 * Builds a put for a transaction. To write right away, use `Store.put`.
 *
 * @example
 * ```ts
 * await store.txn({ do: [put("a", "1"), put("b", "2", { ttl: 60 })] });
 * ```
 */
export function put<Value>(key: Key, value: Value, options: PutOptions = {}): PutOperation<Value> {
  return { kind: "put", key, value, options };
}

/**
 * Builds a read for a transaction.
 *
 * @example
 * ```ts
 * const { results } = await store.txn({ do: [get("a"), get({ prefix: "b/" })] });
 * ```
 */
export function get(selector: Selector, options: RangeOptions = {}): GetOperation {
  return { kind: "get", selector, options };
}

/**
 * Builds a delete for a transaction.
 *
 * @example
 * ```ts
 * await store.txn({ do: [remove("drafts/1"), put("posts/1", "text")] });
 * ```
 */
export function remove(selector: Selector, options: RemoveOptions = {}): RemoveOperation {
  checkOptions(options, ["previous"]);
  return { kind: "remove", selector, previous: options.previous ?? false };
}

/**
 * Nests a transaction in another. Both commit at the same revision.
 *
 * @example
 * ```ts
 * await store.txn({ do: [nested({ if: [key("a").isMissing()], do: [put("a", "1")] })] });
 * ```
 */
export function nested<Value>(txn: Transaction<Value>): TxnOperation<Value> {
  return { kind: "txn", txn };
}

const SIGNS: Readonly<Record<CompareSign, CompareResult>> = {
  "=": "equal",
  "!=": "notEqual",
  ">": "greater",
  "<": "less",
};

/** The namespace and codec that a store applies to keys and values. */
export interface View<Value> {
  readonly space: KeySpace;
  readonly codec: Codec<Value>;
  /** The named store that the view belongs to; undefined for the default store. */
  readonly storeName?: string | undefined;
}

/**
 * Returns the view that applies to an operation or a condition which `committer` commits. Another
 * named store's is rejected: it would be applied to this store's keys, where nobody expects it.
 */
export function viewOf(
  committer: View<unknown>,
  part: { readonly view?: View<unknown> | undefined } | undefined,
): View<unknown> {
  const view = part?.view ?? committer;
  if (view.storeName === committer.storeName) return view;
  const [theirs, ours] = [view, committer].map(({ storeName }) =>
    storeName === undefined ? "the default store" : `the store ${JSON.stringify(storeName)}`,
  );
  throw invalid(`a transaction cannot span stores: a view of ${theirs} is used in ${ours}`);
}

export const PUT_OPTIONS = ["lease", "keepLease", "previous", "ttl", "adds"] as const;

export function putOp<Value>(
  view: View<Value>,
  key: Key,
  value: Value,
  options: PutOptions,
): Op & { readonly kind: "put" } {
  checkOptions(options, PUT_OPTIONS);
  const { keepLease, lease, previous, ttl, adds } = options;
  const leaseId = lease instanceof Object ? lease.id : (lease ?? 0n);
  if (typeof leaseId !== "bigint") refuse("lease", "a Lease or a bigint", lease);
  if (ttl !== undefined && (ttl < 1 || leaseId || keepLease)) {
    refuse("ttl", "at least 1 second, and not combined with a lease", ttl);
  }
  return {
    kind: "put",
    key: view.space.encode(key),
    value: encodeValue(view.codec, value),
    lease: leaseId,
    previousKv: previous ?? false,
    ignoreValue: false,
    ignoreLease: keepLease ?? false,
    ttlSeconds: ttl,
    adds,
  };
}

const RANGE_OPTIONS = [
  "revision",
  "limit",
  "keysOnly",
  "countOnly",
  "sort",
  "created",
  "modified",
  "reverse",
] as const;

/** Builds a range request. `fixed` overrides the options that the app has given. */
export function rangeOp<Value>(
  view: View<Value>,
  selector: Selector,
  given: RangeOptions,
  fixed: RangeOptions = {},
): RangeOp {
  checkOptions(given, RANGE_OPTIONS);
  const options = { ...given, ...fixed };
  const sort = sortOf(options);
  const { modified = {}, created = {} } = options;
  if (options.modified !== undefined) checkOptions(modified, ["from", "to"]);
  if (options.created !== undefined) checkOptions(created, ["from", "to"]);
  const { key, rangeEnd } = view.space.range(selector);
  return {
    kind: "range",
    key,
    rangeEnd,
    revision: options.revision ?? 0,
    limit: options.limit ?? 0,
    sortOrder: sort?.order ?? "none",
    sortTarget: sort ? nameFrom(sort.by, SORT_TARGETS, "sort.by") : "key",
    keysOnly: options.keysOnly ?? false,
    countOnly: options.countOnly ?? false,
    minModRevision: modified.from ?? 0,
    maxModRevision: modified.to ?? 0,
    minCreateRevision: created.from ?? 0,
    maxCreateRevision: created.to ?? 0,
  };
}

export function deleteOp<Value>(
  view: View<Value>,
  { selector, previous }: Omit<RemoveOperation, "view">,
): Op & { readonly kind: "deleteRange" } {
  return { kind: "deleteRange", ...view.space.range(selector, true), previousKv: previous };
}

export function txnOp<Value>(view: View<Value>, txn: AnyTransaction<Value>, depth = 1): TxnOp {
  checkOptions(txn, ["if", "do", "else"]);
  if (depth > LIMITS.clientTxnDepthMax) {
    refuse("the depth of transactions", `at most ${LIMITS.clientTxnDepthMax}`, depth);
  }
  return {
    kind: "txn",
    compares: listOf(txn.if, "if").map((condition) =>
      compareOp(viewOf(view, condition), condition),
    ),
    success: listOf(txn.do, "do").map((operation) => opOf(view, operation, depth)),
    failure: listOf(txn.else, "else").map((operation) => opOf(view, operation, depth)),
  };
}

function listOf<Item>(list: readonly Item[] | undefined, name: string): readonly Item[] {
  if (list === undefined) return [];
  return Array.isArray(list) ? (list as readonly Item[]) : refuse(name, "an array", list);
}

function opOf(committer: View<unknown>, operation: AnyOperation<unknown>, depth: number): Op {
  const view = viewOf(committer, operation);
  switch (operation?.kind) {
    case "put":
      return putOp(view, operation.key, operation.value, operation.options);
    case "get":
      return {
        ...rangeOp(view, operation.selector, operation.options),
        skipsCount: operation.skipsCount,
      };
    case "remove":
      return deleteOp(view, operation);
    case "txn":
      return txnOp(view, operation.txn, depth + 1);
  }
  return refuse("an operation", "put(), get(), remove() or nested()", operation);
}

function compareOp<Value>(view: View<Value>, condition: Condition): Compare {
  const { key: selector, target, sign, operand } = Object(condition) as Condition;
  if (!(sign in SIGNS))
    refuse("a condition", 'built by key(), such as key("k").exists()', condition);
  const compared = {
    target: nameFrom(target, COMPARE_TARGETS, "a condition's target"),
    result: SIGNS[sign],
    ...view.space.range(selector),
  };
  if (target === "value") return { ...compared, operand: bytesFrom(operand, "value") };
  if (typeof operand !== "bigint" && !Number.isSafeInteger(operand)) {
    refuse(target, "an integer", operand);
  }
  return { ...compared, operand: BigInt(operand as number | bigint) };
}

/** Decodes the results of the branch that ran, each with the view of its operation. */
export function resultsOf(
  committer: View<unknown>,
  txn: AnyTransaction<unknown>,
  { succeeded, results }: { readonly succeeded: boolean; readonly results: readonly OpResult[] },
): OperationResult<unknown>[] {
  return results.map((result, position): OperationResult<unknown> => {
    const operation = (succeeded ? txn.do : txn.else)?.[position];
    const view = operation?.view ?? committer;
    const entry = (kv: KeyValue): Entry<unknown> => new Entry(kv, view.space, view.codec);
    switch (result.kind) {
      case "put":
        return { kind: "put", previous: result.previous && entry(result.previous) };
      case "deleteRange":
        return { kind: "remove", removed: result.deleted, previous: result.previous.map(entry) };
      case "range": {
        const { kvs, count, more } = result.result;
        const entries = kvs.map(entry);
        return { kind: "get", entry: entries[0], entries, count, more };
      }
      case "txn": {
        const inner = operation?.kind === "txn" ? operation.txn : {};
        return {
          kind: "txn",
          succeeded: result.succeeded,
          results: resultsOf(view, inner, result),
        };
      }
    }
  });
}
