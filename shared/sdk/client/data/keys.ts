/**
 * Keys, selectors and namespaces. A key is a string (UTF-8) or bytes. A namespace is a prefix that
 * is added to keys in requests and removed from keys in responses, so that a library can be given a
 * part of the store.
 */
import { EMPTY, concatBytes, prefixEnd } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyRange } from "../../../base/key-value.ts";
import { bytesFrom, invalid, kindOf, refuse } from "../../../api/arguments.ts";

/** A key of at least one byte. A string is encoded as UTF-8. */
export type Key = string | Bytes;

/**
 * Selects one key, a prefix, the half-open range [from, to), or all keys. Any other shape is
 * rejected, also at run time, and never means "all keys".
 */
export type Selector =
  | Key
  | {
      readonly prefix: Key;
      readonly from?: undefined;
      readonly to?: undefined;
      readonly all?: undefined;
    }
  /** Without `to`, the range has no upper bound. */
  | {
      readonly from: Key;
      readonly to?: Key | undefined;
      readonly prefix?: undefined;
      readonly all?: undefined;
    }
  | {
      readonly all: true;
      readonly prefix?: undefined;
      readonly from?: undefined;
      readonly to?: undefined;
    };

/** The `rangeEnd` of a range without an upper bound. */
export const OPEN_END: Bytes = Uint8Array.of(0);

export class KeySpace {
  readonly prefix: Bytes;

  constructor(prefix: Bytes = EMPTY) {
    this.prefix = prefix;
  }

  within(prefix: Key): KeySpace {
    return new KeySpace(concatBytes(this.prefix, bytesFrom(prefix, "a namespace")));
  }

  encode(key: Key): Bytes {
    const bytes = bytesFrom(key, "a key");
    if (bytes.length === 0) throw invalid("a key must not be empty");
    return concatBytes(this.prefix, bytes);
  }

  decode(key: Bytes): Bytes {
    return this.prefix.length === 0 ? key : key.subarray(this.prefix.length);
  }

  /**
   * Encodes a selector. For a delete (`deletes`), only `{ all: true }` selects every key: an empty
   * prefix or an undefined `to` is usually a variable that was never set.
   */
  range(selector: Selector, deletes = false): KeyRange {
    if (typeof selector === "string") return { key: this.encode(selector), rangeEnd: EMPTY };
    const fields = kindOf(selector) === "Object" ? Object.entries(selector) : [];
    const form = fields.flatMap(([name, value]) => (value === undefined ? [] : name)).join();
    if (form === "") return { key: this.encode(selector as Key), rangeEnd: EMPTY };
    const { prefix, from = prefix, to, all } = selector as Partial<Record<string, Key | true>>;
    if (form === "all" ? all !== true : !/^(prefix|from|from,to|to,from)$/.test(form)) {
      refuse("a selector", "a key, { prefix }, { from, to } or { all: true }", form);
    }
    const first = all ? EMPTY : bytesFrom(from, "a key");
    const last = to === undefined ? undefined : bytesFrom(to, "a key");
    // On the wire, an empty range end means "this key only" and one zero byte means "unbounded".
    const isEmpty = last
      ? last.length < 2 && !last[0]
      : deletes && !all && (first.length === 0 || "to" in (selector as object));
    if (isEmpty) {
      throw invalid("a prefix or range bound is empty or undefined: omit it, or use { all: true }");
    }
    const start = concatBytes(this.prefix, first);
    const within = prefix === undefined ? this.prefix : start;
    return {
      key: start.length === 0 ? OPEN_END : start,
      rangeEnd: last ? concatBytes(this.prefix, last) : (prefixEnd(within) ?? OPEN_END),
    };
  }
}
