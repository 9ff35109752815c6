/** When a voter's inputs wait for its beacon, and what ends their wait. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { runtimeTimer } from "../../../../shared/base/time/timers.ts";
import { ClockGuard } from "../../../../worker/host/clock-guard.ts";

let guard: ClockGuard;
let asked: ((time: number) => void)[];
let served: string[];

beforeEach(() => {
  vi.useFakeTimers({ now: 0 });
  asked = [];
  served = [];
  guard = new ClockGuard(
    {
      now: () => Date.now(),
      after: runtimeTimer,
      raiseTo: (time) => time - Date.now(),
      refresh: async () => {},
    },
    { ask: () => new Promise((resolve) => asked.push(resolve)), failed() {} },
  );
});
afterEach(() => void vi.useRealTimers());

function arrive(input: string): void {
  expect(guard.mustWait).toBe(true);
  void guard.afterCorrection(() => served.push(input));
}

async function respond(lag = 0): Promise<void> {
  asked.pop()?.(Date.now() + lag);
  await vi.advanceTimersByTimeAsync(0);
}

test("a run that waits only for the store delays nothing", () => {
  const run = guard.watchRun();
  const endWait = run.beginWait();
  vi.advanceTimersByTime(100);
  expect(guard.mustWait).toBe(false);
  endWait();
  run.end(false);
  expect([guard.mustWait, run.corrected(), vi.getTimerCount()]).toEqual([false, undefined, 0]);
});

test("inputs keep their order, and each waits for a time that was asked after its arrival", async () => {
  const run = guard.watchRun();
  arrive("a");
  arrive("b");
  run.end(true);
  arrive("c");
  await respond();
  expect(served).toEqual(["a"]);
  await respond();
  expect([served, guard.mustWait]).toEqual([["a", "b", "c"], false]);
});

test("while the beacon is silent, inputs wait until the run has ended", async () => {
  const run = guard.watchRun();
  arrive("a");
  await vi.advanceTimersByTimeAsync(4000);
  expect(served).toEqual([]);
  run.end(true);
  await vi.advanceTimersByTimeAsync(1100);
  expect(served).toEqual(["a"]);
});

test("after a run's time limit, the doubt lasts as long as the clock is found held", async () => {
  const run = guard.watchRun();
  vi.advanceTimersByTime(5000);
  run.end(false);
  for (const lag of [900, 900, 0]) {
    vi.advanceTimersByTime(1500);
    arrive("a");
    await respond(lag);
  }
  vi.advanceTimersByTime(500);
  expect(guard.mustWait).toBe(false);
});

test("many reads in a row put the clock in doubt, and as many at once do not", () => {
  const run = guard.watchRun();
  const ends = Array.from({ length: 100 }, () => run.beginWait());
  expect(guard.mustWait).toBe(false);
  for (const endWait of ends.slice(0, 20)) {
    endWait();
    run.beginWait();
  }
  expect(guard.mustWait).toBe(true);
  run.end(true);
  expect(guard.mustWait).toBe(false);
});

test("a run that has only read many times commits although the beacon is silent", async () => {
  const run = guard.watchRun();
  for (let round = 0; round < 20; round += 1) run.beginWait()();
  void run.corrected()?.then(() => served.push("commit"));
  await vi.advanceTimersByTimeAsync(1100);
  expect(served).toEqual(["commit"]);
});
