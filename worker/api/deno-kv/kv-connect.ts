/**
 * The routes of Deno's KV Connect protocol, versions 2 and 3. A database is the key prefix
 * `deno-kv/NAME/`, and tokens are authorized for it like for any other.
 *
 *     POST /deno-kv[/NAME]             the metadata exchange; the name is "default" if absent
 *     POST /deno-kv/NAME/METHOD        snapshot_read, atomic_write or watch
 *
 * Its clients repeat any request that gets a 5xx, Deno's without end, and send no idempotency key. So
 * only an error that had no effect and may pass gets a 5xx.
 */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { RpcError } from "../../../shared/api/errors.ts";
import * as wire from "../../../shared/api/gen/denokv/datapath_pb.js";
import { protobufExceeds } from "../../../shared/api/protobuf-items.ts";
import { tooManyItems } from "../../../shared/api/request-items.ts";
import { type Bytes, hexOf, utf8 } from "../../../shared/base/bytes.ts";
import { errorJson } from "../../../shared/base/log-json.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import { routedPath } from "../../http/base-path.ts";
import type { Exchange } from "../exchange.ts";
import { readBody, readJson } from "../../http/body.ts";
import { refuseIdempotencyKey } from "../../http/idempotency-key.ts";
import { HttpError, problemOf } from "../../http/problem.ts";
import { storeOver } from "../../upstream/upstream.ts";
import { commit } from "./atomic-write.ts";
import { DATABASE_NAME, encodeVersionstamp, prefixOf, wireEntry } from "./entries.ts";
import { watchKeys } from "./key-watch.ts";
import { readRanges } from "./snapshot-read.ts";

export const DENO_KV_PATH = "/deno-kv";

const ROUTE = new RegExp(
  `^${DENO_KV_PATH}(?:/(${DATABASE_NAME}))?(?:/(snapshot_read|atomic_write|watch))?(/?)$`,
);
/** The newest first. Version 1 needs absolute URLs, which an edge behind a proxy doesn't know. */
const VERSIONS = [3, 2];
const METADATA_MILLISECONDS = 3_600_000;
/** Deno allows 800 KiB of mutations, and 1000 of them have some 8000 fields. */
const BODY_BYTES_MAX = 1024 * 1024;
const ITEMS_MAX = 20_000;

export function isKvConnectPath(path: string): boolean {
  return ROUTE.test(path);
}

export async function serveKvConnect(exchange: Exchange): Promise<Response> {
  const { request, upstream } = exchange;
  const [path, database, method, slash] = ROUTE.exec(routedPath(request)) ?? [];
  try {
    if (path === undefined || request.method !== "POST") {
      throw new HttpError(
        404,
        `open Deno KV at ${DENO_KV_PATH} or ${DENO_KV_PATH}/NAME, with a name of letters, digits, ".", "_" and "-"`,
      );
    }
    const name = database ?? "default";
    if (method !== undefined)
      return await serveData(exchange, storeOver(upstream).namespace(prefixOf(name)), method);
    // A relative URL stays right below a named store, a mount point or a proxy.
    const folder = database === undefined ? (slash ? "." : "./deno-kv") : slash ? ".." : ".";
    return await exchangeMetadata(exchange, name, `${folder}/${name}`);
  } catch (error) {
    if (!(error instanceof RpcError || error instanceof HttpError)) {
      console.error(errorJson("error", "a request failed unexpectedly", error));
    }
    return kvConnectError(error, { mayHaveWritten: method === "atomic_write" });
  } finally {
    if (method !== "watch") upstream.close();
  }
}

async function exchangeMetadata(
  { request, config }: Exchange,
  name: string,
  url: string,
): Promise<Response> {
  const { supportedVersions } = Object(await readJson(request)) as { supportedVersions?: unknown };
  const version = VERSIONS.find(
    (each) => Array.isArray(supportedVersions) && supportedVersions.includes(each),
  );
  if (version === undefined)
    throw new HttpError(400, "the edge speaks versions 2 and 3 of KV Connect: upgrade the client");
  const digest = await crypto.subtle.digest(
    "SHA-256",
    new Uint8Array(utf8(`${config.store?.name ?? ""}/${name}`)),
  );
  const metadata = {
    version,
    databaseId: hexOf(new Uint8Array(digest)).replace(
      /^(.{8})(.{4})(.{4})(.{4})(.{12}).*/,
      "$1-$2-$3-$4-$5",
    ),
    endpoints: [{ url, consistency: "strong" }],
    // Every request is authenticated by itself. An edge without a secret ignores the token.
    token: request.headers.get("authorization")?.replace(/^Bearer */i, "") || "none",
    expiresAt: new Date(Date.now() + METADATA_MILLISECONDS).toISOString(),
  };
  return respond(JSON.stringify(metadata), "application/json");
}

async function serveData(
  exchange: Exchange,
  store: Store<Bytes>,
  method: string,
): Promise<Response> {
  const body = await readBody(exchange.request, BODY_BYTES_MAX);
  if (method === "atomic_write") refuseIdempotencyKey(exchange.request);
  if (method === "watch") {
    const keys = decode(wire.WatchSchema, body).keys.map(({ key }) => key);
    return respond(await watchKeys(exchange, store, keys), "application/octet-stream");
  }
  if (method === "snapshot_read") {
    const found = await readRanges(store, decode(wire.SnapshotReadSchema, body).ranges);
    const ranges = found.map((entries) => ({ values: entries.map(wireEntry) }));
    return encoded(wire.SnapshotReadOutputSchema, {
      ranges,
      readIsStronglyConsistent: true,
      status: wire.ReadStatus.SUCCESS,
    });
  }
  const database = { caller: exchange.upstream, view: store.view };
  const result = await commit(database, decode(wire.AtomicWriteSchema, body));
  return encoded(
    wire.AtomicWriteOutputSchema,
    "revision" in result
      ? { status: wire.WriteStatus.SUCCESS, versionstamp: encodeVersionstamp(result.revision) }
      : { status: wire.WriteStatus.CHECK_FAILURE, failedChecks: result.failedChecks },
  );
}

function decode<Schema extends DescMessage>(schema: Schema, body: Bytes): MessageShape<Schema> {
  try {
    if (!protobufExceeds(schema, body, ITEMS_MAX)) return fromBinary(schema, body);
  } catch {
    throw new HttpError(400, `the body is not a valid ${schema.name} message`);
  }
  throw tooManyItems(ITEMS_MAX);
}

function encoded<Schema extends DescMessage>(
  schema: Schema,
  message: MessageInitShape<Schema>,
): Response {
  return respond(toBinary(schema, create(schema, message)), "application/x-protobuf");
}

function respond(
  body: ConstructorParameters<typeof Response>[0],
  type: string,
  status = 200,
): Response {
  const headers = { "content-type": type, "cache-control": "no-store", "x-accel-buffering": "no" };
  return new Response(body, { status, headers });
}

/** Returns any error of these routes, also one of authentication or of a rate limit. Clients show its text. */
export function kvConnectError(
  error: unknown,
  { mayHaveWritten }: { mayHaveWritten: boolean },
): Response {
  const { status, title, outcome } = problemOf(error);
  const plain = (code: number, text: string): Response =>
    respond(text, "text/plain; charset=utf-8", code);
  if (mayHaveWritten && outcome !== "none") {
    return plain(
      409,
      `the write may or may not have been applied; read its keys to find out: ${String(title)}`,
    );
  }
  // 410 is a compaction between the pages of a read.
  if ([410, 429, 503, 504].includes(status)) return plain(503, String(title));
  const response = plain(status < 500 ? status : 400, String(title));
  const headers = error instanceof HttpError ? error.headers : {};
  for (const [name, value] of Object.entries(headers)) response.headers.set(name, value);
  return response;
}
