/** What the edge's record of a member concludes from its writes, and for how long. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { HealthRecord } from "../../../../../worker/upstream/members/member-health.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function afterWrite(milliseconds: number): HealthRecord {
  const health = new HealthRecord();
  const sentAt = Date.now() - milliseconds;
  health.writesEnded({ sentAt, hasSuccess: true, hasBackpressure: false });
  return health;
}

test("a quick write is a sign of life, and not of a queue", () => {
  expect(afterWrite(1000)).toMatchObject({ isSilent: false, isBusy: false, isServingQueue: false });
});

test.each([
  ["isSilent", 900, false],
  ["isServingQueue", 2000, true],
  ["isBusy", 10_000, true],
] as const)("after a queued write, %s changes at %i ms", (claim, milliseconds, before) => {
  const health = afterWrite(1001);
  vi.advanceTimersByTime(milliseconds - 1);
  expect(health[claim]).toBe(before);
  vi.advanceTimersByTime(1);
  expect(health[claim]).toBe(!before);
});

test("a write is forgotten when the clock jumps back", () => {
  const health = afterWrite(1001);
  vi.setSystemTime(Date.now() - 60_000);
  expect(health).toMatchObject({ isSilent: true, isBusy: false, isServingQueue: false });
});

test("a member that was given up counts as failed until it is heard", () => {
  const health = new HealthRecord();
  health.raceLost();
  expect(health.hasFailed).toBe(true);
  health.heard();
  expect(health.hasFailed).toBe(false);
});
