/** `kvNamespace`: Workers KV's interface for code that has a client of the store. */
import { hexOf } from "../../../shared/base/bytes.ts";
import type { AnyStore } from "../../../shared/sdk/client/coordination/session.ts";
import { forwardedBytes } from "../../../shared/sdk/client/data/values.ts";
import { ownerId } from "../../../shared/sdk/client/store/cache/slots.ts";
import { CachedStorage } from "./cached-storage.ts";
import { type KvOptions, namespaceOver } from "./kv-namespace.ts";
import { StoreStorage } from "./store-storage.ts";

/**
 * Returns a `KVNamespace` over the store's keys, or over those of its namespace.
 *
 * @example
 * ```ts
 * const kv = kvNamespace(openStore(env, { namespace: "sessions/" }));
 * await kv.put(id, JSON.stringify(session), { expirationTtl: 10 });
 * ```
 * @throws {TypeError} If `store` is not a client of the store.
 */
export function kvNamespace(store: AnyStore, options: KvOptions = {}): KVNamespace {
  // A service binding seems to have every property, each as a function.
  if (typeof store?.as !== "function" || "fetch" in store) {
    throw new TypeError(
      "kvNamespace needs a store, such as openStore(env). For a service binding, use kvBinding.",
    );
  }
  const view = store.as(forwardedBytes);
  const { core, prefix } = view.scope;
  // `openStore` makes a client for each request, and those of one store share their write lanes.
  const owner = core.sharedLanes ?? core;
  // Any other client has a cache only if all its calls are one user's, and `signIn` replaces that cache.
  const name = (): string | undefined => {
    const user = core.sharedLanes ?? core.cache ?? core.originCache;
    return user && `${ownerId(user)} ${hexOf(prefix)}`;
  };
  return namespaceOver(new CachedStorage(new StoreStorage(view), owner, name), options);
}
