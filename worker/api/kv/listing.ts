/**
 * Lists a key range over HTTP: one JSON page with a cursor for the next, or the whole range as
 * NDJSON. Either way all keys are read at one revision. A cursor can't lead outside the range that
 * the request names.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import {
  countIn,
  cutPage,
  decodeCursor,
  restOf,
  withNextKey,
} from "../../../shared/sdk/client/data/cursor.ts";
import type { RangeSelector } from "../../../shared/sdk/client/data/cursor.ts";
import { fitting } from "../../../shared/transport/shrink-page.ts";
import type { ReadOptions, Store } from "../../../shared/sdk/client/store/store.ts";
import { entryJson } from "../../http/entry-json.ts";
import type { Params } from "../../http/params.ts";
import { HttpError, problemOf } from "../../http/problem.ts";
import type { ReadLevel } from "../../http/read-level.ts";

/** Keys in one JSON listing of the edge, by default. */
export const PAGE_KEYS = 1000;

/** The most keys that a caller may ask for in one JSON listing. */
export const PAGE_KEYS_MAX = 10_000;

export const NDJSON = "application/x-ndjson";

export interface ReadRequest {
  readonly params: Params;
  readonly level: ReadLevel;
}

/** The range to read: the requested one, or what remains of it after a cursor. */
interface PageRequest {
  readonly range: RangeSelector;
  readonly revision: number | undefined;
  /** True after the first page, which may have come from a member that is further ahead. */
  readonly isRest: boolean;
  /** The number of keys in `range`, if the cursor has it. */
  readonly count?: number | undefined;
}

function parsePageRequest(range: RangeSelector, params: Params): PageRequest {
  const revision = params.count("revision");
  const text = params.text("cursor");
  if (text === undefined) return { range, revision, isRest: false };
  const cursor = decodeCursor(text);
  const reverse = params.text("order") === "descend";
  if (revision !== undefined && revision !== cursor.revision) {
    throw new HttpError(400, "the cursor belongs to another revision: leave out revision=");
  }
  const rest = restOf(range, cursor.place, reverse);
  const count = countIn(cursor, { range: rest, reverse });
  return { range: rest, revision: cursor.revision, isRest: true, count };
}

/** A page ends at either limit, so it holds fewer keys if the values are large. */
interface PageSize {
  readonly limit: number;
  /** NDJSON reports no count of the range, unless that is all it reports. */
  readonly skipsCount?: boolean;
  readonly limitBytes: number;
}

interface Page {
  readonly revision: number;
  /** The number of keys in the range, from this page on. */
  readonly count: number;
  readonly more: boolean;
  readonly cursor?: string;
  readonly kvs: readonly object[];
}

interface PageResult {
  readonly page: Page;
  readonly storeRevision: number;
  /** What follows the page. Undefined after the last page. */
  readonly rest: PageRequest | undefined;
}

/**
 * Reads one page. Pages after the first may come from any member that has reached the listing's
 * revision.
 */
async function readPage(
  store: Store<Bytes>,
  asked: PageRequest,
  { params, level, limit, limitBytes, skipsCount }: ReadRequest & PageSize,
): Promise<PageResult> {
  const order = params.oneOf("order", ["ascend", "descend"]);
  const reverse = order === "descend";
  const keysOnly = params.flag("keysOnly");
  if (asked.isRest) store.observe(`${asked.revision}`);
  const options: ReadOptions = {
    revision: asked.revision,
    limitBytes,
    skipsCount: asked.count !== undefined || skipsCount,
    keysOnly,
    countOnly: params.flag("countOnly"),
    sort: order === undefined ? undefined : { by: "key", order },
    ...(asked.isRest ? { consistency: "session" } : level.options),
    timeoutMilliseconds: params.timeoutMilliseconds,
  };
  const read = (keys: number): ReturnType<typeof store.list> =>
    store.list(asked.range, { ...options, limit: keys });
  const listing = await fitting(skipsCount ? limit : withNextKey(limit), read);
  const count = asked.count ?? listing.count;
  const revision = asked.revision ?? listing.revision;
  const { entries, more, cursor } = cutPage(listing, {
    range: asked.range,
    reverse,
    revision,
    limit,
    count: skipsCount ? undefined : count,
  });
  const kvs = entries.map((entry) => entryJson(entry, params.encoding, keysOnly));
  const page = { revision, count, more, kvs };
  const storeRevision = listing.revision;
  if (cursor === undefined) return { page, storeRevision, rest: undefined };
  const { place } = decodeCursor(cursor);
  const rest = { range: restOf(asked.range, place, reverse), revision, isRest: true };
  return { page: { revision, count, more, cursor, kvs }, storeRevision, rest };
}

function headersOf({ level }: ReadRequest, type: string): Record<string, string> {
  return {
    "cache-control": "no-store",
    "content-type": type,
    "x-quorate-consistency": level.name,
  };
}

/** Responds with one page as a JSON object. */
export async function listKeys(
  store: Store<Bytes>,
  range: RangeSelector,
  read: ReadRequest,
): Promise<Response> {
  // As in etcd, a limit of 0 means that the caller sets none.
  const limit = read.params.count("limit", PAGE_KEYS_MAX) || PAGE_KEYS;
  const limitBytes = LIMITS.appPageBytes;
  const asked = parsePageRequest(range, read.params);
  const { page, storeRevision } = await readPage(store, asked, { ...read, limit, limitBytes });
  const headers = headersOf(read, "application/json");
  headers["x-quorate-revision"] = `${storeRevision}`;
  return Response.json(page, { headers });
}

const lineOf = (value: object): string => `${JSON.stringify(value)}\n`;

/** Yields one line per entry. The last line reports completion, a cursor for the rest, or an error. */
async function* linesFrom(
  store: Store<Bytes>,
  first: PageResult,
  read: ReadRequest & PageSize,
): AsyncGenerator<string, void, void> {
  let { page, rest } = first;
  let sent = page.kvs.length;
  try {
    for (;;) {
      if (page.kvs.length > 0) yield page.kvs.map(lineOf).join("");
      if (rest === undefined || sent >= read.limit) break;
      // Large values shrink pages, so the next limit is based on the size of this page.
      const limit = Math.min(read.limit - sent, 2 * page.kvs.length, PAGE_KEYS);
      ({ page, rest } = await readPage(store, rest, { ...read, limit }));
      sent += page.kvs.length;
    }
    const { more, cursor } = page;
    const count = read.params.flag("countOnly") ? page.count : sent;
    const left = more ? { more, ...(cursor === undefined ? {} : { cursor }) } : {};
    yield lineOf({ complete: true, count, ...left });
  } catch (error) {
    yield lineOf({ complete: false, error: problemOf(error) });
  } finally {
    store.close();
  }
}

/** Streams the whole range, up to `limit` keys if that is given. */
export async function streamKeys(
  store: Store<Bytes>,
  range: RangeSelector,
  read: ReadRequest,
): Promise<Response> {
  const given = read.params.count("limit") ?? 0;
  const limit = given === 0 ? Number.POSITIVE_INFINITY : given;
  const firstLimit = Math.min(limit, PAGE_KEYS);
  const limitBytes = LIMITS.clientPageBytes;
  // The first page is read before responding, so that an error can still set the HTTP status.
  const first = await readPage(store, parsePageRequest(range, read.params), {
    ...read,
    limit: firstLimit,
    limitBytes,
    skipsCount: true,
  });
  const lines = linesFrom(store, first, { ...read, limit, limitBytes, skipsCount: true });
  const encoder = new TextEncoder();
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await lines.next();
      if (done === true) controller.close();
      else controller.enqueue(encoder.encode(value));
    },
    async cancel() {
      await lines.return();
      // A generator that never started doesn't run its `finally`.
      store.close();
    },
  });
  return new Response(body, { headers: headersOf(read, NDJSON) });
}
