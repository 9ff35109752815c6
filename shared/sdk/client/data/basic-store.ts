/**
 * The basic reads and writes of a store, as an interface. The helpers that `Store` offers as methods
 * are written against it, so that they and `Store` don't import each other.
 */
import type { CallOptions, Caller } from "../../../transport/caller.ts";
import type { Consistency } from "./consistency.ts";
import type { Key, Selector } from "./keys.ts";
import type {
  AnyOperation,
  PutOptions,
  RangeOptions,
  RemoveOptions,
  Transaction,
  View,
} from "./operations.ts";
import type { TxnResult } from "./txn.ts";
import type { Codec, Entry } from "./values.ts";

/** Options of a read. */
export interface ReadOptions extends CallOptions, RangeOptions {
  /**
   * Ends the result with the entry that brings its keys and values to this many bytes. `more` then
   * says that entries follow. Members before 0.2.0 ignore it.
   */
  readonly limitBytes?: number | undefined;
  /** @internal The caller reads on while there is `more`, so an edge may lower `limitBytes`. */
  readonly isPage?: boolean | undefined;
  /**
   * The caller doesn't use `count`, so the store needn't work it out.
   * @deprecated Only the SDK uses this. @hidden
   */
  readonly skipsCount?: boolean | undefined;
  /** How fresh the result must be; linearizable by default. */
  readonly consistency?: Consistency | undefined;
  /** @deprecated Use `consistency: "serializable"`. */
  readonly serializable?: boolean | undefined;
}

/** The result of a range read. */
export interface Listing<Value> {
  /** The entries, in key order unless `sort` is set. */
  readonly entries: readonly Entry<Value>[];
  /** The number of keys in the range, regardless of `limit`. */
  readonly count: number;
  /** Whether `limit` or `limitBytes` cut the result short. */
  readonly more: boolean;
  /** The store's revision at the time of the read. A watch continues from `revision + 1`. */
  readonly revision: number;
}

/** The result of a write to one key. */
export interface Written<Value> {
  /** The revision of the write. */
  readonly revision: number;
  /** The replaced entry, if the option `previous` was set and the key existed. */
  readonly previous: Entry<Value> | undefined;
}

/** The result of a delete. */
export interface Deleted<Value> {
  /** The number of deleted keys. */
  readonly deleted: number;
  /** The store's revision after the delete. */
  readonly revision: number;
  /** The deleted entries, if the option `previous` was set. */
  readonly previous: readonly Entry<Value>[];
}

/** A subset of `Store`, which documents these members. */
export interface BasicStore<Value> {
  readonly codec: Codec<Value>;
  /** @deprecated Only the SDK uses this. @hidden */
  readonly scope: { readonly client: Caller };
  /** @deprecated Only the SDK uses this. @hidden */
  readonly view: View<Value>;
  /** @deprecated Only the SDK uses this. @hidden */
  withView<Other>(view: View<Other>): BasicStore<Other>;
  as<Other>(codec: Codec<Other>): BasicStore<Other>;
  get(key: Key, options?: ReadOptions): Promise<Entry<Value> | undefined>;
  list(selector: Selector, options?: ReadOptions): Promise<Listing<Value>>;
  put(key: Key, value: Value, options?: PutOptions & CallOptions): Promise<Written<Value>>;
  delete(selector: Selector, options?: CallOptions & RemoveOptions): Promise<Deleted<Value>>;
  txn<
    const Do extends readonly AnyOperation<Value>[] = readonly [],
    const Else extends readonly AnyOperation<Value>[] = readonly [],
  >(
    transaction: Transaction<Value, Do, Else>,
    options?: CallOptions,
  ): Promise<TxnResult<Value, Do, Else>>;
}
