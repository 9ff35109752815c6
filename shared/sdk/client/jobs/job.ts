/** What a job's handler and its app see of a worker: the options, the running job and its errors. */
import { doubledDelay } from "../../../base/time/backoff.ts";

/** Options of `JobQueue.work`. */
export interface WorkOptions {
  /** How many jobs this worker runs at a time; 1 by default. */
  readonly concurrency?: number | undefined;
  /** Takes a job only while no worker runs one, so that the queue's jobs never overlap. */
  readonly exclusive?: boolean | undefined;
  /** How often a job is attempted before it becomes a dead letter; 5 by default. */
  readonly attempts?: number | undefined;
  /**
   * Returns the seconds until the next attempt, or false to make the job a dead letter. The default
   * is exponential with jitter: about 1, 2, 4 and so on, up to an hour.
   */
  readonly backoff?: ((attempt: number, error: unknown) => number | false) | undefined;
  /**
   * The time limit of one attempt; none by default. At the limit `job.signal` aborts, and the
   * attempt fails without waiting for the handler. A job's `timeLimitMilliseconds` overrides it.
   */
  readonly timeoutMilliseconds?: number | undefined;
  /** The TTL of the worker's lease in seconds, after which others take over; 10 by default. */
  readonly ttl?: number | undefined;
  /** Stops the worker, like `stop`. */
  readonly signal?: AbortSignal | undefined;
  /** A W3C `traceparent` header for all requests of the worker, as suits one with `untilEmpty`. */
  readonly traceparent?: string | undefined;
  /** Stops the worker when no job is due, for functions that a timer starts. */
  readonly untilEmpty?: boolean | undefined;
  /** Receives a `JobError` for each failed attempt, and cluster errors. Defaults to the console. */
  readonly onError?: ((error: Error) => void) | undefined;
}

/** Runs one attempt of a job. The attempt fails if it throws or rejects. */
export type JobHandler<Value> = (job: Job<Value>) => unknown;

/** A running job. */
export interface Job<Value> {
  /** The `id` that was given to `add`, or a random one. It is the same in all attempts. */
  readonly id: string;
  /** The value that was added. */
  readonly value: Value;
  /** The number of this attempt, starting at 1. */
  readonly attempt: number;
  /**
   * The fencing token, which grows with each attempt. Pass it to whatever the job writes to, and have
   * that reject smaller tokens: a paused worker may resume after it has lost the job.
   */
  readonly token: number;
  /** Aborts at the time limit, and before another worker can have taken the job over. */
  readonly signal: AbortSignal;
}

/** A failed attempt. The message and `next` say what happens to the job. */
export class JobError extends Error {
  override readonly name = "JobError";
  /** The job's ID. */
  readonly id: string;
  /** The number of the attempt that failed. */
  readonly attempt: number;
  /** Whether the job is retried later, is a dead letter, or may run on another worker. */
  readonly next: "retry" | "dead" | "elsewhere";

  constructor(
    job: {
      readonly queue: string;
      readonly place: { readonly id: string; readonly attempts: number };
    },
    next: JobError["next"],
    how: { readonly text: string; readonly cause: unknown },
  ) {
    const { id, attempts } = job.place;
    super(`job ${id} of ${job.queue}, attempt ${attempts}: ${how.text}`, { cause: how.cause });
    this.id = id;
    this.attempt = attempts;
    this.next = next;
  }
}

export const DEFAULT_ATTEMPTS = 5;
const BACKOFF_SECONDS_MAX = 3600;

export function defaultBackoff(attempt: number): number {
  return (
    doubledDelay(attempt - 1, { first: 1, max: BACKOFF_SECONDS_MAX }) * (0.75 + Math.random() / 2)
  );
}
