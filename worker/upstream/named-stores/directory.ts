/**
 * The directory of named stores. A Worker can't list its Durable Objects, so the controllers register
 * their stores here. It is a serverless store itself. Only creating, deleting and listing need it.
 *
 *     store/<name>                       ->  the controller's entry, as JSON
 *     tenant/"<tenant>"/<name>           ->  nothing: the store counts against that tenant's limit
 *     sequence/<name>                    ->  the highest `StoreEntry.sequence`; it outlives the store
 */
import { RpcError } from "../../../shared/api/errors.ts";
import {
  get,
  key,
  put,
  remove,
  type Operation,
} from "../../../shared/sdk/client/data/operations.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import { text } from "../../../shared/sdk/client/data/values.ts";
import { EVERYTHING } from "../../auth/grant.ts";
import { configOf } from "../edge-config.ts";
import type { EdgeEnv } from "../bindings.ts";
import { storeOver, Upstream } from "../upstream.ts";
import { StoreObjects } from "../voters/store-objects.ts";
import { DIRECTORY_CLUSTER } from "../../settings/settings.ts";
import type { StoreEntry } from "../../cluster/store-entry.ts";
import type { NameRange } from "../../auth/store-patterns.ts";

const STORES = "store/";
const SEQUENCES = "sequence/";
/** Values compare bytewise, so a sequence is padded to the length of the largest safe integer. */
const SEQUENCE_DIGITS = 16;

/** A write had no effect, because the directory has seen a later change of the name. */
export class StaleEntryError extends Error {
  override readonly name = "StaleEntryError";
  /** The sequence of that change. */
  readonly sequence: number;

  constructor(sequence: number) {
    super("the directory has a later change of this store");
    this.sequence = sequence;
  }
}

/** All methods throw `RpcError`. Those that write also throw `StaleEntryError`. */
export class Directory {
  readonly #store: Store<string>;
  readonly #objects: StoreObjects;
  readonly #storesPerTenant: number;

  constructor(env: EdgeEnv) {
    const config = configOf(env, DIRECTORY_CLUSTER);
    this.#store = storeOver(new Upstream(config, EVERYTHING)).as(text);
    this.#objects = new StoreObjects(env, DIRECTORY_CLUSTER);
    this.#storesPerTenant = config.settings.storesPerTenant;
  }

  async find(name: string): Promise<StoreEntry | undefined> {
    const found = await this.#store.get(STORES + name);
    return found && (JSON.parse(found.value) as StoreEntry);
  }

  /**
   * Like `find`, but returns "unfounded" at once if all witnesses say that there is no directory yet. The
   * read founds it, and would wait for its first election only to find it empty.
   */
  findIfFounded(name: string): Promise<StoreEntry | "unfounded" | undefined> {
    const lookup = this.#objects.lookUp();
    const found = this.find(name);
    const early = lookup.then(async ({ roster, failures }) =>
      roster === undefined && failures.length === 0 ? ("unfounded" as const) : found,
    );
    return Promise.race([found, early]);
  }

  /** Returns the first `limit` entries of the ranges. */
  async list(ranges: readonly NameRange[], limit: number): Promise<StoreEntry[]> {
    const found: StoreEntry[] = [];
    for (const { from, to } of ranges) {
      if (found.length === limit) break;
      const range = { from: STORES + from, to: STORES + to };
      const { entries } = await this.#store.list(range, {
        limit: limit - found.length,
        skipsCount: true,
      });
      found.push(...entries.map(({ value }) => JSON.parse(value) as StoreEntry));
    }
    return found;
  }

  /** Throws if the tenant is at its limit. It writes nothing, so a tenant that keeps trying leaves no trace. */
  async checkRoom(tenant: string | undefined): Promise<void> {
    if (tenant === undefined) return;
    this.#checkCount(tenant, 1 + (await this.#store.count({ prefix: tenantPrefix(tenant) })));
  }

  /**
   * Registers a new store; it is idempotent. The count is read in the same transaction, so concurrent
   * creations can't exceed the limit. If it throws for the limit, the caller must `remove` the entry.
   */
  async add(entry: StoreEntry): Promise<void> {
    const { name, tenant } = entry;
    if (tenant === undefined) return this.update(entry);
    const prefix = tenantPrefix(tenant);
    const last = await this.#write(entry, [
      put(STORES + name, JSON.stringify(entry)),
      put(prefix + name, ""),
      get({ prefix }, { countOnly: true }),
    ]);
    if (last?.kind === "get") this.#checkCount(tenant, last.count);
  }

  async update(entry: StoreEntry): Promise<void> {
    await this.#write(entry, [put(STORES + entry.name, JSON.stringify(entry))]);
  }

  async remove(entry: StoreEntry): Promise<void> {
    const { name, tenant } = entry;
    const owned = tenant === undefined ? [] : [remove(tenantPrefix(tenant) + name)];
    await this.#write(entry, [remove(STORES + name), ...owned]);
  }

  /** Applies the operations unless the entry is stale, and returns the last one's result. */
  async #write({ name, sequence = 0 }: StoreEntry, operations: readonly Operation<string>[]) {
    const fence = SEQUENCES + name;
    const token = String(sequence).padStart(SEQUENCE_DIGITS, "0");
    const outcome = await this.#store.txn({
      if: [key(fence).value.greaterThan(token)],
      do: [get(fence)],
      else: [put(fence, token), ...operations],
    });
    if (outcome.succeeded) throw new StaleEntryError(Number(outcome.results[0].entry?.value));
    return outcome.results.at(-1);
  }

  #checkCount(tenant: string, count: number): void {
    if (count <= this.#storesPerTenant) return;
    throw new RpcError(
      "permissionDenied",
      `the tenant ${JSON.stringify(tenant)} has reached its limit of ${this.#storesPerTenant} stores: delete one, or raise QUORATE_STORES_PER_TENANT`,
      { code: "tooManyStores" },
    );
  }
}

function tenantPrefix(tenant: string): string {
  // JSON's closing quote keeps one tenant's prefix from covering another's.
  return `tenant/${JSON.stringify(tenant)}/`;
}
