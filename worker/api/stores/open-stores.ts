/** `openStores`: manages the named stores from code that runs in the same Worker. */
import { RpcError } from "../../../shared/api/errors.ts";
import type { StoreInfo, StoreOptions } from "../../../shared/api/stores.ts";
import type { StoreListOptions, StorePage } from "../../../shared/api/stores.ts";
import { checkOptions } from "../../../shared/api/arguments.ts";
import { EVERYTHING } from "../../auth/grant.ts";
import { checkedEnv } from "../binding/open-store.ts";
import type { StoreEnv } from "../binding/open-store.ts";
import { StoreManager } from "./store-manager.ts";

/** A Worker's named stores. The methods do what the routes at `/stores` do, and throw `RpcError`. */
export interface Stores {
  /** Returns one page, in the order of the names. */
  list(options?: StoreListOptions): Promise<StorePage>;
  /** Returns undefined if the store doesn't exist. */
  get(name: string): Promise<StoreInfo | undefined>;
  /**
   * Creates or forks a store, or changes its quota. It is idempotent. A fork that takes more than a few
   * seconds is returned in the state `creating`, and continues.
   */
  create(name: string, options?: StoreOptions): Promise<StoreInfo>;
  /**
   * Deletes a store with all its data, if it exists. A deletion that takes more than a few seconds
   * continues after this call, until `get` returns undefined. Meanwhile a voter that it hasn't reached may
   * still serve calls, and their writes are erased with the store.
   */
  delete(name: string): Promise<void>;
}

/**
 * Returns the manager of this Worker's named stores. `openStore(env, { store })` uses one of them.
 *
 * @example
 * ```ts
 * await openStores(env).create("preview-17", { from: { store: "production" } });
 * ```
 */
export function openStores(env: StoreEnv): Stores {
  const manager = new StoreManager(checkedEnv(env), EVERYTHING);
  return {
    async list(options = {}) {
      checkOptions(options, ["prefix", "limit", "cursor", "usage"], []);
      return manager.list(options);
    },
    get: (name) => manager.get(name).catch(ignoreMissing),
    create: async (name, options = {}) => (await manager.create(name, options)).store,
    delete: async (name) => {
      await manager.delete(name).catch(ignoreMissing);
    },
  };
}

function ignoreMissing(error: unknown): undefined {
  if (error instanceof RpcError && error.status === "notFound") return undefined;
  throw error;
}
