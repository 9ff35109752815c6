/**
 * Pagination cursors, in the form `<revision>.<key in base64url>`. The key marks a position between
 * two keys: an ascending listing continues from it, a descending one below it. The edge's HTTP API
 * and `listPage` use the same cursors.
 *
 * Counting at a past revision can take a scan of the range. So if many keys follow, the cursor carries
 * their count. Release 0.2.0 reads only the form above, so the count is part of the position, and a
 * zero before the revision says that it is there:
 *
 *   the lower of the two keys, a zero byte, `<count>.<the listing's direction and end>`
 */
import { bytesOfBase64, encodeBase64Url } from "../../../base/base64.ts";
import {
  compareBytes,
  concatBytes,
  equalBytes,
  keyAfter,
  textOf,
  utf8,
} from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { invalid } from "../../../api/arguments.ts";
import { KeySpace, OPEN_END } from "./keys.ts";
import type { Key, Selector } from "./keys.ts";

export interface Cursor {
  /** The revision at which all pages are read. */
  readonly revision: number;
  readonly place: Bytes;
  readonly hasCount: boolean;
}

/** The keys that a listing has yet to read, and their order. */
interface Remaining {
  readonly range: Selector;
  readonly reverse: boolean;
}

/** Fewer keys are cheap to count. */
const COUNTED_KEYS_MIN = 10_000;

/** Returns the cursor that follows a page whose last key is `key`. */
export function cursorAfter(key: Bytes, listing: { revision: number; reverse: boolean }): string {
  const place = listing.reverse ? key : keyAfter(key);
  return `${listing.revision}.${encodeBase64Url(place)}`;
}

/** Returns how many keys to read for a page with a count, whose cursor must lie before the next key. */
export function withNextKey(limit: number): number {
  return Number.isSafeInteger(limit + 1) ? limit + 1 : limit;
}

/** Returns a page and its cursor. `count` includes the page, and is undefined if the caller needs none. */
export function cutPage<Entry extends { readonly keyBytes: Bytes }>(
  read: { readonly entries: readonly Entry[]; readonly more: boolean },
  listing: Remaining & { revision: number; limit: number; count: number | undefined },
): { entries: Entry[]; more: boolean; cursor: string | undefined } {
  const { count = 0, limit } = listing;
  const carriesCount = count - read.entries.length >= COUNTED_KEYS_MIN && read.entries.length > 1;
  const entries = read.entries.slice(0, carriesCount ? -1 : limit);
  const last = entries.at(-1)?.keyBytes;
  const next = read.entries[entries.length]?.keyBytes;
  const more = read.more || next !== undefined;
  if (!more || last === undefined) return { entries, more, cursor: undefined };
  if (carriesCount && next !== undefined) {
    const [lower, upper] = listing.reverse ? [next, last] : [last, next];
    const place = concatBytes(lower, utf8(`\0${count - entries.length}.${goalOf(listing)}`));
    if (compareBytes(place, upper) <= 0) {
      return { entries, more, cursor: `0${listing.revision}.${encodeBase64Url(place)}` };
    }
  }
  return { entries, more, cursor: cursorAfter(last, listing) };
}

/** Returns the number of remaining keys if the cursor has it. A caller may have changed the range or the order. */
export function countIn({ place, hasCount }: Cursor, remaining: Remaining): number | undefined {
  const [, count, goal] = /(\d{1,15})\.([\w-]*)$/.exec(textOf(place)) ?? [];
  return hasCount && goal === goalOf(remaining) ? Number(count) : undefined;
}

/** Names a listing's direction, and the bound at which it ends. */
function goalOf({ range, reverse }: Remaining): string {
  const { key, rangeEnd } = new KeySpace().range(range);
  return `${Number(reverse)}${encodeBase64Url(reverse ? key : rangeEnd)}`;
}

export function decodeCursor(text: string): Cursor {
  const [, revision, key = ""] = /^(\d{1,15})\.([\w-]*)$/.exec(text) ?? [];
  const place = bytesOfBase64(key);
  if (revision === undefined || place === undefined) {
    throw invalid("the cursor is invalid: pass the one that the previous page returned");
  }
  return { revision: Number(revision), place, hasCount: revision.startsWith("0") };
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
