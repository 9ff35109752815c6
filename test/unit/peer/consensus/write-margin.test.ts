/** The write queue must refuse a write that would leave it too late to commit. */
import { expect, test } from "vitest";
import { WriteQueue } from "../../../../shared/peer/consensus/write-queue.ts";

/** Returns whether a write with 2.5 s left is refused, after earlier ones have taken these times in the log. */
function isRefusedAfter(times: readonly number[], { keepsComing = true } = {}): boolean {
  const queue = new WriteQueue();
  const expiresAt = times.reduce((sum, time) => sum + time, 2500);
  const writes = Array.from({ length: 100 }, () => ({
    flow: undefined,
    connection: undefined,
    queuedAt: 0,
    expiresAt,
  }));
  for (const write of writes) queue.add(write);
  let now = 0;
  const verdicts = [...times, 0].map((time) => {
    const write = queue.shift(now) ?? expect.unreachable();
    const isRefused = queue.expires(write, now);
    if (keepsComing) queue.add({ ...write, queuedAt: now });
    now += time;
    queue.delete(write);
    return isRefused;
  });
  return verdicts.includes(true);
}

test("the end of a burst is refused only if its commit would be too late", () => {
  expect(isRefusedAfter([2000, 2000], { keepsComing: false })).toBe(false);
  expect(isRefusedAfter([3000, 3000], { keepsComing: false })).toBe(true);
});

test("slow commits lengthen the margin, and one pause doesn't", () => {
  expect(isRefusedAfter([2000, 2000])).toBe(true);
  expect(isRefusedAfter([50, 4000])).toBe(false);
  expect(isRefusedAfter([4000, 50])).toBe(false);
});

test("callers in a loop are all served if three slow commits fit their timeout", () => {
  const queue = new WriteQueue();
  const add = (queuedAt: number) =>
    queue.add({ flow: undefined, connection: undefined, queuedAt, expiresAt: queuedAt + 10_000 });
  for (let caller = 0; caller < 250; caller += 1) add(0);
  for (let now = 0; now < 58_000; now += 2900) {
    const batch = Array.from({ length: 100 }, () => queue.shift(now) ?? expect.unreachable());
    expect(
      batch.filter((write) => queue.expires(write, now)),
      `at ${now} ms`,
    ).toHaveLength(0);
    for (const write of batch) {
      queue.delete(write);
      add(now + 2900);
    }
  }
});
