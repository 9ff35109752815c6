/**
 * What a `LiveRange` shows, and how it follows changes. A range of keys or a collection's query is
 * updated from its watch events, and reads only entries that move up from beyond the limit. Any other
 * query is read again.
 */
import type { RpcError } from "../../../api/errors.ts";
import { compareBytes, equalBytes } from "../../../base/bytes.ts";
import { nameFrom, refuse } from "../../../api/arguments.ts";
import type { Listing } from "../data/basic-store.ts";
import { cursorAfter, decodeCursor, restOf } from "../data/cursor.ts";
import type { Selector } from "../data/keys.ts";
import type { RangeOptions } from "../data/operations.ts";
import type { Store } from "../store/store.ts";
import type { Entry } from "../data/values.ts";
import type { WatchEvent } from "../store/watch.ts";
import type { WaitOptions } from "../../../transport/signals.ts";

/** A read that `LiveRange` and `useLive` can keep up to date, such as a filtered listing. */
export interface LiveQuery<Value> {
  /** The view that holds `watched`, and whose codec decodes the entries. */
  readonly store: Store<Value>;
  /** Queries with equal names in one namespace return the same entries, and share a watch. */
  readonly name: string;
  /** Every change of the result must change one of these keys. */
  readonly watched: Selector;
  /** Reads the entries, in their order and at one revision. */
  read(options: WaitOptions): Promise<Omit<Listing<Value>, "count">>;
  /**
   * Present if the query is a range of keys, so that it needs no `read` for a change.
   * @deprecated Only the SDK uses this. @hidden
   */
  asRange?(): WindowRange<Value>;
  /**
   * Whether a change needs a `read` all the same.
   * @deprecated Only the SDK uses this. @hidden
   */
  readonly needsReads?: boolean;
  /**
   * It is equal for queries that differ only in their limit.
   * @deprecated Only the SDK uses this. @hidden
   */
  readonly family?: string;
}

/** Returns the range whose events give a query's result, if there is one. */
export function rangeOfQuery<Value>(query: LiveQuery<Value>): WindowRange<Value> | undefined {
  return query.needsReads === true ? undefined : query.asRange?.();
}

/** A range of stored entries, of which a window shows the first. */
export interface WindowRange<Value> extends LiveShape {
  readonly watched: Selector;
  /** Reads `limit` entries, or all that there are. Only a range in key order gets a cursor. */
  read(
    options: WaitOptions,
    part: { readonly limit: number | undefined; readonly cursor?: string },
  ): Promise<Omit<Listing<Value>, "count">>;
  /** Whether `read` leaves this key out. */
  readonly skips?: (key: string) => boolean;
  /** Returns what is shown for a stored entry: always the same object for the same one. */
  readonly present?: (stored: Entry<Value>) => Entry<Value>;
  /** Whether a window that has become empty is read again, because that read may fail. */
  readonly confirmsEmpty?: boolean;
}

/** The order and the limit of a live range, as in `Store.list`. */
export type LiveShape = Pick<RangeOptions, "sort" | "limit">;

type Entries<Value> = Map<string, Entry<Value>>;

/** The entries that a live range holds at one revision. */
export interface Window<Value> {
  readonly revision: number;
  /** Whether the limit leaves entries out. */
  readonly more: boolean;
  /** The entries in any order. The next `apply` may change this map. */
  readonly entries: ReadonlyMap<string, Entry<Value>>;
  /** Returns the entries in order, in a map that never changes. */
  snapshot(): ReadonlyMap<string, Entry<Value>>;
  /** Applies the events of one revision. Once it is "stale", it must be read before it is shown. */
  apply(events: readonly WatchEvent<Value>[]): "changed" | "same" | "stale";
  /** Returns an equal window that changes on its own. */
  copy(): Window<Value>;
}

/** The keys that a live range watches, and how it reads its window. */
export interface WindowSource<Value> {
  readonly watched: Selector;
  /** An app's own `read` may make a call that waits for the client's views, so its view can't be among them. */
  readonly isAlone?: true;
  /** Entries that are unchanged since `before` keep their identity. */
  read(options: WaitOptions, before: Window<Value>): Promise<Window<Value>>;
}

export function fixedWindow<Value>(
  entries: Entries<Value>,
  { revision, more }: Pick<Window<Value>, "revision" | "more">,
): Window<Value> {
  const window: Window<Value> = {
    revision,
    more,
    entries,
    snapshot: () => entries,
    apply: () => "stale",
    copy: () => window,
  };
  return window;
}

export function querySource<Value>(query: LiveQuery<Value>): WindowSource<Value> {
  const range = rangeOfQuery(query);
  if (range !== undefined) return windowSource(range);
  return {
    watched: query.watched,
    isAlone: true,
    read: async (options, before) => {
      const listing = await query.read(options);
      return fixedWindow(reused(listing.entries, before.entries), listing);
    },
  };
}

export function rangeSource<Value>(
  store: Store<Value>,
  selector: Selector,
  { sort, limit }: LiveShape,
): WindowSource<Value> {
  checkShape({ sort, limit });
  const read: WindowRange<Value>["read"] = async (options, part) => {
    // Without a limit the client sorts, because only a listing in key order is read in pages.
    if (part.limit === undefined) return store.list(selector, options);
    const shaped = { ...options, sort, limit: part.limit, skipsCount: true };
    if (part.cursor === undefined) return store.list(selector, shaped);
    const { place, revision } = decodeCursor(part.cursor);
    const rest = restOf(selector, place, sort?.order === "descend");
    const pinned = { revision, consistency: "session", serializable: false } as const;
    return { ...(await store.list(rest, { ...shaped, ...pinned })), revision };
  };
  return windowSource({ watched: selector, sort, limit, read });
}

function windowSource<Value>(range: WindowRange<Value>): WindowSource<Value> {
  const empty = new RangeWindow(range, new Map(), { revision: 0, boundary: undefined });
  return {
    watched: range.watched,
    read: (options, before) => (before instanceof RangeWindow ? before : empty).read(options),
  };
}

export function checkShape({ sort, limit }: LiveShape): void {
  if ((limit ?? 1) < 1) refuse("limit", "at least 1", limit);
  orderOf(sort);
}

/** Whether two windows show the same entries in the same order. */
export function isSameWindow<Value>(one: Window<Value>, other: Window<Value>): boolean {
  return one.more === other.more && isSameEntries(one.snapshot(), other.snapshot());
}

function isSameEntries(
  one: ReadonlyMap<string, unknown>,
  other: ReadonlyMap<string, unknown>,
): boolean {
  if (one.size !== other.size) return false;
  const others = other.values();
  return [...one.values()].every((entry) => entry === others.next().value);
}

function reused<Value>(
  entries: readonly Entry<Value>[],
  before: Window<Value>["entries"],
): Entries<Value> {
  return new Map(
    entries.map((entry) => {
      const old = before.get(entry.key);
      const isSame = old?.modRevision === entry.modRevision && equalBytes(old.bytes, entry.bytes);
      return [entry.key, isSame ? old : entry];
    }),
  );
}

type Order = (a: Entry<unknown>, b: Entry<unknown>) => number;

const ASCENDING = {
  key: (a, b) => compareBytes(a.keyBytes, b.keyBytes),
  version: (a, b) => a.version - b.version,
  create: (a, b) => a.createRevision - b.createRevision,
  mod: (a, b) => a.modRevision - b.modRevision,
  value: (a, b) => compareBytes(a.bytes, b.bytes),
} satisfies Record<string, Order>;

/** The members' order, in which ties ascend by key in either direction. */
function orderOf(sort: LiveShape["sort"]): Order {
  if (!sort) return ASCENDING.key;
  const targets = Object.keys(ASCENDING) as (keyof typeof ASCENDING)[];
  const ascending = ASCENDING[nameFrom(sort.by, targets, "sort.by")];
  const sign = nameFrom(sort.order, ["ascend", "descend"], "sort.order") === "ascend" ? 1 : -1;
  return (a, b) => sign * ascending(a, b) || ASCENDING.key(a, b);
}

/**
 * The first `limit` entries of a range. It holds one more, which tells whether the limit leaves any out.
 *
 * `#held` has exactly the range's entries up to `#boundary`, or all if that is undefined. With a boundary
 * it has `limit + 1` of them, or the window is stale.
 */
class RangeWindow<Value> implements Window<Value> {
  revision: number;
  readonly #range: WindowRange<Value>;
  readonly #order: Order;
  readonly #limit: number;
  #held: Entries<Value>;
  #boundary: Entry<Value> | undefined;
  /** What `snapshot` has returned since the last change. */
  #snapshot: Entries<Value> | undefined;
  #isStale = false;

  constructor(
    range: WindowRange<Value>,
    held: Entries<Value>,
    at: { readonly revision: number; readonly boundary: Entry<Value> | undefined },
  ) {
    this.revision = at.revision;
    this.#range = range;
    this.#order = orderOf(range.sort);
    this.#limit = range.limit ?? Infinity;
    this.#held = held;
    this.#boundary = at.boundary;
    this.#trim();
  }

  get more(): boolean {
    return this.#held.size > this.#limit;
  }

  get entries(): ReadonlyMap<string, Entry<Value>> {
    return this.more || this.#range.present ? this.snapshot() : this.#held;
  }

  snapshot(): ReadonlyMap<string, Entry<Value>> {
    // Sorting waits for a reader, so that an event costs a large range no more than a map's update.
    if (this.#snapshot !== undefined) return this.#snapshot;
    const { present } = this.#range;
    const first = this.#sorted().slice(0, this.#limit);
    this.#snapshot = byKey(present ? first.map(present) : first);
    return this.#snapshot;
  }

  copy(): Window<Value> {
    const at = { revision: this.revision, boundary: this.#boundary };
    return new RangeWindow(this.#range, new Map(this.#held), at);
  }

  apply(events: readonly WatchEvent<Value>[]): "changed" | "same" | "stale" {
    const relevant = events.filter((event) => this.#takes(event) || this.#held.has(event.key));
    if (relevant.length === 0 && !this.#isStale) return "same";
    const full = this.more ? this.snapshot() : undefined;
    for (const event of relevant) {
      if (this.#takes(event)) this.#held.set(event.key, event.entry);
      else this.#held.delete(event.key);
    }
    this.#snapshot = undefined;
    this.#trim();
    this.revision = events[0]?.revision ?? this.revision;
    this.#isStale ||= this.#boundary !== undefined && !this.more;
    this.#isStale ||= this.#range.confirmsEmpty === true && this.#held.size === 0;
    if (this.#isStale) return "stale";
    // Only the entry beyond the limit may have changed.
    if (full === undefined || !this.more || !isSameEntries(full, this.snapshot())) return "changed";
    this.#snapshot = full as Entries<Value>;
    return "same";
  }

  /** Returns a current window. If this one only lacks its last entries, it reads no others. */
  async read(options: WaitOptions): Promise<Window<Value>> {
    const { sort, limit } = this.#range;
    const isByKey = (sort?.by ?? "key") === "key";
    if (this.#isStale && isByKey && this.#boundary && this.#held.size > 0) {
      try {
        return await this.#refill(this.#boundary, options);
      } catch (error) {
        if ((error as RpcError).code !== "compacted") throw error;
      }
    }
    const heldMax = limit && Math.min(limit + 1, Number.MAX_SAFE_INTEGER);
    return this.#windowOf([], await this.#range.read(options, { limit: heldMax }));
  }

  async #refill(boundary: Entry<Value>, options: WaitOptions): Promise<Window<Value>> {
    const reverse = this.#range.sort?.order === "descend";
    const cursor = cursorAfter(boundary.keyBytes, { revision: this.revision, reverse });
    const limit = Math.max(1, this.#limit + 1 - this.#held.size);
    const kept = [...this.#held.values()];
    return this.#windowOf(kept, await this.#range.read(options, { limit, cursor }));
  }

  #windowOf(
    kept: readonly Entry<Value>[],
    { entries, more, revision }: Omit<Listing<Value>, "count">,
  ): Window<Value> {
    const held = reused([...kept, ...entries], this.#held);
    const boundary = more ? entries.at(-1) : undefined;
    return new RangeWindow(this.#range, held, { revision, boundary });
  }

  #takes({ type, key, entry }: WatchEvent<Value>): boolean {
    if (type === "delete" || this.#range.skips?.(key)) return false;
    return this.#boundary === undefined || this.#order(entry, this.#boundary) <= 0;
  }

  #trim(): void {
    if (this.#held.size <= this.#limit + 1) return;
    const kept = this.#sorted().slice(0, this.#limit + 1);
    this.#held = byKey(kept);
    this.#boundary = kept.at(-1);
  }

  /** Leaves `#held` in order, so that the next sort has little to do. */
  #sorted(): Entry<Value>[] {
    const held = [...this.#held.values()];
    const sorted = held.toSorted(this.#order);
    if (sorted.some((entry, position) => entry !== held[position])) this.#held = byKey(sorted);
    return sorted;
  }
}

function byKey<Value>(entries: readonly Entry<Value>[]): Entries<Value> {
  return new Map(entries.map((entry) => [entry.key, entry]));
}
