/**
 * The clock and the timers of one request or Durable Object in production, over any real or virtual clock.
 *
 * - The time is read when an event begins, and is frozen within it.
 * - It never passes the first pending timer. A timer is pending until its own event has ended, even
 *   if it was cleared in it, so its callback sees exactly the time that it was set for.
 * - A new timer counts from that clock. So time stands still while one `setTimeout(0)` leads to the next.
 * - Timers fire in order, each in an event of its own.
 *
 * The source is workerd's `TimerChannel::now` and `IoContext::TimeoutManagerImpl`.
 */

/** workerd's `MAX_TIMEOUTS`. */
const TIMERS_MAX = 10_000;

export interface RealTime {
  now(): number;
  /** Runs `run` in a new event. Returns a function that cancels it. */
  after(milliseconds: number, run: () => void): () => void;
}

/** It gets the part of its delay that followed the timer before it, by the object's own clock. */
type TimerCallback = (waitedMilliseconds: number) => void;

export interface PendingTimer {
  readonly setAt: number;
  readonly when: number;
  readonly run: TimerCallback;
}

export class ClampedClock {
  readonly #real: RealTime;
  /** Sorted by time, and then by age. */
  readonly #timers: PendingTimer[] = [];
  /** The current event's time. Undefined until the event reads it. */
  #eventTime: number | undefined;
  /** The time of the last timer that has fired. */
  #firedAt = -Infinity;
  #cancelWait: (() => void) | undefined;

  constructor(real: RealTime) {
    this.#real = real;
  }

  get timerCount(): number {
    return this.#timers.length;
  }

  /** Begins an event that is no timer's: a request, or the completion of I/O. */
  enter(): void {
    this.#eventTime = undefined;
  }

  /** The time that the current event would see without pending timers. */
  get eventTime(): number {
    this.#eventTime ??= this.#real.now();
    return this.#eventTime;
  }

  now(): number {
    return Math.min(this.eventTime, this.#timers[0]?.when ?? Infinity);
  }

  set(milliseconds: number, run: TimerCallback): PendingTimer {
    if (this.#timers.length === TIMERS_MAX) {
      throw new Error("You have exceeded the number of active timeouts you may set.");
    }
    const setAt = this.now();
    const timer = { setAt, when: setAt + Math.max(0, Math.trunc(milliseconds) || 0), run };
    const position = this.#timers.findLastIndex(({ when }) => when <= timer.when) + 1;
    this.#timers.splice(position, 0, timer);
    if (position === 0) this.#waitForFirst();
    return timer;
  }

  clear(timer: PendingTimer): void {
    const position = this.#timers.indexOf(timer);
    if (position >= 0) this.#timers.splice(position, 1);
    if (position === 0) this.#waitForFirst();
  }

  clearAll(): void {
    this.#timers.length = 0;
    this.#waitForFirst();
  }

  #waitForFirst(): void {
    this.#cancelWait?.();
    this.#cancelWait = undefined;
    const [first] = this.#timers;
    if (first === undefined) return;
    this.#cancelWait = this.#real.after(Math.max(0, first.when - this.#real.now()), () => {
      this.#cancelWait = undefined;
      this.#timers.shift();
      this.#eventTime = first.when;
      this.#waitForFirst();
      const waited = first.when - Math.max(first.setAt, this.#firedAt);
      this.#firedAt = first.when;
      first.run(Math.max(0, waited));
    });
  }
}
