/** The client's bounded wait and its clock. */
import { expect, onTestFinished, test, vi } from "vitest";
import { within } from "../../../shared/base/time/timers.ts";
import { defaultPlatform } from "../../../shared/transport/platform.ts";

test("a wait fails at its timeout, and when its signal aborts", async () => {
  const late = (aborted: boolean): Error => new Error(aborted ? "given up" : "late");
  const never = new Promise<never>(() => undefined);
  await expect(within(never, { milliseconds: 5 }, late)).rejects.toThrow("late");
  const aborter = new AbortController();
  const waiting = within(never, { milliseconds: 60_000, signal: aborter.signal }, late);
  aborter.abort();
  await expect(waiting).rejects.toThrow("given up");
  await expect(within(Promise.resolve(1), { milliseconds: 5 }, late)).resolves.toBe(1);
  const failing = Promise.reject(new Error("no"));
  await expect(within(failing, { milliseconds: 5 }, late)).rejects.toThrow("no");
});

test("the clock keeps its pace however often it is read, and counts the machine's sleep", () => {
  let monotonic = 0;
  let slept = 0;
  vi.spyOn(performance, "now").mockImplementation(() => monotonic);
  vi.spyOn(Date, "now").mockImplementation(() => Math.floor(monotonic) + slept);
  onTestFinished(() => void vi.restoreAllMocks());
  const platform = defaultPlatform();
  for (; monotonic < 100; monotonic += 0.125) platform.now();
  expect(platform.now()).toBe(100);
  slept = 60_000;
  expect(platform.now()).toBe(60_100);
  slept = 0;
  expect(platform.now()).toBe(60_100);
});

test("in workerd, a request whose clock lags doesn't make the isolate's clock race", () => {
  let time = 5000;
  vi.stubGlobal("navigator", { userAgent: "Cloudflare-Workers" });
  vi.spyOn(performance, "now").mockImplementation(() => time);
  vi.spyOn(Date, "now").mockImplementation(() => time);
  onTestFinished(() => void vi.restoreAllMocks().unstubAllGlobals());
  const platform = defaultPlatform();
  const readings: number[] = [];
  for (time of [5000, 4000, 5010, 4001, 5020]) readings.push(platform.now());
  expect(readings).toEqual([0, 0, 10, 10, 20]);
});
