/**
 * The part of the health that concerns job queues: dead letters, and jobs without a worker.
 *
 * A queue that the store's alarm runs has no worker while it is idle, nor just after a job fell due.
 * So a queue counts as unattended only once a job has been due for a minute without one.
 */
import { inTurns } from "../../../sdk/client/store/concurrent-map.ts";
import { RpcError } from "../../../sdk/client/index.ts";
import type { Finding } from "../cluster/cluster-state.ts";
import { findQueues } from "./find-queues.ts";
import type { ReadKeys } from "../keys/folder-page.ts";
import { formatDuration, plural } from "../ui/format.ts";
import { shown, toAddress } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";
import { QueueModel } from "./queues.ts";
import type { QueueCounts } from "./queues.ts";
import type { Store } from "../store.ts";

/** The store's alarm replaces a job runner that was reset within about half a minute. */
const UNATTENDED_MILLISECONDS = 60_000;
/** Each queue costs about six reads in each round. */
export const QUEUES_MAX = 30;
/** The pause between two searches, for each read that the first one took. */
const SEARCH_MILLISECONDS_A_READ = 8000;
/** The prefixes of a token that are searched, if it may not read all keys. */
const PREFIXES_MAX = 8;
/** The queues that get findings of their own. */
const FINDINGS_MAX = 3;

export interface QueueState extends QueueCounts {
  readonly name: KeyName;
  /** How long jobs have waited without a worker; undefined unless the queue is unattended. */
  readonly unattendedSeconds: number | undefined;
}

/** Reads the state of queues, again and again. */
export class QueueMonitor {
  readonly #store: Store;
  /** When each queue was first seen with jobs that only a dead worker holds. */
  readonly #orphanedAt = new Map<KeyName, number>();
  #names: readonly KeyName[] = [];
  #searchAt = 0;

  constructor(store: Store) {
    this.#store = store;
  }

  /** Returns the first queues of the store, or else of the `readable` prefixes. */
  async survey(read: ReadKeys, readable: readonly KeyName[]): Promise<QueueState[]> {
    if (Date.now() >= this.#searchAt) {
      let reads = 0;
      const counted: ReadKeys = (...range) => {
        reads += 1;
        return read(...range);
      };
      const search = (prefix: KeyName) => ifAllowed(findQueues(counted, prefix));
      const whole = await search("");
      const found = whole ? [whole] : await inTurns(readable.slice(0, PREFIXES_MAX), 1, search);
      this.#names = [...new Set(found.flatMap((each) => each?.names ?? []))];
      this.#searchAt = Date.now() + reads * SEARCH_MILLISECONDS_A_READ;
    }
    return this.states(this.#names);
  }

  /** Leaves out a queue of which the user may read only a part. */
  async states(names: readonly KeyName[]): Promise<QueueState[]> {
    const read = (name: KeyName) => ifAllowed(this.#state(name));
    return (await inTurns(names.slice(0, QUEUES_MAX), 2, read)).flatMap((each) => each ?? []);
  }

  async #state(name: KeyName): Promise<QueueState> {
    const queue = new QueueModel(this.#store, name);
    const counts = await queue.counts();
    const { workers, running, ready, later } = counts;
    // A running job's key doesn't say when its worker died.
    if (workers > 0 || running === 0) this.#orphanedAt.delete(name);
    else if (!this.#orphanedAt.has(name)) this.#orphanedAt.set(name, Date.now());
    const dueAt = workers === 0 && ready + later > 0 ? await queue.firstDueAt() : Infinity;
    const waited = Date.now() - Math.min(dueAt, this.#orphanedAt.get(name) ?? Infinity);
    const unattendedSeconds = waited >= UNATTENDED_MILLISECONDS ? waited / 1000 : undefined;
    return { name, ...counts, unattendedSeconds };
  }
}

async function ifAllowed<Value>(call: Promise<Value>): Promise<Value | undefined> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof RpcError && error.status === "permissionDenied") return undefined;
    throw error;
  }
}

export function findQueueProblems(queues: readonly QueueState[]): Finding[] {
  const troubled = queues.filter((each) => each.dead > 0 || each.unattendedSeconds !== undefined);
  const findings = troubled.slice(0, FINDINGS_MAX).flatMap(({ name, dead, unattendedSeconds }) => {
    const queue = `The queue ${shown(name)}`;
    const texts = [
      unattendedSeconds !== undefined &&
        `${queue} has no worker, and a job has been due for ${formatDuration(unattendedSeconds)}. Start a worker, or deploy the queue's handler.`,
      dead > 0 && `${queue} has ${plural(dead, "dead letter")} to retry or delete.`,
    ];
    const href = `#/queues/${toAddress(name)}`;
    return texts.flatMap((text): Finding[] =>
      text === false ? [] : [{ tone: "warn", text, href }],
    );
  });
  const others = troubled.length - FINDINGS_MAX;
  if (others <= 0) return findings;
  const text = `Dead letters or jobs without a worker are in ${plural(others, "more queue")}.`;
  return [...findings, { tone: "warn", text, href: "#/queues" }];
}
