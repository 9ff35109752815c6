/** Lists, creates and deletes named stores on behalf of one caller: for the routes, and for `openStores`. */
import { RpcError } from "../../../shared/api/errors.ts";
import { parseStoreCluster } from "../../../shared/api/stores.ts";
import type { ForkSource, StoreInfo, StoreOptions } from "../../../shared/api/stores.ts";
import type { StoreListOptions, StorePage } from "../../../shared/api/stores.ts";
import { checkStore, EVERYTHING } from "../../auth/grant.ts";
import type { Grant } from "../../auth/grant.ts";
import { configOf } from "../../upstream/edge-config.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";
import { settingsOf } from "../../settings/settings.ts";
import { Directory } from "../../upstream/named-stores/directory.ts";
import {
  checkStoreName,
  demandNamedStores,
  storeConfig,
} from "../../upstream/named-stores/store-config.ts";
import { callController, describeEntry } from "../../cluster/store-entry.ts";
import type { ControllerCalls, StoreEntry, StoreSpec } from "../../cluster/store-entry.ts";
import {
  checkInteger,
  parseStoreOptions,
  storeSpec,
} from "../../upstream/named-stores/store-options.ts";
import { DEFAULT_STORE_ONLY, nameRanges } from "../../auth/store-patterns.ts";

/** A page with usage makes one call for each store, and the platform limits a request's calls. */
export const PAGE_MAX = { withUsage: 100, withoutUsage: 1000 };

/** All methods throw `RpcError`. */
export class StoreManager {
  readonly #env: EdgeEnv;
  readonly #grant: Grant;

  constructor(env: EdgeEnv, grant: Grant) {
    demandNamedStores(configOf(env));
    this.#env = env;
    this.#grant = grant;
  }

  /** Lists the stores that the caller may use. */
  async list(options: StoreListOptions): Promise<StorePage> {
    const { prefix = "", cursor = "", usage = true } = options;
    const most = usage ? PAGE_MAX.withUsage : PAGE_MAX.withoutUsage;
    const { limit = PAGE_MAX.withUsage } = options;
    checkInteger(usage ? "limit, unless usage is false," : "limit", limit, 1, most);
    if (prefix !== "") checkStoreName(prefix);
    if (cursor !== "") checkStoreName(cursor);
    const ranges = nameRanges(this.#grant.stores ?? DEFAULT_STORE_ONLY, { prefix, after: cursor });
    const found = await new Directory(this.#env).list(ranges, limit + 1);
    const page = found.slice(0, limit);
    const described = await Promise.all(
      page.map(async (entry) => (usage ? this.#withUsage(entry) : [describeEntry(entry)])),
    );
    return {
      stores: described.flat(),
      cursor: found.length > limit ? page.at(-1)?.name : undefined,
    };
  }

  async get(name: string): Promise<StoreInfo> {
    this.#authorize(name);
    return callController(this.#env, name, { kind: "describe" });
  }

  /** It is idempotent. A long fork is still `creating` when this returns. */
  async create(name: string, given: unknown): Promise<{ store: StoreInfo; isNew: boolean }> {
    this.#authorizeChange(name);
    const options = parseStoreOptions(given);
    const { entry: found, isNew } = await this.#createOrFind(name, options);
    let entry = found;
    if (!isNew) checkSame(entry, options);
    const { quotaBytes = entry.quotaBytes } = options;
    // A new store began with this quota. Another one is that of a later request, and stays.
    if (!isNew && quotaBytes !== undefined && quotaBytes !== entry.quotaBytes) {
      entry = await callController(this.#env, name, { kind: "setQuota", quotaBytes });
    }
    return { store: entry.state === "ready" ? describeEntry(entry) : await this.get(name), isNew };
  }

  /** Returns false if the erasure is not complete yet. It then continues by itself. */
  async delete(name: string): Promise<boolean> {
    this.#authorizeChange(name);
    return (await callController(this.#env, name, { kind: "delete" })) === "deleted";
  }

  /** Returns nothing for a store that was deleted meanwhile, and no usage if it doesn't respond. */
  async #withUsage(entry: StoreEntry): Promise<StoreInfo[]> {
    try {
      return [await this.get(entry.name)];
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      return error.status === "notFound" ? [] : [describeEntry(entry)];
    }
  }

  async #createOrFind(
    name: string,
    options: StoreOptions,
  ): Promise<ControllerCalls["create"]["response"]> {
    let spec: StoreSpec;
    try {
      spec = await this.#spec(name, options);
    } catch (error) {
      if (!(error instanceof RpcError && error.status === "notFound")) throw error;
      // The source is gone, but this may repeat a fork that has succeeded.
      const entry = await callController(this.#env, name, { kind: "entry" });
      if (entry.state !== "ready" && entry.state !== "creating") throw error;
      return { entry, isNew: false };
    }
    return callController(this.#env, name, { kind: "create", spec, isImplicit: false });
  }

  async #spec(name: string, options: StoreOptions): Promise<StoreSpec> {
    const tenant = this.#owner(options);
    if (options.from === undefined) return storeSpec(this.#env, { ...options, tenant });
    if (options.from.store === name) {
      throw new RpcError("invalidArgument", "a store can't be forked from itself", {
        code: "invalidArgument",
      });
    }
    const cluster = await this.#sourceCluster(options.from);
    const source = parseStoreCluster(cluster) ?? settingsOf(this.#env);
    const { jurisdiction = source.jurisdiction } = options;
    const spec = storeSpec(this.#env, { ...options, tenant, jurisdiction });
    return { ...spec, fork: { ...options.from, cluster } };
  }

  async #sourceCluster({ store }: ForkSource): Promise<string> {
    checkStore(this.#grant, store);
    const access = storeConfig(this.#env, store).store;
    return access === undefined ? settingsOf(this.#env).cluster : access.readyCluster();
  }

  /** Returns the tenant of a new store. A token can't evade its tenant's limits. */
  #owner({ tenant, quotaBytes = 0 }: StoreOptions): string | undefined {
    if (this.#grant === EVERYTHING) return tenant;
    const own = this.#grant.tenant?.name ?? "";
    if (tenant !== undefined && tenant !== own) {
      throw new RpcError("permissionDenied", "only the edge's secret may name another tenant", {
        code: "forbidden",
      });
    }
    const most = settingsOf(this.#env).quotaBytes;
    if (quotaBytes <= most) return own;
    const text = `only the edge's secret may set a quota above ${most} bytes`;
    throw new RpcError("permissionDenied", text, { code: "forbidden" });
  }

  #authorize(name: string): void {
    checkStoreName(name);
    checkStore(this.#grant, name);
  }

  #authorizeChange(name: string): void {
    this.#authorize(name);
    if (this.#grant.admin) return;
    const text = "creating or deleting a store needs the edge's secret or an administrator's token";
    throw new RpcError("permissionDenied", text, { code: "forbidden" });
  }
}

/** Throws if a given option differs from the existing store's. */
function checkSame(entry: StoreEntry, options: StoreOptions): void {
  const { voters, regions, jurisdiction, tenant, from } = describeEntry(entry);
  const sorted = (list: readonly string[]) => [...new Set(list)].toSorted().join();
  const isSame: Record<Exclude<keyof StoreOptions, "quotaBytes">, boolean> = {
    voters: voters === options.voters,
    regions: sorted(regions) === sorted(options.regions ?? []),
    jurisdiction: jurisdiction === options.jurisdiction,
    tenant: tenant === options.tenant,
    from:
      from !== undefined &&
      from.store === options.from?.store &&
      from.revision === (options.from?.revision ?? from.revision),
  };
  for (const [option, isEqual] of Object.entries(isSame)) {
    if (isEqual || options[option as keyof StoreOptions] === undefined) continue;
    const remedy = /^(voters|regions)$/.test(option)
      ? `change them with "quorate voters set --store=${entry.name}"`
      : "delete it first, or use another name";
    const text = `the store "${entry.name}" exists, and its option ${option} differs: ${remedy}`;
    throw new RpcError("alreadyExists", text, { code: "storeExists" });
  }
}
