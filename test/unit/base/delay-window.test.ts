/** A window's states, interval by interval. `call-admission.test.ts` runs whole loads against modelled stores. */
import { expect, test } from "vitest";
import { DelayWindow } from "../../../shared/base/delay-window.ts";

/** A window, its clock, and the busy time that its store reports. */
class Driven {
  readonly window = new DelayWindow();
  now = 0;
  busy = 4000;

  /** Runs an interval in which all calls take `latency`, and returns the window's size. */
  readonly respond = (latency: number, count = 40, inFlight = 40, hasQueue = true): number => {
    const startedAt = this.now + 1;
    this.now = startedAt + latency;
    for (let each = 0; each < count; each += 1)
      this.window.responded(startedAt, this.now, this.busy);
    this.window.adjust(inFlight, hasQueue, this.now);
    return this.window.size;
  };

  /** From now on, the store reports too short a busy time for the tests' latencies. */
  idle(busy = 100): this {
    this.busy = busy;
    return this;
  }

  /** Makes the window strict, with a size of 20. */
  limit(): this {
    expect([10, 1800].map((latency) => this.respond(latency))).toEqual([Infinity, 20]);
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
  { latency: 900, busy: 4000, size: Infinity },
  { latency: 1800, busy: 0, size: Infinity },
  { latency: 1800, busy: 800, size: Infinity },
  { latency: 1800, busy: 1000, size: 20 },
  { latency: 8000, busy: 1900, size: Infinity },
  { latency: 8000, busy: 4000, size: 5 },
])(
  "a latency of $latency ms and a busy time of $busy ms give size $size",
  ({ latency, busy, size }) => {
    const driven = Object.assign(new Driven(), { busy });
    driven.respond(10);
    expect(driven.respond(latency)).toBe(size);
  },
);

test("three calls in flight are no queue", () => {
  const { respond } = new Driven();
  expect([10, 5000].map((each) => respond(each, 3, 3))).toEqual([Infinity, Infinity]);
});

test("a burst that already drains leaves the window open", () => {
  const { respond } = new Driven();
  respond(10);
  expect([respond(500, 40, 400), respond(1500, 40, 200)]).toEqual([Infinity, Infinity]);
});

test("a response without a busy time doesn't at once outdate one that has it", () => {
  const { window, respond } = new Driven();
  respond(10);
  window.responded(100, 1900, 1800);
  window.responded(100, 2000, 0);
  window.adjust(40, false, 2000);
  expect(window.size).toBe(20);
});

test.for([
  { busy: 500, size: 100 },
  { busy: 100, size: Infinity },
])(
  "if responses stop after a busy time of $busy ms, the window gets size $size",
  ({ busy, size }) => {
    const driven = Object.assign(new Driven(), { busy });
    for (const latency of [10, 100]) driven.respond(latency);
    driven.window.waiting(driven.now, 200, driven.now + 1100);
    expect(driven.window.size).toBe(size);
  },
);

test("the busy time of an earlier burst doesn't make an outage look like a queue", () => {
  const { window, respond } = new Driven();
  respond(10);
  window.waiting(1000, 200, 3000);
  expect(window.size).toBe(Infinity);
  window.idle(5000);
  expect(window.suspectsQueue).toBe(false);
});

test("a delay that the store had while it was idle raises the target", () => {
  const driven = new Driven().idle();
  for (const latency of [10, 3000]) driven.respond(latency);
  driven.busy = 4000;
  expect([3900, 4400].map((each) => driven.respond(each))).toEqual([Infinity, 20]);
});

test("a raised target ends with the first fast call", () => {
  const driven = new Driven().idle();
  for (const latency of [10, 3000]) driven.respond(latency);
  driven.busy = 4000;
  expect([200, 1800].map((each) => driven.respond(each))).toEqual([Infinity, 20]);
});

test.for([
  { latency: 600, sizes: [40, 80] },
  { latency: 3000, sizes: [40, 80] },
  { latency: 6000, sizes: [25, 31] },
])(
  "once its store is idle, a window at a latency of $latency ms grows to $sizes",
  ({ latency, sizes }) => {
    const { respond } = new Driven().limit().idle();
    expect([respond(latency, 400), respond(latency, 400)]).toEqual(sizes);
  },
);

test("if its store stops reporting a busy time, a window doesn't release all waiting calls at once", () => {
  expect(new Driven().limit().idle(0).respond(900)).toBe(40);
});

test("a window that timeouts have closed only doubles, because its store may report no queue at all", () => {
  const driven = new Driven().idle(0);
  for (const latency of [5, 1800]) driven.respond(latency);
  expect(driven.fail(10_000, 4, 100)).toBe(10);
  expect([driven.respond(900), driven.respond(900)]).toEqual([20, 40]);
});

test("at an idle store, a window for which nothing waits opens at any latency", () => {
  const { respond } = new Driven().limit().idle();
  expect(respond(6000, 40, 10, false)).toBe(Infinity);
});

test("at an idle store, one call that has waited for too long doesn't shrink the window", () => {
  const driven = new Driven().limit().idle();
  const size = driven.respond(3000);
  expect(driven.fail(3000, 1, size)).toBe(size);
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
    if (served > 0) window.responded(now, now + 200, 4000);
  }
  expect(window.size).toBe(size);
});

test.for([
  { failing: "one caller in ten", served: 9, size: Infinity },
  { failing: "every caller", served: 0, size: 20 },
])(
  "if $failing times out after two seconds, an open window gets size $size",
  ({ served, size }) => {
    const { window, respond } = new Driven().idle();
    for (const latency of [5, 1800]) respond(latency);
    for (let call = 0; call < 40; call += 1) {
      window.failed(2000, 40, 4000);
      for (let each = 0; each < served; each += 1) window.responded(2000, 4000, 0);
    }
    expect(window.size).toBe(size);
  },
);

test("one lost call doesn't limit a window at a slow store, but four in a row do", () => {
  const driven = new Driven().idle();
  for (const latency of [5, 1800]) driven.respond(latency);
  const sizes = Array.from({ length: 4 }, () => driven.fail(10_000, 1, 40));
  expect(sizes).toEqual([Infinity, Infinity, Infinity, 4]);
});

test("one call without a deadline doesn't hide the timeouts of impatient ones", () => {
  const driven = new Driven().idle();
  driven.window.arrived(Infinity);
  for (let call = 0; call < 100; call += 1) driven.window.arrived(3000);
  for (const latency of [5, 1800]) driven.respond(latency);
  expect(driven.fail(3000, 4, 40)).toBe(13);
});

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
  window.idle(5000);
  respond(10);
  expect(window.finishMilliseconds).toBe(15);
});

test("other work at the store doesn't shrink a window to nothing", () => {
  const { window, respond } = new Driven().limit();
  respond(900);
  for (let interval = 0; interval < 5; interval += 1) respond(1600);
  expect(window.size).toBeGreaterThan(20);
});

test("while other clients hold the latency near the target, a window waits long before it outbids them", () => {
  const { respond } = new Driven().limit();
  const sizes = Array.from({ length: 12 }, () => respond(1100, 400));
  expect(Math.max(...sizes)).toBeLessThanOrEqual(20);
  for (let interval = 0; interval < 20; interval += 1) respond(1100, 400);
  expect(respond(1100, 400)).toBeGreaterThan(40);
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
