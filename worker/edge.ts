/**
 * `quorate/edge`: the store and the edge for your own Worker.
 *
 * - To embed the store, export `PeerObject`, bind it as `PEER`, and call `openStore(env)`.
 * - To run functions and jobs beside the data, export `withFunctions(functions)` as `PeerObject`.
 * - For a store per tenant, call `openStore(env, { store })`. `openStores(env)` lists, forks and deletes them.
 * - For Workers KV's interface, bind `KVEntrypoint` for `quorate/workers-kv`, or call `kvNamespace(store)`.
 * - To serve the HTTP API below a path of a Hono app, use `mount` from `hono/mount`:
 *   `app.all("/store/*", mount(createApp({ basePath: "/store" }).fetch))`.
 * - To deploy the standard edge, use a configuration like this project's `wrangler.toml` with the entry point
 *   `export { default, KVEntrypoint, LeaseHub, PeerObject, Replica, StoreEntrypoint } from "quorate/edge"`.
 */
import * as workers from "cloudflare:workers";
import { type AppOptions, createApp as createPortableApp } from "./app.ts";

/** Creates the edge as a Hono app. */
export function createApp(options?: AppOptions): ReturnType<typeof createPortableApp> {
  // Apps call `fetch` without their context. A local workerd from before August 2025 lacks this export.
  return createPortableApp(options, workers.waitUntil);
}

export type { AppOptions } from "./app.ts";
export { signToken } from "./auth/sign-token.ts";
export type { TokenOptions } from "./auth/sign-token.ts";
export type { PermissionsHook, TokenClaims, TokenPermissions } from "./auth/permissions.ts";
export { PeerObject } from "./objects/peer-object.ts";
export { withFunctions } from "./objects/functions/with-functions.ts";
export { LeaseHub } from "./objects/lease-hub/lease-hub.ts";
export { Replica } from "./objects/replica-object.ts";
export { openStore } from "./api/binding/open-store.ts";
export type { OpenStoreOptions, StoreEnv } from "./api/binding/open-store.ts";
export { openStores } from "./api/stores/open-stores.ts";
export type { Stores } from "./api/stores/open-stores.ts";
export type {
  ForkSource,
  StoreInfo,
  StoreListOptions,
  StoreOptions,
  StorePage,
} from "../shared/api/stores.ts";
export { StoreEntrypoint } from "./api/binding/store-entrypoint.ts";
export { copyKv, finishKvMove } from "./api/workers-kv/copy-kv.ts";
export type { CopiedPage } from "./api/workers-kv/copy-kv.ts";
export { KVEntrypoint } from "./api/workers-kv/kv-entrypoint.ts";
export type { KvOptions } from "./api/workers-kv/kv-namespace.ts";
export { kvNamespace } from "./api/workers-kv/store-namespace.ts";

// The annotation lets bundlers drop the HTTP API and the console from a Worker that imports neither.
export default /* @__PURE__ */ createApp();
