/**
 * Schedules on an in-memory cluster: one run per tick across processes, missed ticks and changed
 * times.
 */
import { expect, test, vi } from "vitest";
import { Mutex, json, schedule } from "../../../../shared/sdk/client/index.ts";
import type { Store, Tick, Ticks } from "../../../../shared/sdk/client/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
const connect = (): Store<string> => cases.connect();

/** Ticks at each multiple of an interval. */
const every = (milliseconds: number): Ticks => ({
  nextRun: (after) => new Date((Math.floor(after.getTime() / milliseconds) + 1) * milliseconds),
});
/** Ticks only at these times. */
const only = (...times: readonly number[]): Ticks => ({
  nextRun: (after) => {
    const next = times.find((time) => time > after.getTime());
    return next === undefined ? null : new Date(next);
  },
});

function recorder(): { readonly times: number[]; readonly handler: (tick: Tick) => void } {
  const times: number[] = [];
  return { times, handler: ({ time }) => void times.push(time.getTime()) };
}

/** Leaves a schedule with a planned tick and no process. */
async function abandoned(ticks: Ticks): Promise<void> {
  const store = connect();
  const worker = await schedule(store, "s", ticks, () => undefined);
  await worker.stop();
}

test("each tick runs once, in one of the processes", async () => {
  const { times, handler } = recorder();
  const workers = await Promise.all(
    [1, 2, 3].map(() => schedule(connect(), "s", every(100), handler)),
  );
  await expect.poll(() => times.length, { timeout: 10_000 }).toBeGreaterThan(5);
  await Promise.all(workers.map((worker) => worker.stop()));
  expect(new Set(times).size).toBe(times.length);
  expect(times.every((time) => time % 100 === 0)).toBe(true);
});

test("a failed tick is retried, and later ticks still run", async () => {
  const ticks: Tick[] = [];
  const fail = (tick: Tick): void => {
    ticks.push(tick);
    if (ticks.length === 1) throw new Error("not yet");
  };
  const options = { backoff: () => 0.05, onError: () => undefined };
  await using _worker = await schedule(connect(), "s", every(200), fail, options);
  const again = (): boolean =>
    ticks.some((tick) => tick.attempt === 2 && tick.time.getTime() === ticks[0]?.time.getTime());
  await expect.poll(again).toBe(true);
  await expect.poll(() => new Set(ticks.map(({ time }) => time.getTime())).size).toBeGreaterThan(1);
});

test.each([
  ["once", (first: number) => [first]],
  ["all", (first: number) => [first, first + 1, first + 2]],
  ["skip", () => []],
] as const)("missed ticks: %s", async (missed, expected) => {
  // Three ticks, each more than a minute old, have passed when the next process starts.
  const now = Date.now();
  const store = connect();
  await abandoned(only(now + 3_600_000));
  const plans = store.namespace("s/");
  const [job] = (await plans.list({ prefix: "later/" })).entries;
  const old = now - 120_000;
  const moved = `s/later/${String(old * 1000).padStart(16, "0")}-old-0`;
  await store.put(moved, JSON.stringify({ tick: old }));
  await store.delete(`s/${job?.key}`);
  await store.put("s/cron", JSON.stringify({ tick: old, job: moved }));
  const { times, handler } = recorder();
  const nextRun = (after: Date): Date | null =>
    only(old, old + 1, old + 2).nextRun(after) ??
    every(100).nextRun(new Date(Math.max(after.getTime(), now)));
  await using _worker = await schedule(store, "s", { nextRun }, handler, { missed });
  await expect.poll(() => times.some((time) => time > now)).toBe(true);
  expect(
    times.slice(
      0,
      times.findIndex((time) => time > now),
    ),
  ).toEqual(expected(old));
});

test.each([
  ["is none of them", 50],
  ["is a later one of them", 0],
])("a process with other times replaces a planned tick that %s", async (_, beside) => {
  const nextHour = Math.ceil(Date.now() / 3_600_000 + 1) * 3_600_000;
  await abandoned(only(nextHour + beside));
  const { times, handler } = recorder();
  await using _worker = await schedule(connect(), "s", every(100), handler);
  await expect.poll(() => times.length).toBeGreaterThan(1);
  const { count } = await connect().list({ prefix: "s/later/" }, { limit: 1 });
  expect(count).toBeLessThanOrEqual(1);
});

test("a tick that fails to plan the next one is retried, whatever its attempts", async () => {
  const store = connect().as(json<never>());
  const get = store.get.bind(store);
  const { times, handler } = recorder();
  const errors: string[] = [];
  const options = { attempts: 1, onError: ({ message }: Error) => void errors.push(message) };
  await using _worker = await schedule(
    { as: () => store } as never,
    "s",
    every(50),
    handler,
    options,
  );
  await expect.poll(() => times.length).toBeGreaterThan(0);
  const outage = vi.spyOn(store, "get").mockRejectedValueOnce(new Error("an outage"));
  await expect.poll(() => errors.length, { timeout: 5000 }).toBe(2);
  outage.mockImplementation(get);
  const before = times.length;
  await expect.poll(() => times.length).toBeGreaterThan(before);
  expect(errors[0]).toContain("the next tick can't be planned: an outage; it runs again");
  expect(errors[1]).toContain("it is a dead letter");
});

test("a schedule without a future tick, or of the wrong type, is rejected", async () => {
  const store = connect();
  const run = (ticks: unknown): Promise<unknown> =>
    schedule(store, "s", ticks as Ticks, () => undefined);
  await expect(run(only(5))).rejects.toThrow("the schedule never comes");
  await expect(run("0 3 * * *")).rejects.toThrow(
    "a schedule must be a Cron of the package croner, as",
  );
  await expect(run(new Mutex(store, "m"))).rejects.toThrow("a schedule must be a Cron");
});
