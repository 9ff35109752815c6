/**
 * `quorate/better-auth`: secondary storage for better-auth's sessions, one-time codes and rate
 * limits. A one-time code is read and deleted atomically, and each request counts once in a rate
 * limit, on whichever server it arrives.
 */
import { checkOptions } from "../../api/arguments.ts";
import { text } from "../client/index.ts";
import type { CallOptions, Store } from "../client/index.ts";

/** The `secondaryStorage` interface of better-auth. */
export interface SecondaryStorage {
  get(key: string): Promise<string | null>;
  /** Stores a value. `ttl` is in seconds. */
  set(key: string, value: string, ttl?: number): Promise<void>;
  delete(key: string): Promise<void>;
  getAndDelete(key: string): Promise<string | null>;
  increment(key: string, ttl: number): Promise<number>;
}

/** Options of `secondaryStorage`. */
export interface SecondaryStorageOptions extends CallOptions {
  /** The prefix of all keys; "better-auth/" by default. */
  readonly prefix?: string | undefined;
}

/**
 * Returns the secondary storage for better-auth.
 *
 * @example
 * ```ts
 * const auth = betterAuth({ secondaryStorage: secondaryStorage(store) });
 * ```
 */
export function secondaryStorage(
  store: Store<string>,
  options: SecondaryStorageOptions = {},
): SecondaryStorage {
  checkOptions(options, ["prefix"]);
  const keys = store
    .as(text)
    .withDefaults(options)
    .namespace(options.prefix ?? "better-auth/");
  const remove = async (key: string): Promise<void> => {
    await keys.delete(key);
  };
  return {
    get: async (key) => (await keys.get(key))?.value ?? null,
    // A value whose TTL has already run out is deleted, not kept forever.
    set: async (key, value, ttl) => {
      if (ttl !== undefined && ttl <= 0) return remove(key);
      await keys.put(key, value, { ttl: ttl && Math.ceil(ttl) });
    },
    delete: remove,
    getAndDelete: async (key) => (await keys.getAndDelete(key))?.value ?? null,
    increment: (key, ttl) => keys.increment(key, 1, { ttl: Math.ceil(ttl) }),
  };
}
