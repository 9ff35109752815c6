/**
 * Finds the jobs that a worker should take next, and waits while there are none.
 *
 * - An idle worker watches the queue; it doesn't poll.
 * - Competing workers spread out. One that loses a race picks among more jobs, and backs off when
 *   there are few; each win undoes some of that. So one of many idle workers takes a new job at once,
 *   and the others see that it is gone.
 * - Deleted keys stay as tombstones until compaction, and a range read scans them. So reads start at
 *   the first job that was last seen, one front per priority. A producer with a slow clock can add a
 *   job before a front, so the finder scans from the start periodically and before it goes idle.
 */
import type { Bytes } from "../../../base/bytes.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { timerDelay } from "../../../base/timer-delay.ts";
import { nested } from "../data/operations.ts";
import type { Store } from "../store/store.ts";
import { CompactedError } from "../store/watch.ts";
import {
  formatTime,
  isJobKey,
  moveJob,
  nextTime,
  parseJobName,
  readyKey,
  readyStart,
} from "./job-layout.ts";
import type { StoredJob } from "./job-layout.ts";
import { scanQueue } from "./job-scan.ts";
import type { MemberClock } from "./member-clock.ts";
import { joinSignals } from "../../../transport/signals.ts";

/** Jobs that one call takes: each needs two operations of its transaction, and one more around them. */
const JOBS_TAKEN_MAX = 40;
/** The most competing workers that a worker accounts for when it backs off. */
const JOB_RIVALS_MAX = 64;
/** Its backoff per competing worker: about as long as taking a job needs. */
const JOB_RIVAL_MILLISECONDS = 4;
/**
 * A busy worker rereads a queue from its beginning at most this often, because that costs more
 * after many jobs.
 */
export const JOBS_LOOK_BACK_MILLISECONDS = 1000;

export interface DueJobs {
  /** The jobs to take, in order. A job that must run alone is the only one. */
  readonly jobs: readonly StoredJob[];
  /** Whether there are too few jobs for all competing workers. */
  readonly areScarce: boolean;
  /** Whether the queue was read from its start, so that no job can have been missed. */
  readonly isFullScan: boolean;
  readonly revision: number;
}

/** A timer, or 0. */
type Timer = Parameters<typeof clearTimeout>[0];

const LATER_END = "later0";
const READY_END = "ready0";
/** Each front adds a range to every read. Further priorities are read across their tombstones. */
const FRONTS_MAX = 8;

export class JobFinder {
  readonly #keys: Store<Bytes>;
  readonly #clock: MemberClock;
  /** An estimate of the competing workers, including this one. */
  #rivals = 1;
  readonly #readyFronts = new Map([[0, readyStart(0)]]);
  #laterFront = "later/";
  /** When the next full scan is due, by `performance.now`. */
  #fullScanAt = 0;

  constructor(keys: Store<Bytes>, clock: MemberClock) {
    this.#keys = keys;
    this.#clock = clock;
  }

  /** Finds up to `free` jobs: the first ones, or some of the first if other workers compete. */
  async find(free: number, signal: AbortSignal): Promise<DueJobs> {
    const wanted = Math.min(free, JOBS_TAKEN_MAX);
    const most = Math.min(wanted * Math.ceil(this.#rivals), 2 * JOBS_TAKEN_MAX);
    for (;;) {
      const { ready, later, ...read } = await this.#read(most, signal);
      const ranked = later.filter(({ key }) => parseJobName(key).priority !== 0);
      if (ranked.length > 0) {
        await this.#promote(ranked, signal);
        continue;
      }
      const found = [...ready, ...later].sort(byPriorityAndTime).slice(0, most);
      const start = Math.floor(Math.random() * Math.max(0, found.length - wanted + 1));
      const picked = fittingOneRequest(found.slice(start, start + wanted));
      const alone = picked.findIndex(({ key }) => parseJobName(key).isAlone);
      const jobs = alone < 0 ? picked : picked.slice(0, Math.max(1, alone));
      return { ...read, jobs, areScarce: found.length < most };
    }
  }

  /** Makes the next `find` scan the queue from its start. */
  requestFullScan(): void {
    this.#fullScanAt = 0;
  }

  /** Records whether the worker got all the jobs that it tried to take. */
  raced(hasWon: boolean): void {
    this.#rivals = Math.min(JOB_RIVALS_MAX, Math.max(1, this.#rivals * (hasWon ? 0.9 : 2)));
  }

  /** Returns a random delay in milliseconds that lets competing workers go first. */
  jitter(): number {
    return Math.random() * (this.#rivals - 1) * JOB_RIVAL_MILLISECONDS;
  }

  /**
   * Resolves when a job is due that no other worker took at once, or when a full scan is due. `last`
   * is the result of a `find` that returned no job.
   */
  async untilDue(last: DueJobs, outer: AbortSignal): Promise<void> {
    const read = { limit: 1, keysOnly: true, signal: outer };
    const { entries, more } = await scanQueue(
      this.#keys,
      { from: this.#laterFront, to: LATER_END },
      read,
    );
    const due = new AbortController();
    const { signal, off } = joinSignals(outer, due.signal);
    let first = entries[0]?.key;
    let hasOthers = more;
    const scanTimer: Timer = last.isFullScan
      ? 0
      : setTimeout(() => due.abort(), timerDelay(this.#fullScanAt - performance.now()));
    let timer: Timer = 0;
    const waitForFirst = (): void => {
      clearTimeout(timer);
      if (first === undefined) return;
      const wait = Math.max(0, dueAt(first) - this.#clock.now()) + this.jitter();
      timer = setTimeout(() => due.abort(), timerDelay(wait));
    };
    waitForFirst();
    try {
      const since = { fromRevision: last.revision + 1, signal };
      for await (const { type, key } of this.#keys.watch(
        { from: "later/", to: READY_END },
        since,
      )) {
        if (!isJobKey(key)) continue;
        if (type === "put") {
          if (key === first) continue;
          this.#moveFront(key, { isFirst: first === undefined && !hasOthers });
          hasOthers ||= first !== undefined;
          if (first !== undefined && dueAt(first) <= dueAt(key)) continue;
          first = key;
        } else {
          if (key !== first) continue;
          if (hasOthers) return;
          first = undefined;
        }
        waitForFirst();
      }
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
    } finally {
      clearTimeout(timer);
      clearTimeout(scanTimer);
      off();
    }
  }

  /** Reads the first ready jobs and the first delayed jobs that are due. */
  async #read(
    most: number,
    signal: AbortSignal,
  ): Promise<{ ready: StoredJob[]; later: StoredJob[]; isFullScan: boolean; revision: number }> {
    const began = performance.now();
    const isFullScan = began >= this.#fullScanAt;
    await this.#clock.ask({ signal });
    const now = `later/${formatTime(this.#clock.now() * 1000 + 1)}`;
    const ranges = [
      { from: isFullScan ? "later/" : this.#laterFront, to: now },
      ...(isFullScan ? [{ from: "ready/", to: READY_END }] : this.#readyRanges()),
    ];
    const { results, revision } = await this.#readRanges(ranges, most, signal);
    if (isFullScan) {
      const took = performance.now() - began;
      this.#fullScanAt = began + Math.max(JOBS_LOOK_BACK_MILLISECONDS, 50 * took);
    }
    const [later = [], ...ready] = results;
    // Backwards, so that the first job of each priority sets its front last.
    for (const { key } of results.flat().reverse()) this.#moveFront(key, { isFirst: true });
    return { ready: ready.flat(), later, isFullScan, revision };
  }

  /** Reads each range in a request of its own, since a response may hold only a few large jobs. */
  async #readRanges(
    ranges: readonly { readonly from: string; readonly to: string }[],
    most: number,
    signal: AbortSignal,
  ): Promise<{ results: StoredJob[][]; revision: number }> {
    const listings = await Promise.all(
      ranges.map((range) => scanQueue(this.#keys, range, { limit: most, signal })),
    );
    return {
      results: listings.map(({ entries }) => [...entries]),
      revision: Math.min(...listings.map(({ revision }) => revision)),
    };
  }

  /** Returns ranges that cover all ready jobs, except the tombstones before each front. */
  #readyRanges(): { readonly from: string; readonly to: string }[] {
    const fronts = [...this.#readyFronts].sort(([one], [other]) => one - other);
    const ends = [...fronts.map(([priority]) => readyStart(priority)), READY_END];
    return ends.map((to, position) => ({ from: fronts[position - 1]?.[1] ?? "ready/", to }));
  }

  /** Moves a front back to `key`, or forward if no job of its kind precedes it. */
  #moveFront(key: string, { isFirst }: { readonly isFirst: boolean }): void {
    if (key.startsWith("later/")) {
      if (isFirst || key < this.#laterFront) this.#laterFront = key;
      return;
    }
    const { priority } = parseJobName(key);
    const front = this.#readyFronts.get(priority);
    if (front === undefined && this.#readyFronts.size >= FRONTS_MAX) return;
    if (isFirst || (front !== undefined && key < front)) this.#readyFronts.set(priority, key);
  }

  /** Moves delayed jobs that are due to the ready ones, which are sorted by priority. */
  async #promote(jobs: readonly StoredJob[], signal: AbortSignal): Promise<void> {
    const moves = fittingOneRequest(jobs.slice(0, JOBS_TAKEN_MAX)).map((job) =>
      nested(moveJob(job, readyKey({ ...parseJobName(job.key), time: nextTime() }))),
    );
    await this.#keys.txn({ do: moves }, { signal });
  }
}

function byPriorityAndTime(one: StoredJob, other: StoredJob): number {
  const a = parseJobName(one.key);
  const b = parseJobName(other.key);
  return a.priority - b.priority || a.time - b.time;
}

/** Returns the first jobs whose values fit one transaction, and at least one. */
function fittingOneRequest(jobs: readonly StoredJob[]): readonly StoredJob[] {
  let size = 0;
  return jobs.filter(({ bytes }, position) => {
    size += bytes.length;
    return position === 0 || size <= LIMITS.clientTxnBytes;
  });
}

/**
 * Returns when a job is due, in milliseconds since 1970. A ready job is due, whatever its stored
 * time.
 */
function dueAt(key: string): number {
  return key.startsWith("ready/") ? 0 : parseJobName(key).time / 1000;
}
