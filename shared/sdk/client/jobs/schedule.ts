/**
 * Distributed cron. A tick is a delayed job of a `JobQueue`, so it outlives the process that planned
 * it and is retried if it fails. `schedule-plan.ts` decides which tick comes next.
 */
import { messageOf } from "../../../base/message-of.ts";
import { checkOptions, nameFrom, refuse, textFrom } from "../../../api/arguments.ts";
import { ownRequest } from "../store/own-request.ts";
import { json } from "../data/values.ts";
import { DEFAULT_ATTEMPTS, defaultBackoff } from "./job.ts";
import { confirmHeld, hideConfirm } from "../store/confirm.ts";
import type { Confirmable } from "../store/confirm.ts";
import type { Job, WorkOptions } from "./job.ts";
import type { JobWorker } from "./job-worker.ts";
import { Plan, checkTicks } from "./schedule-plan.ts";
import type { Planned, Ticks } from "./schedule-plan.ts";
import type { AnyStore } from "../coordination/session.ts";

export type { Ticks };

/** A running tick. Its fencing token, signal and attempt are those of its job. */
export interface Tick extends Pick<Job<unknown>, "attempt" | "token" | "signal"> {
  /** When the tick was due. */
  readonly time: Date;
}

/** Options of `schedule`. All but `missed` are those of `JobQueue.work`. */
export interface ScheduleOptions extends Pick<
  WorkOptions,
  "attempts" | "backoff" | "timeoutMilliseconds" | "ttl" | "signal" | "traceparent" | "onError"
> {
  /**
   * What happens to ticks that pass while no process runs, or while an earlier tick does. With
   * "once", the default, the first of them runs late. With "all", each runs, one after the other.
   * With "skip", none runs that is more than a minute late.
   */
  readonly missed?: "once" | "all" | "skip" | undefined;
}

/** A schedule that runs in this process. */
export interface Schedule extends AsyncDisposable {
  /** Resolves once it was stopped and its tick has finished. Rejects after a permanent error. */
  readonly done: Promise<void>;
  /** Stops taking ticks in this process, and waits for a running one. */
  stop(): Promise<void>;
}

const LATE_MILLISECONDS = 60_000;

/**
 * Runs `handler` at fixed times. Each tick runs in one of the processes that hold the schedule, and
 * ticks don't overlap. If the processes disagree on the times, the one that started last decides.
 * Resolves once the next tick is planned.
 *
 * @example
 * ```ts
 * import { Cron } from "croner";
 *
 * const nights = new Cron("0 3 * * *", { timezone: "Europe/Berlin" });
 * await using nightly = await schedule(store, "nightly", nights, ({ signal }) => cleanUp(signal));
 * await nightly.done;
 * ```
 * @throws {RpcError} `invalidArgument` if the schedule has no time in the future.
 */
export async function schedule(
  store: AnyStore,
  name: string,
  ticks: Ticks,
  handler: (tick: Tick) => unknown,
  options: ScheduleOptions = {},
): Promise<Schedule> {
  checkOptions(options, ["missed", "attempts", "backoff", "ttl", "onError"]);
  const { missed = "once", attempts = DEFAULT_ATTEMPTS, ttl, signal, traceparent } = options;
  if (!(attempts >= 1)) refuse("attempts", "at least 1", attempts);
  nameFrom(missed, ["once", "all", "skip"], "missed");
  if (typeof handler !== "function") refuse("a handler", "a function", handler);
  checkTicks(ticks, Date.now());
  const plans = store.as(json<Planned>()).withDefaults({ traceparent });
  const plan = new Plan(plans, textFrom(name, "a name"), ticks);
  const request = ownRequest("a schedule", ", or declare it with `defineSchedule`");
  const presence = await plan.join({ ttl, signal });
  // If this fails, the holder's key expires with its lease.
  const leave = (): Promise<void> => presence.end().catch(() => undefined);
  let worker: JobWorker<Planned>;
  try {
    await plan.adopt({ signal, catchesUp: missed === "all" });
    worker = runTicks(plan, handler, options);
  } catch (error) {
    void leave();
    throw error;
  }
  const stopped = new AbortController();
  const supervising = plan.supervise(stopped.signal, (cause) => {
    worker.report(
      new Error(`the plan of ${name} can't be checked: ${messageOf(cause)}`, { cause }),
    );
  });
  const done = (async (): Promise<void> => {
    try {
      await worker.done;
    } finally {
      stopped.abort();
      await supervising;
      await leave();
    }
  })();
  const stop = (): Promise<void> => {
    void worker.stop();
    return done;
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

/** Starts the worker that runs a plan's ticks, each of which plans the next. */
export function runTicks(
  plan: Plan,
  handler: (tick: Tick) => unknown,
  options: ScheduleOptions & Pick<WorkOptions, "untilEmpty">,
): JobWorker<Planned> {
  const {
    missed = "once",
    attempts = DEFAULT_ATTEMPTS,
    backoff = defaultBackoff,
    ...work
  } = options;
  // Whether the current attempt has planned the next tick. The worker runs one at a time.
  let hasPlanned = false;
  const run = async (job: Job<Planned>): Promise<void> => {
    const { attempt, token, signal } = job;
    const { tick } = job.value;
    hasPlanned = false;
    let now: number;
    try {
      now = await plan.now({ signal });
      await plan.follow(tick, missed === "all" ? tick : Math.max(tick, now), { signal });
    } catch (cause) {
      throw new Error(`the next tick can't be planned: ${messageOf(cause)}`, { cause });
    }
    hasPlanned = true;
    if (attempt > attempts) throw new Error("its last attempt ended without a result");
    if (missed === "skip" && attempt === 1 && now - tick > LATE_MILLISECONDS) return;
    const due: Tick & Confirmable = {
      time: new Date(tick),
      attempt,
      token,
      signal,
      confirm: (call) => confirmHeld(job, call),
    };
    hideConfirm(due);
    await handler(due);
  };
  return plan.queue.work(run, {
    ...work,
    exclusive: true,
    // Attempts are counted here: a tick is retried until it has planned the next one, or the
    // schedule would stop.
    attempts: Infinity,
    backoff: (attempt, error) =>
      hasPlanned ? attempt < attempts && backoff(attempt, error) : defaultBackoff(attempt),
  });
}
