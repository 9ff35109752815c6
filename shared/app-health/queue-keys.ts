/**
 * Recognizes the keys of queues and schedules among all keys of a store, which has no list of them. The client's
 * `job-layout.ts` and `schedule-plan.ts` describe those keys. An app's own key, such as `orders/ready/A17`, is none.
 */
import { textOf } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import { UPKEEP_QUEUE } from "../sdk/client/functions/index-upkeep.ts";
import { isJobKey } from "../sdk/client/jobs/job-layout.ts";

export interface QueueKey {
  readonly queue: string;
  /** A `detail` belongs to one job. A `registration` belongs to running code, such as a worker. */
  readonly kind: "ready" | "later" | "held" | "dead" | "detail" | "schedule" | "registration";
}

const JOB = /^(.+)\/((ready|later|held|dead)\/(?:[^/]+\/)?\d{16}-[^/]+)$/s;
const FAILURE = /^(.+)\/(?:dead\/([^/]+)\/error|stacks\/([^/]+))$/s;
const MARKER = /^(.+)\/(?:ids|debounce)\/./s;
/** A worker's name is its lease's random ID. A shorter number is more likely an ID of the app. */
const WORKER = /^(.+)\/(workers|alive)\/[\da-f]{8,16}$/s;
const HOLDER = /^(.+)\/cron\/(?:holders|room)\/[\da-f]{8,16}(?:\/\d)?$/s;
const FOLDER = /^(.+)\/(?:ready|later|dead|stacks|held|ids|debounce)\//s;
const PLAN = /^\{"tick":\d+,"(?:after|job|by)":/;

/** Returns the queue and state of a job, which its key alone tells. */
export function jobKeyOf(key: string): QueueKey | undefined {
  const [, queue = "", job = "", state] = JOB.exec(key) ?? [];
  return isJobKey(job) ? { queue, kind: state as QueueKey["kind"] } : undefined;
}

/** Returns the queue of a job, of its failure or of a live worker. Other keys prove no queue without their values. */
export function queueRevealedBy(key: string): string | undefined {
  const [, queue, folder] = WORKER.exec(key) ?? [];
  return folder === "alive" ? queue : (jobKeyOf(key)?.queue ?? queueOfFailure(key));
}

/** Returns the queue whose jobs or markers such a folder would hold. */
export function queueOfFolder(folder: string): string | undefined {
  return FOLDER.exec(folder)?.[1];
}

function queueOfFailure(key: string): string | undefined {
  const [, queue, error, stack] = FAILURE.exec(key) ?? [];
  return queue !== undefined && isJobKey(`dead/${error ?? stack}`) ? queue : undefined;
}

export function queueKeyOf(entry: {
  readonly key: Bytes;
  readonly value: Bytes;
}): QueueKey | undefined {
  const key = textOf(entry.key);
  const { value } = entry;
  const job = jobKeyOf(key);
  if (job !== undefined) return job;

  const failed = queueOfFailure(key);
  if (failed !== undefined) return { queue: failed, kind: "detail" };
  const marked = MARKER.exec(key)?.[1];
  if (marked !== undefined && isJobKey(textOf(value))) return { queue: marked, kind: "detail" };

  if (key.endsWith("/cron") && PLAN.test(textOf(value))) {
    return { queue: key.slice(0, -"/cron".length), kind: "schedule" };
  }
  if (key.startsWith(`${UPKEEP_QUEUE}/`)) return { queue: UPKEEP_QUEUE, kind: "registration" };
  const joined = (value.length === 0 ? WORKER : HOLDER).exec(key)?.[1];
  return joined === undefined ? undefined : { queue: joined, kind: "registration" };
}
