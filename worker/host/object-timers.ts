/**
 * The clock and the timers of a Durable Object. An object has one, and everything in it uses it.
 *
 * On Cloudflare, `Date.now()` never passes the object's first pending timer, and a new timer counts
 * from that clock. So time stands still while one timer leads to the next, as in a large delete. A
 * lease that is stamped meanwhile would expire as soon as the clock catches up.
 *
 * This class therefore holds only a few runtime timers, and clears them to read the clock. It can't clear
 * the timers that an app's function or a library sets. So a member also reads the time of each input
 * from its SQLite (`correctWith`). If timers hold that clock too, `clock-guard.ts` makes inputs wait for
 * the time of another object. The class promises:
 *
 * - The clock is never behind the arrival of an input that `admit` serves. So a TTL never starts before
 *   its request was sent.
 * - Timers run during a chain of timers too, because I/O between them advances the clock.
 * - There may be any number of timers; the platform allows 10 000.
 * - A cancelled timer leaves nothing behind that would keep the object from hibernating.
 *
 * A cleared timer costs memory (`timer-stack.ts`). So a busy object probes its clock, and where timers
 * don't hold it, as in self-hosted workerd, stops clearing them to read it.
 */
import { Heap } from "../../shared/base/heap.ts";
import { isWorkerd } from "../../shared/base/is-workerd.ts";
import { monotonicNow } from "../../shared/base/monotonic-now.ts";
import { timerDelay } from "../../shared/base/timer-delay.ts";
import { realTimer, unfaked, withFakeAdvances } from "../../shared/base/time/real-time.ts";
import type { RunWatch } from "../../shared/functions/timers.ts";
import { TimerStack } from "../cluster/timer-stack.ts";
import type { Sql } from "../sql/sql.ts";
import { type Beacon, ClockGuard, type GuardedClock } from "./clock-guard.ts";
import { isClockHeld } from "./clock-probe.ts";
import { readSqlClock } from "./sql-clock.ts";

/** Inputs reset the runtime's timer, or run ahead of it. Work that they have put off for this long runs at once. */
const POSTPONED_MILLISECONDS_MAX = 50;
/** If a test advances the clock, a runtime timer is late by up to its delay. So longer ones are set again. */
const STAYING_MILLISECONDS_MAX = 1000;
/** Probing the clock takes milliseconds, which an object that wakes for a few calls should not spend. */
export const RELEASES_BEFORE_PROBE = 200;
/** How many finished callbacks are trimmed at a time. */
const RUN_KEPT_MAX = 1000;

/** The platform's own clock and timers. The simulator replaces them. */
export interface Runtime {
  now(): number;
  /** The wall clock, if a test has set it apart from `now`. */
  wallClock?(): number;
  /** Returns a function that clears the timer. */
  after(milliseconds: number, run: () => void): () => void;
  /** Whether the clock passes a pending timer, and that timer then fires. The first call may be slow. */
  isClockFree?(): boolean;
  /** Moves both clocks up to SQLite's. It is absent where they run in virtual time, and SQLite doesn't. */
  catchUp?(sql: Sql): void;
  /** Moves both clocks up to a time since 1970. Returns how far the platform's clock is behind that. */
  raiseTo?(time: number): number;
  /** Whether the platform's clock is still behind that time. */
  isRaised?(): boolean;
}

const GLOBALS: Runtime = {
  now: () => Date.now(),
  after(milliseconds, run) {
    const timer = setTimeout(run, timerDelay(milliseconds));
    return () => clearTimeout(timer);
  },
};

/** Whether timers hold SQLite's clock. The probe takes milliseconds, so an isolate's objects share it. */
const probedIsolates = new WeakMap<object, boolean>();

/** Under Cloudflare's vitest plugin, an object shares its globals with tests that may fake them. */
function defaultRuntime(): Runtime {
  if (!isWorkerd()) return GLOBALS;
  let sqlTime = 0;
  let beaconTime = 0;
  const heldTime = (): number => unfaked("Date").now();
  const fakeAdvance = withFakeAdvances(() => 0);
  let isFree: boolean | undefined;
  return {
    now: () => Math.max(heldTime(), sqlTime, beaconTime) + fakeAdvance(),
    wallClock: () => Date.now() + Math.max(0, Math.max(sqlTime, beaconTime) - heldTime()),
    after: realTimer,
    // After a test has advanced the clock, a timer that seems due may be far from firing.
    isClockFree: () => fakeAdvance() === 0 && (isFree ??= !isClockHeld(heldTime)),
    catchUp(sql) {
      sqlTime = readSqlClock(sql);
    },
    raiseTo(time) {
      beaconTime = Math.max(beaconTime, time);
      return time - heldTime();
    },
    isRaised: () => beaconTime > 0 && beaconTime > heldTime(),
  };
}

/** `run` is undefined once it has run or was cancelled. */
interface Waiting {
  run: (() => void) | undefined;
}

export class ObjectTimers {
  readonly #storage: { sync(): Promise<void> } | undefined;
  readonly #runtime: Runtime;
  readonly #clock: () => number;
  readonly #heap = new Heap<Waiting>();
  /** The number of pending timers. */
  #waiting = 0;
  /** Callbacks deferred to their own events; those before `#position` have run. */
  #deferred: (() => void)[] = [];
  #position = 0;
  /** When the queue of deferred callbacks was last empty. */
  #queuedSince = 0;
  readonly #armed = new TimerStack(
    (milliseconds, run) => this.#runtime.after(milliseconds, run),
    () => this.#fire(),
  );
  /** True until the next microtask, once a timer was set for this event's time. It hides no later time yet. */
  #isJustArmed = false;
  /**
   * Whether the newest runtime timer was set while a beacon's time was ahead of the platform's. It counts from the
   * platform's time, so it can hold the clock before it seems due.
   */
  #isArmedEarly = false;
  /** When the runtime's timer was first cleared although it was due. */
  #postponedAt = Infinity;
  /** True until the next microtask, once the clock was read without a timer. */
  #isReleased = false;
  #releases = 0;
  /** The time of the last timer's event, and whether a later time was read since. */
  #firedAt = -Infinity;
  #hasAdvanced = true;
  #isSyncing = false;
  /** The database of a member, once one has started in the object. */
  #sql: Sql | undefined;
  /** Only an object that runs an app's functions has one. */
  #guard: ClockGuard | undefined;
  #isolate: object = this;

  /** `storage` is the object's. A runtime whose clock isn't clamped needs none. */
  constructor(storage?: { sync(): Promise<void> }, runtime: Runtime = defaultRuntime()) {
    this.#storage = storage;
    this.#runtime = runtime;
    this.#clock = monotonicNow(() => runtime.now());
  }

  /** A monotonic clock in milliseconds. It is the real time, except in a timer's event. */
  readonly now = (): number => {
    if (!this.#isReleased && this.#needsRelease) this.#release();
    const now = this.#clock();
    if (now > this.#firedAt) this.#hasAdvanced = true;
    return now;
  };

  /** The same clock in milliseconds since 1970. It may step back. */
  readonly wallClock = (): number => {
    this.now();
    return this.#runtime.wallClock?.() ?? this.#runtime.now();
  };

  /** Must be called for each request, message or response, since a timer's event may stamp it later. */
  inputArrived(): void {
    this.#isJustArmed = false;
    if (this.#sql !== undefined) this.#runtime.catchUp?.(this.#sql);
    this.now();
  }

  /** Like `inputArrived`, for an input that may start a TTL. It is served at once, unless the guard objects. */
  admit<Result>(serve: () => Result | Promise<Result>): Result | Promise<Result> {
    this.inputArrived();
    return this.#guard?.mustWait === true ? this.#guard.afterCorrection(serve) : serve();
  }

  /** Guards the clock against the timers of functions. The objects of an isolate have the same `env`. */
  guardWith(beacon: Beacon, env: object): void {
    const clock: GuardedClock = {
      now: this.now,
      after: (milliseconds, run) => this.after(milliseconds, run),
      raiseTo: (time) => {
        this.inputArrived();
        return this.#runtime.raiseTo?.(time) ?? 0;
      },
      refresh: async () => {
        // A storage error resets the object.
        await this.#storage?.sync().catch(() => undefined);
        this.inputArrived();
      },
    };
    this.#guard ??= new ClockGuard(clock, beacon);
    this.#isolate = env;
  }

  /** See `HostTimers.watchRun`. */
  watchRun(): RunWatch | undefined {
    return this.isSqlClockHeld === true ? this.#guard?.watchRun() : undefined;
  }

  /** Undefined if the object doesn't read SQLite's clock. */
  get isSqlClockHeld(): boolean | undefined {
    const sql = this.#sql;
    if (sql === undefined || this.#runtime.catchUp === undefined) return undefined;
    if (!probedIsolates.has(this.#isolate)) {
      probedIsolates.set(
        this.#isolate,
        isClockHeld(() => readSqlClock(sql)),
      );
    }
    return probedIsolates.get(this.#isolate);
  }

  /** Only on Cloudflare does a timer hold the clock. The first call may take milliseconds. */
  get isSelfHosted(): boolean {
    return this.#runtime.isClockFree?.() === true;
  }

  /** From now on, each input reads SQLite's clock. That costs a statement, but no row. */
  correctWith(sql: Sql): void {
    this.#sql = sql;
    this.inputArrived();
  }

  /** True in a timer's event. Its clock shows the timer's time however late it is, so the real time is unknown. */
  get isLate(): boolean {
    return this.now() <= this.#firedAt;
  }

  /** Runs `run` once, after at least `milliseconds`. Returns a function that cancels it. */
  after(milliseconds: number, run: () => void): () => void {
    const waiting: Waiting = { run };
    this.#heap.push(this.now() + milliseconds, waiting);
    this.#waiting += 1;
    this.#arm();
    return () => {
      if (waiting.run === undefined) return;
      waiting.run = undefined;
      this.#waiting -= 1;
      // Most timers are cancelled long before they are due, and must not pile up until then.
      if (this.#heap.size > 2 * this.#waiting + 64) {
        this.#heap.retain((each) => each.run !== undefined);
      }
      if (this.#waiting === 0 && this.#deferredCount === 0) {
        this.#armed.clear();
        this.#postponedAt = Infinity;
      }
    };
  }

  /** Runs `run` in a later event, after the input that has already arrived. */
  defer(run: () => void): void {
    if (this.#deferredCount === 0) this.#queuedSince = this.#clock();
    this.#deferred.push(run);
    this.#arm();
  }

  get #deferredCount(): number {
    return this.#deferred.length - this.#position;
  }

  get #isClockFree(): boolean {
    return this.#releases >= RELEASES_BEFORE_PROBE && this.#runtime.isClockFree?.() === true;
  }

  /** A free clock may have jumped, as after a laptop's sleep. A long timer then seems due, but is far from firing. */
  get #needsRelease(): boolean {
    if (this.#isClockFree && this.#armed.mayNextStay) return false;
    if (this.#isArmedEarly) return this.#armed.due < Infinity;
    return this.#clock() >= this.#armed.due;
  }

  /** Frees the clock from the timer that holds it back, and sets the timer again at the real time. */
  #release(): void {
    this.#releases += 1;
    if (!this.#isJustArmed) this.#armed.clear();
    this.#arm();
    const now = this.#clock();
    if (now >= this.#armed.due) this.#postponedAt = Math.min(this.#postponedAt, now);
    this.#isReleased = true;
    queueMicrotask(() => {
      this.#isReleased = false;
      if (this.#clock() - this.#postponedAt < POSTPONED_MILLISECONDS_MAX) return;
      this.#armed.clear();
      this.#runDue(this.#deferredCount);
    });
  }

  #arm(): void {
    const now = this.#clock();
    const first = this.#waiting > 0 ? this.#heap.first : Infinity;
    const due = this.#deferredCount > 0 ? now : Math.max(now, first);
    if (due === Infinity) this.#armed.clear();
    if (due >= this.#armed.due) return;
    // The platform truncates fractions, which would leave its clock before the timer's time.
    const milliseconds = Math.ceil(due - now);
    this.#isArmedEarly = this.#runtime.isRaised?.() === true;
    const mayStay = milliseconds <= STAYING_MILLISECONDS_MAX && !this.#isArmedEarly;
    this.#armed.wakeBy({ due, milliseconds, mayStay });
    if (milliseconds > 0) return;
    this.#isJustArmed = true;
    queueMicrotask(() => {
      this.#isJustArmed = false;
    });
  }

  #fire(): void {
    const isChained = !this.#hasAdvanced;
    this.#firedAt = this.#clock();
    this.#hasAdvanced = false;
    // All waiting inputs run between two timers. Where none of them releases the clock, the timer must catch up.
    const isBehind = this.#firedAt - this.#queuedSince >= POSTPONED_MILLISECONDS_MAX;
    this.#runDue(isBehind && this.#isClockFree ? this.#deferredCount : 1);
    if (isChained && this.#armed.due < Infinity) this.#advanceByIo();
  }

  /** Only the completion of I/O tells the real time. The timers don't wait for it. */
  #advanceByIo(): void {
    if (this.#isSyncing || this.#storage === undefined) return;
    this.#isSyncing = true;
    const synced = (): void => {
      this.#isSyncing = false;
      this.inputArrived();
    };
    // A storage error resets the object.
    this.#storage.sync().then(synced, synced);
  }

  /** Runs the timers that are due, and up to `deferredMax` of the callbacks that were deferred before. */
  #runDue(deferredMax: number): void {
    this.#postponedAt = Infinity;
    const now = this.#clock();
    const due: Waiting[] = [];
    while (this.#heap.first <= now) due.push(this.#heap.pop() as Waiting);
    const deferred = this.#takeDeferred(deferredMax);
    // The callbacks need no release: this event has no later time to show.
    this.#isReleased = true;
    for (const waiting of due) {
      const { run } = waiting;
      // An earlier callback may have cancelled it.
      if (run === undefined) continue;
      waiting.run = undefined;
      this.#waiting -= 1;
      runApart(run);
    }
    for (const run of deferred) runApart(run);
    this.#isReleased = false;
    this.#arm();
  }

  #takeDeferred(countMax: number): (() => void)[] {
    const taken = this.#deferred.slice(this.#position, this.#position + countMax);
    this.#position += taken.length;
    // Under load the queue is never empty, so finished callbacks must be trimmed from its front.
    if (this.#deferredCount === 0 || this.#position >= RUN_KEPT_MAX) {
      this.#deferred = this.#deferred.slice(this.#position);
      this.#position = 0;
    }
    return taken;
  }
}

/** Runs a callback so that its exception is reported like any timer's, and doesn't stop the others. */
function runApart(run: () => void): void {
  try {
    run();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
