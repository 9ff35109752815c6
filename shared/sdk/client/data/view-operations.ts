/** `Store.op`: builds operations that carry their view, so that one transaction can span views. */
import { checkOptions, refuse } from "../../../api/arguments.ts";
import type { Key, Selector } from "./keys.ts";
import { conditionsOn, get, put, remove } from "./operations.ts";
import type {
  AnyTransaction,
  BoundGet,
  BoundPut,
  BoundRemove,
  BoundTxn,
  KeyConditions,
  PutOptions,
  RangeOptions,
  RemoveOptions,
  View,
} from "./operations.ts";
import { text } from "./values.ts";

/**
 * Builds conditions and operations that keep this view's namespace and codec, whichever view of the
 * same store commits them. Nothing is sent until then.
 *
 * @example
 * ```ts
 * await store.txn({
 *   if: [bookings.op.key(slot).isMissing()],
 *   do: [bookings.op.put(slot, booking), counters.op.increment("bookings"), mails.job(mail)],
 * });
 * ```
 */
export class ViewOperations<Value> {
  readonly #view: View<Value>;

  constructor(view: View<Value>) {
    this.#view = view;
  }

  /** Builds a condition on a key of this view, or on every key of a range. */
  key(selector: Selector): KeyConditions {
    return conditionsOn(selector, { view: this.#view });
  }

  /** Builds a put. */
  put(key: Key, value: Value, options?: PutOptions): BoundPut<Value> {
    return { ...put(key, value, options), view: this.#view };
  }

  /**
   * Builds a put that adds `by` to a counter, as `Store.increment` does. A counter is decimal text,
   * whatever the view's codec.
   */
  increment(
    key: Key,
    by: number | bigint = 1,
    options: Pick<PutOptions, "ttl"> = {},
  ): BoundPut<string> {
    checkOptions(options, ["ttl"]);
    if (typeof by !== "bigint" && !Number.isSafeInteger(by)) refuse("by", "an integer", by);
    const view = { ...this.#view, codec: text };
    return { ...put(key, `${by}`, { ttl: options.ttl, adds: true }), view };
  }

  /** Builds a read. Its entries have this view's keys and values. */
  get(selector: Selector, options?: RangeOptions): BoundGet<Value> {
    return { ...get(selector, options), view: this.#view };
  }

  /** Builds a delete. */
  remove(selector: Selector, options?: RemoveOptions): BoundRemove<Value> {
    return { ...remove(selector, options), view: this.#view };
  }

  /** Builds a nested transaction. What has no view of its own in it gets this one. */
  nested(txn: AnyTransaction<Value>): BoundTxn {
    return { kind: "txn", txn, view: this.#view };
  }
}
