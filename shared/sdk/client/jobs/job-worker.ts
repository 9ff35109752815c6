/**
 * The worker loop of a `JobQueue`: it takes jobs, runs them and records their outcome.
 * `job-layout.ts` describes the keys, and `job-finder.ts` picks the jobs.
 *
 * - A worker holds a lease, and takes jobs only while its key in `alive/` exists. It requeues its
 *   jobs when it stops. The first live worker does that for one that died.
 * - After a lost response, a worker can't know which jobs it holds. It then lets its running jobs
 *   finish, revokes its lease and continues with a new one.
 * - A job that crashes its process takes the worker's other jobs with it. So a crash counts as a
 *   job's final failure only if the job ran alone.
 */
import { RpcError } from "../../../api/errors.ts";
import { EMPTY, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { messageOf } from "../../../base/message-of.ts";
import { errorJson } from "../../../base/log-json.ts";
import { framesOf } from "../../../base/stack-frames.ts";
import { checkOptions, invalid, refuse } from "../../../api/arguments.ts";
import { limit, pause, within } from "../../../base/time/timers.ts";
import { key as keyIs, nested, put, remove } from "../data/operations.ts";
import { ownRequest } from "../store/own-request.ts";
import type { Store } from "../store/store.ts";
import { bytes } from "../data/values.ts";
import type { Codec } from "../data/values.ts";
import { CompactedError } from "../store/watch.ts";
import { DEFAULT_ATTEMPTS, JobError, defaultBackoff } from "./job.ts";
import type { Job, JobHandler, WorkOptions } from "./job.ts";
import { JobFinder, JOBS_LOOK_BACK_MILLISECONDS } from "./job-finder.ts";
import {
  formatJobName,
  isJobKey,
  isWorkerKey,
  moveJob,
  nextTime,
  parseJobName,
  readyKey,
  stackKey,
} from "./job-layout.ts";
import type { StoredJob } from "./job-layout.ts";
import { unlessStackDenied } from "./dead-letter-stacks.ts";
import { folder, scanQueue } from "./job-scan.ts";
import { logFrames } from "./log-frames.ts";
import type { MemberClock } from "./member-clock.ts";
import { confirmHeld, hideConfirm } from "../store/confirm.ts";
import type { Confirmable } from "../store/confirm.ts";
import { openSession } from "../coordination/session.ts";
import type { Session } from "../coordination/session.ts";
import { cleanUp } from "../store/clean-up.ts";
import { isFull, isOutage, joinSignals } from "../../../transport/signals.ts";
import { untilChanged } from "../coordination/wait-queue.ts";
import { BACKOFF_MILLISECONDS_MAX } from "../../../transport/call-tuning.ts";

/** Jobs that one worker runs at once: each holds its value in memory. */
const JOBS_RUNNING_MAX = 1000;
/** How much of the error message a dead letter keeps. */
const JOB_ERROR_CHARACTERS_MAX = 2000;

/** The period in which a worker holds one lease. */
interface Shift {
  readonly session: Session;
  /** Aborts when no more jobs may be taken under this lease. */
  readonly signal: AbortSignal;
  end(): void;
  readonly running: Set<Promise<void>>;
}

const OPTIONS = [
  "concurrency",
  "exclusive",
  "attempts",
  "backoff",
  "ttl",
  "untilEmpty",
  "onError",
] as const;
/** One crash is usually a deploy or a lost machine. After this many, a job runs alone. */
const CRASHES_UNTIL_ALONE = 2;
/** A one-off run watches the other workers only after this time. Most runs have ended by then. */
const WATCH_DELAY_MILLISECONDS = 1000;
/** Errors that a retry won't fix. */
export const PERMANENT = [
  "permissionDenied",
  "unauthenticated",
  "invalidArgument",
  "unimplemented",
];

/** Throws `invalidArgument` unless the options' values are valid. */
export function checkWorkOptions(options: WorkOptions): void {
  const { concurrency = 1, attempts = 1, exclusive, ttl, timeoutMilliseconds } = options;
  const most = JOBS_RUNNING_MAX;
  if (!Number.isSafeInteger(concurrency) || concurrency < 1 || concurrency > most) {
    refuse("concurrency", `an integer from 1 to ${most}`, concurrency);
  }
  if (!(attempts >= 1)) refuse("attempts", "at least 1", attempts);
  if (exclusive && concurrency > 1) throw invalid("an exclusive worker has a concurrency of 1");
  if ((ttl ?? 1) < 1) refuse("ttl", "at least 1 second", ttl);
  if ((timeoutMilliseconds ?? 1) <= 0)
    refuse("timeoutMilliseconds", "above 0", timeoutMilliseconds);
  for (const field of ["backoff", "onError"] as const) {
    const value = options[field] ?? undefined;
    if (value !== undefined && typeof value !== "function") refuse(field, "a function", value);
  }
}

/** A running worker, as `JobQueue.work` returns it. */
export class JobWorker<Value> implements AsyncDisposable {
  readonly #request = ownRequest("a job worker", ", or declare the job with `defineJob`");
  readonly #done: Promise<void>;
  readonly #name: string;
  readonly #keys: Store<Bytes>;
  readonly #clock: MemberClock;
  readonly #codec: Codec<Value>;
  readonly #handler: JobHandler<Value>;
  readonly #options: WorkOptions;
  readonly #finder: JobFinder;
  readonly #attempts: number;
  readonly #concurrency: number;
  readonly #stopping = new AbortController();
  readonly #closings: number;
  #free: number;
  #wake: () => void = () => undefined;
  /** Whether a job is running that no other may join. */
  #isAlone = false;
  /** Whether `lookAgain` was called since the last search for jobs began. */
  #mustLookAgain = false;
  /** A revision at which no job was held. Keys in `held/` that are no newer are the app's own. */
  #noneHeldAt = 0;
  readonly #ending = new Set<Promise<void>>();
  #failure: { readonly error: unknown } | undefined;

  constructor(
    jobs: Store<Value>,
    work: {
      readonly name: string;
      readonly handler: JobHandler<Value>;
      readonly options: WorkOptions;
      readonly clock: MemberClock;
    },
  ) {
    const { name, handler, options, clock } = work;
    checkOptions(options, OPTIONS);
    if (typeof handler !== "function") refuse("a handler", "a function", handler);
    checkWorkOptions(options);
    const { concurrency = 1, attempts = DEFAULT_ATTEMPTS } = options;
    this.#name = name;
    this.#keys = jobs.as(bytes).withDefaults({ traceparent: options.traceparent });
    this.#clock = clock;
    this.#codec = jobs.codec;
    this.#handler = handler;
    this.#options = options;
    this.#attempts = attempts;
    this.#finder = new JobFinder(this.#keys, clock);
    this.#concurrency = concurrency;
    this.#free = concurrency;
    this.#closings = jobs.closings;
    this.#done = this.#work();
  }

  /**
   * Resolves once the worker has stopped and its jobs have finished. Rejects after a permanent
   * error, such as a denied permission, and with `untilEmpty` also if the cluster is unreachable.
   */
  get done(): Promise<void> {
    this.#request.check();
    return this.#done;
  }

  /** Stops taking jobs, and resolves once the running ones have finished: a graceful shutdown. */
  stop(): Promise<void> {
    this.#request.check();
    this.#stopping.abort();
    return this.#done;
  }

  /** Stops the worker at the end of an `await using` scope. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /**
   * Tells a worker with `untilEmpty`, which doesn't watch its queue, that another job is
   * due. Returns false if it takes no more.
   * @deprecated Only the SDK uses this. @hidden
   */
  lookAgain(): boolean {
    this.#mustLookAgain = true;
    this.#wake();
    return !this.#isOver;
  }

  get #isOver(): boolean {
    return this.#stopping.signal.aborted || this.#keys.closings !== this.#closings;
  }

  async #work(): Promise<void> {
    const { signal, off } = joinSignals(this.#options.signal, this.#stopping.signal);
    signal.addEventListener("abort", () => this.#stopping.abort(), { once: true });
    if (signal.aborted) this.#stopping.abort();
    try {
      while (!this.#isOver) {
        try {
          await this.#shift();
        } catch (error) {
          if (this.#isOver) break;
          if (!(error instanceof RpcError) || PERMANENT.includes(error.status)) throw error;
          // A one-off run must end, and its timer starts the next one.
          if (this.#options.untilEmpty && isOutage(error)) throw error;
          this.report(this.#restartError(error));
          await pause(BACKOFF_MILLISECONDS_MAX * Math.random(), this.#stopping.signal);
        }
      }
    } finally {
      off();
      await Promise.all(this.#ending);
    }
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /** Works under one lease, until that is lost, in doubt or no longer needed. */
  async #shift(): Promise<void> {
    const { ttl } = this.#options;
    const session = await openSession(this.#keys, { ttl, signal: this.#stopping.signal });
    const over = new AbortController();
    const { signal, off } = joinSignals(session.signal, this.#stopping.signal, over.signal);
    const shift = { session, signal, end: () => over.abort(), running: new Set<Promise<void>>() };
    try {
      const presence = put(`alive/${session.name}`, EMPTY, { lease: session.lease });
      const isFirst = nested<Bytes>({ if: [keyIs(folder("workers")).createRevision.lessThan(1)] });
      const listed = put(`workers/${session.name}`, EMPTY);
      const joined = await this.#keys.txn({ do: [isFirst, presence, listed] }, { signal });
      let recovered = joined.results[0]?.succeeded ? joined.revision : undefined;
      // A one-off run would otherwise find the queue empty, and stop before dead workers' jobs are back.
      if (this.#options.untilEmpty) recovered ??= await this.#recover(signal);
      const parts = [this.#serve(shift), this.#watchWorkers(shift, recovered)];
      const ends = await Promise.allSettled(parts.map((part) => part.finally(shift.end)));
      for (const end of ends) if (end.status === "rejected") throw end.reason;
    } finally {
      off();
      // Let running jobs finish, then requeue whatever is still held.
      const ending = Promise.all(shift.running)
        .then(() => this.#leave(session))
        // If this fails, the lease expires and another worker requeues the jobs.
        .catch(() => undefined)
        .finally(() => this.#ending.delete(ending));
      this.#ending.add(ending);
    }
  }

  /** Ends a session, and requeues its jobs. It usually holds none, and then both writes share a commit. */
  async #leave(session: Session): Promise<void> {
    const { name } = session;
    const holdsNone = keyIs({ prefix: `held/${name}/` }).createRevision.lessThan(1);
    // Without the key in `alive/`, a take that is still in flight fails.
    const removals = [remove(`alive/${name}`), remove(`workers/${name}`)];
    const leaving = this.#keys.txn({ if: [holdsNone], do: removals }).catch(() => undefined);
    await session.close();
    const left = await leaving;
    if (left?.succeeded !== true) await cleanUp(() => this.#requeue(name));
  }

  /** Takes jobs while there are some, and waits for more. */
  async #serve(shift: Shift): Promise<void> {
    const { signal } = shift;
    const { untilEmpty = false } = this.#options;
    signal.addEventListener("abort", () => this.#wake(), { once: true });
    while (!signal.aborted) {
      if (this.#free === 0 || this.#isAlone) {
        await this.#untilJobEnds(shift);
        continue;
      }
      this.#mustLookAgain = false;
      const due = await this.#finder.find(this.#free, signal);
      const [first] = due.jobs;
      if (
        first !== undefined &&
        parseJobName(first.key).isAlone &&
        this.#free < this.#concurrency
      ) {
        await this.#drain(shift);
      } else if (first !== undefined) {
        const hasWon = await this.#take(shift, due.jobs);
        if (!hasWon && due.areScarce) await pause(this.#finder.jitter(), signal);
      } else if (!untilEmpty) {
        await this.#finder.untilDue(due, signal);
      } else if (!due.isFullScan || this.#mustLookAgain) {
        this.#finder.requestFullScan();
      } else if (shift.running.size > 0) {
        await this.#untilJobEnds(shift);
      } else {
        this.#stopping.abort();
      }
    }
  }

  /** Resolves when a job has finished, or the shift is over. */
  #untilJobEnds({ signal }: Shift): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
      if (signal.aborted) resolve();
    });
  }

  /** Lets running jobs finish for one that must run alone. Another worker may take it meanwhile. */
  async #drain(shift: Shift): Promise<void> {
    const cancel = limit({ milliseconds: JOBS_LOOK_BACK_MILLISECONDS }, () => this.#wake());
    await this.#untilJobEnds(shift);
    cancel();
  }

  /** Takes and starts the jobs that no other worker has taken. Returns whether it got them all. */
  async #take(shift: Shift, jobs: readonly StoredJob[]): Promise<boolean> {
    const { session, signal } = shift;
    const moves = jobs.map((job) => {
      const name = parseJobName(job.key);
      const isAlone = name.isAlone || this.#concurrency === 1;
      const key = `held/${session.name}/${formatJobName({ ...name, attempts: name.attempts + 1, isAlone })}`;
      return { key, bytes: job.bytes, txn: moveJob(job, key) };
    });
    const isNoneHeld = keyIs(folder("held")).createRevision.lessThan(this.#noneHeldAt + 1);
    const isAlive = keyIs(`alive/${session.name}`).exists();
    // This call takes no signal: the worker must learn which jobs it holds.
    const taken = await this.#keys.txn({
      if: this.#options.exclusive ? [isAlive, isNoneHeld] : [isAlive],
      do: moves.map(({ txn }) => nested(txn)),
      else: [nested({ if: [isAlive] })],
    });
    if (!taken.succeeded) {
      if (!taken.results[0].succeeded)
        throw new RpcError("aborted", "its lease was lost", { code: "jobLost" });
      await this.#untilReleased(signal);
      return false;
    }
    const won = moves.filter((_, position) => taken.results[position]?.succeeded);
    for (const { key, bytes } of won) {
      this.#run(shift, { key, bytes, modRevision: taken.revision });
    }
    this.#finder.raced(won.length === moves.length);
    return won.length === moves.length;
  }

  /** Waits until a held job is released, if there is one. */
  async #untilReleased(signal: AbortSignal): Promise<void> {
    const held = folder("held");
    const { entries, revision } = await scanQueue(this.#keys, held, {
      limit: 1,
      keysOnly: true,
      signal,
    });
    if (entries.length === 0) this.#noneHeldAt = revision;
    else await untilChanged(this.#keys, held, { from: revision + 1, only: "delete", signal });
  }

  #run(shift: Shift, held: StoredJob): void {
    this.#free -= 1;
    this.#isAlone = parseJobName(held.key).isAlone;
    const run = this.#perform(shift, held).finally(() => {
      shift.running.delete(run);
      this.#free += 1;
      this.#isAlone = false;
      this.#wake();
    });
    shift.running.add(run);
  }

  /** Runs the handler. Rejects with its error, or at the time limit. */
  async #attempt({ session }: Shift, held: StoredJob): Promise<void> {
    const { id, attempts: attempt, timeLimit } = parseJobName(held.key);
    const milliseconds = timeLimit || this.#options.timeoutMilliseconds;
    const codec = this.#codec;
    const timeout = new AbortController();
    const joined = milliseconds ? joinSignals(session.signal, timeout.signal) : undefined;
    const job: Job<Value> & Confirmable = {
      id,
      attempt,
      token: held.modRevision,
      get signal() {
        // Reading the session's signal checks the clock, in case the process was paused.
        const { signal } = session;
        return joined?.signal ?? signal;
      },
      confirm: async (options) => {
        const isHeld = keyIs(held.key).modRevision.equals(held.modRevision);
        const [{ succeeded }] = await Promise.all([
          this.#keys.txn({ if: [isHeld] }, options),
          confirmHeld(session.lease, options),
        ]);
        job.signal.throwIfAborted();
        if (!succeeded)
          throw new RpcError("notFound", `this worker no longer holds job ${id}`, {
            code: "jobLost",
          });
      },
      get value() {
        return codec.decode(held.bytes);
      },
    };
    hideConfirm(job);
    const running = (async () => this.#handler(job))();
    if (!milliseconds) {
      await running;
      return;
    }
    await within(running, { milliseconds }, () => {
      const error = new RpcError("deadlineExceeded", `it timed out after ${milliseconds} ms`, {
        code: "jobTimedOut",
      });
      timeout.abort(error);
      return error;
    }).finally(joined?.off);
  }

  async #perform(shift: Shift, held: StoredJob): Promise<void> {
    let failure: { readonly error: unknown } | undefined;
    try {
      await this.#attempt(shift, held);
    } catch (error) {
      failure = { error };
    }
    try {
      await (failure === undefined ? this.#finish(held) : this.#fail(held, failure.error));
    } catch (cause) {
      // It is unknown whether the job is still held. If so, ending the shift requeues it.
      shift.end();
      this.#reportFailure(held, "elsewhere", {
        text: `its result could not be recorded, so it may run again: ${messageOf(cause)}`,
        cause,
      });
    }
  }

  async #finish(held: StoredJob): Promise<void> {
    const { succeeded } = await cleanUp(() => this.#keys.txn(moveJob(held, undefined)));
    if (succeeded) return;
    const text = "its worker's lease was lost before it ended, so it may run twice";
    this.#reportFailure(held, "elsewhere", { text, cause: undefined });
  }

  /** Schedules the job's next attempt, or makes it a dead letter. */
  async #fail(held: StoredJob, error: unknown): Promise<void> {
    const name = parseJobName(held.key);
    const { attempts } = name;
    let cause = error;
    let seconds: number | false = false;
    let later: string | undefined;
    if (attempts < this.#attempts) {
      try {
        seconds = (this.#options.backoff ?? defaultBackoff)(attempts, error);
        if (seconds !== false) {
          if (!(seconds >= 0)) refuse("backoff", "seconds or false", seconds);
          const time = (this.#clock.now() + seconds * 1000) * 1000;
          later = `later/${formatJobName({ ...name, time, isAlone: false })}`;
        }
      } catch (thrown) {
        cause = thrown;
      }
    }
    const what = messageOf(cause);
    if (seconds === false || later === undefined) {
      await this.#deadLetter(held, { text: what, cause });
      return;
    }
    const { succeeded } = await cleanUp(() => this.#keys.txn(moveJob(held, later)));
    if (succeeded) {
      this.#reportFailure(held, "retry", {
        text: `${what}; it runs again in ${seconds.toFixed(1)} s`,
        cause,
      });
    } else {
      this.#reportFailure(held, "elsewhere", {
        text: `${what}; another worker has taken it over`,
        cause,
      });
    }
  }

  async #deadLetter(
    held: StoredJob,
    why: { readonly text: string; readonly cause: unknown },
  ): Promise<void> {
    const key = `dead/${formatJobName({ ...parseJobName(held.key), time: nextTime() })}`;
    const value = utf8(why.text.slice(0, JOB_ERROR_CHARACTERS_MAX));
    const error = { key: `${key}/error`, value };
    const stack = { key: stackKey(key), value: utf8(framesOf(why.cause)) };
    const moveWith = (details: readonly (typeof error)[]): Promise<{ succeeded: boolean }> =>
      cleanUp(() => this.#keys.txn(moveJob(held, key, details)));
    const withAllDetails = moveWith(stack.value.length > 0 ? [error, stack] : [error]);
    const { succeeded } = await unlessStackDenied(withAllDetails, () => moveWith([error]))
      .catch((refusal: unknown) => {
        // A quota may have room for the error, but not for the stack's key.
        if (!isFull(refusal)) throw refusal;
        return moveWith([error]);
      })
      .catch((refusal: unknown) => {
        // A full quota lets the job move, but has no room for the text of its error.
        if (!isFull(refusal)) throw refusal;
        return moveWith([{ ...error, value: EMPTY }]);
      });
    if (succeeded)
      this.#reportFailure(held, "dead", { ...why, text: `${why.text}; it is a dead letter` });
  }

  /**
   * Requeues the jobs of dead workers: now, and whenever one dies while this is the first live
   * worker.
   */
  async #watchWorkers({ session, signal }: Shift, recovered: number | undefined): Promise<void> {
    if (this.#options.untilEmpty) await pause(WATCH_DELAY_MILLISECONDS, signal);
    for (let known = recovered; !signal.aborted; known = undefined) {
      const revision = known ?? (await this.#recover(signal));
      try {
        const prefix = "alive/";
        const deaths = { fromRevision: revision + 1, only: "delete", signal } as const;
        for await (const _death of this.#keys.watch({ prefix }, deaths)) {
          const { entries } = await scanQueue(this.#keys, folder("alive"), { limit: 1, signal });
          if (entries[0]?.key === `${prefix}${session.name}`) await this.#recover(signal);
        }
      } catch (error) {
        if (!(error instanceof CompactedError)) throw error;
      }
    }
  }

  /**
   * Requeues the jobs of all dead workers. Resolves with the revision at which it read the live
   * ones.
   */
  async #recover(signal: AbortSignal): Promise<number> {
    // The order matters: a worker is in both lists before it takes a job.
    const workers: string[] = [];
    for await (const entry of this.#keys.entries(folder("workers"), { signal })) {
      if (isWorkerKey(entry)) workers.push(nameIn(entry.key));
    }
    const living = await this.#keys.list(folder("alive"), { keysOnly: true, signal });
    const names = new Set(living.entries.map(({ key }) => nameIn(key)));
    for (const name of workers) if (!names.has(name)) await this.#requeue(name);
    return living.revision;
  }

  /** Requeues the jobs of a worker that takes no more. */
  async #requeue(name: string): Promise<void> {
    for await (const job of this.#keys.entries({ prefix: `held/${name}/` })) {
      if (!isJobKey(job.key)) continue;
      const name = parseJobName(job.key);
      if (name.isAlone && name.attempts >= this.#attempts) {
        await this.#deadLetter(job, { text: "its worker died", cause: undefined });
        continue;
      }
      const crashes = name.crashes + 1;
      const isAlone = crashes >= CRASHES_UNTIL_ALONE || name.attempts + 1 >= this.#attempts;
      await this.#keys.txn(moveJob(job, readyKey({ ...name, time: nextTime(), crashes, isAlone })));
    }
    await this.#keys.delete(`workers/${name}`);
  }

  #reportFailure(
    { key }: StoredJob,
    next: JobError["next"],
    how: { readonly text: string; readonly cause: unknown },
  ): void {
    this.report(new JobError({ queue: this.#name, place: parseJobName(key) }, next, how));
  }

  /**
   * Describes why the worker restarts. For a call that the lost lease cancelled, that is the cause.
   */
  #restartError(error: RpcError): RpcError {
    const { status, code, outcome } = error;
    const cause = code === "canceled" && error.cause instanceof Error ? error.cause : error;
    const text = `a worker of ${this.#name} restarts: ${cause.message}`;
    return new RpcError(status, text, { code, outcome, cause: error });
  }

  /**
   * Reports an error. If `onError` throws, the worker stops with that error so that it isn't lost.
   * @deprecated Only the SDK uses this. @hidden
   */
  report(error: Error): void {
    try {
      if (this.#options.onError !== undefined) this.#options.onError(error);
      else logError(error);
    } catch (thrown) {
      this.#failure ??= { error: thrown };
      this.#stopping.abort();
    }
  }
}

function logError(error: Error): void {
  console.error(errorJson("error", "a job worker reports an error", error));
  if (error instanceof JobError) logFrames(error.message, error.cause);
}

/** Extracts NAME from `workers/NAME` or `alive/NAME`. */
function nameIn(key: string): string {
  return key.slice(key.indexOf("/") + 1);
}
