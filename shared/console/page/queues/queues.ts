/** Reads the jobs and counts of a job queue, and retries its dead letters, through the client's recipe. */
import type { QueueHealth } from "../../../app-health/queue-health.ts";
import { inTurns } from "../../../sdk/client/store/concurrent-map.ts";
import { parseJobName } from "../../../sdk/client/jobs/job-layout.ts";
import type { JobName } from "../../../sdk/client/jobs/job-layout.ts";
import { DeadLetter, JobQueue } from "../../../sdk/client/jobs/job-queue.ts";
import type { JobCounts } from "../../../sdk/client/jobs/job-queue.ts";
import { readStacks } from "../../../sdk/client/jobs/dead-letter-stacks.ts";
import { bytesOf, decoded } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";
import type { Bytes, Entry, Store } from "../store.ts";

export type JobState = keyof JobCounts;

const FOLDERS: Readonly<Record<JobState, string>> = {
  ready: "ready/",
  later: "later/",
  running: "held/",
  dead: "dead/",
};

export interface QueueCounts extends JobCounts {
  readonly workers: number;
}

export interface Job extends JobName {
  /** The entry, with its key relative to the queue. */
  readonly entry: Entry;
  /** Only a dead letter has this. */
  readonly letter: DeadLetter<Bytes> | undefined;
}

export class QueueModel {
  readonly #queue: JobQueue<Bytes>;
  readonly #keys: Store;

  constructor(store: Store, name: KeyName) {
    // A queue's own name is text, so any other bytes before it are its namespace.
    let start = 0;
    while (decoded(name.slice(start)) === undefined) start += 1;
    const namespace = start === 0 ? store : store.namespace(bytesOf(name.slice(0, start)));
    this.#queue = new JobQueue(namespace, decoded(name.slice(start)) ?? "");
    this.#keys = store.namespace(bytesOf(`${name}/`));
  }

  async counts(): Promise<QueueCounts> {
    const [jobs, workers] = await Promise.all([
      this.#queue.counts(),
      this.#keys.count({ prefix: "alive/" }),
    ]);
    // Somebody may have deleted one of a dead letter's two keys.
    return { ...jobs, dead: Math.ceil(jobs.dead), workers };
  }

  /** Returns the first jobs of a state. Keys that only resemble a job's are left out. */
  async jobs(state: JobState, count: number): Promise<Job[]> {
    const limit = state === "dead" ? 2 * count : count;
    const { entries } = await this.#keys.list({ prefix: FOLDERS[state] }, { limit });
    const values = new Map(entries.map(({ key, bytes }) => [key, bytes]));
    const stacks = await readStacks(this.#keys, state === "dead" ? entries : []);
    return entries.flatMap((entry) => {
      const name = parseName(entry.key);
      if (name === undefined) return [];
      const error = values.get(`${entry.key}/error`) ?? new Uint8Array(0);
      const stack = stacks.get(entry.key);
      const letter = state === "dead" ? new DeadLetter(this.#keys, entry, error, stack) : undefined;
      return [{ ...name, entry, letter }];
    });
  }

  /**
   * Retries the chosen dead letters, or all of this moment, so one that fails again isn't retried twice.
   * Reports the running count.
   */
  async retry(
    chosen: readonly Job[] | "all",
    signal: AbortSignal,
    onProgress: (count: number) => void,
  ): Promise<void> {
    const letters =
      chosen === "all" ? this.#queue.deadLetters() : chosen.flatMap(({ letter }) => letter ?? []);
    let count = 0;
    for await (const letter of letters) {
      if (signal.aborted) return;
      if (await letter.retry()) onProgress((count += 1));
    }
  }
}

/** Adds the exact counts, which the health leaves out because their cost grows with a queue. */
export function withCounts(
  store: Store,
  queues: readonly QueueHealth[],
): Promise<(QueueHealth & QueueCounts)[]> {
  return inTurns(queues, 2, async (queue) => ({
    ...queue,
    ...(await new QueueModel(store, queue.name).counts()),
  }));
}

function parseName(key: string): JobName | undefined {
  try {
    const name = parseJobName(key);
    return Number.isInteger(name.time) && Number.isInteger(name.attempts) ? name : undefined;
  } catch {
    // The ID isn't percent-encoded.
    return undefined;
  }
}
