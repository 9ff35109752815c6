/**
 * The edge's configuration for a named store. Settings, keys and memory budgets are the Worker's. Voters,
 * idempotency keys, replicas, lease hubs and watch tickets are the store's own.
 */
import { setNewest } from "../../../shared/base/bounded-map.ts";
import { RpcError } from "../../../shared/api/errors.ts";
import { parseStoreCluster, storeCluster, storeNameFault } from "../../../shared/api/stores.ts";
import type { Grant } from "../../auth/grant.ts";
import { WatchTickets } from "../../auth/watch-ticket.ts";
import { configOf, createHedges, withHooks } from "../edge-config.ts";
import type { EdgeConfig, TokenHooks } from "../edge-config.ts";
import type { EdgeEnv } from "../bindings.ts";
import { StoreObjects } from "../voters/store-objects.ts";
import { namedClusterId } from "../../cluster/voter-ids.ts";
import type { Hedges } from "../members/hedge.ts";
import { LastingLanes } from "../../../shared/transport/write-lanes.ts";
import { VoterRing } from "../voters/voter-ring.ts";
import { NamedStore } from "./named-store.ts";
import type { StoreCaller } from "./named-store.ts";
import type { StoreAccess } from "./store-access.ts";
import { notReadyError, type StoreEntry } from "../../cluster/store-entry.ts";

/** The routes that an isolate caches. A miss costs a call to the store's controller. */
const CACHED_STORES_MAX = 4096;
const UNCONFIRMED_STORES_MAX = 256;

interface Cached {
  readonly store: NamedStore;
  readonly hedges: Hedges | undefined;
}

/** A Worker configuration's routes by their stores' names, least recently used first. */
interface Routes {
  /** The stores that a lookup has found. Requests for arbitrary names evict none of these. */
  readonly confirmed: Map<string, Cached>;
  /** The others. The requests that wait for a store's first lookup must share its window and its cache too. */
  readonly unconfirmed: Map<string, Cached>;
}

const routesByConfig = new WeakMap<EdgeConfig, Routes>();

/** One caller's use of a named store. */
class CallerAccess implements StoreAccess, StoreCaller {
  readonly name: string;
  tenant: string | undefined;
  readonly #store: NamedStore;
  readonly #isPinned: boolean;
  /** The generation that has served the caller, and the one that `withId` has promised. */
  #generation: number | undefined;
  #promised: number | undefined;
  #id: string | undefined;

  constructor(store: NamedStore, { isPinned }: { readonly isPinned: boolean }) {
    this.name = store.name;
    this.#store = store;
    this.#isPinned = isPinned;
  }

  get id(): string | undefined {
    const { name } = this;
    const generation = this.#generation;
    if (generation !== undefined) this.#id ??= namedClusterId(storeCluster({ name, generation }));
    return this.#id;
  }

  get isReady(): boolean {
    return this.#store.readyEntry !== undefined;
  }

  async withId<Result>(work: (id: string) => Promise<Result>): Promise<Result> {
    const runIn = ({ generation, roster }: StoreEntry): Promise<Result> => {
      this.#promised = generation;
      return work(roster.clusterId);
    };
    try {
      return await runIn(await this.locate());
    } catch (error) {
      const current = this.#store.readyEntry;
      const isStale = current !== undefined && !this.mayUse(current.generation);
      if (!isStale || this.#generation !== undefined) throw error;
      return runIn(current);
    }
  }

  mayUse(generation: number): boolean {
    const pinned = this.#generation ?? this.#promised;
    return pinned === undefined || pinned === generation;
  }

  used(generation: number): void {
    if (this.#isPinned) this.#generation = generation;
  }

  servedFrom(cluster: string): void {
    const served = parseStoreCluster(cluster);
    if (served !== undefined) this.used(served.generation);
  }

  actAs(grant: Grant): void {
    this.tenant = grant.tenant?.name ?? "";
  }

  async locate({ isFresh = false } = {}): Promise<StoreEntry> {
    if (isFresh) return this.#store.lookUp();
    return this.#store.readyEntry ?? this.#store.lookUp();
  }

  async readyCluster(): Promise<string> {
    const entry = await this.#store.lookUp();
    if (entry.state !== "ready") throw notReadyError(entry);
    return storeCluster(entry);
  }

  async ensureCreated(): Promise<void> {
    if (this.#generation !== undefined) return;
    // A lookup finds an existing store even while its controller is down.
    const { state } = await this.locate();
    if (state !== "ready") await this.#store.createImplicitly(this.tenant);
  }
}

/**
 * Returns the configuration of a named store, or of the default store if `name` is undefined. It sends
 * nothing. A pinned configuration, as for one request, never moves on from a deleted store to its successor.
 *
 * @throws {RpcError} for an invalid name, and at an edge without a serverless store.
 */
export function storeConfig(
  env: EdgeEnv,
  name: string | undefined,
  { isPinned = true, hooks = {} }: { isPinned?: boolean; hooks?: TokenHooks } = {},
): EdgeConfig {
  const shared = configOf(env);
  const base = withHooks(shared, hooks);
  if (name === undefined) return base;
  const { store, hedges } = cachedStore(shared, env, name);
  const access = new CallerAccess(store, { isPinned });
  const scope = { name, generation: async () => (await store.lookUp()).generation };
  return {
    ...base,
    store: access,
    members: store.membersFor(access),
    voters: store.ring,
    lanes: store.lanes,
    hedges,
    get followed() {
      return store.followed;
    },
    get hubs() {
      return base.hubs.map((hub) => `${hub}~${name}`);
    },
    get tickets() {
      return (
        base.tickets && new WatchTickets([base.settings.secret, base.settings.secretAlso], scope)
      );
    },
  };
}

/** The configuration of the lease hub with this object name. */
export function hubConfig(env: EdgeEnv, objectName = ""): EdgeConfig {
  return storeConfig(env, /~([\w.-]+)/.exec(objectName)?.[1]);
}

/** The configuration of a replica, a regional relay or a job runner, which calls one generation's voters for good. */
export function followerConfig(env: EdgeEnv, cluster: string): EdgeConfig {
  const base = configOf(env);
  if (base.voters === undefined) return base;
  const voters = new VoterRing(new StoreObjects(env, cluster), { isDirect: true });
  return { ...base, members: voters, voters, lanes: new LastingLanes() };
}

/** Throws `RpcError` unless this Worker can have named stores. */
export function demandNamedStores({ voters }: EdgeConfig): void {
  if (voters !== undefined) return;
  const text = "named stores run in Durable Objects, and this edge is in front of Node members";
  throw new RpcError("notFound", `${text}: use key prefixes, or deploy a serverless store`, {
    code: "unsupported",
  });
}

/** Throws `RpcError` for an invalid name. */
export function checkStoreName(name: unknown): void {
  const fault = storeNameFault(name);
  if (fault !== undefined)
    throw new RpcError("invalidArgument", fault, { code: "invalidArgument" });
}

function cachedStore(base: EdgeConfig, env: EdgeEnv, name: string): Cached {
  const routes = routesByConfig.get(base) ?? { confirmed: new Map(), unconfirmed: new Map() };
  routesByConfig.set(base, routes);
  const { confirmed, unconfirmed }: Routes = routes;
  const confirm = (route: Cached): Cached => {
    unconfirmed.delete(name);
    setNewest(confirmed, name, route, CACHED_STORES_MAX);
    return route;
  };
  const known = confirmed.get(name);
  if (known !== undefined) return confirm(known);
  checkStoreName(name);
  demandNamedStores(base);
  const route: Cached = unconfirmed.get(name) ?? {
    store: new NamedStore(env, name, () => confirm(route)),
    hedges: createHedges(base.settings, base.platform),
  };
  setNewest(unconfirmed, name, route, UNCONFIRMED_STORES_MAX);
  return route;
}
