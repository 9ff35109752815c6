/** What makes a member look distant. */
import { expect, test } from "vitest";
import { RoundTripEstimate } from "../../../../../node-runner/member/peer-transport/round-trip-estimate.ts";

test.for([
  { what: "follows a longer route", pings: [1, 70, 71, 72], idle: 1, expected: 70 },
  { what: "ignores a pause", pings: [1, 900, 900], idle: 1, expected: 1 },
  { what: "ignores lasting load", pings: [1, 70, 71, 72], idle: 0.2, expected: 1 },
  { what: "falls despite load", pings: [70, 2], idle: 0.2, expected: 2 },
])("the estimate $what", ({ pings, idle, expected }) => {
  const estimate = new RoundTripEstimate();
  for (const milliseconds of pings) {
    estimate.add({ milliseconds, idleMilliseconds: idle * milliseconds });
  }
  expect(estimate.milliseconds).toBe(expected);
});
