/**
 * Runs a declaration's job handlers and schedules with the ordinary workers of their queues. A
 * serverless store does this by itself whenever a job is due; elsewhere a process calls `runJobs`.
 */
import { checkOptions, refuse } from "../../../api/arguments.ts";
import { ownRequest } from "../store/own-request.ts";
import { KeySpace } from "../data/keys.ts";
import type { Job, WorkOptions } from "../jobs/job.ts";
import { JobQueue } from "../jobs/job-queue.ts";
import type { JobWorker } from "../jobs/job-worker.ts";
import { runTicks, schedule } from "../jobs/schedule.ts";
import type { Schedule, Tick } from "../jobs/schedule.ts";
import { Plan } from "../jobs/schedule-plan.ts";
import type { Planned, Premise } from "../jobs/schedule-plan.ts";
import type { AnyStore } from "../coordination/session.ts";
import type { Store } from "../store/store.ts";
import { json, text } from "../data/values.ts";
import type { JobContext, ScheduleDefinition } from "./definitions.ts";
import { Functions } from "./functions.ts";
import type { QueueDefinition } from "./functions.ts";
import { IndexUpkeep, SupersededError } from "./index-upkeep.ts";
import { startUpkeepWorker } from "./upkeep-worker.ts";

/** Options of `runJobs`. All but `env` are those of `JobQueue.work`. */
export interface RunJobsOptions extends Pick<WorkOptions, "signal" | "untilEmpty" | "onError"> {
  /** What the handlers get as `env`. */
  readonly env?: unknown;
}

/** The workers that `runJobs` has started. */
export interface RunningJobs extends AsyncDisposable {
  /** Resolves once all have stopped. If one fails for good, the others stop, and it rejects. */
  readonly done: Promise<void>;
  /** Stops taking jobs, and waits for the running ones. */
  stop(): Promise<void>;
}

/** A queue of a declaration in one store. */
export interface DeclaredQueue {
  readonly store: Store<string>;
  readonly name: string;
  readonly definition: QueueDefinition;
}

/** The default time limit of an attempt. Without one, a handler that hangs would hold its queue. */
const ATTEMPT_MILLISECONDS = 300_000;

/**
 * Runs a declaration's jobs and schedules in this process: for Node members, which run no app code.
 * Any number of processes may do so, also beside a serverless store. Resolves once they have started.
 *
 * @example
 * ```ts
 * await using jobs = await runJobs(store, functions);
 * await jobs.done;
 * ```
 */
export async function runJobs(
  anyStore: AnyStore,
  functions: Functions,
  options: RunJobsOptions = {},
): Promise<RunningJobs> {
  if (!(functions instanceof Functions)) {
    refuse("functions", "the result of defineFunctions", functions);
  }
  checkOptions(options, ["env", "untilEmpty", "onError"], ["signal"]);
  // Functions add their jobs outside any namespace.
  const namespaced = anyStore.as(text);
  const store = namespaced.withView({ ...namespaced.view, space: new KeySpace() });
  const request = ownRequest("runJobs", ", or use `withFunctions`");
  const workers: Schedule[] = [];
  try {
    for (const [name, definition] of functions.queues) {
      const worker = await startWorker({ store, name, definition }, options);
      // Its error is reported by `done`, which doesn't exist yet.
      worker.done.catch(() => undefined);
      workers.push(worker);
    }
  } catch (error) {
    await stopAll(workers);
    throw error;
  }
  const done = untilAllDone(workers);
  const stop = async (): Promise<void> => {
    await stopAll(workers);
    await done;
  };
  return {
    get done() {
      request.check();
      return done;
    },
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

/** If one worker fails, this stops the others, and then rejects with its error. */
async function untilAllDone(workers: readonly Schedule[]): Promise<void> {
  try {
    await Promise.all(workers.map((worker) => worker.done));
  } catch (error) {
    await stopAll(workers);
    throw error;
  }
}

async function stopAll(workers: readonly Schedule[]): Promise<void> {
  await Promise.allSettled(workers.map((worker) => worker.stop()));
}

async function startWorker(queue: DeclaredQueue, options: RunJobsOptions): Promise<Schedule> {
  const { store, name, definition } = queue;
  if (definition instanceof IndexUpkeep && options.untilEmpty !== true) {
    const { signal } = options;
    return startUpkeepWorker({
      store,
      upkeep: definition,
      signal,
      work: () => work(queue, options),
    });
  }
  if (definition.kind === "job" || options.untilEmpty === true) {
    await planJobs(queue);
    return work(queue, options);
  }
  const run = (tick: Tick): unknown => definition.run(tick, contextOf(store, options));
  const { missed } = definition;
  return schedule(store, name, definition.times, run, { ...optionsOf(queue, options), missed });
}

/** Adds the jobs that follow from the declaration: a schedule's next tick, or the upkeep of indexes. */
export async function planJobs({
  store,
  name,
  definition,
}: DeclaredQueue): Promise<Premise | undefined> {
  if (definition instanceof IndexUpkeep) await definition.plan(store);
  if (definition.kind !== "schedule") return undefined;
  const catchesUp = definition.missed === "all";
  return planOf(store, name, definition).adopt({ catchesUp, isRepeated: true });
}

/** Starts the queue's worker. `planJobs` must precede it. */
export function work(
  queue: DeclaredQueue,
  options: RunJobsOptions,
): JobWorker<unknown> | JobWorker<Planned> {
  const { store, name, definition } = queue;
  const context = contextOf(store, options);
  const shared = { ...optionsOf(queue, options), untilEmpty: options.untilEmpty };
  if (definition.kind === "schedule") {
    const run = (tick: Tick): unknown => definition.run(tick, context);
    return runTicks(planOf(store, name, definition), run, { ...shared, missed: definition.missed });
  }
  const { codec = json(), concurrency, exclusive } = definition;
  const run = async (job: Job<unknown>): Promise<void> => {
    try {
      await definition.run(job, context);
    } catch (error) {
      // An error of the stop is reported by `done`.
      if (error instanceof SupersededError) worker.stop().catch(() => undefined);
      throw error;
    }
  };
  const worker = new JobQueue(store.as(codec), name).work(run, {
    ...shared,
    concurrency,
    exclusive,
  });
  return worker;
}

function planOf(store: Store<string>, name: string, { times }: ScheduleDefinition<unknown>): Plan {
  return new Plan(store.as(json<Planned>()), name, times);
}

function contextOf(store: Store<string>, { env }: RunJobsOptions): JobContext {
  return { store, storeName: store.view.storeName, env };
}

/** Returns the options that jobs and schedules have in common. */
function optionsOf(
  { definition }: DeclaredQueue,
  options: RunJobsOptions,
): Pick<WorkOptions, "attempts" | "backoff" | "timeoutMilliseconds" | "signal" | "onError"> {
  const { attempts, backoff, timeoutMilliseconds = ATTEMPT_MILLISECONDS } = definition;
  const onError = definition.onError ?? options.onError;
  return { attempts, backoff, timeoutMilliseconds, signal: options.signal, onError };
}
