/** Waits that share a few runtime timers. */
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { unfaked } from "../../../../shared/base/time/real-time.ts";
import { SharedTimer } from "../../../../worker/cluster/shared-timer.ts";
import { STACKED_TIMERS_MAX } from "../../../../worker/cluster/timer-stack.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});

test("a thousand cancelled waits in a second set one runtime timer for each delay that passes", () => {
  const shared = new SharedTimer(Date.now);
  const set = vi.spyOn(globalThis, "setTimeout");
  const run = vi.fn<() => void>();
  for (let each = 0; each < 1000; each += 1) {
    shared.after(100, run)();
    vi.advanceTimersByTime(1);
  }
  expect([set.mock.calls.length, run.mock.calls.length, vi.getTimerCount()]).toEqual([10, 0, 0]);
});

test("each wait runs at its own time, also one that is due before an earlier one", () => {
  const shared = new SharedTimer(Date.now);
  const began = Date.now();
  const ran: number[] = [];
  const note = () => void ran.push(Date.now() - began);
  shared.after(300, note);
  shared.after(20, note)();
  shared.after(100, () => {
    note();
    shared.after(50, note);
  });
  vi.advanceTimersByTime(1000);
  expect(ran).toEqual([100, 150, 300]);
});

test("closing leaves no timer", () => {
  const shared = new SharedTimer(Date.now);
  shared.after(100, () => undefined);
  shared.close();
  expect(vi.getTimerCount()).toBe(0);
});

test("a short pause after a cancelled deadline clears no timer", () => {
  const shared = new SharedTimer(Date.now);
  const clear = vi.spyOn(globalThis, "clearTimeout");
  const run = vi.fn<() => void>();
  for (let round = 0; round < 200; round += 1) {
    shared.after(5000, run)();
    shared.after(50, run);
    vi.advanceTimersByTime(50);
  }
  expect([clear.mock.calls.length, run.mock.calls.length]).toEqual([0, 200]);
});

test("ever earlier waits take a bounded number of timers, and all run", () => {
  const shared = new SharedTimer(Date.now);
  const run = vi.fn<() => void>();
  for (let delay = 100; delay > 0; delay -= 1) shared.after(delay, run);
  expect(vi.getTimerCount()).toBe(STACKED_TIMERS_MAX);
  vi.advanceTimersByTime(50);
  expect(run).toHaveBeenCalledTimes(50);
  vi.advanceTimersByTime(50);
  expect(run).toHaveBeenCalledTimes(100);
});

test("in workerd, a wait lasts its real time although an app's test has stopped the clock", async () => {
  vi.stubGlobal("navigator", { userAgent: "Cloudflare-Workers" });
  onTestFinished(() => void vi.unstubAllGlobals());
  const shared = new SharedTimer(Date.now);
  const wait = (milliseconds: number) =>
    new Promise<void>((resolve) => void shared.after(milliseconds, resolve));
  shared.after(100, () => undefined)();
  await wait(60);
  const beganAt = unfaked("performance").now();
  await wait(100);
  expect(unfaked("performance").now() - beganAt).toBeGreaterThan(90);
});
