/**
 * Pagination cursors, in the form `<revision>.<key in base64url>`. The key marks a position between
 * two keys: an ascending listing continues from it, a descending one below it. The edge's HTTP API
 * and `listPage` use the same cursors.
 *
 * Counting at a past revision can take a scan of the range. So if many keys follow, the cursor ends
 * in `.<their count>.<hash of their range>`, and the next page needs no count from the store.
 */
import { bytesOfBase64, encodeBase64Url } from "../../base/base64.ts";
import { compareBytes, equalBytes, keyAfter } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { invalid } from "./arguments.ts";
import { KeySpace, OPEN_END } from "./keys.ts";
import type { Key, Selector } from "./keys.ts";

export interface Cursor {
  /** The revision at which all pages are read. */
  readonly revision: number;
  readonly place: Bytes;
  readonly counted: { readonly count: number; readonly rangeHash: number } | undefined;
}

/** Fewer keys are cheap to count, and their cursors keep the form that earlier releases read. */
const COUNTED_KEYS_MIN = 10_000;

/** Returns the cursor that follows a page whose last key is `key`. */
export function cursorAfter(key: Bytes, listing: { revision: number; reverse: boolean }): string {
  const place = listing.reverse ? key : keyAfter(key);
  return `${listing.revision}.${encodeBase64Url(place)}`;
}

/** Returns the cursor with the number of keys that follow it in its range. */
export function withCount(
  cursor: string,
  count: number,
  listing: { range: Selector; reverse: boolean },
): string {
  if (count < COUNTED_KEYS_MIN) return cursor;
  const rest = restOf(listing.range, decodeCursor(cursor).place, listing.reverse);
  return `${cursor}.${count}.${hashOf(rest)}`;
}

/** Returns the number of keys in `rest` if the cursor has it. A caller may have changed the range or the order. */
export function countIn({ counted }: Cursor, rest: Selector): number | undefined {
  return counted?.rangeHash === hashOf(rest) ? counted.count : undefined;
}

/** Returns FNV-1a of the range's bounds. */
function hashOf(range: Selector): number {
  const { key, rangeEnd } = new KeySpace().range(range);
  let hash = 0x811c9dc5;
  for (const part of [key.length, ...key, ...rangeEnd]) hash = Math.imul(hash ^ part, 0x01000193);
  return hash >>> 0;
}

export function decodeCursor(text: string): Cursor {
  const [, revision, key = "", count, hash] =
    /^(\d{1,15})\.([\w-]*)(?:\.(\d{1,15})\.(\d{1,10}))?$/.exec(text) ?? [];
  const place = bytesOfBase64(key);
  if (revision === undefined || place === undefined) {
    throw invalid("the cursor is invalid: pass the one that the previous page returned");
  }
  const counted = count ? { count: Number(count), rangeHash: Number(hash) } : undefined;
  return { revision: Number(revision), place, counted };
}

export type RangeSelector = Exclude<Selector, Key>;

/**
 * Returns the part of a range that is still to be listed. A cursor outside the range is rejected.
 */
export function restOf(range: Selector, place: Bytes, reverse: boolean): RangeSelector {
  const { key, rangeEnd } = new KeySpace().range(range);
  const open = equalBytes(rangeEnd, OPEN_END);
  if (compareBytes(place, key) < 0 || !(open || compareBytes(place, rangeEnd) < 0)) {
    throw invalid("the cursor belongs to another range: use it with the range that it came from");
  }
  if (reverse) return { from: key, to: place };
  return open ? { from: place } : { from: place, to: rangeEnd };
}
