/** A store's revisions show that it has gone idle, but only while they stand for its work. */
import { expect, test } from "vitest";
import { WriteRate } from "../../../shared/base/write-rate.ts";

/** A caller gets ten responses a second. For five seconds each shows ten new revisions, and then `step` of them. */
function hasFallenAfter(step: number, { until = 20_000, jump = 0 } = {}): boolean {
  const rate = new WriteRate();
  let revision = 1000;
  for (let now = 0; now < 10_000; now += 100) {
    if (now === 5000) {
      rate.watchUntil(until);
      revision += jump;
    }
    revision += now < 5000 ? 10 : step;
    rate.update(revision, now);
  }
  return rate.hasFallen;
}

test.for([
  { name: "stays", step: 10, hasFallen: false },
  { name: "loses a fifth", step: 8, hasFallen: false },
  { name: "loses most", step: 3, hasFallen: true },
  { name: "stops, although the caller's writes go on", step: 0, hasFallen: false },
])("a rate that $name has fallen: $hasFallen", ({ step, hasFallen }) => {
  expect(hasFallenAfter(step)).toBe(hasFallen);
});

test("no fall counts after the watch is over", () => {
  expect(hasFallenAfter(3, { until: 9000 })).toBe(false);
});

test("a restored store's old revisions show no fall", () => {
  expect(hasFallenAfter(10, { jump: -1000 })).toBe(false);
});
