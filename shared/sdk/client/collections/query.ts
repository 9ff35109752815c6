/**
 * A collection's queries. Each is one range of records or of index entries, read at one revision. The
 * entries of an ID-only index are empty, so its query then reads their records at that revision.
 */
import { assert } from "../../../base/assert.ts";
import { compareBytes, equalBytes, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { checkOptions, refuse } from "../../../api/arguments.ts";
import type { Listing } from "../data/basic-store.ts";
import { pickCallOptions } from "../../../transport/caller.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import type { Consistency } from "../data/consistency.ts";
import { cursorAfter, decodeCursor, restOf } from "../data/cursor.ts";
import type { RangeSelector } from "../data/cursor.ts";
import { KeySpace } from "../data/keys.ts";
import type { View } from "../data/operations.ts";
import { ownerId } from "../store/cache/slots.ts";
import type { Store } from "../store/store.ts";
import { Entry, bytes, keyValueOf } from "../data/values.ts";
import { LiveRange } from "../live/live.ts";
import type { LiveQuery, WindowRange } from "../live/live-query.ts";
import { readPage } from "../store/pages.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import type { ListOptions, StmRun } from "../transactions/stm.ts";
import { ownWritesIn, readRange } from "../transactions/stm-range.ts";
import type { OwnWrites } from "../transactions/stm-range.ts";
import { workOf } from "../transactions/stm-work.ts";
import { cachedQuery } from "./cached-query.ts";
import type { Found } from "./cached-query.ts";
import type { Declaration } from "./declaration.ts";
import { RANGE_FIELDS, boundsOf, idAfterKey } from "./index-key.ts";
import type { IndexRange, Selection } from "./index-key.ts";
import { CATALOG, RECORDS, decodeCatalog, idOf, indexPrefix, isIdsOnly } from "./layout.ts";
import { checkKeys } from "./sample.ts";
import type { ListFirst } from "./sample.ts";
import { Opaque } from "../data/opaque.ts";
import { isDescending } from "../data/order.ts";

/** What a query of an index selects, in which order, and how many. */
export interface QueryOptions extends IndexRange, ListOptions {}

/** Options of a collection's reads. Those in a transaction have none. */
export interface RecordReadOptions extends CallOptions {
  /** How fresh the result must be; linearizable by default. */
  readonly consistency?: Consistency | undefined;
}

interface Continued {
  /** The `cursor` of the previous page. Null, as `URLSearchParams.get` returns it, means none. */
  readonly cursor?: string | null | undefined;
  /**
   * The `cursor` that this page has returned before. The page then ends there, whatever the limit, so
   * it still meets the next page after records were added or removed.
   */
  readonly endCursor?: string | null | undefined;
}

/** The result of a query. */
export interface QueryPage<Value> extends Omit<Listing<Value>, "count"> {
  /** The records in the query's order. An entry's `key` is the record's ID. */
  readonly entries: readonly Entry<Value>[];
  /** The cursor of the next page; undefined if this is the last. */
  readonly cursor: string | undefined;
}

const ANY_KEY = { limit: 1, keysOnly: true, skipsCount: true };
/** A transaction's cursors have this revision, so that equal pages of two runs have equal cursors. */
const ANY_REVISION = 0;
/** A loop in a transaction starts with a small page, since it may stop early, and doubles it. */
const LOOP_PAGE = { first: 8, max: 512 };
/** The size of an ID-only index's entries says nothing about their records, so a page has few. */
const IDS_PER_PAGE = 128;
const UNCOMMITTED = { createRevision: 0, modRevision: 0, version: 0, lease: 0n };

/** A validated query. Without `index` it reads the records themselves. */
interface Plan<Value> extends Selection {
  readonly declared: Declaration<Value>;
  readonly index: string | undefined;
  readonly limit: number | undefined;
  readonly reverse: boolean;
}

export function planOf<Value>(
  declared: Declaration<Value>,
  index: string | undefined,
  options: QueryOptions = {},
): Plan<Value> {
  const rangeFields = index === undefined ? [] : RANGE_FIELDS;
  checkOptions(options, [...rangeFields, "limit", "reverse", "sort"], []);
  const limit = options.limit ?? undefined;
  if (limit !== undefined && limit < 1) refuse("limit", "at least 1", limit);
  const selection =
    index === undefined ? { range: { prefix: RECORDS } } : boundsOf(indexPrefix(index), options);
  return { declared, index, ...selection, limit, reverse: isDescending(options) };
}

function hasOnlyIds({ index }: Pick<Plan<unknown>, "index">): boolean {
  return index !== undefined && isIdsOnly(index);
}

/** Returns the part of a plan's range between two cursors; undefined if no key can be there. */
function rangeBetween(
  { range, reverse }: Pick<Plan<unknown>, "range" | "reverse">,
  { cursor, endCursor }: Continued,
): RangeSelector | undefined {
  const start = cursor ? decodeCursor(cursor).place : undefined;
  const rest = start === undefined ? range : restOf(range, start, reverse);
  if (!endCursor) return rest;
  const end = decodeCursor(endCursor).place;
  const upToEnd = restOf(range, end, !reverse);
  if (start === undefined) return upToEnd;
  const between = reverse ? { from: end, to: start } : { from: start, to: end };
  return compareBytes(between.from, between.to) < 0 ? between : undefined;
}

/** A page with a fixed end is followed by the page that starts there. */
function endingAt<Value>(page: QueryPage<Value>, { endCursor }: Continued): QueryPage<Value> {
  return endCursor ? { ...page, more: true, cursor: endCursor } : page;
}

/** Replaces the entries of an ID-only index by their records. An entry without one is damage, and is left out. */
function withRecords<Value>(
  { declared }: Plan<Value>,
  page: QueryPage<Value>,
  records: readonly (Entry<Bytes> | undefined)[],
): QueryPage<Value> {
  const entries = page.entries.flatMap(({ keyBytes }, position) => {
    const record = records[position];
    if (record === undefined) return [];
    return new Entry({ ...keyValueOf(record), key: keyBytes }, new KeySpace(), declared.codec);
  });
  return { ...page, entries };
}

function isInGap({ gap }: Selection, key: string): boolean {
  return gap !== undefined && key >= gap.from && key < gap.to;
}

/** Gives a stored record or index entry its codec, and leaves its key. */
function storedOf<Value>({ declared }: Plan<Value>, entry: Entry<unknown>): Entry<Value> {
  return new Entry(keyValueOf(entry), new KeySpace(), declared.codec);
}

/** Presents a stored record or index entry under the record's ID. */
function recordOf<Value>({ declared, index }: Plan<Value>, entry: Entry<unknown>): Entry<Value> {
  const id = index === undefined ? idOf(entry) : idOfIndexEntry(index, entry);
  return new Entry({ ...keyValueOf(entry), key: utf8(id) }, new KeySpace(), declared.codec);
}

/** A malformed entry appears under its whole key, by which somebody can find it. */
function idOfIndexEntry(index: string, { key }: Entry<unknown>): string {
  const prefix = indexPrefix(index);
  assert(key.startsWith(prefix), "a query reads only the entries of its index");
  return idAfterKey(key.slice(prefix.length)) ?? key;
}

/** Presents a page of stored entries without those in the plan's gap, which its cursor jumps over. */
function pageOf<Value>(
  plan: Plan<Value>,
  read: Omit<Listing<Bytes>, "count">,
  present = recordOf,
): QueryPage<Value> {
  const { gap, reverse } = plan;
  const { more, revision } = read;
  const selected = read.entries.filter(({ key }) => !isInGap(plan, key));
  const entries = selected.map((entry) => present(plan, entry));
  const last = more ? read.entries.at(-1) : undefined;
  if (last === undefined) return { entries, more, revision, cursor: undefined };
  let passed = last.keyBytes;
  if (gap !== undefined && isInGap(plan, last.key)) passed = utf8(reverse ? gap.from : gap.to);
  return { entries, more, revision, cursor: cursorAfter(passed, { revision, reverse }) };
}

/** Returns the options of a read at another's revision, which the serving member must have reached. */
function atRevision(
  revision: number,
  options: RecordReadOptions,
): RecordReadOptions & { revision: number; serializable: false } {
  return { ...options, revision, consistency: "session", serializable: false };
}

/** Throws unless the index is complete. Without records, even an unregistered index is complete. */
async function checkReady<Value>(
  { declared, index }: Plan<Value>,
  view: View<Bytes>,
  catalog: Bytes | undefined,
  hasRecords: () => Promise<boolean>,
  list: ListFirst,
): Promise<void> {
  if (index === undefined) return;
  const known = decodeCatalog(catalog).find(({ name }) => name === index);
  if (known !== undefined) await checkKeys(declared, known, view, list);
  const state = known?.state;
  if (state === "ready") return;
  if (state === undefined && !(await hasRecords())) return;
  throw declared.notReady(index, state, view);
}

/**
 * A query in a store. It reads nothing until one of its methods is called, and `useLive` takes it as
 * it is. Its reads fail as `failedPrecondition` if the index needs `build()`, and as `unavailable`
 * while that runs.
 */
export class Query<Value> extends Opaque implements LiveQuery<Value>, AsyncIterable<Entry<Value>> {
  /** The collection's namespace and codec. */
  readonly store: Store<Value>;
  /** Equal queries of a collection have equal names. */
  readonly name: string;
  /** The keys that the query reads. */
  readonly watched: RangeSelector;
  /**
   * True for an ID-only index, in which a record can change without its entry.
   * @deprecated Only the SDK uses this. @hidden
   */
  readonly needsReads: boolean;
  /** @deprecated Only the SDK uses this. @hidden */
  readonly family: string;
  readonly #keys: Store<Bytes>;
  readonly #plan: Plan<Value>;

  /** @deprecated Only the SDK uses this. @hidden */
  constructor(keys: Store<Bytes>, plan: Plan<Value>) {
    super();
    this.#keys = keys;
    this.#plan = plan;
    this.store = keys.as(plan.declared.codec);
    this.name = JSON.stringify([plan.range, plan.reverse, plan.limit]);
    this.family = JSON.stringify([plan.range, plan.reverse]);
    this.watched = hasOnlyIds(plan)
      ? { from: CATALOG, to: `${RECORDS.slice(0, -1)}0` }
      : plan.range;
    this.needsReads = hasOnlyIds(plan);
  }

  /**
   * Reads the records, up to the limit. With the `cursor` of a result it reads the next ones, at the
   * same revision.
   *
   * @throws {RpcError} `compacted` if the cursor's revision is no longer kept: start again.
   */
  async list(options: RecordReadOptions & Continued = {}): Promise<QueryPage<Value>> {
    checkOptions(options, ["cursor", "endCursor"]);
    const limit = options.endCursor ? undefined : this.#plan.limit;
    const page = await this.#cached("list", options, (query, how) =>
      query.#list(how, limit, recordOf),
    );
    return endingAt(page, options);
  }

  #cached<Result extends Found<Value>>(
    method: string,
    options: RecordReadOptions & Continued,
    read: (query: Query<Value>, options: RecordReadOptions & Continued) => Promise<Result>,
  ): Promise<Result> {
    const { declared } = this.#plan;
    const variant = (): string =>
      JSON.stringify([method, ownerId(declared), this.name, options.cursor, options.endCursor]);
    const run = (keys: Store<Bytes>, other: RecordReadOptions): Promise<Result> =>
      read(keys === this.#keys ? this : new Query(keys, this.#plan), { ...options, ...other });
    return cachedQuery(
      this.#keys,
      { codec: declared.codec, watched: this.watched, variant, run },
      options,
    );
  }

  async #list(
    options: RecordReadOptions & Continued,
    limit: number | undefined,
    present: typeof recordOf,
  ): Promise<QueryPage<Value>> {
    const pages: QueryPage<Value>[] = [];
    for await (const page of this.#pages(options, limit, present)) pages.push(page);
    const entries = pages.flatMap((page) => page.entries);
    const last = pages.at(-1);
    assert(last !== undefined, "even an empty result has a page");
    return { ...last, entries };
  }

  /** Reads the first record; undefined if there is none. */
  async first(options: RecordReadOptions = {}): Promise<Entry<Value> | undefined> {
    checkOptions(options, []);
    const page = await this.#cached("first", options, (query, how) =>
      query.#list(how, 1, recordOf),
    );
    return page.entries[0];
  }

  /** Counts the matches without reading them, whatever the limit. */
  async count(options: RecordReadOptions = {}): Promise<number> {
    checkOptions(options, []);
    return (await this.#cached("count", options, (query, how) => query.#count(how))).count;
  }

  async #count(options: RecordReadOptions): Promise<Found<Value> & { readonly count: number }> {
    const counting = this.#keys.list(this.#plan.range, { ...options, countOnly: true });
    const { count, revision } = await this.#checked(counting, options);
    const { gap } = this.#plan;
    if (gap === undefined || count === 0) return { entries: [], revision, count };
    const others = await this.#keys.list(gap, {
      ...atRevision(revision, options),
      countOnly: true,
    });
    return { entries: [], revision, count: count - others.count };
  }

  /** Iterates over the records at one revision, holding one page in memory at a time. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Entry<Value>, void, void> {
    for await (const { entries } of this.#pages({}, this.#plan.limit)) yield* entries;
  }

  /** Follows the result until the range is closed. */
  live(options?: WaitOptions): LiveRange<Value> {
    return new LiveRange(this, options);
  }

  /** `list` for `LiveRange` and `useLive`. */
  read(options: WaitOptions): Promise<QueryPage<Value>> {
    return this.list(options);
  }

  /**
   * The stored entries, from whose events a live range follows the result.
   * @deprecated Only the SDK uses this. @hidden
   */
  asRange(): WindowRange<Value> {
    const plan = this.#plan;
    const records = new WeakMap<Entry<Value>, Entry<Value>>();
    return {
      watched: this.watched,
      sort: { by: "key", order: plan.reverse ? "descend" : "ascend" },
      limit: plan.limit,
      read: (options, { limit, cursor }) => this.#list({ ...options, cursor }, limit, storedOf),
      skips: (key) => isInGap(plan, key),
      present: (stored) => {
        const record = records.get(stored) ?? recordOf(plan, stored);
        records.set(stored, record);
        return record;
      },
      // The events of a dropped index look like deleted records.
      confirmsEmpty: plan.index !== undefined,
    };
  }

  async *#pages(
    options: RecordReadOptions & Continued,
    limit = Infinity,
    present = recordOf,
  ): AsyncGenerator<QueryPage<Value>, void, void> {
    const { cursor: start, endCursor, ...how } = options;
    const plan = this.#plan;
    const isPinned = Boolean(start) && decodeCursor(start ?? "").revision !== ANY_REVISION;
    const between = rangeBetween(plan, options);
    if (between === undefined) {
      const { revision } = await this.#checked(this.#keys.list(CATALOG, how), how);
      yield { entries: [], more: false, revision, cursor: undefined };
      return;
    }
    // `readPage` cuts the start off by itself, and takes the revision from that cursor.
    const range = isPinned ? (rangeBetween(plan, { endCursor }) ?? between) : between;
    let cursor = isPinned ? (start ?? undefined) : undefined;
    let left = limit;
    do {
      const size = hasOnlyIds(plan) ? Math.min(left, IDS_PER_PAGE) : left;
      const shape = { cursor, reverse: plan.reverse, limit: size === Infinity ? undefined : size };
      const reading = readPage(this.#keys, range, { ...how, ...shape }, true);
      // A cursor's revision was checked with its first page.
      const read = cursor ? await reading : await this.#checked(reading, how);
      const page = await this.#withRecords(pageOf(plan, read, present), how);
      cursor = page.cursor;
      left -= page.entries.length;
      assert(left >= 0, "a query returns at most its limit");
      yield page;
    } while (cursor !== undefined && left > 0);
  }

  async #withRecords(page: QueryPage<Value>, options: CallOptions): Promise<QueryPage<Value>> {
    if (!hasOnlyIds(this.#plan)) return page;
    const keys = page.entries.map(({ key }) => RECORDS + key);
    const at = { ...pickCallOptions(options), revision: page.revision };
    return withRecords(this.#plan, page, await this.#keys.getMany(keys, at));
  }

  /** Returns a read once the catalog, which is read beside it, has shown that it is complete. */
  async #checked<Read extends Listing<Bytes>>(
    reading: Promise<Read>,
    options: RecordReadOptions,
  ): Promise<Read> {
    if (this.#plan.index === undefined) return reading;
    const keys = this.#keys;
    const [read, beside] = await Promise.all([
      reading,
      keys.list(CATALOG, { ...options, limit: 1 }),
    ]);
    const { revision } = read;
    const atRead = atRevision(revision, options);
    let [catalog] = beside.entries;
    const mayBeOutdated = beside.revision < revision;
    const isTooNew = catalog !== undefined && catalog.modRevision > revision;
    if (mayBeOutdated || isTooNew) {
      catalog = await keys.get(CATALOG, atRead);
    }
    const hasRecords = async (): Promise<boolean> =>
      (await keys.list({ prefix: RECORDS }, { ...atRead, ...ANY_KEY })).entries.length > 0;
    const list: ListFirst = (range, first) =>
      keys.list(range, { ...atRead, ...first, skipsCount: true });
    await checkReady(this.#plan, keys.view, catalog?.bytes, hasRecords, list);
    return read;
  }
}

/**
 * A query in a transaction. It sees the run's own writes, and the run conflicts if what it has
 * returned changes.
 */
export class TxQuery<Value> implements AsyncIterable<Entry<Value>> {
  readonly #run: StmRun<Bytes>;
  readonly #plan: Plan<Value>;

  /** @deprecated Only the SDK uses this. @hidden */
  constructor(run: StmRun<Bytes>, plan: Plan<Value>) {
    this.#run = run;
    this.#plan = plan;
  }

  /**
   * Reads the records, up to the limit. A `cursor` continues in this transaction's snapshot. It names
   * only a position in the index, so it stays the same while the page's last record does.
   */
  list(options: Continued = {}): Promise<QueryPage<Value>> {
    return workOf(this.#run.state).track("read", () => this.#list(options));
  }

  async #list(options: Continued): Promise<QueryPage<Value>> {
    checkOptions(options, ["cursor", "endCursor"], []);
    const limit = options.endCursor ? undefined : this.#plan.limit;
    return endingAt(await this.#read(limit, options), options);
  }

  /** Reads the first record; undefined if there is none. */
  first(): Promise<Entry<Value> | undefined> {
    const read = (): Promise<Entry<Value> | undefined> =>
      this.#read(1).then(({ entries }) => entries[0]);
    return workOf(this.#run.state).track("read", read);
  }

  /** Counts the matches without reading them, whatever the limit. */
  count(): Promise<number> {
    return workOf(this.#run.state).track("read", () => this.#count());
  }

  async #count(): Promise<number> {
    const { range, gap } = this.#plan;
    const [inRange, inGap] = await Promise.all([
      this.#run.count(range),
      gap === undefined ? 0 : this.#run.count(gap),
      this.#checkReady(),
    ]);
    return inRange - inGap;
  }

  async #checkReady(): Promise<void> {
    if (this.#plan.index === undefined) return;
    const hasRecords = async (): Promise<boolean> => {
      const { entries } = await this.#run.list({ prefix: RECORDS }, { limit: 1 });
      return entries.length > 0;
    };
    const catalog = await this.#run.get(CATALOG);
    const list: ListFirst = (range, first) => this.#run.list(range, first);
    await checkReady(this.#plan, this.#run.store.view, catalog, hasRecords, list);
  }

  /**
   * Iterates over the records, up to the limit. It reads them in pages, so a loop that stops early reads
   * little. It follows the index as that was when the loop began, so the loop may move or add records.
   */
  async *[Symbol.asyncIterator](): AsyncGenerator<Entry<Value>, void, void> {
    const { state, store } = this.#run;
    let own: OwnWrites | undefined;
    const read = async (limit: number, from: Continued): Promise<QueryPage<Value>> => {
      own ??= ownWritesIn(state, store.view.space.range(this.#plan.range));
      return this.#read(limit, from, own);
    };
    let left = this.#plan.limit ?? Infinity;
    let size = LOOP_PAGE.first;
    let cursor: string | undefined;
    do {
      const limit = Math.min(size, left);
      const from = { cursor };
      const page = await workOf(state).track("read", () => read(limit, from));
      yield* page.entries;
      cursor = page.cursor;
      left -= page.entries.length;
      size = Math.min(2 * size, LOOP_PAGE.max);
    } while (cursor !== undefined && left > 0);
  }

  async #read(
    limit: number | undefined,
    cursors: Continued = {},
    own?: OwnWrites,
  ): Promise<QueryPage<Value>> {
    const plan = this.#plan;
    const listing = this.#stored(rangeBetween(plan, cursors), limit, own);
    const [stored] = await Promise.all([listing, this.#checkReady()]);
    const selected = pageOf(plan, { ...stored, revision: ANY_REVISION });
    const { revision = 0 } = this.#run;
    const page = { ...(await this.#withRecords(selected)), revision };
    const skipped = stored.entries.length - page.entries.length;
    if (skipped === 0 || !page.more) return page;
    // The cursor is past the gap, so one more read fills the page.
    const next = await this.#read(skipped, { cursor: page.cursor }, own);
    return { ...next, entries: [...page.entries, ...next.entries] };
  }

  async #stored(
    range: RangeSelector | undefined,
    limit = Infinity,
    own?: OwnWrites,
  ): Promise<Pick<Listing<Bytes>, "entries" | "more">> {
    if (range === undefined) return { entries: [], more: false };
    const { state, store } = this.#run;
    const { space, codec } = store.view;
    state.access();
    const shape = { limit, reverse: this.#plan.reverse };
    const { kvs, more } = await readRange(state, space.range(range), shape, own);
    return { entries: kvs.map((kv) => new Entry(kv, space, codec)), more };
  }

  async #withRecords(page: QueryPage<Value>): Promise<QueryPage<Value>> {
    if (!hasOnlyIds(this.#plan)) return page;
    const records = await Promise.all(page.entries.map(({ key }) => this.#record(RECORDS + key)));
    return withRecords(this.#plan, page, records);
  }

  /** Returns a record with the run's own write of it, whose revisions are 0. */
  async #record(key: string): Promise<Entry<Bytes> | undefined> {
    const committed = await this.#run.entry(key);
    const value = await this.#run.get(key);
    if (value === undefined) return undefined;
    if (committed !== undefined && equalBytes(committed.bytes, value)) return committed;
    return new Entry({ key: utf8(key), value, ...UNCOMMITTED }, new KeySpace(), bytes);
  }
}
