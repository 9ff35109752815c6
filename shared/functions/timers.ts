/**
 * The clock and the timers that a host gives to its functions. Nothing in this folder uses the
 * runtime's own, because in a Durable Object a pending runtime timer holds the object's clock back.
 */
import type { Schedule } from "../base/time/timers.ts";
import { runtimeTimer } from "../base/time/timers.ts";

export interface HostTimers {
  /** A monotonic clock in milliseconds. */
  now(): number;
  /** Milliseconds since 1970. Unlike `now`, it is comparable between the hosts of an isolate. */
  wallClock(): number;
  /** Runs `run` once after the delay. Returns a function that cancels it. */
  after(milliseconds: number, run: () => void): () => void;
  /** Brings the clock up to date. Only a host whose clock can fall behind has it. */
  inputArrived?(): void;
  /** Called when a run begins. It returns a watch where the run's own timers can hold every clock back. */
  watchRun?(): RunWatch | undefined;
}

/** Tells a host when a run waits for it. Whenever else the run waits, it may have set a timer. */
export interface RunWatch {
  /** Returns a function that ends the wait. */
  beginWait(): () => void;
  /** Resolves once the clock has made up for the run's timers. Undefined if it can have had none. */
  corrected(): Promise<void> | undefined;
  /** `hasReturned` is false if the function has thrown, or still runs. */
  end(hasReturned: boolean): void;
}

/** The timers of a host that is no Durable Object: an edge, or a member in an app's tests. */
export const RUNTIME_TIMERS: HostTimers = {
  now: () => performance.now(),
  wallClock: () => Date.now(),
  after: runtimeTimer,
};

/** Reads the wall clock after code that may have held it back. */
export function wallClockNow(
  timers: HostTimers,
  watch: RunWatch | undefined,
): number | Promise<number> {
  timers.inputArrived?.();
  return watch?.corrected()?.then(() => timers.wallClock()) ?? timers.wallClock();
}

/** Returns the timers in the form that `shared/base/time` takes. */
export function scheduleOf(timers: HostTimers): Schedule {
  return (milliseconds, run) => timers.after(milliseconds, run);
}
