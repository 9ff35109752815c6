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

test("work waits while it can finish, and for a third of its timeout once some could not", () => {
  const queue = new AdmissionQueue();
  expect(queue.expires(work(0), 7999)).toBe(false);
  expect(queue.expires(work(0), 8000)).toBe(true);
  expect([5000, 5001].map((at) => queue.expires(work(at), 8000))).toEqual([true, false]);
});

test("an impatient caller doesn't shorten the wait of others", () => {
  const queue = new AdmissionQueue();
  expect(queue.expires(work(5000, 100), 5075)).toBe(true);
  expect(queue.expires(work(0), 5075)).toBe(false);
});

test("shedding outlasts an empty moment, and ends after a rest or a minute", () => {
  const isSheddingAfter = (addedAt: number, now: number): boolean => {
    const queue = new AdmissionQueue();
    queue.expires(work(0), 8000);
    queue.add(work(addedAt));
    return queue.isShedding(9000, now);
  };
  expect(isSheddingAfter(8500, 67_000)).toBe(true);
  expect(isSheddingAfter(8500, 68_000)).toBe(false);
  expect(isSheddingAfter(9500, 9500)).toBe(false);
});
