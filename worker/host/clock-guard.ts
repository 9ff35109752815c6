/**
 * Keeps a function's own timers from ending TTLs early where they hold SQLite's clock too:
 *
 * 1. A function alternates 20 ms of work and a timer of 1 ms. After 9 s, the clock is 8.5 s behind.
 * 2. A renewal arrives, and its lease gets 10 s by that clock.
 * 3. The function ends and the clock catches up, so the lease expires after 1.5 s.
 *
 * An object can't see that its clock is held, but it can see that a run waits for something other than
 * the store. Such a run has *strayed*, and puts the clock in doubt until it ends. Meanwhile each input
 * waits for the time of a beacon, an object without timers. The beacon is asked after the input has
 * arrived, so a TTL never starts before its request was sent. Inputs keep their order, and share calls.
 * If the beacon fails, they wait until the doubt has ended, which the runs' time limits bound.
 *
 * The time can't come with the inputs instead: a client's socket may end at the voter, an older edge
 * sends no time, and the clock of an edge's request can be held too.
 *
 * A timer can also hide beside a read, as when each read races a timeout. So a run that reads many times in
 * a row puts the clock in doubt too, until it asks for a correction. Most such runs have no timer, so they
 * go on if the beacon fails.
 *
 * The guard doesn't notice timers beside a run's first reads, or after the function returns.
 */
import { within } from "../../shared/base/time/timers.ts";
import type { Schedule } from "../../shared/base/time/timers.ts";
import type { RunWatch } from "../../shared/functions/timers.ts";

/** A clock that is further behind the beacon's than machines may differ is being held. */
const SKEW_MILLISECONDS = 250;
/** The doubt outlasts an abandoned run, or a clock that was found held, by this time. */
const LINGER_MILLISECONDS = 2000;
const ASK_MILLISECONDS = 1000;
const RETRY_MILLISECONDS = 100;
/** A run may wait for the store so many times in a row without the cost of a beacon's call. */
const TRUSTED_ROUNDS_MAX = 16;

export interface Beacon {
  /** Resolves with milliseconds since 1970. */
  ask(): Promise<number>;
  failed(error: unknown): void;
}

export interface GuardedClock {
  now(): number;
  readonly after: Schedule;
  /** Moves the clock up to a time since 1970. Returns how far the platform's clock is behind that. */
  raiseTo(time: number): number;
  /** Resolves after I/O, which shows the real time unless an app's timer is pending. */
  refresh(): Promise<void>;
}

export class ClockGuard {
  readonly #clock: GuardedClock;
  readonly #beacon: Beacon;
  /** The runs that have strayed or read many times, or that aren't waiting for the store right now. */
  readonly #suspects = new Set<WatchedRun>();
  #lingersUntil = -Infinity;
  /** The inputs that wait, oldest first. `#serveWaiting` runs exactly while there are some. */
  readonly #waiting: (() => void)[] = [];

  constructor(clock: GuardedClock, beacon: Beacon) {
    this.#clock = clock;
    this.#beacon = beacon;
  }

  /** Whether an input that arrives now must go through `afterCorrection`. */
  get mustWait(): boolean {
    return this.#waiting.length > 0 || this.#isInDoubt;
  }

  /** Calls `serve` once the clock has reached the real time of this call. */
  afterCorrection<Result>(serve: () => Result | Promise<Result>): Promise<Result> {
    return new Promise((resolve) => {
      const served = async (): Promise<Result> => serve();
      this.#waiting.push(() => resolve(served()));
      if (this.#waiting.length === 1) void this.#serveWaiting();
    });
  }

  watchRun(): RunWatch {
    return new WatchedRun({
      suspects: this.#suspects,
      after: this.#clock.after,
      correct: () => this.afterCorrection(() => undefined),
      linger: () => this.#linger(),
    });
  }

  get #isInDoubt(): boolean {
    return this.#suspects.size > 0 || this.#clock.now() < this.#lingersUntil;
  }

  #linger(): void {
    this.#lingersUntil = this.#clock.now() + LINGER_MILLISECONDS;
  }

  async #serveWaiting(): Promise<void> {
    while (this.#waiting.length > 0) {
      // An input that arrives during the call may have been sent after the beacon read its clock.
      const covered = this.#waiting.slice();
      if (!(await this.#correct())) continue;
      for (const serve of covered) serve();
      this.#waiting.splice(0, covered.length);
    }
  }

  /** Resolves with whether the clock has reached the real time of this call. */
  async #correct(): Promise<boolean> {
    const clock = this.#clock;
    try {
      const bounds = { milliseconds: ASK_MILLISECONDS, schedule: clock.after };
      const time = await within(this.#beacon.ask(), bounds, () => new Error("it timed out"));
      if (clock.raiseTo(time) > SKEW_MILLISECONDS) this.#linger();
      return true;
    } catch (error) {
      this.#beacon.failed(error);
      await new Promise<void>((resolve) => clock.after(RETRY_MILLISECONDS, resolve));
      await clock.refresh();
      return !this.#isInDoubt;
    }
  }
}

interface RunParts {
  readonly suspects: Set<WatchedRun>;
  readonly after: Schedule;
  correct(): Promise<void>;
  linger(): void;
}

class WatchedRun implements RunWatch {
  readonly #parts: RunParts;
  /** How many things it expects from its host. */
  #waits = 0;
  #hasStrayed = false;
  /** How often it has begun to wait after it was resumed. Reads that start together are one round. */
  #rounds = 0;
  #wasResumed = true;
  /** Whether it may have set a timer since `#correction` began. */
  #needsCorrection = false;
  #correction: Promise<void> | undefined;
  #isOver = false;
  #cancelCheck: (() => void) | undefined;

  constructor(parts: RunParts) {
    this.#parts = parts;
    this.#update();
  }

  beginWait(): () => void {
    if (this.#wasResumed) this.#rounds += 1;
    this.#wasResumed = false;
    if (this.#rounds > TRUSTED_ROUNDS_MAX) this.#needsCorrection = true;
    return this.#wait();
  }

  #wait(): () => void {
    let isWaiting = true;
    this.#waits += 1;
    this.#update();
    return () => {
      if (!isWaiting) return;
      isWaiting = false;
      this.#waits -= 1;
      this.#wasResumed = true;
      this.#update();
    };
  }

  corrected(): Promise<void> | undefined {
    if (this.#needsCorrection) {
      this.#needsCorrection = false;
      this.#correction = this.#parts.correct().then(this.#wait());
    }
    return this.#correction;
  }

  end(hasReturned: boolean): void {
    this.#isOver = true;
    this.#update();
    // Nothing can stop a function at its time limit, so its timers may go on.
    if (this.#mayHaveTimers && !hasReturned) this.#parts.linger();
  }

  get #mayHaveTimers(): boolean {
    return this.#hasStrayed || this.#needsCorrection;
  }

  #update(): void {
    const { suspects, after } = this.#parts;
    const isOnItsOwn = this.#waits === 0;
    this.#cancelCheck?.();
    if (!this.#isOver && (isOnItsOwn || this.#mayHaveTimers)) suspects.add(this);
    else suspects.delete(this);
    if (this.#isOver || !isOnItsOwn) return;
    // Code that only computes returns or reads again within this event, which cancels the check.
    this.#cancelCheck = after(0, () => {
      this.#hasStrayed = true;
      this.#needsCorrection = true;
    });
  }
}
