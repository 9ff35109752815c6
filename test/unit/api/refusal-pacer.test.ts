/** The delays of errors for large requests. */
import { expect, test } from "vitest";
import { RefusalPacer } from "../../../shared/api/refusal-pacer.ts";

const LARGE = { bytes: 100_000 };

test("a few errors are sent at once, the next ones four a second, and none over a second late", () => {
  const pacer = new RefusalPacer();
  const delays = Array.from({ length: 10 }, () => pacer.delay(LARGE, 5000));
  expect(delays).toEqual([0, 0, 0, 0, 250, 500, 750, 1000, 1000, 1000]);
  expect(pacer.delay({ bytes: 60_000 }, 5000)).toBe(0);
  expect(pacer.delay({ ...LARGE, deadline: 5100 }, 5000)).toBe(50);
  // A flood leaves no debt.
  expect(pacer.delay(LARGE, 6250)).toBe(0);
});

test.each([
  [1, 44],
  [2, 22],
  [64, 11],
])("a caller that repeats %i MiB after each error sends it %i times in 10 s", (mib, times) => {
  const pacer = new RefusalPacer();
  const request = { bytes: mib * 1024 * 1024 };
  expect(new RefusalPacer().delay(request, 0)).toBe(0);
  let requests = 0;
  for (let now = 0; now < 10_000; now += 3 + pacer.delay(request, now)) requests += 1;
  expect(requests).toBe(times);
});
