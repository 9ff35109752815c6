/**
 * The keys of a job queue. Each job is one key, whose value is the app's. The key encodes the job's
 * state, and every change of state moves it in one transaction:
 *
 *   emails/ready/JOB           waits for a worker; TIME is when it was added
 *   emails/ready/!RANK/JOB     the same with a negative priority, which sorts first
 *   emails/ready/~RANK/JOB     the same with a positive priority, which sorts last
 *   emails/later/JOB           not before TIME: a delayed job, or the next attempt
 *   emails/held/WORKER/JOB     a worker runs it
 *   emails/dead/JOB            a dead letter; `JOB/error` next to it says why
 *   emails/stacks/JOB          the stack of a dead letter's error, if it has one
 *   emails/workers/WORKER      a worker that may hold jobs
 *   emails/alive/WORKER        the same with the worker's lease, so it is deleted when that dies
 *   emails/ids/ID              the key under which the job with this `id` was added; has a TTL
 *   emails/debounce/NAME       the key of the latest job with this `debounce` name; has a TTL
 *
 * JOB is `TIME-ID-ATTEMPTS`, followed by these fields where they aren't zero:
 *
 *   -pRANK   priority + PRIORITY_MAX + 1     -tN   time limit in milliseconds
 *   -cN      crashes of its workers          -a1   it runs alone in its worker
 *
 * TIME is 16 digits of microseconds since 1970, so keys sort by time. ID is percent-encoded.
 * ATTEMPTS counts how often the job was taken. A worker that doesn't know a field ignores it.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { invalid } from "../../../api/arguments.ts";
import type { Key } from "../data/keys.ts";
import { key as keyIs, put, remove } from "../data/operations.ts";
import type { Transaction } from "../data/operations.ts";
import type { Entry } from "../data/values.ts";

/** The fields that the last segment of a job's key encodes. */
export interface JobName {
  readonly time: number;
  readonly id: string;
  readonly attempts: number;
  readonly priority: number;
  /** In milliseconds; 0 if the job has none. */
  readonly timeLimit: number;
  readonly crashes: number;
  readonly isAlone: boolean;
}

/** A job as it was read. */
export type StoredJob = Pick<Entry<unknown>, "key" | "modRevision" | "bytes">;

/** The bound of priorities in both directions. It admits all of BullMQ's. */
export const PRIORITY_MAX = 2 ** 21;
const RANK_DIGITS = 7;
const TIME_DIGITS = 16;
/** The first time with more digits, in the year 2286. */
const TIME_END = 10 ** TIME_DIGITS;

/** A clock that steps back by more was corrected, and its new time is used. */
const STEP_BACK_MICROSECONDS = 1_000_000;

let lastTime = 0;

/** Returns the time in microseconds, strictly increasing so that a process's jobs keep their order. */
export function nextTime(): number {
  const now = Date.now() * 1000;
  const isAhead = lastTime >= now && lastTime - now < STEP_BACK_MICROSECONDS;
  lastTime = isAhead ? lastTime + 1 : now;
  return lastTime;
}

export function formatTime(time: number): string {
  if (!(time >= 0 && time < TIME_END)) throw invalid("a job's time must be between 1970 and 2286");
  return String(Math.floor(time)).padStart(TIME_DIGITS, "0");
}

function formatRank(priority: number): string {
  return String(priority + PRIORITY_MAX + 1).padStart(RANK_DIGITS, "0");
}

export function formatJobName(job: JobName): string {
  return [
    formatTime(job.time),
    encodeURIComponent(job.id).replaceAll("-", "%2D"),
    job.attempts,
    ...(job.priority === 0 ? [] : [`p${formatRank(job.priority)}`]),
    ...(job.timeLimit === 0 ? [] : [`t${job.timeLimit}`]),
    ...(job.crashes === 0 ? [] : [`c${job.crashes}`]),
    ...(job.isAlone ? ["a1"] : []),
  ].join("-");
}

export function parseJobName(key: string): JobName {
  const [time, id = "", attempts, ...fields] = key.slice(key.lastIndexOf("/") + 1).split("-");
  const field = (letter: string): number =>
    Number(fields.find((each) => each.startsWith(letter))?.slice(1) ?? 0);
  return {
    time: Number(time),
    id: decodeURIComponent(id),
    attempts: Number(attempts),
    priority: field("p") && field("p") - PRIORITY_MAX - 1,
    timeLimit: field("t"),
    crashes: field("c"),
    isAlone: field("a") === 1,
  };
}

const JOB_KEY =
  /^(?:ready(?:\/[!~]\d{7})?|later|dead|held\/[^/]+)\/\d{16}-([^/-]+)-\d+(?:-[ptca]\d+|-(?![ptca])[a-z]\w*)*$/;

/** Whether a key below the queue's name is a job. Any other may be the app's own. */
export function isJobKey(key: string): boolean {
  const id = JOB_KEY.exec(key)?.[1];
  try {
    return id !== undefined && decodeURIComponent(id) !== "";
  } catch {
    return false;
  }
}

/** Whether a key below the queue's name registers a worker. It must have been read with its value. */
export function isWorkerKey({ key, bytes, lease }: Entry<unknown>): boolean {
  const kind = /^(workers|alive)\/[\da-f]{1,16}$/.exec(key)?.[1];
  return kind === (lease === 0n ? "workers" : "alive") && bytes.length === 0;
}

/** The end of the key of a job that is ready or delayed. */
const WAITING_JOB = /\/(?:ready(?:\/[!~]\d+)?|(later))\/(\d{16})-[^/]+$/;

/**
 * Returns the queue of a job that waits under this whole key, and when it is due in milliseconds
 * since 1970. Returns undefined for any other key.
 */
export function waitingJobOf(key: string): { queue: string; dueAt: number } | undefined {
  const found = WAITING_JOB.exec(key);
  if (found === null || !isJobKey(found[0].slice(1))) return undefined;
  const dueAt = found[1] === undefined ? 0 : Math.ceil(Number(found[2]) / 1000);
  return { queue: key.slice(0, found.index), dueAt };
}

/** Returns the prefix of the ready jobs of one priority. */
function readyPrefix(priority: number): string {
  return priority === 0 ? "ready/" : `ready/${priority < 0 ? "!" : "~"}${formatRank(priority)}/`;
}

/** Returns a key after all ready jobs of lower numbers, and before those of this priority. */
export function readyStart(priority: number): string {
  return readyPrefix(priority) + formatTime(0);
}

export function readyKey(job: JobName): string {
  return readyPrefix(job.priority) + formatJobName(job);
}

/**
 * Returns the key of a dead letter's stack. It is outside `dead/`, because every release counts dead
 * letters by halving the number of keys there.
 */
export function stackKey(deadKey: string): string {
  return `stacks/${deadKey.slice("dead/".length)}`;
}

/** Moves a job if it is unchanged since it was read; without `to` it is deleted. Also puts `more`. */
export function moveJob(
  { key, modRevision, bytes }: StoredJob,
  to: string | undefined,
  more: readonly { readonly key: Key; readonly value: Bytes }[] = [],
): Transaction<Bytes> {
  const puts = to === undefined ? [] : [put(to, bytes)];
  return {
    if: [keyIs(key).modRevision.equals(modRevision)],
    do: [remove(key), ...puts, ...more.map((each) => put(each.key, each.value))],
  };
}
