/**
 * A durable job queue with at-least-once delivery: the producer's side and the dead letters.
 * `job-worker.ts` is the consumer's side.
 */
import { assert } from "../../../base/assert.ts";
import { EMPTY, textOf, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { bytesFrom, checkOptions, invalid, refuse, textFrom } from "../../../api/arguments.ts";
import { pickCallOptions } from "../../../transport/caller.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import { get, key as keyIs, put, remove } from "../data/operations.ts";
import type { BoundPut } from "../data/operations.ts";
import type { Store } from "../store/store.ts";
import { bytes, encodeValue } from "../data/values.ts";
import type { Entry } from "../data/values.ts";
import type { JobHandler, WorkOptions } from "./job.ts";
import {
  PRIORITY_MAX,
  formatJobName,
  isJobKey,
  moveJob,
  nextTime,
  parseJobName,
  readyKey,
  stackKey,
} from "./job-layout.ts";
import type { JobName } from "./job-layout.ts";
import { readStacks, unlessStackDenied } from "./dead-letter-stacks.ts";
import { JobWorker } from "./job-worker.ts";
import { MemberClock } from "./member-clock.ts";
import { uniqueName } from "../../../transport/signals.ts";
import { atomically } from "../transactions/stm.ts";
import type { StmRun } from "../transactions/stm.ts";
import { Opaque } from "../data/opaque.ts";

/** Options of `JobQueue.job` and `JobQueue.add`. */
export interface JobOptions {
  /** Runs the job after this delay at the earliest, even if its producer has exited by then. */
  readonly delaySeconds?: number | undefined;
  /** Runs the job at this time at the earliest, by the members' clock. */
  readonly at?: Date | undefined;
  /** Jobs with a lower number start first. It is 0 by default, and may be negative. */
  readonly priority?: number | undefined;
  /** The time limit of each attempt. It overrides the worker's `timeoutMilliseconds`. */
  readonly timeLimitMilliseconds?: number | undefined;
}

/** Options of `JobQueue.add`. */
export interface AddOptions extends JobOptions, CallOptions {
  /** An idempotency key. A later `add` with the same ID adds nothing, even if the job has run. */
  readonly id?: string | undefined;
  /** How many seconds the `id` is remembered after the job is due; a day by default. */
  readonly idTtl?: number | undefined;
  /**
   * Replaces the job that was last added with this name, if that still waits. With `delaySeconds`, a
   * burst of calls runs once, with the last value, that long after the last call.
   */
  readonly debounce?: string | undefined;
}

const JOB_OPTIONS = ["delaySeconds", "at", "priority", "timeLimitMilliseconds"] as const;
/** How long after a job is due its ID and its debounce name are kept by default. */
const MARKER_SECONDS = 86_400;
/** An ID is part of the job's key, which every change of state writes. */
const ID_CHARACTERS_MAX = 256;

/** The result of `JobQueue.add`. */
export interface AddedJob {
  /** The `id` that was given, or a random one. */
  readonly id: string;
  /** Whether nothing was added, because a job with this `id` was added before. */
  readonly isDuplicate: boolean;
  /** The job's key. Deleting it cancels the job, as long as no worker has taken it. */
  readonly key: string;
}

/** The number of jobs in each state. */
export interface JobCounts {
  /** Jobs that wait for a worker. */
  readonly ready: number;
  /** Jobs that are delayed, or wait for their next attempt. */
  readonly later: number;
  /** Jobs that a worker holds. */
  readonly running: number;
  /** Dead letters. */
  readonly dead: number;
}

/**
 * A queue that loses no job. If the handler fails, the job is retried; if its worker dies, another
 * takes it over. So a job can run twice: make the handler idempotent, or check its fencing token.
 *
 * Jobs start by priority, then in the order in which they were added, by the producers' clocks.
 * Several workers and retries can change that order. A job's value is rewritten at each change of
 * state, so store large data under a key of its own.
 *
 * @example
 * ```ts
 * const emails = new JobQueue(store.as(json<Email>()), "emails");
 * await emails.add({ to: "ada@example.com" }, { delaySeconds: 60 });
 * await using worker = emails.work(({ value }) => send(value), { concurrency: 10 });
 * ```
 */
export class JobQueue<Value> extends Opaque {
  readonly #store: Store<Value>;
  readonly #jobs: Store<Value>;
  readonly #prefix: string;
  readonly #clock: MemberClock;

  constructor(store: Store<Value>, name: string) {
    super();
    this.#prefix = `${textFrom(name, "a name")}/`;
    this.#store = store;
    this.#jobs = store.namespace(this.#prefix);
    this.#clock = new MemberClock(store);
  }

  /**
   * Adds a job, and resolves once it is stored.
   *
   * @example
   * ```ts
   * await emails.add(receipt, { id: `receipt-${order.id}` }); // once per order
   * await emails.add(passwordReset, { priority: -1 }); // before all ordinary jobs
   * await emails.add(digest, { debounce: user.id, delaySeconds: 300 }); // after 5 quiet minutes
   * ```
   * @throws {RpcError} `invalidArgument` if the value is larger than 1 MiB.
   */
  async add(value: Value, options: AddOptions = {}): Promise<AddedJob> {
    checkOptions(options, [...JOB_OPTIONS, "id", "idTtl", "debounce"]);
    checkDeduplication(options);
    const { id, idTtl = MARKER_SECONDS, debounce } = options;
    const call = pickCallOptions(options);
    const encoded = encodeValue(this.#jobs.codec, value);
    if (options.delaySeconds !== undefined) await this.#clock.ask(call);
    const { key, name } = this.#prepare(encoded, options);
    const added = { id: name.id, key: this.#prefix + key, isDuplicate: false };
    const keys = this.#jobs.as(bytes);
    const delay = Math.max(0, Math.ceil((name.time / 1000 - this.#clock.now()) / 1000));
    if (id !== undefined) {
      const marker = `ids/${id}`;
      const { succeeded, results } = await keys.txn(
        {
          if: [keyIs(marker).isMissing()],
          do: [put(key, encoded), put(marker, utf8(key), { ttl: delay + idTtl })],
          else: [get(marker)],
        },
        call,
      );
      if (succeeded) return added;
      return {
        id,
        key: this.#prefix + textOf(results[0].entry?.bytes ?? EMPTY),
        isDuplicate: true,
      };
    }
    if (debounce === undefined) {
      await keys.put(key, encoded, call);
      return added;
    }
    const replaceLatest = async (run: StmRun<Bytes>): Promise<void> => {
      const latest = await run.get(`debounce/${debounce}`);
      if (latest !== undefined) run.delete(textOf(latest));
      run.put(key, encoded);
      run.put(`debounce/${debounce}`, utf8(key), { ttl: delay + MARKER_SECONDS });
    };
    await atomically(keys, replaceLatest, call);
    return added;
  }

  /**
   * Returns the job as an operation, so that it is added only if a transaction commits. Any view
   * of the queue's store can commit it, with `txn` or with `do` in `atomically`. To avoid
   * duplicates, use the transaction's conditions.
   *
   * @example
   * ```ts
   * await store.txn({
   *   if: [key("orders/7").isMissing()],
   *   do: [put("orders/7", order), emails.job(email)],
   * });
   * ```
   */
  job(value: Value, options: JobOptions = {}): BoundPut<Value> {
    checkOptions(options, JOB_OPTIONS);
    const { codec } = this.#jobs;
    const encoded = encodeValue(codec, value);
    // The operation keeps the value as it is now, even if the app changes the object before the commit.
    const pinned = this.#store.as<Value>({
      encode: (given) => (given === value ? encoded : codec.encode(given)),
      decode: (stored) => codec.decode(stored),
    });
    return pinned.op.put(this.#prefix + this.#prepare(encoded, options).key, value);
  }

  /** Validates a new job and chooses its key. */
  #prepare(encoded: Bytes, options: AddOptions): { key: string; name: JobName } {
    const size = encoded.length;
    // Workers rewrite the value along with other keys, so it must leave room in a request.
    if (size > LIMITS.clientTxnBytes) {
      const most = `a job has at most ${LIMITS.clientTxnBytes} bytes, this one ${size}`;
      throw invalid(`${most}: store its data under a key of its own`);
    }
    const { delaySeconds, at } = options;
    let time = nextTime();
    if (delaySeconds !== undefined) {
      if (at !== undefined) throw invalid("a job has delaySeconds or at, not both");
      if (!(delaySeconds >= 0)) refuse("delaySeconds", "at least 0", delaySeconds);
      time += (this.#clock.ahead + delaySeconds * 1000) * 1000;
    } else if (at !== undefined) {
      if (!(at instanceof Date)) refuse("at", "a Date", at);
      time = at.getTime() * 1000;
    }
    const { priority = 0, timeLimitMilliseconds } = options;
    if (!Number.isInteger(priority) || Math.abs(priority) > PRIORITY_MAX) {
      refuse("priority", `an integer from -${PRIORITY_MAX} to ${PRIORITY_MAX}`, priority);
    }
    checkPositive(timeLimitMilliseconds, "timeLimitMilliseconds");
    const name = {
      time,
      id: options.id ?? uniqueName(),
      attempts: 0,
      priority,
      timeLimit: timeLimitMilliseconds ?? 0,
      crashes: 0,
      isAlone: false,
    };
    const isReady = delaySeconds === undefined && at === undefined;
    return { key: isReady ? readyKey(name) : `later/${formatJobName(name)}`, name };
  }

  /**
   * Starts a worker that runs `handler` for each job. It runs until `stop()`, `options.signal` or
   * the end of an `await using` scope stops it.
   *
   * @example
   * ```ts
   * await using worker = emails.work(({ value, signal }) => send(value, { signal }), {
   *   concurrency: 10,
   *   timeoutMilliseconds: 30_000,
   * });
   * await worker.done;
   * ```
   */
  work(handler: JobHandler<Value>, options: WorkOptions = {}): JobWorker<Value> {
    const name = this.#prefix.slice(0, -1);
    return new JobWorker(this.#jobs, { name, handler, options, clock: this.#clock });
  }

  /** Counts the jobs in each state. */
  async counts(options: CallOptions = {}): Promise<JobCounts> {
    const count = (prefix: string): Promise<number> => this.#jobs.count({ prefix }, options);
    const states = ["ready/", "later/", "held/", "dead/"].map(count);
    const [ready = 0, later = 0, running = 0, dead = 0] = await Promise.all(states);
    // A dead letter has a second key for its error.
    return { ready, later, running, dead: dead / 2 };
  }

  /**
   * Reads the jobs that wait for their time. `hasOthers` says whether, at the same revision,
   * any job is ready, running, or beyond this page.
   * @deprecated Only the SDK uses this. @hidden
   */
  async delayed(): Promise<{ readonly values: readonly Value[]; readonly hasOthers: boolean }> {
    const { succeeded, results } = await this.#jobs.txn({
      do: [
        get({ prefix: "later/" }, { limit: LIMITS.clientPageKeys }),
        get({ prefix: "ready/" }, { countOnly: true }),
        get({ prefix: "held/" }, { countOnly: true }),
      ],
    });
    assert(succeeded, "a transaction without conditions succeeds");
    const [later, ready, running] = results;
    const values = later.entries.filter(({ key }) => isJobKey(key)).map(({ value }) => value);
    return { values, hasOthers: later.more || ready.count + running.count > 0 };
  }

  /**
   * Yields the jobs that failed permanently, oldest first. They stay until they are retried or
   * removed.
   */
  async *deadLetters(options: CallOptions = {}): AsyncGenerator<DeadLetter<Value>, void, void> {
    let job: Entry<Value> | undefined;
    let stack: string | undefined;
    const pages = this.#jobs.pages({ prefix: "dead/" }, { ...options, skipsCount: true });
    for await (const { entries } of pages) {
      const stacks = await readStacks(this.#jobs, entries, pickCallOptions(options));
      for (const entry of entries) {
        if (isJobKey(entry.key)) {
          job = entry;
          stack = stacks.get(entry.key);
        } else if (job !== undefined && entry.key === `${job.key}/error`) {
          yield new DeadLetter(this.#jobs, job, entry.bytes, stack);
        }
      }
    }
  }
}

function checkDeduplication({ id, idTtl, debounce }: AddOptions): void {
  if (id !== undefined && debounce !== undefined)
    throw invalid("a job has id or debounce, not both");
  if (id === undefined && idTtl !== undefined) throw invalid("idTtl needs an id");
  checkPositive(idTtl, "idTtl");
  for (const [field, text] of Object.entries({ id, debounce })) {
    if (text === undefined) continue;
    if (typeof text !== "string" || text === "" || text.length > ID_CHARACTERS_MAX) {
      refuse(field, `a string of 1 to ${ID_CHARACTERS_MAX} characters`, text);
    }
    bytesFrom(text, field);
  }
}

function checkPositive(value: number | undefined, name: string): void {
  if (value === undefined || (Number.isSafeInteger(value) && value > 0)) return;
  refuse(name, "a positive integer", value);
}

/** A job that has used up its attempts. */
export class DeadLetter<Value> extends Opaque {
  /** The job's ID. */
  readonly id: string;
  /** How often the job was attempted. */
  readonly attempts: number;
  /** The error message of the last attempt. */
  readonly error: string;
  readonly #jobs: Store<Value>;
  readonly #entry: Entry<Value>;
  readonly #stack: string | undefined;

  constructor(jobs: Store<Value>, entry: Entry<Value>, error: Bytes, stack?: string) {
    super();
    const { id, attempts } = parseJobName(entry.key);
    this.id = id;
    this.attempts = attempts;
    this.error = textOf(error);
    this.#jobs = jobs;
    this.#entry = entry;
    this.#stack = stack;
  }

  /**
   * The frames of the last attempt's error, one on each line, and at most 2000 characters. It is
   * undefined if the handler threw no `Error`, its worker died, or the quota had no room. The
   * letter's JSON leaves it out.
   */
  get stack(): string | undefined {
    return this.#stack;
  }

  /** The job's value. */
  get value(): Value {
    return this.#entry.value;
  }

  /**
   * Requeues the job with a fresh set of attempts. Returns false if somebody else retried or
   * removed it.
   */
  retry(): Promise<boolean> {
    const fresh = { time: nextTime(), attempts: 0, crashes: 0, isAlone: false };
    return this.#move(readyKey({ ...parseJobName(this.#entry.key), ...fresh }));
  }

  /** Deletes the job. Returns false if somebody else retried or removed it. */
  remove(): Promise<boolean> {
    return this.#move(undefined);
  }

  async #move(to: string | undefined): Promise<boolean> {
    const { if: unchanged, do: moves = [] } = moveJob(this.#entry, to);
    const { key } = this.#entry;
    const moveDeleting = async (details: readonly string[]): Promise<boolean> => {
      const all = [...moves, ...details.map((detail) => remove(detail))];
      return (await this.#jobs.as(bytes).txn({ if: unchanged, do: all })).succeeded;
    };
    const error = `${key}/error`;
    if (this.#stack === undefined) return moveDeleting([error]);
    return unlessStackDenied(moveDeleting([error, stackKey(key)]), () => moveDeleting([error]));
  }
}
