/**
 * The controller of a store's name: the Durable Object `~<name>`. It decides whether the store exists,
 * tells the edge where its voters are, and creates and deletes it. It is also the store's only witness
 * (`roster.ts`). Requests to a store that is ready don't pass through it.
 *
 *     missing, deleted  ->  creating  ->  ready  ->  deleting  ->  deleted
 *                               `-> (refused or failed) deleting  ->  as before
 *
 * A change is stored first, together with an alarm, and then carried out in idempotent steps. So it
 * completes after a crash, even if nobody asks again. An empty voter or replica checks in before it
 * stores anything, so no late message revives a generation that is over. Writes to the directory and
 * quotas carry `StoreEntry.sequence`, so no late one undoes a later one.
 *
 * A name that was only read has no storage. A deleted one keeps one row, with its next generation.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { storeCluster } from "../../../shared/api/stores.ts";
import type { StoreInfo } from "../../../shared/api/stores.ts";
import { assert } from "../../../shared/base/assert.ts";
import { deferred } from "../../../shared/base/deferred.ts";
import type { Deferred } from "../../../shared/base/deferred.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { within } from "../../../shared/base/time/timers.ts";
import type { Host } from "../../../shared/peer/host.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";
import { isOlder, type Roster } from "../../cluster/roster.ts";
import { StoreObjects } from "../../upstream/voters/store-objects.ts";
import { namedClusterId } from "../../cluster/voter-ids.ts";
import { Directory, StaleEntryError } from "../../upstream/named-stores/directory.ts";
import { copySlice } from "./fork.ts";
import type { ForkProgress } from "./fork.ts";
import { enlistVoters, eraseObjects, readUsage, spreadQuota } from "./generation.ts";
import {
  describeEntry,
  exists,
  notReadyError,
  WORK_WAIT_MILLISECONDS,
  controllerError,
} from "../../cluster/store-entry.ts";
import type {
  ControllerCall,
  ControllerReply,
  StoreEntry,
  StoreSpec,
} from "../../cluster/store-entry.ts";

export interface ControllerOptions {
  readonly name: string;
  readonly storage: Pick<DurableObjectStorage, "kv" | "setAlarm" | "deleteAlarm">;
  readonly env: EdgeEnv;
  readonly report: Host["report"];
  /** Called when a creation begins, before any voter exists. */
  readonly onCreating: () => void;
}

interface ControllerRecord {
  readonly entry: StoreEntry;
  /** When the unfinished work began. Absent if there is none. */
  readonly pendingSince?: number | undefined;
  /** The state that follows `deleting`. */
  readonly afterwards: "missing" | "deleted";
  readonly fork?: ForkProgress | undefined;
  /** Why the last creation failed. */
  readonly failure?: Pick<RpcError, "status" | "message"> | undefined;
}

/** A vacant name becomes ready at once only if this object has lost its storage, and the store lives on. */
const NEXT_STATES: Readonly<Record<StoreEntry["state"], readonly StoreEntry["state"][]>> = {
  missing: ["creating", "ready"],
  deleted: ["creating", "ready"],
  creating: ["ready", "deleting"],
  ready: ["deleting"],
  deleting: ["missing", "deleted"],
};

const RECORD_KEY = "store";
const REPLICA_PREFIX = "replica/";

/** How soon the alarm takes over from a controller that crashes. */
const GUARD_MILLISECONDS = 5000;
/** Failed work is retried after as long as it has been pending, within these bounds. */
const RETRY_MILLISECONDS = { min: 1000, max: 3_600_000 };

export class StoreController {
  readonly #options: ControllerOptions;
  #record: ControllerRecord;
  #work: Promise<void> | undefined;
  /** The rest of work that has paused. It resolves when that is done, or an attempt fails. */
  #remainder: Deferred<void> | undefined;
  /** Resolves when the store that is being created is ready, before the directory has learned of that. */
  #built: Deferred<void> = deferred();
  /** Why the last attempt at the pending work failed. */
  #obstacle: string | undefined;
  #copiedBytes = 0;

  constructor(options: ControllerOptions) {
    this.#options = options;
    this.#record = options.storage.kv.get<ControllerRecord>(RECORD_KEY) ?? {
      entry: vacantEntry(options.name, "missing", 1),
      afterwards: "missing",
    };
  }

  get entry(): StoreEntry {
    return this.#record.entry;
  }

  async manage(call: ControllerCall): Promise<ControllerReply> {
    try {
      return { value: await this.#handle(call) };
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      return { status: error.status, message: error.message };
    }
  }

  /** Carries out the pending work, if there is any. The alarm calls it. It never rejects. */
  reconcile(): Promise<void> {
    if (this.#record.pendingSince === undefined) return Promise.resolve();
    this.#work ??= this.#workOff().finally(() => (this.#work = undefined));
    return this.#work;
  }

  async #handle(call: ControllerCall): Promise<unknown> {
    switch (call.kind) {
      case "entry":
        if (this.entry.state === "creating") await this.#awaitWork();
        return this.entry;
      case "describe":
        return this.#describe();
      case "create":
        return this.#create(call.spec, call.isImplicit);
      case "setQuota":
        return this.#setQuota(call.quotaBytes);
      case "delete":
        return this.#delete();
      case "checkIn":
        return this.#checkIn(call);
    }
  }

  async #describe(): Promise<StoreInfo> {
    const { entry, failure, fork } = this.#record;
    if (!exists(entry)) {
      if (failure === undefined) throw notReadyError(entry);
      const text = `the store "${entry.name}" could not be created: ${failure.message}`;
      throw new RpcError("notFound", text, { code: "storeNotFound" });
    }
    if (entry.state === "ready") {
      return { ...describeEntry(entry), ...(await readUsage(this.#objects(), entry.roster)) };
    }
    const copiedBytes = fork === undefined ? undefined : this.#copiedBytes;
    return { ...describeEntry(entry), copiedBytes, waiting: this.#obstacle };
  }

  async #create(spec: StoreSpec, isImplicit: boolean): Promise<unknown> {
    if (this.entry.state === "deleting") await this.#awaitWork();
    const mayCreate = (): boolean =>
      this.entry.state === "missing" || (this.entry.state === "deleted" && !isImplicit);
    if (mayCreate()) await this.#consultDirectory(spec.tenant);
    // Another caller may have been faster meanwhile.
    const isNew = mayCreate();
    if (isNew) this.#begin(spec);
    const wasCreating = this.entry.state === "creating";
    // A write has a short timeout, so it runs concurrently with the directory's last update.
    if (wasCreating && isImplicit) await Promise.race([this.#built.promise, this.#awaitWork()]);
    else if (wasCreating) await this.#awaitWork();
    const { entry, failure } = this.#record;
    if (wasCreating && failure !== undefined) throw controllerError(failure);
    if (entry.state === "creating" || entry.state === "ready") return { entry, isNew };
    if (isImplicit || entry.state !== "deleting") throw notReadyError(entry);
    throw new RpcError("unavailable", `the store "${entry.name}" is being deleted: try again`, {
      code: "storeNotReady",
    });
  }

  async #consultDirectory(tenant: string | undefined): Promise<void> {
    const directory = new Directory(this.#options.env);
    const before = this.#record;
    const listed = await directory.findIfFounded(before.entry.name);
    if (listed === "unfounded") return;
    if (listed?.state !== "ready" || listed.generation < before.entry.generation) {
      return directory.checkRoom(tenant);
    }
    // This object has lost its storage, and the store lives on.
    if (this.#record !== before) return;
    this.#save({ entry: listed, afterwards: "deleted" });
    this.#options.onCreating();
  }

  #begin({ regions, fork, ...spec }: StoreSpec): void {
    const { name, generation, state, roster } = this.entry;
    const { jurisdiction } = spec;
    const seats = regions.map((region, number) => ({ number, region }));
    this.#change({
      entry: {
        ...spec,
        name,
        generation,
        state: "creating",
        createdAt: Date.now(),
        roster: { ...roster, jurisdiction, seats, size: seats.length, nextNumber: seats.length },
        from: fork && { store: fork.store, revision: fork.revision },
      },
      afterwards: state === "deleted" ? "deleted" : "missing",
      fork: fork && { source: fork.cluster, revision: fork.revision },
    });
    this.#copiedBytes = 0;
    this.#built = deferred();
    this.#options.onCreating();
  }

  async #setQuota(quotaBytes: number): Promise<StoreEntry> {
    if (this.entry.state !== "ready") throw notReadyError(this.entry);
    this.#change({ ...this.#record, entry: { ...this.entry, quotaBytes } });
    await this.#awaitWork();
    return this.entry;
  }

  async #delete(): Promise<StoreEntry["state"]> {
    if (this.entry.state === "missing") throw notReadyError(this.entry);
    if (exists(this.entry)) {
      this.#change({ entry: { ...this.entry, state: "deleting" }, afterwards: "deleted" });
    }
    await this.#awaitWork();
    // The name may have been created again since.
    return this.entry.state === "deleting" ? "deleting" : "deleted";
  }

  #checkIn({ generation, roster, replica }: ControllerCall<"checkIn">): StoreEntry | undefined {
    const { entry } = this;
    const isLive = entry.state === "creating" || entry.state === "ready";
    if (!isLive || entry.generation !== generation) return undefined;
    if (replica !== undefined) this.#options.storage.kv.put(REPLICA_PREFIX + replica, true);
    if (roster !== undefined && !isOlder(roster, entry.roster)) {
      const record = { ...this.#record, entry: { ...entry, roster } };
      if (membersText(roster) !== membersText(entry.roster)) this.#change(record);
      else if (JSON.stringify(roster) !== JSON.stringify(entry.roster)) this.#save(record);
    }
    return this.entry;
  }

  #save(record: ControllerRecord): void {
    assertFollows(this.entry, record);
    this.#options.storage.kv.put(RECORD_KEY, record);
    this.#record = record;
  }

  /** Stores a change that has work to follow. The record and the alarm commit together. */
  #change(record: ControllerRecord, after = this.entry.sequence ?? 0): void {
    const entry = { ...record.entry, sequence: after + 1 };
    this.#save({ ...record, entry, pendingSince: Date.now() });
    void this.#options.storage.setAlarm(Date.now() + GUARD_MILLISECONDS);
  }

  async #awaitWork(): Promise<void> {
    const work = this.reconcile().then(() => this.#remainder?.promise);
    await within(work, { milliseconds: WORK_WAIT_MILLISECONDS }).catch(() => undefined);
  }

  async #workOff(): Promise<void> {
    const { storage, report } = this.#options;
    let isPaused = false;
    try {
      while (this.#record.pendingSince !== undefined && !isPaused) {
        isPaused = (await this.#takeStep()) === "paused";
        this.#obstacle = undefined;
      }
      if (isPaused) void storage.setAlarm(Date.now());
      else void storage.deleteAlarm();
    } catch (error) {
      // The directory has a higher sequence if this object has lost its storage, so it continues from there.
      // A superseded instance gets the same error, but can't store the change.
      if (error instanceof StaleEntryError) {
        this.#change(this.#record, Math.max(error.sequence, this.entry.sequence ?? 0));
      }
      this.#obstacle = messageOf(error);
      report("warn", `will try again: ${this.#obstacle}`, { state: this.entry.state });
      const pending = Date.now() - (this.#record.pendingSince ?? 0);
      const { min, max } = RETRY_MILLISECONDS;
      void storage.setAlarm(Date.now() + Math.min(Math.max(pending, min), max));
    }
    if (isPaused) {
      this.#remainder ??= deferred();
    } else {
      this.#remainder?.resolve();
      this.#remainder = undefined;
    }
  }

  /**
   * Only one step runs at a time, but a call may change the record while it does. "paused" means that the
   * work must continue in a new invocation.
   */
  async #takeStep(): Promise<"paused" | void> {
    const record = this.#record;
    const directory = new Directory(this.#options.env);
    if (record.entry.state === "creating") return this.#build(directory);
    if (record.entry.state === "deleting") return this.#erase(directory);
    await directory.update(record.entry);
    await spreadQuota(this.#objects(), record.entry);
    if (this.#record === record) this.#save({ ...record, pendingSince: undefined });
  }

  async #build(directory: Directory): Promise<"paused" | void> {
    const isWanted = (): boolean => this.entry.state === "creating";
    try {
      const { fork } = this.#record;
      if (fork?.upload === undefined) await this.#registerAndEnlist(directory);
      const isComplete = fork === undefined || (isWanted() && (await this.#copy(fork)));
      if (!isWanted()) return;
      if (!isComplete) return "paused";
      this.#change({ entry: { ...this.entry, state: "ready" }, afterwards: "deleted" });
      this.#built.resolve();
    } catch (error) {
      if (!isWanted()) return;
      if (!isPermanent(error)) throw error;
      const failure = { status: error.status, message: error.message };
      const entry = { ...this.entry, state: "deleting" } as const;
      this.#change({ entry, afterwards: this.#record.afterwards, failure });
    }
  }

  /**
   * The voters bootstrap while the directory commits, because both take several durable writes. No
   * client reaches them before the store is ready, and if the directory refuses it, they are erased.
   */
  async #registerAndEnlist(directory: Directory): Promise<void> {
    const results = await Promise.allSettled([
      directory.add(this.entry),
      enlistVoters(this.#objects(), this.entry.roster),
    ]);
    for (const result of results) {
      if (result.status === "rejected") throw result.reason;
    }
  }

  #copy(progress: ForkProgress): Promise<boolean> {
    return copySlice(this.#options.env, this.entry, progress, (fork) => {
      if (this.entry.state !== "creating") throw new Error("the store is being deleted");
      const from = { ...this.entry.from, revision: fork.revision };
      this.#save({ ...this.#record, entry: { ...this.entry, from }, fork });
      this.#copiedBytes = fork.upload?.bytes ?? this.#copiedBytes;
    });
  }

  /** The data go first, so an outage of the directory doesn't delay their erasure. */
  async #erase(directory: Directory): Promise<void> {
    const { storage, env, name } = this.#options;
    const keys = Array.from(storage.kv.list({ prefix: REPLICA_PREFIX }), ([key]) => key);
    const replicas = keys.map((key) => key.slice(REPLICA_PREFIX.length));
    await eraseObjects(env, this.entry, replicas);
    await directory.remove(this.entry);
    for (const key of keys) storage.kv.delete(key);
    const { afterwards, failure } = this.#record;
    const { generation, sequence } = this.entry;
    const entry = { ...vacantEntry(name, afterwards, generation + 1), sequence };
    this.#save({ entry, afterwards, failure });
  }

  #objects(): StoreObjects {
    return new StoreObjects(this.#options.env, storeCluster(this.entry));
  }
}

/** Asserts the invariants of a record that replaces the stored one. */
function assertFollows(before: StoreEntry, { entry, pendingSince }: ControllerRecord): void {
  const { state } = entry;
  const isAllowed = state === before.state || NEXT_STATES[before.state].includes(state);
  assert(isAllowed, `the state ${state} may follow ${before.state}`);
  assert(entry.generation >= before.generation, "a name never returns to an earlier generation");
  const isUnfinished = state === "creating" || state === "deleting";
  assert(!isUnfinished || pendingSince !== undefined, "a store that is {} has pending work", state);
}

/** The entry of a name without a store. It already has the cluster id that its next store will have. */
function vacantEntry(name: string, state: "missing" | "deleted", generation: number): StoreEntry {
  const clusterId = namedClusterId(storeCluster({ name, generation }));
  const roster = { clusterId, index: 0, size: 1, nextNumber: 1, seats: [{ number: 0 }] };
  return { name, generation, state, createdAt: 0, roster };
}

function membersText({ seats, size }: Roster): string {
  return JSON.stringify([size, seats.map(({ number, isLearner }) => [number, isLearner === true])]);
}

/** Whether a creation would fail in the same way again. */
function isPermanent(error: unknown): error is RpcError {
  const transient = ["unavailable", "deadlineExceeded", "resourceExhausted", "unknown", "internal"];
  return error instanceof RpcError && !transient.includes(error.status);
}
