/**
 * Timers, pauses and deadlines. Each takes a `Schedule`, because a Durable Object and the simulator have
 * timers of their own. The default is the runtime's.
 */
import { isWorkerd } from "../is-workerd.ts";
import { timerDelay } from "../timer-delay.ts";
import { realTimer } from "./real-time.ts";

/** Runs a callback once after a delay. Returns a function that cancels it. */
export type Schedule = (milliseconds: number, run: () => void) => () => void;

/** Resolves after the delay, or as soon as the signal aborts. */
export function pause(
  milliseconds: number,
  signal?: AbortSignal,
  schedule?: Schedule,
): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) resolve();
    else limit({ milliseconds, signal, schedule }, () => resolve());
  });
}

/** What ends a wait. */
export interface WaitBounds {
  readonly milliseconds: number;
  readonly signal?: AbortSignal | undefined;
  readonly schedule?: Schedule | undefined;
}

/**
 * Calls `ended` once, at the timeout or when the signal aborts. Returns a function that cancels
 * this.
 */
export function limit(
  { milliseconds, signal, schedule = runtimeTimer }: WaitBounds,
  ended: (aborted: boolean) => void,
): () => void {
  const off = (): void => {
    cancel();
    signal?.removeEventListener("abort", abort);
  };
  const end = (aborted: boolean): void => {
    off();
    ended(aborted);
  };
  const abort = (): void => end(true);
  const cancel = schedule(milliseconds, () => end(false));
  signal?.addEventListener("abort", abort, { once: true });
  return off;
}

/** The default `Schedule`. A Worker's tests call a real store, so there it ignores their fake timers. */
export function runtimeTimer(milliseconds: number, run: () => void): () => void {
  return (isWorkerd() ? realTimer : timer)(milliseconds, run);
}

/** Runs `run` once after the delay. The returned function cancels it. */
export function timer(milliseconds: number, run: () => void): () => void {
  const set = setTimeout(run, timerDelay(milliseconds));
  return () => clearTimeout(set);
}

/**
 * Settles like `promise`, or rejects with the error from `late` at the timeout or when the signal
 * aborts. It doesn't cancel the work.
 */
export function within<Result>(
  promise: Promise<Result>,
  bounds: WaitBounds,
  late: (aborted: boolean) => Error = () =>
    new Error(`no response within ${bounds.milliseconds} ms`),
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const off = limit(bounds, (aborted) => reject(late(aborted)));
    promise.finally(off).then(resolve, reject);
  });
}

/** Resolves when `promise` settles, at the timeout, or when the signal aborts. */
export function settledWithin(promise: Promise<unknown>, bounds: WaitBounds): Promise<void> {
  return new Promise((resolve) => {
    const off = limit(bounds, () => resolve());
    const settled = (): void => {
      off();
      resolve();
    };
    promise.then(settled, settled);
  });
}
