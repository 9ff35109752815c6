/** What makes a member look distant. */
import { expect, test } from "vitest";
import { RoundTripEstimate } from "../../../../../node-runner/member/peer-transport/round-trip-estimate.ts";

const slow = (count: number): number[] => Array.from({ length: count }, () => 70);

test.for([
  { what: "follows a longer route", pings: [1, ...slow(30)], idle: 1, expected: 70 },
  { what: "ignores the other member's busy phase", pings: [1, ...slow(29)], idle: 1, expected: 1 },
  { what: "ignores lasting load", pings: [1, ...slow(40)], idle: 0.2, expected: 1 },
  { what: "ignores a slow start", pings: slow(2), idle: 1, expected: undefined },
  { what: "finds a distant member under load", pings: slow(3), idle: 0.2, expected: 70 },
  { what: "falls despite load", pings: [...slow(3), 2], idle: 0.2, expected: 2 },
])("the estimate $what", ({ pings, idle, expected }) => {
  const estimate = new RoundTripEstimate();
  for (const milliseconds of pings) {
    estimate.add({ milliseconds, idleMilliseconds: idle * milliseconds });
  }
  expect(estimate.milliseconds).toBe(expected);
});
