/** The entries into which a round of expiries is split. */
import { expect, test } from "vitest";
import { PacedExpiry } from "../../../../../shared/peer/service/lease/paced-expiry.ts";

/** Rounds of 4 parts over `due` parts of work. An entry's index is its position in `shares`, from 1. */
function start(due: number, defer = (run: () => void) => run()) {
  const shares: number[] = [];
  const expiry = new PacedExpiry({ parts: 4, roundMilliseconds: 100 }, defer, (_dueBy, share) => {
    if (due <= 0) return undefined;
    due -= 4 * share;
    return shares.push(share);
  });
  return { shares, expiry };
}

test("a part waits for the one before it, and a round ends after its last", () => {
  const { shares, expiry } = start(100);
  expiry.beginRound(0);
  expiry.applied(0);
  expect(shares).toHaveLength(1);
  for (let index = 1; index < 10; index += 1) expiry.applied(index);
  expect(shares).toEqual([0.25, 0.25, 0.25, 0.25]);
});

test("slow commits don't lower the rate", () => {
  const { shares, expiry } = start(100);
  expiry.beginRound(0);
  expiry.applied(1);
  expiry.beginRound(1);
  expiry.beginRound(2);
  expect(shares).toEqual([0.25, 0.25, 0.75, 1]);
});

test("an abandoned round leaves nothing to the next", () => {
  const { shares, expiry } = start(100);
  expiry.beginRound(0);
  expiry.reset(0);
  expiry.applied(1);
  expiry.beginRound(1);
  expect(shares).toEqual([0.25, 0.25]);
});

test("a new round replaces a part that was scheduled", () => {
  const deferred: (() => void)[] = [];
  const { shares, expiry } = start(100, (run) => void deferred.push(run));
  expiry.beginRound(0);
  expiry.applied(1);
  expiry.applied(1);
  expiry.beginRound(1);
  for (const run of deferred) run();
  expect([deferred.length, shares]).toEqual([1, [0.25, 1]]);
});

test.each([
  [700, 7],
  [60_000, 20],
])("after a stall of %i ms, %i rounds are made up for, once", (stall, rounds) => {
  const { shares, expiry } = start(1000);
  expect([expiry.expireLate(stall), expiry.expireLate(stall)]).toEqual([rounds, rounds]);
  expect(shares).toEqual(Array.from({ length: rounds }, () => 1));
  expiry.applied(rounds);
  expect(expiry.expireLate(stall)).toBe(0);
});

test("a read waits for no expiry that is on time, and for the whole round once that is late", () => {
  const { shares, expiry } = start(100);
  expiry.beginRound(100);
  expect(expiry.expireLate(500)).toBe(0);
  expect([expiry.expireLate(501), shares]).toEqual([2, [0.25, 0.75]]);
});
