/** Polling for the work of another request. */
import { expect, test } from "vitest";
import { pollWhile } from "../../../shared/base/time/poll.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";

test.each([
  { until: 0, timers: [], waited: 0 },
  { until: 40, timers: [20, 20], waited: 40 },
  { until: 41, timers: [20, 20, 20], waited: 60 },
])("a wait of $until ms sets the timers $timers", async ({ until, timers, waited }) => {
  const delays: number[] = [];
  const schedule: Schedule = (milliseconds, run) => {
    delays.push(milliseconds);
    const immediate = setImmediate(run);
    return () => clearImmediate(immediate);
  };
  const options = { intervalMilliseconds: 20, schedule };
  expect(await pollWhile((passed) => passed < until, options)).toBe(waited);
  expect(delays).toEqual(timers);
});
