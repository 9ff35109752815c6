/**
 * Cursor-based pagination in both directions. A cursor can be used in a later call, a later HTTP
 * request or another process. All pages are read at one revision.
 */
import { keyAfter } from "../../../base/bytes.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { checkOptions, refuse } from "../../../api/arguments.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import type { Consistency } from "../data/consistency.ts";
import { countIn, cutPage, decodeCursor, restOf, withNextKey } from "../data/cursor.ts";
import { fitting } from "../../../transport/shrink-page.ts";
import type { Selector } from "../data/keys.ts";
import type { BasicStore, Listing } from "../data/basic-store.ts";
import { isDescending } from "../data/order.ts";
import type { OrderOptions } from "../data/order.ts";

/** Options of `Store.listPage` and `listPages`. */
export interface PageOptions extends CallOptions, OrderOptions<"key"> {
  /** The maximum number of entries per page; 1000 by default. A page of large values has fewer. */
  readonly limit?: number | undefined;
  /**
   * The `cursor` of the previous page. Null, as `URLSearchParams.get` returns it, starts at the
   * beginning.
   */
  readonly cursor?: string | null | undefined;
  /** Returns entries without their values. */
  readonly keysOnly?: boolean | undefined;
  /** How fresh the first page must be. Later pages use its revision. */
  readonly consistency?: Consistency | undefined;
}

/** One page of a listing. */
export interface Page<Value> extends Listing<Value> {
  /** The number of keys in this page and all later ones. */
  readonly count: number;
  /** The revision at which all pages are read. */
  readonly revision: number;
  /**
   * The cursor of the next page, valid until `revision` is compacted; undefined on the last page.
   */
  readonly cursor: string | undefined;
}

/** @deprecated Use the method `store.listPage`. */
export function listPage<Value>(
  store: BasicStore<Value>,
  selector: Selector,
  options: PageOptions = {},
): Promise<Page<Value>> {
  return readPage(store, selector, options);
}

/** `listPage` for the client's own modules, which may do without `count`. */
export async function readPage<Value>(
  store: BasicStore<Value>,
  selector: Selector,
  options: PageOptions,
  skipsCount?: boolean,
): Promise<Page<Value>> {
  checkOptions(options, ["limit", "reverse", "cursor", "keysOnly", "sort"]);
  const { limit = LIMITS.clientPageKeys, cursor, reverse: _, ...how } = options;
  const reverse = isDescending(options);
  if (limit < 1) refuse("limit", "at least 1", limit);
  const begun = cursor ? decodeCursor(cursor) : undefined;
  const rest = begun === undefined ? selector : restOf(selector, begun.place, reverse);
  const remaining = { range: rest, reverse };
  const knownCount = begun && countIn(begun, remaining);
  const read = {
    ...how,
    skipsCount: knownCount !== undefined || skipsCount,
    limitBytes: LIMITS.clientPageBytes,
    isPage: true,
    revision: begun?.revision,
    sort: reverse ? ({ by: "key", order: "descend" } as const) : undefined,
    // Another member may serve this page, and it must have reached the cursor's revision.
    consistency: begun === undefined ? how.consistency : "linearizable",
  } as const;
  const keysMax = skipsCount ? limit : withNextKey(limit);
  let listing = await fitting(keysMax, (keys) => store.list(rest, { ...read, limit: keys }));
  const revision = begun?.revision ?? listing.revision;
  // An edge shortens responses for a slow line, so a large page is joined from several.
  let bytes = 0;
  for (let part = listing; ;) {
    const last = part.entries.at(-1)?.keyBytes;
    const keysLeft = keysMax - listing.entries.length;
    for (const entry of part.entries) bytes += entry.keyBytes.length + entry.bytes.length;
    if (!part.more || !last || keysLeft < 1 || bytes >= LIMITS.appPageBytes) break;
    const later = { ...read, revision, skipsCount: true, consistency: "linearizable" } as const;
    const limitBytes = Math.min(read.limitBytes, LIMITS.appPageBytes - bytes);
    const left = restOf(rest, reverse ? last : keyAfter(last), reverse);
    part = await fitting(keysLeft, (keys) =>
      store.list(left, { ...later, limit: keys, limitBytes }),
    );
    listing = { ...listing, entries: [...listing.entries, ...part.entries], more: part.more };
  }
  const count = knownCount ?? listing.count;
  const page = cutPage(listing, {
    ...remaining,
    revision,
    limit,
    count: skipsCount ? undefined : count,
  });
  return { ...listing, ...page, count, revision };
}

/**
 * Yields all pages of a range, at one revision.
 *
 * @deprecated Use `store.entries` for a loop, or `store.listPage` for pages.
 * @throws {RpcError} `compacted` if the first page's revision is compacted before the last is read.
 */
export async function* listPages<Value>(
  store: BasicStore<Value>,
  selector: Selector,
  options: PageOptions = {},
): AsyncGenerator<Page<Value>, void, void> {
  let page = await listPage(store, selector, options);
  yield page;
  while (page.cursor !== undefined) {
    page = await listPage(store, selector, { ...options, cursor: page.cursor });
    yield page;
  }
}
