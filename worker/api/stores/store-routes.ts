/** The routes `/stores` and `/stores/<name>`, and the dispatch of all other routes below the latter. */
import { rpcError } from "../../../shared/api/errors.ts";
import { STORES_PATH } from "../../../shared/api/stores.ts";
import { VOTERS_PATH } from "../../../shared/api/voters.ts";
import { strictText } from "../../../shared/base/bytes.ts";
import { RESTORE_PATH } from "../../../shared/peer/backup/restore-protocol.ts";
import { routedUrl } from "../../http/base-path.ts";
import type { Exchange } from "../exchange.ts";
import { readBody } from "../../http/body.ts";
import { HttpError } from "../../http/problem.ts";
import type { StoreAccess } from "../../upstream/named-stores/store-access.ts";
import { StoreManager } from "./store-manager.ts";
import { regionOf } from "../../upstream/edge-config.ts";

const OPTIONS_BYTES_MAX = 4096;
const NO_STORE = { "cache-control": "no-store" };

/** `/stores/a/` is below the store too: `DELETE /stores/a/kv/..` becomes that, and must not delete it. */
const BELOW_STORE = /^([a-z]+:\/\/[^/]+)\/stores\/([^/?#]*)(\/.*)$/s;

/** The store of each request whose path had the prefix `/stores/<name>`. */
const storeNames = new WeakMap<Request, string>();

/** For a request below `/stores/<name>/`, returns it without that prefix. Otherwise undefined. */
export function withinStore(request: Request): Request | undefined {
  const [, origin, name, rest] = BELOW_STORE.exec(routedUrl(request)) ?? [];
  if (name === undefined || storeNames.has(request)) return undefined;
  const inner = new Request(`${origin}${rest}`, request);
  storeNames.set(inner, name);
  return inner;
}

/** Undefined for the default store. The name is not validated yet. */
export function requestedStore(request: Request): string | undefined {
  return storeNames.get(request);
}

/** Finds a request's store and its nearest voter. Throws `RpcError`. */
export async function locateStore(
  call: Pick<Exchange, "request" | "config" | "grant">,
): Promise<void> {
  const { request, config, grant } = call;
  const { store, voters } = config;
  // A lookup calls the store's controller, which a caller without credentials must not cause.
  if (store !== undefined && grant !== undefined) await locateNamed(request, store);
  if (voters !== undefined && voters.count > 1) voters.approach(regionOf(request, config));
}

async function locateNamed(request: Request, store: StoreAccess): Promise<void> {
  const { pathname, searchParams } = new URL(routedUrl(request));
  // A link may present its token in its hello, and must cost no call before that is checked.
  if (/^\/link\/?$/.test(pathname)) return;
  // These routes call particular objects, and wouldn't notice that a cached generation is over.
  // The link names no member.
  const namesMember =
    !pathname.startsWith("/link") &&
    (request.headers.has("x-quorate-member") || searchParams.has("member"));
  if (namesMember || pathname.startsWith(VOTERS_PATH) || pathname.startsWith("/health")) {
    await store.readyCluster();
  }
  await store.locate({ isFresh: pathname === RESTORE_PATH });
}

export async function listStores(exchange: Exchange): Promise<Response> {
  const { params } = exchange;
  const page = await managerFor(exchange).list({
    prefix: params.text("prefix"),
    cursor: params.text("cursor"),
    limit: params.count("limit"),
    usage: params.text("usage") === undefined || params.flag("usage"),
  });
  return Response.json(page, { headers: NO_STORE });
}

export async function showStore(exchange: Exchange, name = ""): Promise<Response> {
  return Response.json(await managerFor(exchange).get(name), { headers: NO_STORE });
}

export async function createStore(exchange: Exchange, name = ""): Promise<Response> {
  const options = await readOptions(exchange.request);
  const { store, isNew } = await managerFor(exchange).create(name, options);
  const status = store.state === "ready" ? (isNew ? 201 : 200) : 202;
  return Response.json(store, { status, headers: NO_STORE });
}

export async function deleteStore(exchange: Exchange, name = ""): Promise<Response> {
  const isDone = await managerFor(exchange).delete(name);
  const body = { name, state: isDone ? "deleted" : "deleting" };
  return Response.json(body, { status: isDone ? 200 : 202, headers: NO_STORE });
}

/** It also rejects unknown parameters, so that `DELETE /stores/acme?prefix=a` doesn't delete the store. */
function managerFor({ env, config, grant, params: _checked }: Exchange): StoreManager {
  if (grant === undefined) throw rpcError("permissionDenied");
  if (config.store !== undefined) throw new HttpError(404, `stores don't nest: use ${STORES_PATH}`);
  return new StoreManager(env, grant);
}

async function readOptions(request: Request): Promise<unknown> {
  const body = await readBody(request, OPTIONS_BYTES_MAX);
  try {
    return body.length === 0 ? {} : JSON.parse(strictText(body) ?? "");
  } catch {
    throw new HttpError(400, 'the body must be empty or JSON, such as { "voters": 3 }');
  }
}
