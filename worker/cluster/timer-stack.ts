/**
 * The runtime timers that wake the owner of many waits. It lets timers fire rather than clear them, because
 * workerd keeps about 260 bytes outside the heap for each timer that was cleared before it fired, until its
 * request or object ends.
 *
 * When an earlier wake-up is needed, the later timer stays set beneath the new one, and serves afterwards.
 * So the owner may be woken when nothing is due.
 */
import type { Schedule } from "../../shared/base/time/timers.ts";

/** Ever earlier deadlines must not use up the platform's timers. */
export const STACKED_TIMERS_MAX = 8;

interface StackedTimer {
  readonly due: number;
  readonly mayStay: boolean;
  readonly clear: () => void;
}

export interface WakeUp {
  /** The time by the owner's clock, and the delay until then. */
  readonly due: number;
  readonly milliseconds: number;
  /** Whether its timer may stay set beneath an earlier one. */
  readonly mayStay: boolean;
}

export class TimerStack {
  readonly #schedule: Schedule;
  readonly #wake: (due: number) => void;
  /** The pending timers. Each is due earlier than the one before it. */
  #timers: StackedTimer[] = [];

  constructor(schedule: Schedule, wake: (due: number) => void) {
    this.#schedule = schedule;
    this.#wake = wake;
  }

  /** The time of the next wake-up, or infinity. */
  get due(): number {
    return this.#timers.at(-1)?.due ?? Infinity;
  }

  /** The `mayStay` of the next wake-up. It is true if there is none. */
  get mayNextStay(): boolean {
    return this.#timers.at(-1)?.mayStay ?? true;
  }

  /** Makes sure that the owner is woken by this time. */
  wakeBy({ due, milliseconds, mayStay }: WakeUp): void {
    if (due >= this.due) return;
    const isFull = this.#timers.length === STACKED_TIMERS_MAX;
    if (isFull || !this.mayNextStay) this.#timers.pop()?.clear();
    const clear = this.#schedule(milliseconds, () => {
      this.#timers = this.#timers.filter((timer) => timer.due !== due);
      this.#wake(due);
    });
    this.#timers.push({ due, mayStay, clear });
  }

  clear(): void {
    for (const timer of this.#timers.splice(0)) timer.clear();
  }
}
