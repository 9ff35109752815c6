/**
 * The clock and timers of a Durable Object, on the platform's clamped clock in virtual time.
 *
 * @module-tag slow
 */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { ObjectTimers, RELEASES_BEFORE_PROBE } from "../../../../worker/host/object-timers.ts";
import { ClampedClock, type PendingTimer } from "../../../worker/platform/clamped-clock.ts";

let real: number;
let clock: ClampedClock;
let timers: ObjectTimers;
let nextTimer: { readonly at: number; readonly run: () => void } | undefined;
let syncs: (() => void)[];

beforeEach(() => {
  [real, nextTimer, syncs] = [1000, undefined, []];
  clock = new ClampedClock({
    now: () => real,
    after(milliseconds, run) {
      nextTimer = { at: real + milliseconds, run };
      return () => (nextTimer = undefined);
    },
  });
  vi.spyOn(Date, "now").mockImplementation(() => clock.now());
  vi.stubGlobal("setTimeout", (run: () => void, delay: number) => clock.set(delay, run));
  vi.stubGlobal("clearTimeout", (timer: PendingTimer) => clock.clear(timer));
  timers = new ObjectTimers({ sync: () => new Promise((resolve) => syncs.push(resolve)) });
});
afterEach(() => {
  vi.unstubAllGlobals();
  vi.restoreAllMocks();
});

/** Runs an event that is no timer's, with its microtasks. */
async function event<Result>(code: () => Result): Promise<Result> {
  clock.enter();
  const result = code();
  for (let hop = 0; hop < 5; hop += 1) await Promise.resolve();
  return result;
}

/** Runs up to `count` timer events, and completes the storage's syncs between them. */
async function runTimers(count = Infinity): Promise<void> {
  for (let left = count; left > 0; left -= 1) {
    const timer = nextTimer;
    if (timer === undefined) return;
    nextTimer = undefined;
    real = Math.max(real, timer.at);
    await event(timer.run);
    for (const resolve of syncs.splice(0)) await event(resolve);
  }
}

/** Endless work whose steps take 100 ms each. */
function startWork(next: (step: () => void) => unknown): void {
  next(function step() {
    real += 100;
    next(step);
  });
}

const CHAINS = {
  "deferred steps": (step: () => void) => timers.defer(step),
  "timers of 10 ms": (step: () => void) => timers.after(10, step),
};

test.each(Object.entries(CHAINS))("an input during %s reads the real time", async (_, next) => {
  startWork(next);
  await runTimers(20);
  real += 5000;
  const arrival = real;
  expect(await event(() => [timers.now(), timers.wallClock(), timers.isLate])).toEqual([
    arrival,
    arrival,
    false,
  ]);
});

test("control: the runtime's own timers stop the clock", async () => {
  startWork((step) => setTimeout(step, 0));
  await runTimers(20);
  expect([real, await event(() => Date.now())]).toEqual([3000, 1000]);
});

test("deferred work stamps an input no earlier than its arrival", async () => {
  let stamp = 0;
  timers.defer(() => (stamp = timers.now()));
  real += 5000;
  await event(() => timers.inputArrived());
  await runTimers();
  expect(stamp).toBe(6000);
});

test.each(Object.entries(CHAINS))("a timer runs during %s, without any input", async (_, next) => {
  let ranAt = Infinity;
  timers.after(1000, () => (ranAt = real));
  startWork(next);
  await runTimers(15);
  expect(ranAt).toBeGreaterThanOrEqual(2000);
  expect(ranAt).toBeLessThanOrEqual(2300);
});

test("inputs that always precede the runtime's timer don't starve its work", async () => {
  const ran: string[] = [];
  timers.after(5, () => ran.push("timer"));
  for (const name of ["first", "second"]) timers.defer(() => ran.push(name));
  for (let input = 0; input < 60; input += 1) {
    real += 1;
    await event(() => timers.inputArrived());
  }
  expect(ran).toEqual(["timer", "first", "second"]);
});

test("the clock is late in a timer's event, however long the object has stalled", async () => {
  const seen: boolean[] = [];
  timers.after(20.5, () => seen.push(timers.isLate));
  timers.defer(() => seen.push(timers.isLate));
  real += 5000;
  await runTimers();
  expect([...seen, await event(() => timers.isLate)]).toEqual([true, true, false]);
});

test("more timers than the platform allows share two of its own, and run in order", async () => {
  const [ran, deferred]: [number[], number[]] = [[], []];
  for (let each = 0; each < 12_000; each += 1) {
    timers.after(20 + (each % 7), () => ran.push(each % 7));
    timers.defer(() => deferred.push(each));
  }
  expect(clock.timerCount).toBe(2);
  await runTimers();
  expect(deferred).toEqual([...Array(12_000).keys()]);
  expect([ran.length, ran]).toEqual([12_000, ran.toSorted((a, b) => a - b)]);
  expect(clock.timerCount).toBe(0);
});

test("cancelled timers leave nothing that keeps the object awake", async () => {
  let ran = 0;
  for (const cancel of Array.from({ length: 1000 }, () => timers.after(60_000, () => (ran += 1))))
    cancel();
  expect(clock.timerCount).toBe(0);
  // One may cancel another that is due at the same moment.
  const other = { cancel: (): void => undefined };
  timers.after(5, () => other.cancel());
  other.cancel = timers.after(5, () => (ran += 1));
  await runTimers();
  expect([ran, clock.timerCount]).toEqual([0, 0]);
});

test("deferred callbacks are forgotten once they ran, though others always wait", async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const deferOne = (): WeakRef<object> => {
    const held = { size: 1 };
    timers.defer(() => (held.size += 1));
    return new WeakRef(held);
  };
  const first = deferOne();
  startWork(CHAINS["deferred steps"]);
  startWork(CHAINS["deferred steps"]);
  await runTimers(5000);
  await new Promise((resolve) => setImmediate(resolve));
  collect();
  expect(first.deref()).toBeUndefined();
});

test("a timer that is set later for sooner runs first, and one that throws stops no other", async () => {
  const ran: string[] = [];
  const reported: unknown[] = [];
  vi.stubGlobal("queueMicrotask", (run: () => void) => {
    try {
      run();
    } catch (error) {
      reported.push(error);
    }
  });
  timers.after(200, () => ran.push("late"));
  timers.after(10, () => {
    throw new Error("its own");
  });
  timers.after(10, () => {
    ran.push("soon");
    timers.after(0, () => ran.push("next"));
  });
  await runTimers();
  expect([ran, reported]).toEqual([["soon", "next", "late"], [new Error("its own")]]);
});

test("calls that defer work between two ticks clear no runtime timer", async () => {
  const clear = vi.spyOn(clock, "clear");
  const work = vi.fn<() => void>();
  timers.after(250, () => undefined);
  for (let call = 0; call < 100; call += 1) {
    real += 1;
    await event(() => {
      timers.inputArrived();
      timers.defer(work);
      timers.now();
    });
    await runTimers(1);
  }
  expect([clear.mock.calls.length, work.mock.calls.length]).toEqual([0, 100]);
});

test("a timer that has stayed beneath an earlier one doesn't hold the clock", async () => {
  timers.after(250, () => undefined);
  await event(() => timers.defer(() => undefined));
  real += 5000;
  expect(await event(() => timers.now())).toBe(real);
});

test("a timer that is cancelled beneath deferred work is gone after that work", async () => {
  const cancel = timers.after(250, () => undefined);
  timers.defer(() => undefined);
  cancel();
  await runTimers(1);
  expect(clock.timerCount).toBe(0);
});

test.each([
  { isFree: true, clears: RELEASES_BEFORE_PROBE },
  { isFree: false, clears: 1000 },
])("1000 inputs clear $clears timers (free clock: $isFree)", async ({ isFree, clears }) => {
  const clear = vi.fn();
  const after = vi.fn((_milliseconds: number, _fire: () => void) => clear);
  const busy = new ObjectTimers(undefined, { now: () => real, after, isClockFree: () => isFree });
  const deferred = vi.fn();
  for (let input = 0; input < 1000; input += 1) {
    await event(() => busy.defer(deferred));
    await event(() => busy.inputArrived());
    await event(() => after.mock.lastCall?.[1]());
  }
  expect(clear).toHaveBeenCalledTimes(clears);
  expect(deferred).toHaveBeenCalledTimes(1000);
});

/** Returns the timers of an object that has found its clock free, and their runtime's `after`. */
async function onFreeClock() {
  const after = vi.fn((_milliseconds: number, _fire: () => void) => () => undefined);
  const busy = new ObjectTimers(undefined, { now: () => real, after, isClockFree: () => true });
  const fire = () => event(() => after.mock.lastCall?.[1]());
  busy.defer(() => undefined);
  for (let input = 0; input < RELEASES_BEFORE_PROBE; input += 1) {
    await event(() => busy.inputArrived());
  }
  await fire();
  return { busy, after, fire };
}

test("on a free clock, inputs hold up a queue of deferred work for at most 50 ms", async () => {
  const { busy, fire } = await onFreeClock();
  const flush = vi.fn();
  for (let socket = 0; socket < 1000; socket += 1) busy.defer(flush);
  const flushed: number[] = [];
  for (let turn = 0; turn < 3; turn += 1) {
    real += 20;
    await event(() => busy.inputArrived());
    await fire();
    flushed.push(flush.mock.calls.length);
  }
  expect(flushed).toEqual([1, 2, 1000]);
});

test("after a free clock has jumped past a long timer, work doesn't wait for that timer", async () => {
  const { busy, after } = await onFreeClock();
  busy.after(60_000, () => undefined);
  real += 3_600_000;
  await event(() => busy.admit(() => busy.defer(() => undefined)));
  expect(after.mock.lastCall?.[0]).toBe(0);
});

/** Returns timers with one of 100 ms, which was set while a function's timer held the clock 200 ms back. */
async function afterCorrection() {
  vi.stubGlobal("navigator", { userAgent: "Cloudflare-Workers" });
  const guarded = new ObjectTimers();
  guarded.guardWith({ ask: async () => real, failed() {} }, {});
  vi.spyOn(guarded, "isSqlClockHeld", "get").mockReturnValue(true);
  const run = guarded.watchRun();
  const ofFunction = clock.set(0, () => undefined);
  real += 200;
  await event(() => guarded.admit(() => guarded.after(100, () => undefined)));
  await event(() => {
    clock.clear(ofFunction);
    run?.end(true);
  });
  expect([clock.now(), guarded.wallClock()]).toEqual([1100, 1200]);
  return guarded;
}

test("a timer that was set after a beacon's correction doesn't hold the clock of a later input", async () => {
  const guarded = await afterCorrection();
  real += 300;
  expect(await event(() => guarded.admit(guarded.now))).toBe(1500);
});

test("clearing that timer before it is due doesn't make later work run in its own event", async () => {
  const guarded = await afterCorrection();
  await event(() => guarded.inputArrived());
  real += 60;
  const work = vi.fn<() => void>();
  await event(() => {
    guarded.defer(work);
    guarded.inputArrived();
  });
  expect(work).not.toHaveBeenCalled();
});
