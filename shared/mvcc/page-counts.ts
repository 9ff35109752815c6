/**
 * A cache of how many keys follow each page that was read. A range with a limit also returns the
 * count of the whole range, which takes a scan to its end. A client that pages through one revision
 * would pay for that scan with every page. But the count after a page is the page's own count minus
 * its keys. A revision never changes, so entries never go stale; the oldest are evicted.
 */
import { evictOldest } from "../base/bounded-map.ts";
import { type Bytes, hexOf, keyAfter } from "../base/bytes.ts";
import type { RangeQuery } from "./types.ts";

/** Pages whose remaining count is cached, and the bytes of the two keys that identify one. */
const PAGES_REMEMBERED_MAX = 1024;
const PAGE_KEY_BYTES_MAX = 2 * 1024;

export class PageCounts {
  /** The counts by revision, end and start of the rest of a range. */
  readonly #counts = new Map<string, number>();

  /** Returns the count of the query's range at the revision, if the previous page was read recently. */
  find(query: RangeQuery, revision: number): number | undefined {
    return this.#counts.size === 0
      ? undefined
      : this.#counts.get(nameOf(query.key, query.rangeEnd, revision));
  }

  /**
   * Records how many keys of the range follow the last key of a page that its limit cut off. In
   * descending order, those are the smaller keys.
   */
  note(
    query: RangeQuery,
    revision: number,
    { last, following }: { readonly last: Bytes; readonly following: number },
  ): void {
    const isDownwards = query.sortOrder === "descend";
    const fixed = isDownwards ? query.key : query.rangeEnd;
    if (last.length + fixed.length > PAGE_KEY_BYTES_MAX) return;
    const rest = isDownwards
      ? nameOf(query.key, last, revision)
      : nameOf(keyAfter(last), query.rangeEnd, revision);
    this.#counts.set(rest, following);
    evictOldest(this.#counts, PAGES_REMEMBERED_MAX);
  }

  clear(): void {
    this.#counts.clear();
  }
}

function nameOf(start: Bytes, end: Bytes, revision: number): string {
  return `${revision}/${hexOf(end)}/${hexOf(start)}`;
}
