/**
 * Many waits of one request on a few runtime timers. It suits waits that are often cancelled: in workerd,
 * setting and clearing a timer costs about as much as passing a read on, and a cancelled wait here costs neither.
 * A runtime timer stays set until it fires, so only a request that stays open anyway should use this.
 */
import { isWorkerd } from "../../shared/base/is-workerd.ts";
import { unfaked } from "../../shared/base/time/real-time.ts";
import { runtimeTimer } from "../../shared/base/time/timers.ts";
import type { Schedule } from "../../shared/base/time/timers.ts";
import { TimerStack } from "./timer-stack.ts";

interface Wait {
  readonly due: number;
  readonly run: () => void;
}

function realNow(): number {
  return unfaked("performance").now();
}

export class SharedTimer {
  readonly #now: () => number;
  readonly #waits = new Set<Wait>();
  readonly #armed = new TimerStack(runtimeTimer, (due) => this.#fire(due));

  /** `now` is a monotonic clock in milliseconds. */
  constructor(now: () => number) {
    // In workerd, the runtime's timers ignore an app's fake ones, so their clock must too.
    this.#now = isWorkerd() ? realNow : now;
  }

  readonly after: Schedule = (milliseconds, run) => {
    const wait = { due: this.#now() + milliseconds, run };
    this.#waits.add(wait);
    this.#armFor(wait.due);
    return () => void this.#waits.delete(wait);
  };

  /** Drops every wait, as the end of a Worker's request does. */
  close(): void {
    this.#waits.clear();
    this.#armed.clear();
  }

  #armFor(due: number): void {
    const milliseconds = Math.max(0, due - this.#now());
    this.#armed.wakeBy({ due, milliseconds, mayStay: true });
  }

  #fire(due: number): void {
    // A runtime may fire a timer a fraction of a millisecond early.
    const now = Math.max(this.#now(), due);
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
