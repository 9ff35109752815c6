/**
 * Keeps the indexes of declared collections as they are declared. It is the handler of an ordinary job
 * queue, so it has the queue's retries, its dead letters, and its hosts.
 *
 * 1. A host that starts calls `plan`, which adds a job for each collection whose fingerprint has changed.
 * 2. That job finds the collection's places, and adds a job for each.
 * 3. A place's job drops the indexes that are no longer declared, and then does what `build()` does.
 *    From then on, the catalog refuses code with other keys (`identity.ts`).
 * 4. Other code can still create a place, or add its indexes to one. So hosts *review* catalogs, and add
 *    a job for each that is outdated: a voter those that it sees change, and `runJobs` all of them in turn.
 *
 * Each job does a bounded part, and adds another for the rest, so a large place doesn't hold up the
 * others. Its invariant: only code with the fingerprint that was last planned changes an index.
 */
import { RpcError } from "../../../api/errors.ts";
import { assert } from "../../../base/assert.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { messageOf } from "../../../base/message-of.ts";
import { get } from "../data/operations.ts";
import { atomically } from "../transactions/stm.ts";
import { buildSteps, dropUndeclared } from "../collections/build.ts";
import { clockOf } from "../collections/collection.ts";
import type { CollectionDefinition } from "../collections/collection.ts";
import { CATALOG, INDEXES, MANIFESTS, RECORDS, parseCatalog } from "../collections/layout.ts";
import type { FindOptions } from "../collections/places.ts";
import { isRecordError } from "../collections/writer.ts";
import { defaultBackoff } from "../jobs/job.ts";
import type { Job } from "../jobs/job.ts";
import { JobQueue } from "../jobs/job-queue.ts";
import type { Store } from "../store/store.ts";
import { bytes, json } from "../data/values.ts";
import type { FunctionTx, JobContext, JobDefinition } from "./definitions.ts";

export const UPKEEP_QUEUE = "quorate.indexes";
/** It holds each collection's fingerprint by name, as it was last planned. */
export const PLANNED = `${UPKEEP_QUEUE}/planned`;
/** It is written with a plan that lasts only while its release runs: see `upkeep-worker.ts`. */
export const PLAN_IS_HELD = `${PLANNED}/held`;

/** The jobs of these places are added in one transaction. */
const PLACES_PER_JOB = 100;
const STEPS_PER_JOB = 50;
/** A comparison scans its place, so the writes of this many seconds share one. */
const COMPARISON_DELAY_SECONDS = 5;

export interface UpkeepJob {
  /** The place to build. Without it, the job finds the places after `after`. */
  readonly place?: string | undefined;
  readonly after?: string | undefined;
  /** Whether only those of the places get a job whose catalogs are outdated. */
  readonly isReview?: boolean | undefined;
  /** Whether to check all keys, whatever has been checked before. */
  readonly full?: boolean | undefined;
  /**
   * Whether the place only needs the keys compared that presumed code has written.
   * @internal
   */
  readonly isComparison?: boolean | undefined;
  /** The collection's name in the declaration. */
  readonly name: string;
  readonly fingerprint: string;
}

/** The places whose catalogs a host wants reviewed. */
export type Review = "all" | readonly string[];

type Planned = Readonly<Record<string, string>>;

/** A worker has taken a job of another release, and must leave the queue to that release's workers. */
export class SupersededError extends Error {}

export class IndexUpkeep implements JobDefinition<UpkeepJob, unknown> {
  readonly kind = "job";
  readonly exclusive = true;
  /** With the default backoff, the attempts outlast an outage of an hour. */
  readonly attempts = 13;
  readonly collections = new Map<string, CollectionDefinition>();

  /** A record that can't be indexed needs a person, who learns of it by the dead letter. */
  readonly backoff = (attempt: number, error: unknown): number | false =>
    isRecordError(Object(error).cause) ? false : defaultBackoff(attempt);

  /** Hosts copy a definition, so this is no method. */
  readonly run = async (
    { value: job, signal }: Job<UpkeepJob>,
    { store }: JobContext,
  ): Promise<void> => {
    const planned = await store.as(json<Planned>()).get(PLANNED, { signal });
    // A later deploy has added its own jobs.
    if (planned !== undefined && planned.value[job.name] !== job.fingerprint) return;
    if (this.fingerprints[job.name] !== job.fingerprint) {
      throw new SupersededError(`another release has declared the collection ${job.name}`);
    }
    const collection = this.collections.get(job.name);
    assert(collection !== undefined, "a collection with a fingerprint is declared");
    const root = store.as(bytes);
    const { place } = job;
    if (place === undefined) {
      const { jobs, next } = await findPlaces(root, collection, job);
      return addJobs(root, next === undefined ? jobs : [...jobs, next]);
    }
    try {
      await buildPlace(root, collection, { ...job, place }, signal);
    } catch (cause) {
      throw new Error(`the indexes of ${place} are not up to date: ${messageOf(cause)}`, { cause });
    }
  };

  get fingerprints(): Planned {
    const named = [...this.collections].map(
      ([name, collection]) => [name, plannedAs(collection)] as const,
    );
    return Object.fromEntries(named);
  }

  /** It changes with any collection's fingerprint. */
  get fingerprint(): string {
    return JSON.stringify(this.fingerprints);
  }

  /** If no collection has changed, it takes one read. */
  async plan(store: Store<string>, { isHeld = false } = {}): Promise<void> {
    const queue = queueIn(store);
    const { fingerprints } = this;
    await atomically(store.as(json<Planned>()), async (run) => {
      const planned = (await run.get(PLANNED)) ?? {};
      if (JSON.stringify(planned) === this.fingerprint) return;
      run.put(PLANNED, fingerprints);
      if (isHeld) run.put(PLAN_IS_HELD, {});
      for (const [name, fingerprint] of Object.entries(fingerprints)) {
        if (planned[name] !== fingerprint) run.do(queue.job({ name, fingerprint }));
      }
    });
  }

  /** Returns the place of a key that has just been written, if that is a catalog which needs a review. */
  placeToReview(key: string, value: Bytes): string | undefined {
    if (!key.endsWith(CATALOG)) return undefined;
    const place = key.slice(0, -CATALOG.length);
    const found = [...this.collections.values()].find(({ places }) => places.includes(place));
    const catalog = found && parseCatalog(value);
    if (found === undefined || catalog === undefined) return undefined;
    const isDue = catalog.some(({ comparison }) => comparison === "due");
    return isDue || !found.declared.isEnteredIn(catalog) ? place : undefined;
  }

  /** Adds a job for each outdated one of these places. The plan must be this release's, and no job due. */
  async review(store: Store<string>, review: Review): Promise<void> {
    const root = store.as(bytes);
    for (const [collection, job] of this.#reviews()) {
      const { places } = collection;
      if (review === "all" && places.hasWildcard) {
        await addJobs(root, [job]);
        continue;
      }
      const own =
        review === "all" ? [places.pattern] : review.filter((each) => places.includes(each));
      await addJobs(root, await jobsFor(root, collection, job, own));
    }
  }

  /**
   * Reviews all places without a job, so it writes nothing while all is well. It ends early while jobs
   * are ready or running, which may be for the same places. A backoff can take an hour, so the sweep
   * passes over the places of such jobs instead.
   */
  async sweep(store: Store<string>, pace: FindOptions["pace"]): Promise<void> {
    const root = store.as(bytes);
    for (const [collection, first] of this.#reviews()) {
      let job: UpkeepJob | undefined = first;
      while (job !== undefined) {
        const { values: delayed, hasOthers } = await queueIn(store).delayed();
        if (hasOthers) return;
        const current = delayed.filter(({ fingerprint }) => fingerprint === first.fingerprint);
        const waiting = new Set(current.map(({ place }) => place));
        const found: FoundPlaces = await findPlaces(root, collection, job, pace);
        const jobs = found.jobs.filter(({ place }) => !waiting.has(place));
        await addJobs(root, jobs);
        job = found.next;
      }
    }
  }

  #reviews(): (readonly [CollectionDefinition, UpkeepJob])[] {
    return [...this.collections].map(([name, collection]) => [
      collection,
      { name, fingerprint: plannedAs(collection), isReview: true },
    ]);
  }

  /** Adds a job that checks and repairs all keys of a place, if the transaction commits. */
  async requestRepair(tx: FunctionTx, name: string, place: string): Promise<void> {
    // The workers' fingerprint may not be this host's, if their code is bundled in another way.
    const planned = await tx.as(json<Planned>()).get(PLANNED);
    const fingerprint = planned?.[name];
    if (fingerprint === undefined) {
      const text = `no worker has started on the indexes of ${name}: try again, and with Node members start runJobs first`;
      throw new RpcError("failedPrecondition", text, { code: "indexNotReady" });
    }
    tx.addJob<UpkeepJob>(this, { place, full: true, name, fingerprint });
  }
}

/** Other identities stop a release's writes, so they are part of the plan, and always cause a job. */
function plannedAs({ declared, places }: CollectionDefinition): string {
  const identities = declared.indexes.map(({ name }) => declared.identityOf(name).text);
  return [declared.fingerprint, ...identities, places.pattern].join(" ");
}

export function queueIn<Value>(store: Store<Value>): JobQueue<UpkeepJob> {
  return new JobQueue(store.as(json<UpkeepJob>()), UPKEEP_QUEUE);
}

interface FoundPlaces {
  /** The jobs of those places. */
  readonly jobs: readonly UpkeepJob[];
  /** The job that finds the following places, if there may be any. */
  readonly next: UpkeepJob | undefined;
}

async function findPlaces(
  store: Store<Bytes>,
  collection: CollectionDefinition,
  job: UpkeepJob,
  pace?: FindOptions["pace"],
): Promise<FoundPlaces> {
  const { places } = collection;
  const found = await places.find(store, { after: job.after, limit: PLACES_PER_JOB, pace });
  // Even an empty collection gets its catalog, by which tools know not to write around it.
  if (found.length === 0 && !places.hasWildcard) found.push(places.pattern);
  const next = found.length === PLACES_PER_JOB ? { ...job, after: found.at(-1) } : undefined;
  return { jobs: await jobsFor(store, collection, job, found), next };
}

async function jobsFor(
  store: Store<Bytes>,
  collection: CollectionDefinition,
  { name, fingerprint, isReview }: UpkeepJob,
  places: readonly string[],
): Promise<UpkeepJob[]> {
  if (isReview !== true) return places.map((place) => ({ place, name, fingerprint }));
  const outdated = new Map<string, UpkeepJob>();
  const catalogs = await store.getMany(places.map((place) => place + CATALOG));
  for (const [position, place] of places.entries()) {
    const keys = store.namespace(place);
    const need = await needOf(collection, keys, catalogs[position]?.bytes);
    if (need === "nothing") continue;
    const isComparison = need === "comparison" || undefined;
    outdated.set(place, { place, name, fingerprint, isComparison });
  }
  if (outdated.size === 0) return [];
  // Such a place waits for a person, and another job would only add another dead letter.
  for await (const { value } of queueIn(store).deadLetters()) {
    if (value.fingerprint === fingerprint) outdated.delete(value.place ?? "");
  }
  return [...outdated.values()];
}

async function needOf(
  { declared }: CollectionDefinition,
  keys: Store<Bytes>,
  stored: Bytes | undefined,
): Promise<"nothing" | "comparison" | "build"> {
  const catalog = parseCatalog(stored);
  // A damaged catalog says so to every caller, and is left to a repair.
  if (catalog === undefined) return "nothing";
  const isBuilding = catalog.some(({ state }) => state === "building");
  if (declared.isEnteredIn(catalog) && !isBuilding) {
    return catalog.some(({ comparison }) => comparison !== undefined) ? "comparison" : "nothing";
  }
  const counts = [RECORDS, MANIFESTS, INDEXES].map((prefix) =>
    get({ prefix }, { countOnly: true }),
  );
  const { results } = await keys.txn({ do: counts });
  const [records = 0, manifests = 0, entries = 0] = results.map(({ count }) => count);
  if (stored === undefined && records === 0) return "nothing";
  // An import writes the entries and manifests before their records. A job would delete them as strays.
  const isBeingCopied = manifests > records || (records === 0 && entries > 0);
  return isBeingCopied ? "nothing" : "build";
}

async function addJobs(store: Store<Bytes>, jobs: readonly UpkeepJob[]): Promise<void> {
  const queue = queueIn(store);
  const delayed = { delaySeconds: COMPARISON_DELAY_SECONDS };
  const additions = jobs.map((job) => queue.job(job, job.isComparison ? delayed : {}));
  if (additions.length > 0) await store.txn({ do: additions });
}

async function buildPlace(
  store: Store<Bytes>,
  { declared, places }: CollectionDefinition,
  job: UpkeepJob & { readonly place: string },
  signal: AbortSignal,
): Promise<void> {
  const keys = store.namespace(job.place);
  const queue = queueIn(store);
  const wait = { signal };
  const catalog = await keys.get(CATALOG, wait);
  if (catalog === undefined && places.hasWildcard) {
    // The namespace may have been deleted since it was found, and must not come back.
    const records = await keys.count({ prefix: RECORDS }, wait);
    if (records === 0) return;
  }
  const site = { declared, keys, clock: clockOf(keys, wait), wait };
  const undeclared = declared.unknownIn(parseCatalog(catalog?.bytes) ?? []);
  if (undeclared.length > 0) await dropUndeclared(site);
  const steps = buildSteps(site, job);
  for (let step = 0; step < STEPS_PER_JOB; step += 1) {
    const { done } = await steps.next();
    if (done === true) return removeDeadLetters(queue, job.place);
  }
  await queue.add({ ...job, full: undefined }, wait);
}

async function removeDeadLetters(queue: JobQueue<UpkeepJob>, place: string): Promise<void> {
  for await (const letter of queue.deadLetters()) {
    if (letter.value.place === place) await letter.remove();
  }
}
