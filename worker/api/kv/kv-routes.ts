/**
 * The HTTP routes for keys. For a single key, the body is the value, the ETag is its modRevision,
 * and conditional headers give compare-and-set. A range is returned as JSON pages with a cursor, or
 * as one NDJSON stream at one revision.
 */
import { assert } from "../../../shared/base/assert.ts";
import { EMPTY, textOf, utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { KeyValue } from "../../../shared/base/key-value.ts";
import { KeySpace } from "../../../shared/sdk/client/data/keys.ts";
import { put, remove } from "../../../shared/sdk/client/data/operations.ts";
import { Entry, bytes } from "../../../shared/sdk/client/data/values.ts";
import { wholeNumberOf } from "../../../shared/base/counters.ts";
import {
  changeConditionsOf,
  changeIf,
  formatEtag,
  isConditional,
  readConditionsOf,
  readStatus,
} from "./conditions.ts";
import { entryJson } from "../../http/entry-json.ts";
import type { Exchange } from "../exchange.ts";
import { writerOf } from "../idempotency.ts";
import { NDJSON, listKeys, streamKeys } from "./listing.ts";
import type { ReadRequest } from "./listing.ts";
import { parseLease } from "../../http/params.ts";
import type { Params } from "../../http/params.ts";
import { LIMIT_ADVICE, readBody } from "../../http/body.ts";
import { wholeRange } from "../../../shared/mvcc/types.ts";
import { HttpError, problemResponse } from "../../http/problem.ts";
import { freshnessOf, readLevelOf } from "../../http/read-level.ts";
import { servedHeaders } from "../../http/response-headers.ts";
import { storeOver } from "../../upstream/upstream.ts";

const NO_STORE = { "cache-control": "no-store" };

/** The id of the named store that has responded. Undefined for the default store. */
function servingStore({ config, upstream }: Exchange): string | undefined {
  return config.store && upstream.served?.clusterId.toString(16);
}

function entryHeaders(
  entry: Omit<KeyValue, "key" | "value">,
  storeId: string | undefined,
): Record<string, string> {
  return {
    etag: formatEtag(entry.modRevision, storeId),
    "x-quorate-create-revision": `${entry.createRevision}`,
    "x-quorate-version": `${entry.version}`,
    ...(entry.lease === 0n ? {} : { "x-quorate-lease": `${entry.lease}` }),
  };
}

export async function getKeys(exchange: Exchange, pathKey: string | undefined): Promise<Response> {
  const { request, upstream, params } = exchange;
  const selector = params.selector(pathKey);
  const level = readLevelOf(params, request);
  if (level.token !== undefined) upstream.demandCluster(level.token.clusterId);
  if (selector instanceof Uint8Array) {
    return getKey(selector, exchange, { params, level });
  }
  const store = storeOver(upstream);
  if (level.token !== undefined) store.observe(`${level.token.revision}`);
  const format = params.oneOf("format", ["json", "ndjson"]);
  const accepts = request.headers.get("accept")?.toLowerCase() ?? "";
  const ndjson = format === undefined ? accepts.includes(NDJSON) : format === "ndjson";
  if (!ndjson) {
    const response = await listKeys(store, selector, { params, level });
    upstream.close();
    return response;
  }
  return streamKeys(store, selector, { params, level });
}

/** The most frequent request, so it calls the upstream directly and builds no `Store`. */
async function getKey(
  key: Bytes,
  exchange: Exchange,
  { params, level }: ReadRequest,
): Promise<Response> {
  const { request, upstream } = exchange;
  for (const name of ["cursor", "keysOnly", "countOnly"]) {
    if (params.has(name) && params.text(name) !== "false") {
      throw new HttpError(400, `${name} needs a range: prefix=, from= or all`);
    }
  }
  const revisionAsked = params.count("revision") ?? 0;
  const op = { kind: "range", ...wholeRange(key, EMPTY), revision: revisionAsked } as const;
  const { timeoutMilliseconds } = params;
  const { kvs, header } = await upstream.call(
    { method: "range", op, ...freshnessOf(level) },
    { timeoutMilliseconds },
  );
  const [entry] = kvs;
  const { revision } = header;
  if (entry === undefined) {
    const missing = new HttpError(404, `the key does not exist${plusAdvice(request.url)}`, {
      "x-quorate-revision": `${revision}`,
      "x-quorate-consistency": level.name,
    });
    return problemResponse(missing, { revision });
  }
  const storeId = servingStore(exchange);
  // Setting the served-by headers here is cheaper than having `serve` add them to the finished
  // response.
  const headers: Record<string, string> = {
    ...servedHeaders(upstream.served),
    ...entryHeaders(entry, storeId),
    ...NO_STORE,
    "x-quorate-revision": `${revision}`,
    "x-quorate-consistency": level.name,
    "content-type": "application/octet-stream",
    // Stored HTML must not run with the edge's origin.
    "x-content-type-options": "nosniff",
    "content-security-policy": "sandbox",
  };
  const status = readStatus(readConditionsOf(request), entry.modRevision, storeId);
  if (status === 412) {
    const current = new Entry(entry, new KeySpace(), bytes);
    return preconditionFailed({ current, revision }, exchange);
  }
  if (status === 304) {
    delete headers["content-type"];
    return new Response(null, { status, headers });
  }
  return new Response(new Uint8Array(entry.value), { headers });
}

/** A hint for a key such as `ada+news@example.com` that was put into the query without encoding. */
function plusAdvice(url: string): string {
  const hasPlus = /[?&]key=[^&#]*\+/.test(url);
  return hasPlus ? ": in a query, + means a space; write %2B for a +" : "";
}

/** A 412 that includes the key's current state, so that the caller can retry without another read. */
function preconditionFailed(
  { current, revision }: { readonly current: Entry<Bytes> | undefined; readonly revision: number },
  exchange: Exchange,
): Response {
  const headers = {
    "x-quorate-revision": `${revision}`,
    ...(current === undefined ? {} : entryHeaders(current, servingStore(exchange))),
  };
  const text = "the condition does not hold: `current` is the key's current state";
  return problemResponse(new HttpError(412, text, headers), {
    revision,
    current: current === undefined ? null : entryJson(current, exchange.params.encoding),
  });
}

export async function putKey(exchange: Exchange, pathKey: string | undefined): Promise<Response> {
  const { request, upstream, params, config } = exchange;
  const key = params.key(pathKey);
  if (key === undefined) throw new HttpError(400, "name the key: PUT /kv?key=<key>");
  if (key.length === 0) throw new HttpError(400, "the key is empty");
  if (/^multipart\//i.test(request.headers.get("content-type") ?? "")) {
    const text = "the body is the value itself, not a form: curl --data-binary @file";
    throw new HttpError(415, text);
  }
  if (request.headers.has("content-range")) {
    // `curl -C` sends the rest of a file this way, and the key would hold only that part.
    throw new HttpError(400, "a put replaces the whole value: send it without Content-Range");
  }
  const leaseText = params.text("lease");
  const lease = leaseText === undefined ? undefined : parseLease(leaseText);
  const { ttl } = params;
  if (ttl !== undefined && lease !== undefined) {
    throw new HttpError(400, "give lease or ttl, not both");
  }
  const conditions = changeConditionsOf(request);
  const value = await readBody(request, config.settings.requestBytesMax, LIMIT_ADVICE);
  const { timeoutMilliseconds } = params;
  const store = storeOver(writerOf(exchange, value));
  let revision: number;
  if (isConditional(conditions)) {
    const change = { key, operation: put(key, value, { lease, ttl }), timeoutMilliseconds };
    const outcome = await changeIf(store, conditions, change, config.store);
    if (!outcome.done) return preconditionFailed(outcome, exchange);
    ({ revision } = outcome);
  } else {
    ({ revision } = await store.put(key, value, { lease, ttl, timeoutMilliseconds }));
  }
  const headers = {
    ...servedHeaders(upstream.served),
    ...NO_STORE,
    etag: formatEtag(revision, servingStore(exchange)),
    "x-quorate-revision": `${revision}`,
  };
  return Response.json({ revision }, { status: conditions.noneMatch === "*" ? 201 : 200, headers });
}

export async function incrementKey(exchange: Exchange): Promise<Response> {
  const { request, upstream, params, config } = exchange;
  const key = params.key(undefined);
  if (key === undefined) throw new HttpError(400, "name the key: POST /increment?key=<key>");
  const by = wholeNumberOf(utf8(params.text("by") ?? "1"));
  if (by === undefined) throw new HttpError(400, "by must be a 64-bit integer");
  const { ttl, timeoutMilliseconds } = params;
  const how = { ttl, adds: true, previous: true };
  const amount = utf8(`${by}`);
  const conditions = changeConditionsOf(request);
  const store = storeOver(writerOf(exchange));
  let revision: number;
  let previous: Entry<Bytes> | undefined;
  if (isConditional(conditions)) {
    const change = { key, operation: put(key, amount, how), timeoutMilliseconds };
    const outcome = await changeIf(store, conditions, change, config.store);
    if (!outcome.done) return preconditionFailed(outcome, exchange);
    assert(outcome.result.kind === "put", "a put has a put's result");
    ({ revision } = outcome);
    ({ previous } = outcome.result);
  } else {
    ({ revision, previous } = await store.put(key, amount, { ...how, timeoutMilliseconds }));
  }
  const value = `${BigInt(textOf(previous?.value ?? EMPTY)) + by}`;
  const headers = {
    ...servedHeaders(upstream.served),
    ...NO_STORE,
    "x-quorate-revision": `${revision}`,
  };
  return Response.json({ value, revision }, { headers });
}

export async function deleteKeys(
  exchange: Exchange,
  pathKey: string | undefined,
): Promise<Response> {
  const { request, params, config } = exchange;
  const selector = params.selector(pathKey, { deletes: true });
  const conditions = changeConditionsOf(request);
  const { timeoutMilliseconds } = params;
  const previous = params.flag("previous");
  const store = storeOver(writerOf(exchange));
  if (!isConditional(conditions)) {
    const done = await store.delete(selector, { previous, timeoutMilliseconds });
    return deletedResponse(done, params);
  }
  if (!(selector instanceof Uint8Array)) {
    throw new HttpError(
      400,
      "conditional headers apply to a single key: use POST /txn for a range",
    );
  }
  const change = { key: selector, operation: remove(selector, { previous }), timeoutMilliseconds };
  const outcome = await changeIf(store, conditions, change, config.store);
  if (!outcome.done) return preconditionFailed(outcome, exchange);
  const { result, revision } = outcome;
  const [deleted, found] = result.kind === "remove" ? [result.removed, result.previous] : [0, []];
  return deletedResponse({ deleted, previous: found, revision }, params);
}

function deletedResponse(
  done: {
    readonly deleted: number;
    readonly previous: readonly Entry<Bytes>[];
    readonly revision: number;
  },
  params: Params,
): Response {
  const { deleted, revision } = done;
  const headers = { ...NO_STORE, "x-quorate-revision": `${revision}` };
  const previous = done.previous.map((entry) => entryJson(entry, params.encoding));
  const held = params.flag("previous") ? { previous } : {};
  return Response.json({ deleted, revision, ...held }, { headers });
}
