/**
 * Notices a forgotten `await` in a run of `atomically`, which would commit only part of its function.
 * It sees the promises that the run has given to the app, and not the app's own.
 *
 * The loser of a `Promise.any` or `Promise.race` is in flight too when the function returns. So a read that
 * another has overtaken may finish, and the run commits unless a write follows.
 */
import { RpcError } from "../../../api/errors.ts";
import { messageOf } from "../../../base/message-of.ts";
import { pause } from "../../../base/time/timers.ts";
import type { RunHost, RunMeter } from "./run-host.ts";
import type { RunState } from "./stm-state.ts";

/**
 * The microtasks for which a run must stay idle. A finished read takes two to reach its `await`, and
 * more through each async function of the app. Meanwhile nothing is in flight.
 */
const IDLE_MICROTASKS = 16;
/** The rounds of leftover reads and writes that a refused run waits for. */
const DRAIN_ROUNDS_MAX = 20;

/** A promise that knows whether anybody waits for it. `await` calls `then` only on a subclass. */
class TrackedPromise<Result> extends Promise<Result> {
  isAwaited = false;

  // oxlint-disable-next-line no-thenable -- it is a promise
  override then<Fulfilled = Result, Rejected = never>(
    onFulfilled?: ((result: Result) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((error: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    this.isAwaited = true;
    return super.then(onFulfilled, onRejected);
  }

  /** Keeps the runtime from reporting a rejection, without counting as an `await`. */
  silence(): void {
    void super.then(undefined, () => undefined);
  }
}

interface InFlight {
  readonly kind: "read" | "write";
  /** It settles even in a stopped run, unlike the app's promise. */
  readonly work: Promise<unknown>;
  /** How many reads of the run had settled when it started. */
  readonly readsBefore: number;
}

/** The reads and writes of one run. Each is in flight, has failed, or has succeeded and is forgotten. */
class RunWork {
  /** A collection's newest write, which the next one waits for. */
  lastWrite: Promise<unknown> | undefined;
  readonly #inFlight = new Map<TrackedPromise<unknown>, InFlight>();
  readonly #failed = new Map<TrackedPromise<unknown>, unknown>();
  readonly #host: RunHost;
  #hasPassed = false;
  #settledReads = 0;
  #writes = 0;

  constructor(host: RunHost) {
    this.#host = host;
  }

  /** Starts a read or a write, and returns the promise to give to the app. */
  track<Result>(kind: "read" | "write", start: () => Promise<Result>): Promise<Result> {
    // After the check, only the runtime can report a failure.
    if (this.#hasPassed) return start();
    const { meter } = this.#host;
    if (!proceeds(meter, () => meter?.begin(kind))) return new Promise(() => undefined);
    if (kind === "write") this.countWrite();
    const work = start();
    const tracked = new TrackedPromise<Result>((resolve, reject) => {
      work.then(
        (result) => {
          this.#settled(tracked, kind);
          resolve(result);
        },
        (error: unknown) => {
          this.#settled(tracked, kind);
          if (meter?.isStopped === true) return;
          this.#failed.set(tracked, error);
          tracked.silence();
          reject(error);
        },
      );
    });
    this.#inFlight.set(tracked, { kind, work, readsBefore: this.#settledReads });
    return tracked;
  }

  countWrite(): void {
    this.#writes += 1;
  }

  #settled(tracked: TrackedPromise<unknown>, kind: "read" | "write"): void {
    this.#inFlight.delete(tracked);
    if (kind === "read") this.#settledReads += 1;
    this.#host.meter?.end(kind);
  }

  /** Follows the function's return. Throws if its writes may be incomplete. */
  async check(): Promise<void> {
    if (this.#hasOnlyOvertakenReads()) {
      const writes = this.#writes;
      await this.#drain();
      if (this.#writes > writes) throw refusal("returned with a read in flight");
    }
    for (let microtask = 0; microtask < IDLE_MICROTASKS; microtask += 1) {
      const error = this.#unseenFailure() ?? this.#unfinishedWork();
      if (error !== undefined) {
        await this.#drain();
        throw error;
      }
      await Promise.resolve();
    }
    this.#hasPassed = true;
  }

  /**
   * Callbacks that outlive a function's call fail, and their unhandled rejections would end a Node
   * process. So they may finish first, into a buffer that is never committed.
   */
  async #drain(): Promise<void> {
    for (let round = 0; round < DRAIN_ROUNDS_MAX && this.#inFlight.size > 0; round += 1) {
      await Promise.allSettled([...this.#inFlight.values()].map(({ work }) => work));
      await pause(0, undefined, this.#host.schedule);
    }
  }

  #unseenFailure(): RpcError | undefined {
    for (const [{ isAwaited }, cause] of this.#failed) {
      if (!isAwaited) return refusal(`ignored a failure (${messageOf(cause)})`, cause);
    }
    return undefined;
  }

  #unfinishedWork(): RpcError | undefined {
    const [first] = this.#unfinished();
    return first && refusal(`returned with a ${first.kind} in flight`);
  }

  #hasOnlyOvertakenReads(): boolean {
    const unfinished = this.#unfinished();
    const isOvertaken = ({ kind, readsBefore }: InFlight): boolean =>
      kind === "read" && readsBefore < this.#settledReads;
    return unfinished.length > 0 && unfinished.every(isOvertaken);
  }

  #unfinished(): InFlight[] {
    const unfinished: InFlight[] = [];
    for (const [{ isAwaited }, each] of this.#inFlight) {
      // No write can follow from a read that nobody waits for, such as an unused prefetch.
      if (each.kind === "write" || isAwaited) unfinished.push(each);
    }
    return unfinished;
  }
}

/** This is not a field of `RunState`, which every bundle of the client carries. */
const works = new WeakMap<RunState, RunWork>();

export function workOf(state: RunState): RunWork {
  const work = works.get(state) ?? new RunWork(state.host);
  works.set(state, work);
  return work;
}

/** Takes a step of a run, unless it is stopped. Returns false if it is, also by this step. */
export function proceeds(meter: RunMeter | undefined, step: () => void): boolean {
  try {
    if (meter?.isStopped !== true) step();
  } catch (error) {
    if (meter?.isStopped !== true) throw error;
  }
  return meter?.isStopped !== true;
}

function refusal(fault: string, cause?: unknown): RpcError {
  const remedy = "it must await all that it does, which forEach(async ...) doesn't";
  const text = `the transaction's function ${fault}, so nothing was written: ${remedy}`;
  return new RpcError("failedPrecondition", text, { code: "notAwaited", cause });
}
