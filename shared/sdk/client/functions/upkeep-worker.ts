/**
 * The worker of `runJobs` for the upkeep of indexes. The indexes follow the release that started last
 * among those that still run, so those of a canary that is stopped again go back.
 *
 * Each process has a key under a lease, with the revision at which it started. All watch those keys and
 * the plan, and the newest process plans again whenever the plan isn't its own. A plan that no such
 * process has made stays, because a serverless store, a run with `untilEmpty` and release 0.3.0 have no
 * key that would show whether they still run.
 *
 * The newest process with the planned release also sweeps the catalogs for those that other code has written.
 */
import { RpcError } from "../../../api/errors.ts";
import { pause } from "../../../base/time/timers.ts";
import { stayPresent } from "../coordination/session.ts";
import type { Presence } from "../coordination/session.ts";
import { untilChanged } from "../coordination/wait-queue.ts";
import { PERMANENT } from "../jobs/job-worker.ts";
import type { Schedule } from "../jobs/schedule.ts";
import { isFull, joinSignals, uniqueName } from "../../../transport/signals.ts";
import type { Store } from "../store/store.ts";
import { BACKOFF_MILLISECONDS_MAX } from "../../../transport/call-tuning.ts";
import { PLANNED, PLAN_IS_HELD } from "./index-upkeep.ts";
import type { IndexUpkeep } from "./index-upkeep.ts";

/** The keys below it sort by the start of their processes, and hold their releases' fingerprints. */
const PROCESSES = `${PLANNED}/processes/`;
const REVISION_DIGITS = 16;
/** The pause after a sweep, which is shorter than a function's wait for an index. */
const SWEEP_PAUSE_MILLISECONDS = 2000;
/** A sweep also pauses before each read, so that its load stays the same in a store with many namespaces. */
const READ_PAUSE_MILLISECONDS = 20;

interface Parts {
  readonly store: Store<string>;
  readonly upkeep: IndexUpkeep;
  readonly signal: AbortSignal | undefined;
  /** Starts the queue's worker, which stops by itself when it meets a job of another release. */
  readonly work: () => Schedule;
}

export async function startUpkeepWorker(parts: Parts): Promise<Schedule> {
  const { revision } = await parts.store.list(PLANNED);
  const worker = new UpkeepWorker(parts, revision);
  const { done } = await worker.start();
  const stop = (): Promise<void> => {
    worker.stopping.abort();
    return done;
  };
  return { done, stop, [Symbol.asyncDispose]: stop };
}

class UpkeepWorker {
  readonly stopping = new AbortController();
  readonly #parts: Parts;
  readonly #key: string;
  readonly #closings: number;
  #presence: Presence | undefined;
  #worker: Schedule | undefined;
  #hasWorkerEnded = false;
  #onWorkerEnd = (): void => undefined;

  constructor(parts: Parts, startRevision: number) {
    this.#parts = parts;
    this.#key = `${PROCESSES}${`${startRevision}`.padStart(REVISION_DIGITS, "0")}-${uniqueName()}`;
    this.#closings = parts.store.closings;
  }

  async start(): Promise<Pick<Schedule, "done">> {
    const { store, upkeep, work } = this.#parts;
    try {
      // The key precedes the plan, or an older process would take the plan back at once.
      await this.#announce().catch((error: unknown) => {
        // Jobs must start in a full store too, since they may free it. `#follow` tries again.
        if (!isFull(error)) throw error;
      });
      await upkeep.plan(store, { isHeld: true });
      this.#adopt(work());
    } catch (error) {
      await this.#leave();
      throw error;
    }
    return { done: this.#run() };
  }

  async #run(): Promise<void> {
    const { store } = this.#parts;
    const { signal, off } = joinSignals(this.#parts.signal, this.stopping.signal);
    const isOver = (): boolean => signal.aborted || store.closings !== this.#closings;
    try {
      while (!isOver()) {
        try {
          await this.#follow(signal);
        } catch (error) {
          if (isOver()) break;
          if (!(error instanceof RpcError) || PERMANENT.includes(error.status)) throw error;
          await pause(BACKOFF_MILLISECONDS_MAX, signal);
        }
      }
    } finally {
      off();
      try {
        await this.#worker?.stop();
      } finally {
        await this.#leave();
      }
    }
  }

  /** Acts on the plan and the processes as they are, and resolves when something has changed. */
  async #follow(signal: AbortSignal): Promise<void> {
    const { store, upkeep, work } = this.#parts;
    await this.#announce(signal);
    const { entries, revision } = await store.list({ prefix: PLANNED }, { signal });
    const plan = entries.find(({ key }) => key === PLANNED);
    const held = entries.find(({ key }) => key === PLAN_IS_HELD);
    const newest = entries.findLast(({ key }) => key.startsWith(PROCESSES));
    const isOwnPlan = plan?.value === upkeep.fingerprint;
    const mayReplace = plan === undefined || plan.modRevision === held?.modRevision;
    if (!isOwnPlan && mayReplace && newest?.key === this.#key) {
      await upkeep.plan(store, { isHeld: true });
    }
    if (isOwnPlan && this.#worker === undefined) this.#adopt(work());
    // Each worker that took a job of the other release would use up one of its attempts.
    if (!isOwnPlan && mayReplace) this.#worker?.stop().catch(() => undefined);

    const round = new AbortController();
    const waiting = joinSignals(signal, round.signal);
    const since = { from: revision + 1, signal: waiting.signal };
    const changed = untilChanged(store, { prefix: PLANNED }, since).then(() => "changed");
    const stopped = this.#worker === undefined ? changed : this.#untilStopped(this.#worker);
    const ends = [changed, stopped];
    const peers = entries.filter(
      ({ key, value }) => key !== PLANNED && value === upkeep.fingerprint,
    );
    if (isOwnPlan && peers.at(-1)?.key === this.#key) ends.push(this.#sweep(waiting.signal));
    try {
      if ((await Promise.race(ends)) === "stopped") this.#worker = undefined;
    } finally {
      round.abort();
      waiting.off();
    }
  }

  async #sweep(signal: AbortSignal): Promise<"aborted"> {
    const { store, upkeep } = this.#parts;
    const pace = async (): Promise<void> => {
      await pause(READ_PAUSE_MILLISECONDS, signal);
      signal.throwIfAborted();
    };
    await pause(SWEEP_PAUSE_MILLISECONDS, signal);
    while (!signal.aborted) {
      try {
        await upkeep.sweep(store, pace);
      } catch (error) {
        if (signal.aborted) break;
        // The queue's worker reports an outage or a missing permission. Neither must stop the app's other jobs.
        if (!(error instanceof RpcError)) throw error;
      }
      await pause(SWEEP_PAUSE_MILLISECONDS, signal);
    }
    return "aborted";
  }

  /** A pending promise keeps all its callbacks, so a round awaits `done` only once that has settled. */
  async #untilStopped(worker: Schedule): Promise<"stopped"> {
    if (!this.#hasWorkerEnded) await new Promise<void>((resolve) => (this.#onWorkerEnd = resolve));
    await worker.done;
    return "stopped";
  }

  #adopt(worker: Schedule): void {
    const ended = (): void => {
      this.#hasWorkerEnded = true;
      this.#onWorkerEnd();
    };
    // `#follow` reports its error, but may not be waiting at that moment.
    worker.done.then(ended, ended);
    this.#hasWorkerEnded = false;
    this.#worker = worker;
  }

  async #announce(signal?: AbortSignal): Promise<void> {
    const { store, upkeep } = this.#parts;
    this.#presence ??= await stayPresent(
      store,
      ({ lease }) => store.put(this.#key, upkeep.fingerprint, { lease }),
      { signal },
    );
  }

  async #leave(): Promise<void> {
    // If the lease can't be revoked, it expires.
    await this.#presence?.end().catch(() => undefined);
  }
}
