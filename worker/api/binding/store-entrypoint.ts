/**
 * The store as a service binding, for other Workers of the same account:
 *
 *   # wrangler.toml of the other Worker
 *   [[services]]
 *   binding = "STORE"
 *   service = "quorate-edge"
 *   entrypoint = "StoreEntrypoint"
 *   props = { read = ["config/"], write = ["config/app/"], tenant = "app" }   # default: everything
 *
 *   const entry = await env.STORE.get("config/greeting"); // entry?.value === "hello"
 *
 * Each call is one RPC. Keys and values are strings or bytes, and
 * results are plain data. A failed call throws an Error with etcd's message. For self-renewing
 * leases, locks and the other recipes, use `connect({ fetcher: env.STORE })` with a binding to the
 * default entrypoint.
 */
import { RpcTarget, WorkerEntrypoint } from "cloudflare:workers";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { bytesFrom, checkOptions, refuse } from "../../../shared/api/arguments.ts";
import type { Consistency } from "../../../shared/sdk/client/data/consistency.ts";
import { KeySpace } from "../../../shared/sdk/client/data/keys.ts";
import type { Selector } from "../../../shared/sdk/client/data/keys.ts";
import { compare, put } from "../../../shared/sdk/client/data/operations.ts";
import type { Seen } from "../../../shared/sdk/client/store/one-key.ts";
import type { PageOptions } from "../../../shared/sdk/client/store/pages.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import type { Codec } from "../../../shared/sdk/client/data/values.ts";
import { checkWatchOptions } from "../../../shared/sdk/client/store/watch.ts";
import type { EdgeConfig } from "../../upstream/edge-config.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";
import { checkStoreName, storeConfig } from "../../upstream/named-stores/store-config.ts";
import { bindingUpstream } from "./binding-upstream.ts";
import type { StoreProps } from "./props.ts";
import { StoreWatch } from "./store-watch.ts";
import { storedEntry } from "./plain-data.ts";
import type { StoredEntry } from "./plain-data.ts";
import { type Upstream, storeOver } from "../../upstream/upstream.ts";
import { carry } from "../watch/watch-carrier.ts";
import type { AskedWatch } from "../watch/watch-carrier.ts";
import { positionOf } from "../watch/watch-feed.ts";
import type { OrderOptions } from "../../../shared/sdk/client/data/order.ts";

export type { StoreProps } from "./props.ts";

/** A named store behind a binding. It has the binding's methods and permissions. */
export type OpenedStore = RpcTarget & Omit<StoreEntrypoint, keyof WorkerEntrypoint | "open">;

export interface StoreReadOptions extends OrderOptions {
  /** Calls share no session, so `session` reads are served as linearizable. */
  readonly consistency?: Consistency;
  readonly revision?: number;
  readonly limit?: number;
}

export type StorePageOptions = Pick<
  PageOptions,
  "limit" | "reverse" | "sort" | "cursor" | "keysOnly" | "consistency"
>;

export interface StoreWriteOptions {
  readonly lease?: bigint;
  /** TTL in seconds. */
  readonly ttl?: number;
}

const TEXT_OR_BYTES: Codec<string | Bytes> = {
  encode: (value) => bytesFrom(value, "a value"),
  decode: (bytes) => bytes,
};

export interface StoreWatchOptions {
  /** The first revision to deliver. By default the watch starts with the next change. */
  readonly fromRevision?: number;
  /** Resumes after the event with this id. */
  readonly after?: string;
  /** Includes the previous entry in each event. */
  readonly previous?: boolean;
  readonly only?: "put" | "delete";
}

/** The store as a service binding with one RPC for each call. Its `props` limit the caller. */
export class StoreEntrypoint extends WorkerEntrypoint<EdgeEnv, StoreProps | undefined> {
  #name = this.ctx.props?.store;

  /** Returns a named store: `await env.STORE.open("acme").get("plan")`. */
  open(name: string): OpenedStore {
    checkStoreName(name);
    const opened = new StoreEntrypoint(this.ctx, this.env);
    opened.#name = name;
    return new Opened(opened) as unknown as OpenedStore;
  }

  /** Reads one key. Returns undefined if it does not exist. */
  async get(key: string | Bytes, options: StoreReadOptions = {}): Promise<StoredEntry | undefined> {
    const entry = await (await this.#store()).get(key, readBy(options));
    return entry === undefined ? undefined : storedEntry(entry);
  }

  async list(
    selector: Selector,
    options: StoreReadOptions = {},
  ): Promise<{ entries: StoredEntry[]; count: number; more: boolean; revision: number }> {
    const { entries, ...rest } = await (await this.#store()).list(selector, readBy(options));
    return { entries: entries.map(storedEntry), ...rest };
  }

  async put(
    key: string | Bytes,
    value: string | Bytes,
    options: StoreWriteOptions = {},
  ): Promise<{ revision: number }> {
    const { revision } = await (await this.#store()).put(key, bytesFrom(value, "a value"), options);
    return { revision };
  }

  /** Reads any number of keys at one revision, in the order of `keys`. A missing key is undefined. */
  async getMany(
    keys: readonly (string | Bytes)[],
    options: { readonly revision?: number } = {},
  ): Promise<(StoredEntry | undefined)[]> {
    const entries = await (await this.#store()).getMany(keys, options);
    return entries.map((entry) => entry && storedEntry(entry));
  }

  /** Reads one page of a range. Its `cursor` leads to the next page, at the same revision. */
  async listPage(
    selector: Selector,
    options: StorePageOptions = {},
  ): Promise<{
    entries: StoredEntry[];
    count: number;
    more: boolean;
    revision: number;
    cursor: string | undefined;
  }> {
    const { entries, ...rest } = await (await this.#store()).listPage(selector, readBy(options));
    return { entries: entries.map(storedEntry), ...rest };
  }

  /**
   * Writes any number of entries, in order. Up to 128 entries and 1 MiB are one transaction. If a later
   * one fails, the error says how many entries were written.
   */
  async putMany(
    entries: readonly (readonly [key: string | Bytes, value: string | Bytes])[],
    options: StoreWriteOptions = {},
  ): Promise<{ revision: number }> {
    return (await this.#store()).as(TEXT_OR_BYTES).putMany(entries, options);
  }

  /** Writes a key that does not exist yet, and throws if it does. `compareAndSet` doesn't throw. */
  async create(
    key: string | Bytes,
    value: string | Bytes,
    options: StoreWriteOptions = {},
  ): Promise<{ revision: number }> {
    const { revision } = await (
      await this.#store()
    ).create(key, bytesFrom(value, "a value"), options);
    return { revision };
  }

  /**
   * Writes a key that has not changed since `seen` was read, and throws if it has. The key keeps its
   * TTL or lease, unless the options set one.
   */
  async replace(
    seen: Seen,
    value: string | Bytes,
    options: StoreWriteOptions = {},
  ): Promise<{ revision: number }> {
    const { revision } = await (
      await this.#store()
    ).replace(seen, bytesFrom(value, "a value"), options);
    return { revision };
  }

  /** Deletes a key and returns its entry. Among concurrent callers, exactly one gets it. */
  async getAndDelete(key: string | Bytes): Promise<StoredEntry | undefined> {
    const entry = await (await this.#store()).getAndDelete(key);
    return entry && storedEntry(entry);
  }

  /** Returns the whole seconds until a key expires: Infinity if never, and undefined if it is missing. */
  async secondsLeft(key: string | Bytes): Promise<number | undefined> {
    return (await this.#store()).secondsLeft(key);
  }

  /**
   * Adds to a counter, like the client's `increment`. `ttl` counts from the call that creates the
   * key.
   */
  async increment(
    key: string | Bytes,
    by = 1,
    options: { readonly ttl?: number } = {},
  ): Promise<number> {
    return (await this.#store()).increment(key, by, options);
  }

  /**
   * Puts the value if the key was last changed at `modRevision`; 0 means that the key must not
   * exist. `succeeded` says whether the value was written.
   */
  async compareAndSet(
    key: string | Bytes,
    modRevision: number,
    value: string | Bytes,
  ): Promise<{ succeeded: boolean; revision: number }> {
    const store = await this.#store();
    const { succeeded, revision } = await store.txn({
      if: [compare(key, "mod", "=", modRevision)],
      do: [put(key, bytesFrom(value, "a value"))],
      else: [],
    });
    return { succeeded, revision };
  }

  async delete(selector: Selector): Promise<{ deleted: number; revision: number }> {
    const { deleted, revision } = await (await this.#store()).delete(selector);
    return { deleted, revision };
  }

  /**
   * Delivers each change once and in order, from now or from a revision: `for await (const event of
   * watched(env.STORE.watch({ prefix: "config/" })))`, with `watched` from `quorate/client`. To
   * resume a broken watch, pass the last event's id as `after`.
   */
  async watch(selector: Selector, options: StoreWatchOptions = {}): Promise<StoreWatch> {
    checkOptions(options, ["after", "fromRevision", "previous", "only"]);
    const { after, fromRevision, previous, only } = options;
    // Validate the arguments before anything is allocated for this reader.
    checkWatchOptions({ fromRevision, only });
    new KeySpace().range(selector);
    const since = fromRevision === undefined ? undefined : { revision: fromRevision, delivered: 0 };
    const config = storeConfig(this.env, this.#name);
    const asked: AskedWatch = {
      config,
      upstream: await this.#upstream(config),
      selector,
      watch: { previous, only },
      timeoutMilliseconds: undefined,
      encoding: "utf8",
      start: after === undefined ? since : positionOf(after),
      grant: undefined,
    };
    return carry(asked, (parts) => new StoreWatch(parts));
  }

  /** Grants a lease with this TTL. Its holder must renew it with `keepAlive`. */
  async grantLease(ttlSeconds: number): Promise<{ id: bigint; ttlSeconds: number }> {
    if (!Number.isSafeInteger(ttlSeconds)) refuse("a lease's ttl", "whole seconds", ttlSeconds);
    const ttl = BigInt(ttlSeconds);
    const request = { method: "leaseGrant", id: 0n, ttlSeconds: ttl } as const;
    const response = await (await this.#upstream()).call(request);
    return { id: response.id, ttlSeconds: response.ttlSeconds };
  }

  /**
   * Renews a lease. Returns its TTL in seconds, counted from this call, or 0 if the lease no longer
   * exists.
   */
  async keepAlive(id: bigint): Promise<number> {
    const upstream = await this.#upstream();
    const ids = [leaseId(id)];
    const { ttlSeconds } = await upstream.call({ method: "leaseKeepAlive", ids });
    return ttlSeconds[0] ?? 0;
  }

  async revokeLease(id: bigint): Promise<void> {
    await (await this.#upstream()).call({ method: "leaseRevoke", id: leaseId(id) });
  }

  #upstream(config?: EdgeConfig): Promise<Upstream> {
    return bindingUpstream(this.env, this.ctx.props, this.#name, config);
  }

  async #store(): Promise<Store<Bytes>> {
    return storeOver(await this.#upstream());
  }
}

/** RPC can't return an entrypoint, so this object forwards the calls to one. */
class Opened extends RpcTarget {
  readonly #entrypoint: object;

  constructor(entrypoint: StoreEntrypoint) {
    super();
    this.#entrypoint = entrypoint;
  }

  static {
    const methods = Object.getOwnPropertyDescriptors(StoreEntrypoint.prototype);
    for (const [name, { value: method }] of Object.entries(methods)) {
      if (name === "constructor" || name === "open") continue;
      Object.defineProperty(this.prototype, name, {
        value(this: Opened, ...values: unknown[]): unknown {
          return Reflect.apply(method as () => unknown, this.#entrypoint, values);
        },
      });
    }
  }
}

function readBy<Options extends Pick<PageOptions, "consistency">>(options: Options): Options {
  return options.consistency === "session" ? { ...options, consistency: "linearizable" } : options;
}

function leaseId(id: bigint): bigint {
  return typeof id === "bigint" ? id : refuse("a lease's id", "a bigint", id);
}
