/**
 * Validates which keys a query or JSON body selects: exactly one of a key, a prefix, a range and
 * all keys. Anything else is rejected, so that a mistake never reads or deletes more than was
 * meant.
 */
import type { Bytes } from "../../shared/base/bytes.ts";
import type { RangeSelector } from "../../shared/sdk/client/data/cursor.ts";
import { HttpError } from "./problem.ts";

/** The fields as given. An absent one is undefined. */
export interface SelectorParts {
  readonly key: Bytes | undefined;
  readonly prefix: Bytes | undefined;
  readonly from: Bytes | undefined;
  readonly to: Bytes | undefined;
  readonly all: boolean;
}

export interface SelectorUse {
  /** The JSON path for error messages, such as `do[0].delete`. It is empty for a query. */
  readonly path: string;
  /** True for a delete, which may select every key only with `all`. */
  readonly deletes: boolean;
}

/** Returns one key's bytes, or a range. Throws 400. */
export function selectorOf(
  { key, prefix, from, to, all }: SelectorParts,
  { path, deletes }: SelectorUse,
): Bytes | RangeSelector {
  const at = path === "" ? "" : `${path}.`;
  const given = [key !== undefined, prefix !== undefined, from !== undefined, all];
  if (to !== undefined && from === undefined) throw new HttpError(400, `${at}to needs from`);
  if (to?.length === 0) {
    throw new HttpError(400, `${at}to is empty: leave it out if the range has no end`);
  }
  if (given.filter(Boolean).length !== 1) {
    const text =
      path === ""
        ? "name exactly one of key=, prefix=, from= (with to= or without) and all in the query"
        : `${path} must have exactly one of: key, prefix, from (with to), all`;
    throw new HttpError(400, text);
  }
  if (key !== undefined) {
    if (key.length === 0) throw new HttpError(400, `${at}key is empty`);
    return key;
  }
  if (deletes && (prefix ?? from)?.length === 0) {
    const name = `${at}${prefix === undefined ? "from" : "prefix"}`;
    const instead = path === "" ? "all=true" : '"all": true';
    throw new HttpError(400, `${name} is empty, which is every key: to delete all, use ${instead}`);
  }
  if (prefix !== undefined) return { prefix };
  if (from === undefined) return { all: true };
  return to === undefined ? { from } : { from, to };
}
