/** The calls that `entry-points.test.ts` makes through every entry point. They take and return JSON. */
import { functionsOf, type Store } from "../../../shared/sdk/client/index.ts";

export interface GetOptions {
  readonly revision?: number;
  readonly consistency?: "serializable";
  readonly timeoutMilliseconds?: number;
}

/** Leases' ids are decimal. A call that fails rejects with something that `failureIn` understands. */
export interface Calls {
  get(key: string, options?: GetOptions): Promise<{ value: string; version: number } | undefined>;
  put(key: string, value: string, lease?: string): Promise<void>;
  run(name: string, ...args: string[]): Promise<void>;
  grant(): Promise<string>;
  /** Renews each lease by a call of its own, all at once, and returns their TTLs. */
  renew(ids: readonly string[]): Promise<number[]>;
}

export interface Permissions {
  readonly read: readonly string[];
  readonly write: readonly string[];
  readonly tenant: string;
}

/** The body of a request to `test/worker/apps/entry-points-app.ts`. */
export interface AppCall {
  readonly method: keyof Calls;
  readonly args: readonly unknown[];
  readonly store?: string | undefined;
  readonly permissions?: Permissions | undefined;
}

export interface Failure {
  readonly message: string;
  readonly outcome: string;
}

export function failureIn(error: unknown): Failure {
  const { message, outcome } = error as Failure;
  return { message, outcome };
}

export function clientCalls(store: Store<string>): Calls {
  const { client } = store.scope;
  const functions = functionsOf(store) as unknown as Record<string, (...args: string[]) => unknown>;
  return {
    get: async (key, options) => {
      const entry = await store.get(key, options);
      return entry && { value: entry.value, version: entry.version };
    },
    put: async (key, value, lease) => {
      await store.put(key, value, lease === undefined ? {} : { lease: BigInt(lease) });
    },
    run: async (name, ...args) => {
      await functions[name]?.(...args);
    },
    grant: async () =>
      `${(await client.call({ method: "leaseGrant", id: 0n, ttlSeconds: 600n })).id}`,
    renew: async (ids) => {
      const calls = ids.map((id) => client.call({ method: "leaseKeepAlive", ids: [BigInt(id)] }));
      return (await Promise.all(calls)).flatMap(({ ttlSeconds }) => ttlSeconds);
    },
  };
}
