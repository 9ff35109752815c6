/** A real-time clock for test hosts, whose timers can all be cancelled at once. */
import { realTimer, unfaked, withFakeAdvances } from "../../base/time/real-time.ts";

/** Runs the callback after the pending I/O. */
export function defer(callback: () => void): void {
  const setImmediate = unfaked("setImmediate");
  if (setImmediate === undefined) realTimer(0, callback);
  else setImmediate(callback);
}

export class RealClock {
  readonly #timers = new Set<() => void>();
  readonly #now = withFakeAdvances(() => unfaked("performance").now());
  #closed = false;

  now(): number {
    return this.#now();
  }

  /** Sets a timer, and returns a function that cancels it. */
  schedule(milliseconds: number, callback: () => void): () => void {
    // Code that was awaiting something during `close` may still call this.
    if (this.#closed) return () => undefined;
    const cancel = realTimer(milliseconds, () => {
      this.#timers.delete(cancel);
      callback();
    });
    this.#timers.add(cancel);
    return () => {
      cancel();
      this.#timers.delete(cancel);
    };
  }

  defer(callback: () => void): void {
    defer(() => {
      if (!this.#closed) callback();
    });
  }

  /** Cancels all timers and deferred callbacks. */
  close(): void {
    this.#closed = true;
    for (const cancel of this.#timers) cancel();
    this.#timers.clear();
  }
}
