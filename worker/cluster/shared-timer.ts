/**
 * Many waits of one request on one runtime timer. It suits waits that are nearly always cancelled: in workerd,
 * setting and clearing a timer costs about as much as passing a read on, and a cancelled wait here costs neither.
 * The runtime's timer stays set until it fires, so only a request that stays open anyway should use this.
 */
import { timer } from "../../shared/base/time/timers.ts";
import type { Schedule } from "../../shared/base/time/timers.ts";

interface Wait {
  readonly due: number;
  readonly run: () => void;
}

export class SharedTimer {
  readonly #now: () => number;
  readonly #waits = new Set<Wait>();
  /** Clears the runtime's timer, which waits for `#timerDue`. */
  #clearTimer: (() => void) | undefined;
  #timerDue = Infinity;

  /** `now` is a monotonic clock in milliseconds. */
  constructor(now: () => number) {
    this.#now = now;
  }

  readonly after: Schedule = (milliseconds, run) => {
    const wait = { due: this.#now() + milliseconds, run };
    this.#waits.add(wait);
    this.#armFor(wait.due);
    return () => void this.#waits.delete(wait);
  };

  /** Drops every wait. */
  close(): void {
    this.#waits.clear();
    this.#clearTimer?.();
    this.#timerDue = Infinity;
  }

  #armFor(due: number): void {
    if (due >= this.#timerDue) return;
    this.#clearTimer?.();
    this.#timerDue = due;
    this.#clearTimer = timer(Math.max(0, due - this.#now()), () => this.#fire());
  }

  #fire(): void {
    // A runtime may fire a timer a fraction of a millisecond early.
    const now = Math.max(this.#now(), this.#timerDue);
    this.#timerDue = Infinity;
    for (const wait of this.#waits) {
      if (wait.due > now) {
        this.#armFor(wait.due);
        continue;
      }
      this.#waits.delete(wait);
      wait.run();
    }
  }
}
