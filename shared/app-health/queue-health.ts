/**
 * The part of an app's health that concerns job queues: dead letters, and jobs without a worker. Each
 * queue costs one read, which doesn't grow with its backlog.
 *
 * A queue that the store's alarm runs has no worker while it is idle, nor just after a job fell due.
 * So a queue counts as unattended only once a job has been due for a minute without one.
 */
import type { Bytes } from "../base/bytes.ts";
import { bytesOf } from "../base/key-name.ts";
import type { KeyName } from "../base/key-name.ts";
import { get } from "../sdk/client/data/operations.ts";
import { isJobKey, parseJobName } from "../sdk/client/jobs/job-layout.ts";
import { inTurns } from "../sdk/client/store/concurrent-map.ts";
import type { Store } from "../sdk/client/store/store.ts";
import { findQueues } from "./find-queues.ts";
import type { FoundQueues } from "./find-queues.ts";
import { ifAllowed } from "./key-reader.ts";
import type { ReadKeys } from "./key-reader.ts";

/** The store's alarm replaces a job runner that was reset within about half a minute. */
const UNATTENDED_MILLISECONDS = 60_000;
export const QUEUES_MAX = 30;
const DEAD_LETTERS_MAX = 1000;
/** An app may keep keys of its own before a folder's first job. */
const HEAD_KEYS = 8;
/** The pause between two searches, for each read that the first one took. */
const SEARCH_MILLISECONDS_A_READ = 8000;
/** The prefixes of a token that are searched, if it may not read all keys. */
const PREFIXES_MAX = 8;

export interface QueueHealth {
  readonly name: KeyName;
  /** The number of dead letters, which is a lower bound if `hasMoreDead` is true. */
  readonly dead: number;
  readonly hasMoreDead: boolean;
  /** Whether a worker has died with a job, and the queue has no other worker to take it over. */
  readonly isOrphaned: boolean;
  /** How long jobs have waited without a worker; undefined unless the queue is unattended. */
  readonly unattendedSeconds: number | undefined;
}

export interface QueueSurvey {
  readonly queues: readonly QueueHealth[];
  /** Whether the store is known to have no other queue. */
  readonly isComplete: boolean;
}

/** Reads the health of queues, once or repeatedly. */
export class QueueMonitor {
  readonly #store: Store<Bytes>;
  /** When each queue was first seen with jobs that only a dead worker holds. */
  readonly #orphanedAt = new Map<KeyName, number>();
  #found: FoundQueues = { names: [], isComplete: false };
  #searchAt = 0;

  constructor(store: Store<Bytes>) {
    this.#store = store;
  }

  /** Examines the first queues of the store, or else of the `readable` prefixes. */
  async survey(read: ReadKeys, readable: readonly KeyName[]): Promise<QueueSurvey> {
    if (Date.now() >= this.#searchAt) await this.#search(read, readable);
    const { names, isComplete } = this.#found;
    const queues = await this.examine(names);
    return { queues, isComplete: isComplete && queues.length === names.length };
  }

  /** Leaves out a queue of which the user may read only a part. */
  async examine(names: readonly KeyName[]): Promise<QueueHealth[]> {
    const read = (name: KeyName) => ifAllowed(this.#healthOf(name));
    return (await inTurns(names.slice(0, QUEUES_MAX), 2, read)).flatMap((each) => each ?? []);
  }

  async #search(read: ReadKeys, readable: readonly KeyName[]): Promise<void> {
    let reads = 0;
    const counted: ReadKeys = (...range) => {
      reads += 1;
      return read(...range);
    };
    const search = (prefix: KeyName) => ifAllowed(findQueues(counted, prefix));
    const whole = await search("");
    const found = whole ? [whole] : await inTurns(readable.slice(0, PREFIXES_MAX), 1, search);
    const names = [...new Set(found.flatMap((each) => each?.names ?? []))];
    this.#found = { names, isComplete: whole?.isComplete === true };
    this.#searchAt = Date.now() + reads * SEARCH_MILLISECONDS_A_READ;
  }

  async #healthOf(name: KeyName): Promise<QueueHealth> {
    const first = (prefix: string, limit = HEAD_KEYS) => ({
      ...get({ prefix }, { limit, keysOnly: true }),
      skipsCount: true,
    });
    // A dead letter has a second key for its error.
    const letters = first("dead/", 2 * DEAD_LETTERS_MAX);
    const { results } = await this.#store.namespace(bytesOf(`${name}/`)).txn({
      do: [letters, first("alive/", 1), first("held/"), first("ready/"), first("later/")],
    });
    const [dead, alive, held, ready, later] = results;
    const hasWorker = alive?.entry !== undefined;
    const isOrphaned = !hasWorker && jobKeysIn(held).length > 0;
    // A running job's key doesn't say when its worker died.
    if (!isOrphaned) this.#orphanedAt.delete(name);
    else if (!this.#orphanedAt.has(name)) this.#orphanedAt.set(name, Date.now());
    const waiting = hasWorker ? [] : [...jobKeysIn(ready), ...jobKeysIn(later)];
    const dueTimes = waiting.map((key) => parseJobName(key).time / 1000);
    const waited = Date.now() - Math.min(...dueTimes, this.#orphanedAt.get(name) ?? Infinity);
    return {
      name,
      dead: jobKeysIn(dead).length,
      hasMoreDead: dead?.more === true,
      isOrphaned,
      unattendedSeconds: waited >= UNATTENDED_MILLISECONDS ? waited / 1000 : undefined,
    };
  }
}

function jobKeysIn(listed?: { readonly entries: readonly { readonly key: string }[] }): string[] {
  return (listed?.entries ?? []).map(({ key }) => key).filter(isJobKey);
}
