/** Schedules in virtual time: rolling deploys, slow ticks, and a `nextRun` that goes backwards. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { schedule } from "../../../../shared/sdk/client/index.ts";
import type { Tick, Ticks } from "../../../../shared/sdk/client/index.ts";
import { tickAfter } from "../../../../shared/sdk/client/jobs/schedule-plan.ts";
import { simulate } from "../../../../shared/sdk/testing/index.ts";

const HOUR = 3_600_000;

const every = (milliseconds: number): Ticks => ({
  nextRun: (after) => new Date((Math.floor(after.getTime() / milliseconds) + 1) * milliseconds),
});

test.each([
  ["rare", (): Ticks => ({ nextRun: (after) => new Date(after.getTime() + HOUR) })],
  [
    "used up",
    (end = new Date(Date.now() + 500)): Ticks => ({
      nextRun: (after) => (after < end ? end : null),
    }),
  ],
])("the newest holder's times decide while older ones with %s times take ticks", async (_, old) => {
  await simulate({ seed: 1, faults: [] }, async ({ store }) => {
    const ran: string[] = [];
    const start = (name: string, ticks: Ticks) => schedule(store, "s", ticks, () => ran.push(name));
    const olds = [await start("old", old()), await start("old", old())];
    await using _new = await start("new", every(1000));
    await sleep(12_500);
    expect(ran).toContain("old");
    expect(ran.length).toBeGreaterThanOrEqual(11);
    await Promise.all(olds.map((each) => each.stop()));
  });
});

test("when the newest holder stops, as in a rollback, the remaining one decides again", () =>
  simulate({ seed: 1, faults: [] }, async ({ store }) => {
    let ticks = 0;
    await using _old = await schedule(store, "s", every(1000), () => (ticks += 1));
    const rare = { nextRun: (after: Date) => new Date(after.getTime() + HOUR) };
    const newer = await schedule(store, "s", rare, () => (ticks += 1));
    const before = ticks;
    await sleep(3000);
    expect(ticks).toBe(before);
    await newer.stop();
    await sleep(3500);
    expect(ticks).toBeGreaterThanOrEqual(before + 3);
  }));

test("slow ticks run one after the other across holders, and none is missed", () =>
  simulate({ seed: 1, faults: [] }, async ({ store }) => {
    const steps: number[] = [];
    const handler = async ({ time }: Tick): Promise<void> => {
      steps.push(time.getTime());
      await sleep(2500);
      steps.push(time.getTime());
    };
    const holders = [];
    for (let n = 0; n < 3; n += 1) {
      holders.push(await schedule(store, "s", every(1000), handler, { missed: "all" }));
      await sleep(6000);
    }
    await Promise.all(holders.map((each) => each.stop()));
    expect(steps.length).toBeGreaterThan(10);
    expect(steps).toEqual(steps.map((_, n) => Number(steps[0]) + 1000 * Math.floor(n / 2)));
  }));

test("a tick that hangs fails at timeoutMilliseconds, and the next ones run", () =>
  simulate({ seed: 1, faults: [] }, async ({ store }) => {
    const errors: string[] = [];
    const onError = ({ message }: Error) => void errors.push(message);
    const options = { timeoutMilliseconds: 500, attempts: 1, onError };
    await using _holder = await schedule(store, "s", every(1000), () => sleep(HOUR), options);
    await sleep(4000);
    expect(errors.filter((text) => text.includes("timed out")).length).toBeGreaterThanOrEqual(3);
  }));

test("a nextRun that goes back in the repeated hour yields the next night", () => {
  // Berlin's clocks go back at 01:00 UTC. A library that reads local time maps both 02:30s to the first.
  const first = Date.parse("2026-10-25T00:30Z");
  const next = Date.parse("2026-10-26T01:30Z");
  const nights = {
    nextRun: (after: Date): Date => {
      const time = after.getTime();
      const local = time < first + HOUR / 2 ? time : time - HOUR;
      return new Date(local < first ? first : next);
    },
  };
  expect(tickAfter(nights, first - 1)).toBe(first);
  expect(tickAfter(nights, Date.parse("2026-10-25T01:10Z"))).toBe(next);
  const inclusive = { nextRun: (after: Date) => new Date(Math.ceil(after.getTime() / 100) * 100) };
  expect(tickAfter(inclusive, 500)).toBe(600);
  expect(() => tickAfter({ nextRun: () => new Date(5) }, 10)).toThrow("returns no time after");
});
