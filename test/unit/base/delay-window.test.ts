/** A window's states, interval by interval. `call-admission.test.ts` runs whole loads against modelled stores. */
import { expect, test } from "vitest";
import { DelayWindow } from "../../../shared/base/delay-window.ts";

/** A window under 50 calls a second, and its clock. */
class Driven {
  readonly window = new DelayWindow();
  now = 0;

  /** Runs an interval in which all calls take `latency`, and returns the window's size. */
  readonly respond = (latency: number, count = 40, inFlight = 40): number => {
    const startedAt = this.now + 1;
    this.now = startedAt + latency;
    for (let each = 0; each < count; each += 1) this.window.responded(startedAt, this.now);
    this.window.adjust(inFlight, this.now / 20, true, this.now);
    return this.window.size;
  };

  /** Makes the load count as carried. */
  calm(): this {
    for (let interval = 0; interval < 300; interval += 1) this.respond(50);
    return this;
  }

  /** Runs rounds of calls until the probe has ended, and returns the window's size. */
  probe(latency: number): number {
    expect(this.window.probe).toBeDefined();
    for (let round = 0; round < 200 && this.window.probe; round += 1) this.respond(latency);
    return this.window.size;
  }

  /** Makes the window strict, with a size of 20. */
  limit(latencies = [10, 200, 600, 1800]): this {
    for (const latency of latencies) this.respond(latency);
    this.probe(50);
    return this;
  }

  /** Reports calls that have just failed after `latency`, and returns the window's size. */
  fail(latency: number, count = 1, inFlight = 20): number {
    const startedAt = this.now + 1;
    this.now = startedAt + latency;
    for (let each = 0; each < count; each += 1) this.window.failed(startedAt, inFlight, this.now);
    return this.window.size;
  }
}

test.for([
  { calls: "fast", latency: 50, size: 20 },
  { calls: "fairly fast", latency: 600, size: 20 },
  { calls: "as slow as before", latency: 1800, size: Infinity },
])("if a probe's calls are $calls, the window gets size $size", ({ latency, size }) => {
  const driven = new Driven().calm();
  expect([400, 1200, 1800].map((each) => driven.respond(each))).toEqual([Infinity, Infinity, 3]);
  expect(driven.probe(latency)).toBe(size);
});

test("one fairly fast round among slow ones proves no queue", () => {
  const driven = new Driven().calm();
  for (const latency of [400, 1200, 1800, 700]) driven.respond(latency);
  expect(driven.probe(1800)).toBe(Infinity);
});

test.for([
  { latencies: "in small steps", step: 100, size: 10 },
  { latencies: "in one step", step: 2200, size: Infinity },
])(
  "if latency has risen $latencies to 4 s, a fall to 1.2 s gives the window size $size",
  ({ step, size }) => {
    const driven = new Driven().calm();
    for (const latency of [400, 1200, 1800]) driven.respond(latency);
    const startedAt = driven.now;
    for (let latency = 1800 + step; latency <= 4000; latency += step) {
      driven.now = startedAt + latency;
      driven.window.responded(startedAt, driven.now);
    }
    expect(driven.probe(1200)).toBe(size);
  },
);

test.for([
  { latency: 2600, size: 40 },
  { latency: 3400, size: Infinity },
])(
  "if latency has risen gradually to 4 s, and a probe's calls take $latency ms, the window gets size $size",
  ({ latency, size }) => {
    const driven = new Driven().calm();
    for (const each of [400, 1200, 1800]) driven.respond(each);
    const startedAt = driven.now;
    for (driven.now += 1900; driven.now <= startedAt + 4000; driven.now += 100)
      driven.window.responded(startedAt, driven.now);
    expect(driven.probe(latency)).toBe(size);
  },
);

test.for([4000, 5000, 6000, 7000, 8000])(
  "with a timeout of %i ms, a window whose probe has lowered the latency in part aims at half of that",
  (timeout) => {
    const driven = new Driven().calm();
    for (let call = 0; call < 100; call += 1) driven.window.arrived(timeout);
    for (const each of [400, 1200, 1800]) driven.respond(each);
    const startedAt = driven.now;
    for (driven.now += 1900; driven.now <= startedAt + 4000; driven.now += 100)
      driven.window.responded(startedAt, driven.now);
    const size = driven.probe(2600);
    const grown = driven.respond(timeout / 2 - 100, 400);
    expect(grown).toBeGreaterThan(size);
    expect(driven.respond(timeout / 2 + 100, 400)).toBeLessThan(grown);
  },
);

test("a probe that has found a queue goes on for a while, so that other clients find it too", () => {
  const driven = new Driven().calm();
  for (const latency of [400, 1200, 1800]) driven.respond(latency);
  expect([50, 700, 700, 200].map((each) => driven.respond(each))).toEqual([3, 3, 3, 20]);
});

test("a probe whose last round was fast gets time for another", () => {
  const driven = new Driven().calm();
  for (const latency of [400, 1200, 1800, 1800, 2000, 700]) driven.respond(latency);
  expect(driven.probe(700)).toBe(20);
});

test("a far store's probe keeps the round trip full", () => {
  const { respond } = new Driven();
  expect([400, 1000, 2500].map((each) => respond(each, 40, 3000)).at(-1)).toBe(480);
});

test("after a probe has found no queue, only a far higher latency starts the next one", () => {
  const driven = new Driven().calm();
  for (const latency of [400, 1200, 1800]) driven.respond(latency);
  driven.probe(1800);
  expect([2000, 3000, 3400].map((each) => driven.respond(each))).toEqual([Infinity, Infinity, 3]);
});

test("after a jump of the load, a probe holds all calls until the queue has drained", () => {
  const driven = new Driven();
  for (const latency of [50, 400, 1200]) driven.respond(latency);
  driven.window.arrived(4500);
  expect(driven.window.probe?.holdMilliseconds).toBe(Infinity);
  driven.respond(1800);
  expect(driven.window.probe?.holdMilliseconds).toBe(2700);
});

test.for([
  { latency: 5000, size: Infinity },
  { latency: 8000, size: 5 },
])(
  "if a jump has raised latency to $latency ms, and the store stalls, the window gets size $size",
  ({ latency, size }) => {
    const driven = new Driven();
    for (const each of [50, 400, latency]) driven.respond(each);
    expect(driven.probe(latency)).toBe(size);
  },
);

test.for([
  { timeout: 60_000, hold: 4050 },
  { timeout: 4500, hold: 810 },
])("under a carried load, a timeout of $timeout ms gives a hold of $hold", ({ timeout, hold }) => {
  const driven = new Driven().calm();
  for (const latency of [50, 400, 1200, 1800]) driven.respond(latency);
  driven.window.arrived(timeout);
  expect(driven.window.probe?.holdMilliseconds).toBe(hold);
});

test.for([
  { perSecond: 50, isLimited: false },
  { perSecond: 200, isLimited: true },
])(
  "if responses stop, and 50 calls a second become $perSecond, the window closes early: $isLimited",
  ({ perSecond, isLimited }) => {
    const driven = new Driven().calm();
    for (const latency of [200, 500]) driven.respond(latency, 1, 10);
    const { window, now } = driven;
    window.waiting(now - 200, 100, now / 20 + perSecond, now + 1000);
    expect(window.size < Infinity).toBe(isLimited);
  },
);

test.for([
  { before: "slow", latency: 500, probes: true },
  { before: "fast", latency: 60, probes: false },
])(
  "if $before responses stop as the load jumps, a probe starts after a second: $probes",
  ({ latency, probes }) => {
    const driven = new Driven().calm();
    driven.respond(latency, 1, 10);
    const { window, now } = driven;
    window.waiting(now + 50, 200, now / 20 + 200, now + 1100);
    expect([!!window.probe, window.suspectsQueue]).toEqual([probes, probes]);
  },
);

test.for([
  { delay: 800, holds: 1900, shrinks: 2100 },
  { delay: 1300, holds: 3900, shrinks: 4100 },
])(
  "after a jump, a probe whose calls take $delay ms gives a target between $holds and $shrinks ms",
  ({ delay, holds, shrinks }) => {
    const driven = new Driven();
    for (const latency of [50, 400, 1200]) driven.respond(latency);
    expect(driven.probe(delay)).toBe(40);
    expect([holds, shrinks].map((each) => driven.respond(each, 400))).toEqual([44, 39]);
  },
);

test.for([
  { latency: 3000, size: 40 },
  { latency: 8000, size: 20 },
])(
  "a failure after $latency ms leaves a window of $size with the target that its probe has raised",
  ({ latency, size }) => {
    const driven = new Driven();
    for (const each of [50, 400, 1200]) driven.respond(each);
    driven.probe(1300);
    expect(driven.fail(latency, 1, 40)).toBe(size);
    expect(driven.respond(2500, 400)).toBeGreaterThan(size);
  },
);

test("a few patient calls don't keep a raised target above the timeout of the calls that fail", () => {
  const driven = new Driven();
  for (const each of [50, 400, 1200]) driven.respond(each);
  driven.probe(1300);
  for (const timeout of [10_000, 3000]) driven.window.arrived(timeout);
  const size = driven.fail(3000, 1, 40);
  expect(size).toBe(26);
  expect(driven.respond(2500, 400)).toBeLessThan(size);
});

test("on a clock of whole milliseconds, a probe whose calls take no time gives a usable window", () => {
  const driven = new Driven();
  for (const latency of [50, 400, 1200]) driven.respond(latency);
  driven.window.responded(driven.now - 1, (driven.now += 3000));
  for (let round = 0; round < 100 && driven.window.probe; round += 1) {
    driven.now += 100;
    driven.respond(0);
  }
  expect([driven.window.probe, driven.window.size]).toEqual([undefined, 13]);
});

test.for([
  { calls: 0, goesOn: false },
  { calls: 1, goesOn: true },
])(
  "if $calls calls have arrived, a probe with 3 places outlasts an empty window: $goesOn",
  ({ calls, goesOn }) => {
    const { window, respond } = new Driven();
    for (const latency of [50, 400, 1200]) respond(latency);
    for (let call = 0; call < calls; call += 1) window.arrived(10_000);
    window.idle(0);
    expect(window.size).toBe(goesOn ? 3 : Infinity);
  },
);

test("after an unclear probe, the window has room for the load that it has held back", () => {
  const driven = new Driven();
  for (const latency of [50, 400, 1200]) driven.respond(latency);
  for (let call = 0; call < 800; call += 1) driven.window.arrived(10_000);
  // That is about 200 calls a second, which need 260 places, and a quarter more to catch up.
  expect(driven.probe(1300)).toBe(333);
});

test("a store that is slow by itself is not probed again when its window opens, or after one quick flush", () => {
  const driven = new Driven();
  for (const latency of [50, 400, 1700]) driven.respond(latency);
  driven.probe(1300);
  driven.window.open(1300);
  const sizes = [200, 600, 1400, 2400].map((each) => driven.respond(each));
  expect(new Set(sizes)).toEqual(new Set([Infinity]));
});

test("after a peak, no load counts as carried at first", () => {
  const driven = new Driven().calm().limit([400, 1200, 1800]);
  driven.window.open();
  expect([50, 400, 1200].map((each) => driven.respond(each))).toEqual([Infinity, Infinity, 3]);
});

test("the front of a convoy doesn't double a window", () => {
  const { respond } = new Driven().limit();
  const size = respond(900);
  expect(respond(150, 2)).toBeLessThan(1.2 * size);
});

test("a window at its minimum gains a call in each interval below the target", () => {
  const driven = new Driven().limit();
  driven.respond(900);
  driven.fail(5000);
  expect(driven.fail(5000)).toBe(2);
  expect([900, 900, 900].map((each) => driven.respond(each))).toEqual([3, 4, 5]);
});

test.for([
  { refused: "every call", served: 0, size: 10 },
  { refused: "every second call", served: 1, size: 20 },
])("quick refusals of $refused take a window from 20 to $size", ({ served, size }) => {
  const { window, now } = new Driven().limit();
  for (let call = 0; call < 30; call += 1) {
    window.failed(now, 20, now + 200);
    if (served > 0) window.responded(now, now + 200);
  }
  expect(window.size).toBe(size);
});

test.for([
  { failing: "one caller in ten", served: 9, size: Infinity },
  { failing: "every caller", served: 0, size: 20 },
])(
  "if $failing times out after two seconds, an open window gets size $size",
  ({ served, size }) => {
    const { window, respond } = new Driven();
    for (const latency of [5, 1800]) respond(latency);
    for (let call = 0; call < 40; call += 1) {
      window.failed(2000, 40, 4000);
      for (let each = 0; each < served; each += 1) window.responded(2000, 4000);
    }
    expect(window.size).toBe(size);
  },
);

test("one lost call doesn't limit a window at a slow store, but four in a row do", () => {
  const driven = new Driven();
  for (const latency of [5, 1800]) driven.respond(latency);
  const sizes = Array.from({ length: 4 }, () => driven.fail(10_000, 1, 40));
  expect(sizes).toEqual([Infinity, Infinity, Infinity, 4]);
});

test("one call without a deadline doesn't hide the timeouts of impatient ones", () => {
  const driven = new Driven();
  driven.window.arrived(Infinity);
  for (let call = 0; call < 100; call += 1) driven.window.arrived(3000);
  for (const latency of [5, 1800]) driven.respond(latency);
  expect(driven.fail(3000, 4, 40)).toBe(13);
});

test("timeouts of the calls from before a probe end it, and limit the window", () => {
  const driven = new Driven();
  for (const latency of [10, 200, 600, 1800]) driven.respond(latency);
  const { window, now } = driven;
  for (let call = 0; call < 4; call += 1) window.failed(now - 100, 40, now + 9900);
  expect([window.probe, window.size]).toEqual([undefined, 4]);
});

test("timeouts after a probe are no outage, although the last step of the latency was below the target", () => {
  const driven = new Driven().calm();
  for (const latency of [300, 600, 950, 1050]) driven.respond(latency);
  expect(driven.probe(5000)).toBe(Infinity);
  expect(driven.fail(10_000, 4, 40)).toBe(4);
});

test.for([
  { load: "a carried load", isCalm: true, size: 8 },
  { load: "a new load", isCalm: false, size: 2 },
])(
  "after timeouts under $load, a latency of 2 s takes the window from 4 to $size",
  ({ isCalm, size }) => {
    const driven = isCalm ? new Driven().calm() : new Driven();
    for (const latency of [50, 1800]) driven.respond(latency);
    expect(driven.fail(10_000, 4, 40)).toBe(4);
    expect(driven.respond(2000)).toBe(size);
  },
);

test("a timeout just past the target still shrinks a window", () => {
  expect(new Driven().limit().fail(1010)).toBe(14);
});

test("a call's margin covers a recent slow interval, and returns to the usual latency", () => {
  const { window, respond } = new Driven().limit();
  respond(6000);
  respond(400);
  expect(window.finishMilliseconds).toBeCloseTo(2850);
  for (let interval = 0; interval < 20; interval += 1) respond(900);
  expect(window.finishMilliseconds).toBe(1350);
});

test("a window that opens forgets its slow calls", () => {
  const { window, respond } = new Driven().limit();
  respond(6000);
  window.open();
  respond(10);
  expect(window.finishMilliseconds).toBe(15);
});

test("a steady delay just after a peak doesn't shrink a window to nothing", () => {
  const { window, respond } = new Driven().limit();
  respond(900);
  for (let interval = 0; interval < 5; interval += 1) respond(1600);
  expect(window.size).toBeGreaterThan(20);
});

test.for([50, 900])(
  "while other clients hold the latency near the target, a window whose probe took %i ms waits long before it outbids them",
  (delay) => {
    const driven = new Driven();
    const { respond } = driven;
    for (const latency of [50, 400, 8000]) respond(latency);
    driven.probe(delay);
    const sizes = Array.from({ length: 12 }, () => respond(1100, 400));
    expect(Math.max(...sizes)).toBeLessThanOrEqual(5);
    for (let interval = 0; interval < 12; interval += 1) respond(1100, 400);
    expect(respond(1100, 400)).toBeGreaterThan(40);
  },
);

test("a delay near the target ends a window's trial soon, if even its probe was no faster", () => {
  const driven = new Driven();
  for (const latency of [50, 400, 8000]) driven.respond(latency);
  expect(driven.probe(1100)).toBe(5);
  for (let interval = 0; interval < 14; interval += 1) driven.respond(1100, 400);
  expect(driven.window.size).toBeGreaterThan(40);
});

test("a window that has taken others' queue for a delay returns to its target once it adds to it", () => {
  const { window, respond } = new Driven().limit();
  for (let interval = 0; interval < 5; interval += 1) respond(1600, 400);
  expect(window.size).toBeGreaterThan(40);
  expect(respond(5000, 400)).toBe(8);
  expect(respond(1200, 400)).toBeLessThan(8);
});

test("a window grows at a steady delay above the lenient target", () => {
  const { window, respond } = new Driven().limit();
  for (let interval = 0; interval < 8; interval += 1) respond(4500, 400);
  expect(window.size).toBeGreaterThan(100);
});

test("a window that has taken a steady delay for a queue gets room for its former load at once", () => {
  const { respond } = new Driven().calm().limit([400, 1200, 1800]);
  const [halved, restored] = [respond(5000), respond(5000)];
  expect(halved).toBe(10);
  // At this delay, 50 calls a second need 250 places.
  expect(restored).toBeGreaterThanOrEqual(250);
});

test("after a peak, a far store's window doubles while the latency shows no queue", () => {
  const driven = new Driven();
  for (const latency of [600, 1500, 5000]) driven.respond(latency, 500, 100);
  expect(driven.probe(600)).toBe(20);
  expect([600, 600, 900].map((each) => driven.respond(each, 500))).toEqual([40, 80, 88]);
});
