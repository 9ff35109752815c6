/** How long work may wait for a window, and in which order it leaves. */
import { expect, test } from "vitest";
import { AdmissionQueue, type Queued } from "../../../shared/base/admission-queue.ts";

const work = (queuedAt: number, timeout = 9000, flow?: number): Queued => ({
  flow,
  queuedAt,
  expiresAt: queuedAt + timeout,
});

test("flows take turns, and each keeps its order", () => {
  const queue = new AdmissionQueue();
  const all = [1, 1, 1, 1, 2, 2].map((flow, at) => work(at, 9000, flow));
  for (const each of all) queue.add(each);
  queue.delete(all[1] as Queued);
  expect(all.map(() => queue.shift()?.queuedAt)).toEqual([0, 4, 2, 5, 3, undefined]);
  expect(queue.size).toBe(0);
});

/** Returns a queue in which work has expired at these times, with `served` others leaving before each. */
function afterExpiries(times: readonly number[], { timeout = 9000, served = 0 } = {}) {
  const queue = new AdmissionQueue();
  for (let count = 0; count < served * times.length; count += 1) queue.add(work(0));
  for (const now of times) {
    for (let count = 0; count < served; count += 1) queue.shift();
    expect(queue.expires(work(now - timeout, timeout), now)).toBe(true);
  }
  return queue;
}

test("only a shedding queue pushes back, and only on timeouts like those that have expired", () => {
  expect(afterExpiries([9000, 9500]).pushback(9500)).toBe(0);
  const shedding = afterExpiries([9000, 10_000], { timeout: 4000 });
  expect([10_000, 70_000].map((now) => shedding.pushback(now))).toEqual([5000, 0]);
});

test.for([
  {
    expiries: "come in two rounds, as a burst's retries do",
    times: [3000, 3100, 6500, 6600],
    sheds: false,
  },
  { expiries: "overlap", times: [3000, 3100, 5500], sheds: true },
  { expiries: "keep coming in rounds", times: [3000, 6500, 10_000], sheds: true },
])("a young queue whose expiries $expiries sheds: $sheds", ({ times, sheds }) => {
  const queue = new AdmissionQueue();
  queue.add(work(0));
  for (const now of times) expect(queue.expires(work(now - 3000, 3000), now)).toBe(true);
  expect(queue.pushback(times.at(-1) as number) > 0).toBe(sheds);
});

test("work waits for as long as it can finish", () => {
  const queue = new AdmissionQueue();
  expect([9000, 400, Infinity].map((timeout) => queue.waitMax(timeout, 0))).toEqual([
    8000,
    300,
    Infinity,
  ]);
  queue.finishMilliseconds = 2000;
  expect([9000, 400].map((timeout) => queue.waitMax(timeout, 0))).toEqual([7000, 40]);
});

test.for([
  { name: "keeps its end", count: 87, expired: 0 },
  { name: "is refused early if it can't end in time", count: 95, expired: 16 },
])("a burst that runs into the margin $name", ({ count, expired }) => {
  const queue = new AdmissionQueue();
  const all = Array.from({ length: count }, () => work(0));
  for (const each of all) queue.add(each);
  const late = all.filter((_, turn) => queue.expires(queue.shift() as Queued, 100 * (turn + 1)));
  expect(late).toHaveLength(expired);
});

test("one pause doesn't cost a burst its end, although it has raised the reserve", () => {
  const queue = new AdmissionQueue();
  const all = Array.from({ length: 100 }, () => work(0, 10_000));
  for (const each of all) queue.add(each);
  queue.reserveMilliseconds = 7500;
  const late = all.filter((_, turn) => queue.expires(queue.shift() as Queued, 5000 + 10 * turn));
  expect(late).toEqual([]);
});

/** Callers in a loop, of whom one is served every 10 ms. Returns the times of the refusals. */
function refusalsInLoop(callers: number, { pausesAt = [] as number[] } = {}) {
  const queue = new AdmissionQueue();
  queue.finishMilliseconds = 40;
  const refusals = [];
  for (let now = 0; now < 60_000; now += pausesAt.includes(now) ? 2000 : 10) {
    while (queue.size < callers) queue.add(work(now, 5000));
    while (queue.size > 0 && queue.expires(queue.shift() as Queued, now)) refusals.push(now);
  }
  return { refusals, waitMax: queue.waitMax(5000, 60_000) };
}

test("a lasting load that waits for 94 % of its timeout is served, if its work is quick", () => {
  expect(refusalsInLoop(470).refusals).toEqual([]);
});

test("callers in a loop recover from each pause", () => {
  const { refusals, waitMax } = refusalsInLoop(440, { pausesAt: [10_000, 40_000] });
  expect(refusals.filter((time) => time % 30_000 > 15_000)).toEqual([]);
  expect(refusals.length).toBeLessThan(2 * 440);
  expect(waitMax).toBe(4000);
});

test.for([
  { load: "a burst", rate: 9, seconds: 1 },
  { load: "a short peak", rate: 2, seconds: 8.9 },
  { load: "a long, low peak", rate: 1.2, seconds: 44 },
  { load: "a pause", rate: 0.95, seconds: 120, slow: { cost: Infinity, seconds: 8.5 } },
  { load: "a cold start", rate: 0.5, seconds: 120, slow: { cost: 4, seconds: 17 } },
])("an open loop that fits its timeout is served through $load", ({ rate, seconds, slow }) => {
  const queue = new AdmissionQueue();
  let [due, room, waitMax] = [0, 0, 0];
  for (let now = 0; now < 120_000; now += 10) {
    for (due += now < seconds * 1000 ? rate : 0; due >= 1; due -= 1) queue.add(work(now, 10_000));
    room = Math.min(1, room + (slow && now < slow.seconds * 1000 ? 1 / slow.cost : 1));
    const next = room === 1 ? queue.shift() : undefined;
    if (next === undefined) continue;
    room = 0;
    expect(queue.expires(next, now)).toBe(false);
    waitMax = Math.max(waitMax, now - next.queuedAt);
  }
  expect(waitMax).toBeGreaterThan(7900);
});

test("once work has expired, the work behind it gets its full time to finish", () => {
  const queue = new AdmissionQueue();
  queue.reserveMilliseconds = 2500;
  const [first, second] = [work(0), work(1000)];
  for (const each of [...Array.from({ length: 50 }, () => work(0)), first, second]) queue.add(each);
  expect([second, first, second].map((each) => queue.expires(each, 8100))).toEqual([
    false,
    true,
    true,
  ]);
});

test("work that is measured to need more than its time left is refused, although the load is steady", () => {
  const queue = new AdmissionQueue();
  queue.finishMilliseconds = 2500;
  const last = work(0);
  for (const each of [work(0), last]) queue.add(each);
  expect(queue.expires(last, 7000)).toBe(true);
});

test("more callers in a loop than fit a timeout make the queue shed", () => {
  expect(refusalsInLoop(700).waitMax).toBeCloseTo(1000);
});

test("once work keeps expiring, it waits for a fifth of its timeout", () => {
  expect(afterExpiries([7000, 8000], { served: 5 }).waitMax(9000, 8000)).toBe(1800);
});

test("neither a burst's tail, nor rare expiries, nor impatient callers shorten the wait of others", () => {
  const queues = [
    afterExpiries([7900, 7950, 8000]),
    afterExpiries([7000, 8000], { served: 50 }),
    afterExpiries([7000, 8000], { timeout: 100 }),
  ];
  expect(queues.map((queue) => queue.waitMax(9000, 8000))).toEqual([8000, 8000, 8000]);
});

test("shedding outlasts an empty moment, and ends after a rest or a minute", () => {
  const isSheddingAfter = (addedAt: number, now: number): boolean => {
    const queue = afterExpiries([7000, 8000]);
    queue.add(work(addedAt));
    return queue.waitMax(9000, now) === 1800;
  };
  expect(isSheddingAfter(8500, 67_000)).toBe(true);
  expect(isSheddingAfter(8500, 68_000)).toBe(false);
  expect(isSheddingAfter(9500, 9500)).toBe(false);
});
