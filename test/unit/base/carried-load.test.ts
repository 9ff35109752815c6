/** Which loads count as ones that a store has carried before. */
import { expect, test } from "vitest";
import { CarriedLoad } from "../../../shared/base/carried-load.ts";

interface Phase {
  readonly seconds: number;
  readonly perSecond: number;
  /** By default, the store serves nothing. */
  readonly isServed?: boolean;
}

const calm = (seconds: number, perSecond: number) => ({ seconds, perSecond, isServed: true });

function isExceededAfter(phases: readonly Phase[]): boolean {
  const load = new CarriedLoad();
  let [started, inFlight, now] = [0, 0, 0];
  for (const { seconds, perSecond, isServed } of phases) {
    for (let interval = 0; interval < 10 * seconds; interval += 1) {
      now += 100;
      started += perSecond / 10;
      inFlight = isServed ? 0 : inFlight + perSecond / 10;
      load.update(started, inFlight, now);
    }
  }
  return load.isExceeded;
}

test.for<[string, readonly Phase[]]>([
  ["the load of the last two seconds", [calm(2, 200), { seconds: 1, perSecond: 200 }]],
  ["a fifth more than the usual load", [calm(30, 300), { seconds: 2, perSecond: 360 }]],
  ["a young load whose responses are late", [calm(2, 50), { seconds: 4, perSecond: 50 }]],
  ["a cluster in a light load", [calm(30, 2), { seconds: 0.5, perSecond: 14 }]],
  ["a load that has grown", [calm(30, 10), calm(20, 90), { seconds: 2, perSecond: 90 }]],
  ["a load after a burst", [calm(30, 100), calm(1, 4000), { seconds: 1, perSecond: 100 }]],
])("%s counts as carried", ([, phases]) => {
  expect(isExceededAfter(phases)).toBe(false);
});

test.for<[string, readonly Phase[]]>([
  ["a load that has just begun", [{ seconds: 0.1, perSecond: 10 }]],
  ["a steady load that is never served", [{ seconds: 60, perSecond: 10 }]],
  ["the start of a jump", [calm(5, 100), { seconds: 0.2, perSecond: 400 }]],
  ["the rate of a first burst", [calm(0.3, 1000), { seconds: 0.5, perSecond: 1000 }]],
  [
    "a fifth of the load that ended 15 s ago",
    [calm(6, 2000), calm(15, 150), { seconds: 1, perSecond: 400 }],
  ],
  ["the load of a minute ago", [calm(30, 100), calm(60, 10), { seconds: 1, perSecond: 100 }]],
])("%s is too much", ([, phases]) => {
  expect(isExceededAfter(phases)).toBe(true);
});

test("a steady load whose responses come in convoys stays carried, however often it is checked", () => {
  const load = new CarriedLoad();
  const exceeded = new Set<boolean>();
  for (let now = 100; now <= 60_000; now += 100) {
    // Calls start in clusters of 20, and each convoy leaves 150 of them in flight.
    const started = 20 * Math.floor(now / 400);
    if (now % 2000 === 0) load.update(started, 150, now);
    else load.offered(started, 150 + (now % 2000) / 20, now);
    if (now > 20_000) exceeded.add(load.isExceeded);
  }
  expect(exceeded).toEqual(new Set([false]));
});

test.for([
  { perSecond: 100, isExceeded: false },
  { perSecond: 200, isExceeded: true },
])(
  "once 100 calls a second are accepted, $perSecond are too much: $isExceeded",
  ({ perSecond, isExceeded }) => {
    const load = new CarriedLoad();
    load.update(0, 0, 0);
    load.accept(0.1);
    load.offered(500, 500, 5000);
    load.offered(500 + perSecond, 500 + perSecond, 6000);
    expect(load.isExceeded).toBe(isExceeded);
  },
);
