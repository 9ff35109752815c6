/**
 * The controllers of named stores: operators create, fork and delete a few names of one tenant and set
 * their quotas, while clients write to them. One more name is only ever created by a write.
 *
 * Afterwards nobody sends a request, and the controllers must finish their work by their alarms. The
 * directory must then list exactly the stores that exist, and count them for their tenant. A store has
 * every write that it acknowledged, a fork has its source's keys, and nothing else holds data.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { parseStoreCluster, storeCluster, storePath } from "../../../../shared/api/stores.ts";
import type { StoreOptions, StorePage } from "../../../../shared/api/stores.ts";
import type { Entry } from "../../../../shared/sdk/client/data/values.ts";
import type { StoreEntry } from "../../../../worker/cluster/store-entry.ts";
import { DELAY_MILLISECONDS_MAX, type Aim } from "../platform/faults.ts";
import type { Call } from "../platform/platform.ts";
import type { Run, Scenario } from "../run.ts";
import type { SimObject } from "../platform/sim-object.ts";
import { storedController, storedRestore, storedVoter } from "../stored.ts";

const TENANT = "tenant";
const STORES_PER_TENANT = 2;
/** The tenant's names, of which not all fit its limit. */
const OWNED = ["a", "b", "c"];
const IMPLICIT = "implicit";
const SOURCE = "source";
/** Each request has a quota of its own, above this one. */
const QUOTA_BYTES = 64 * 1024 * 1024;
/** A controller retries after as long as its work has been pending, which is less than this. */
const ALARMS_MILLISECONDS = 300_000;

/** The states that may follow each state of one generation. Several steps may commit at once. */
const FOLLOWING: Readonly<Record<StoreEntry["state"], readonly string[]>> = {
  missing: ["missing", "creating", "deleting"],
  deleted: ["deleted", "creating", "deleting"],
  creating: ["creating", "ready", "deleting"],
  ready: ["ready", "deleting"],
  deleting: ["deleting"],
};

/** An acknowledged write, with its store's generation before and after. */
interface Write {
  readonly name: string;
  readonly key: string;
  readonly from: number;
  readonly to: number;
}

export const CONTROLLER: Scenario = {
  faultMilliseconds: 15_000,
  play: (run) => new NamedStores(run).play(),
};

class NamedStores {
  readonly #run: Run;
  /** What each controller has stored. */
  readonly #entries = new Map<string, StoreEntry>();
  /** The names of the objects that have stored a voter, and are not erased. */
  readonly #voters = new Set<string>();
  readonly #writes: Write[] = [];
  /** The controller's sequence number with which each voter last got its quota. */
  readonly #voterQuotas = new Map<string, number>();
  #keys = 0;
  #requests = 0;

  constructor(run: Run) {
    this.#run = run;
    run.platform.onCommit = (object) => this.#committed(object);
    // Faults of every kind of call at once would leave no store time to be created.
    const favored = run.prng.pick(["control quota", "control publish", "link"]);
    run.faults.isFavored = ({ from, label }) => label === favored && isController(from.name);
    run.faults.aimAt = lateControllerCall;
  }

  async play(): Promise<void> {
    const run = this.#run;
    run.platform.deploy({
      QUORATE_VOTERS: String(run.prng.pick([1, 1, 1, 3])),
      QUORATE_STORES_PER_TENANT: String(STORES_PER_TENANT),
    });
    await this.#fillSource();
    const repeat = (act: () => Promise<unknown>, pauseMilliseconds: number) => async () => {
      while (run.faults.isActive) {
        await act();
        await run.pause(pauseMilliseconds);
      }
    };
    await run.withFaults([
      // All names compete for the tenant's room at once.
      ...OWNED.map((name) => () => this.#create(name)),
      repeat(() => run.request("PUT", storePath(SOURCE), { quotaBytes: this.#newQuota() }), 3000),
      ...Array.from({ length: 3 }, () => repeat(() => this.#operate(), 1500)),
      ...Array.from({ length: run.options.clients ?? 2 }, () => repeat(() => this.#write(), 2000)),
    ]);
    await sleep(ALARMS_MILLISECONDS);
    for (const object of run.platform.objects.values()) this.#checkAtRest(object);
    const ready = [...this.#entries.values()].filter(({ state }) => state === "ready");
    await this.#checkDirectory(ready);
    for (const entry of ready) await this.#checkKeys(entry);
    await this.#checkTenantRoom(ready);
  }

  /** A fork reads deleted values too, a MiB a step. So it may need several slices, and upload little. */
  async #fillSource(): Promise<void> {
    const run = this.#run;
    await run.succeed("PUT", storePath(SOURCE), { voters: 1 }, [200, 201]);
    const history = run.prng.chance(0.3) ? "x".repeat(1024 * 1024) : "";
    await run.edge().withStore(SOURCE, async (store) => {
      for (let number = 0; number < (history === "" ? 2 : 9); number += 1) {
        await store.put(`source/${number}`, String(number));
        await store.put(`source/${number}/deleted`, history);
        await store.delete(`source/${number}/deleted`);
      }
    });
  }

  async #operate(): Promise<void> {
    const run = this.#run;
    const { prng } = run;
    const name = prng.pick([...OWNED, ...OWNED, IMPLICIT]);
    if (name === IMPLICIT || prng.chance(0.35)) {
      const before = this.#entries.get(name);
      const { status } = await run.request("DELETE", storePath(name));
      if ((status !== 200 && status !== 202) || before?.state !== "ready") return;
      run.count("deletions");
      const { generation, state } = this.#entries.get(name) ?? before;
      const isGone = generation > before.generation || (state === "deleting" && status === 202);
      return run.check(isGone, () => `${name} is ${state} after its deletion responded ${status}`);
    }
    await this.#create(name);
  }

  #newQuota(): number {
    this.#requests += 1;
    return QUOTA_BYTES + this.#requests;
  }

  async #create(name: string): Promise<void> {
    const run = this.#run;
    const { prng } = run;
    const options: StoreOptions = {
      tenant: TENANT,
      ...(prng.chance(0.2) && { voters: prng.pick([1, 2, 3]) }),
      ...(prng.chance(0.5) && { quotaBytes: this.#newQuota() }),
      ...(prng.chance(0.35) && { from: { store: SOURCE } }),
    };
    await run.request("PUT", storePath(name), options);
  }

  async #write(): Promise<void> {
    const run = this.#run;
    const name = run.prng.pick([...OWNED, IMPLICIT, SOURCE]);
    // A write would create the store for another tenant.
    if (OWNED.includes(name) && this.#generationOf(name) === 1 && !this.#isReady(name)) return;
    this.#keys += 1;
    const key = `${name}/written${this.#keys}`;
    const from = this.#oldestWritable(name);
    try {
      await run.edge().withStore(name, (store) => store.put(key, ""));
      run.count("acknowledged");
      this.#writes.push({ name, key, from, to: this.#generationOf(name) });
    } catch (error) {
      run.world.note(`put ${key}: ${String(error)}`);
    }
  }

  #generationOf(name: string): number {
    return this.#entries.get(name)?.generation ?? 1;
  }

  /** A generation that is being deleted may take a write only until its last voter is erased. */
  #oldestWritable(name: string): number {
    const entry = this.#entries.get(name);
    if (entry?.state !== "deleting") return this.#generationOf(name);
    const prefix = `${storeCluster(entry)}/`;
    const hasVoter = [...this.#voters].some((voter) => voter.startsWith(prefix));
    return hasVoter ? entry.generation : entry.generation + 1;
  }

  #isReady(name: string): boolean {
    return this.#entries.get(name)?.state === "ready";
  }

  #committed(object: SimObject): void {
    const run = this.#run;
    const entry = storedController(object)?.entry;
    if (entry === undefined) return this.#checkVoter(object);
    const { name, generation, state } = entry;
    const before = this.#entries.get(name) ?? { generation: 1, state: "missing" };
    this.#entries.set(name, entry);
    const follows =
      generation === before.generation
        ? FOLLOWING[before.state].includes(state)
        : generation === before.generation + 1 && before.state === "deleting";
    const text = `${name} went from ${before.state} ${before.generation} to ${state} ${generation}`;
    if (state !== before.state) run.world.note(text);
    run.check(follows, () => text);
    if (state !== "ready" || before.state === "ready") return;
    run.count(entry.from === undefined ? "creations" : "forks");
    const first = run.platform.object(`${storeCluster(entry)}/0`);
    const isCopied = entry.from === undefined || storedRestore(first, "committed") !== undefined;
    run.check(isCopied, () => `a fork is ready before its copy: ${text}`);
    run.check(
      name !== IMPLICIT || generation === 1,
      () => `a write has undone a deletion: ${text}`,
    );
    const owned = [...this.#entries.values()].filter((each) => each.tenant === TENANT);
    const count = owned.filter((each) => each.state === "ready").length;
    run.check(count <= STORES_PER_TENANT, () => `the tenant has ${count} stores: ${text}`);
  }

  #checkVoter(object: SimObject): void {
    const voter = storedVoter(object);
    if (voter === undefined) return void this.#voters.delete(object.name);
    this.#voters.add(object.name);
    const sequence = voter.quotaSequence ?? 0;
    const isNewer = sequence >= (this.#voterQuotas.get(object.name) ?? 0);
    this.#run.check(isNewer, () => `${object.name} went back to the quota ${voter.quotaBytes}`);
    this.#voterQuotas.set(object.name, sequence);
  }

  #checkAtRest(object: SimObject): void {
    const run = this.#run;
    const { name, storage } = object;
    object.crash();
    storage.rollBack();
    const record = storedController(object);
    const state = record?.entry.state;
    run.check(
      record?.pendingSince === undefined && state !== "creating" && state !== "deleting",
      () => `${name} has not finished its work, and is ${state}`,
    );
    const cluster = name.replace(/\/\d+$/, "");
    const store = parseStoreCluster(cluster);
    if (store === undefined) return;
    const entry = this.#entries.get(store.name);
    if (entry?.state !== "ready" || storeCluster(entry) !== cluster) {
      const isEmpty = storage.tables().length === 0 && storage.durableAlarm === null;
      return run.check(isEmpty, () => `${name} outlives its store: ${storage.tables().join()}`);
    }
    const voter = storedVoter(object);
    run.check(
      voter === undefined || voter.quotaBytes === entry.quotaBytes,
      () => `${name} has the quota ${voter?.quotaBytes}, and its store ${entry.quotaBytes}`,
    );
  }

  async #checkDirectory(ready: readonly StoreEntry[]): Promise<void> {
    const { stores } = await this.#run.succeed<StorePage>("GET", "/stores?usage=false");
    const [listed, existing] = [stores, ready].map((all) =>
      all
        .map(({ name, generation, state, quotaBytes }) => [name, generation, state, quotaBytes])
        .map((fields) => fields.join(" "))
        .toSorted()
        .join(", "),
    );
    this.#run.check(listed === existing, () => `the directory lists ${listed}, not ${existing}`);
  }

  async #checkKeys({ name, generation, from }: StoreEntry): Promise<void> {
    const run = this.#run;
    const list = async (store: string, prefix: string, revision = 0) => {
      const read = () => run.edge().withStore(store, (each) => each.list({ prefix }, { revision }));
      return (await run.eventually(`a read of ${store}`, read)).entries;
    };
    const keys = new Set((await list(name, `${name}/`)).map(({ key }) => key));
    for (const { key, ...write } of this.#writes.filter((each) => each.name === name)) {
      if (write.from >= generation) run.check(keys.has(key), () => `the write of ${key} is lost`);
      if (write.to < generation) run.check(!keys.has(key), () => `${key} outlives its store`);
    }
    if (from === undefined) return;
    const copied = textOf(await list(name, `${SOURCE}/`));
    const original = textOf(await list(SOURCE, `${SOURCE}/`, from.revision));
    run.check(copied === original, () => `the fork ${name} has ${copied}, and not ${original}`);
  }

  /** The tenant can create as many more stores as its limit leaves, and no more. */
  async #checkTenantRoom(ready: readonly StoreEntry[]): Promise<void> {
    const count = ready.filter(({ tenant }) => tenant === TENANT).length;
    for (let next = count; next <= STORES_PER_TENANT; next += 1) {
      const statuses = next < STORES_PER_TENANT ? [200, 201] : [403];
      await this.#run.succeed("PUT", storePath(`more${next}`), { tenant: TENANT }, statuses);
    }
  }
}

function isController(name: string): boolean {
  return /^~\w+$/.test(name);
}

/** A call arrives after its controller's next instance has set other quotas, or has deleted the store. */
function lateControllerCall({ from, label }: Call): Aim | undefined {
  const late = {
    kind: "late request of a crashed caller",
    milliseconds: DELAY_MILLISECONDS_MAX,
  } as const;
  if (from.name === `~${SOURCE}`) return { ...late, probability: 0.15 };
  const enlists = isController(from.name) && label === "control publish";
  return enlists ? { ...late, probability: 0.1 } : undefined;
}

function textOf(entries: readonly Entry<string>[]): string {
  return entries.map(({ key, value, modRevision }) => `${key}=${value}@${modRevision}`).join();
}
