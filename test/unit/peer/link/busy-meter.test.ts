/** A member's busy time, on an event loop whose work takes as long as the test says. */
import { expect, test } from "vitest";
import { BusyMeter } from "../../../../shared/peer/link/busy-meter.ts";
import { untyped } from "../../../support/untyped.ts";
import { putOp, rangeOp } from "../driven-cluster.ts";

const CALL = { hasWindow: true };

class Loop {
  time = 0;
  hasApplyBacklog = false;
  readonly timers = new Set<{ readonly at: number; readonly run: () => void }>();
  readonly meter: BusyMeter;

  constructor({ flushesOnLoop = false } = {}) {
    const schedule = (milliseconds: number, run: () => void) => {
      const timer = { at: this.time + milliseconds, run };
      this.timers.add(timer);
      return () => void this.timers.delete(timer);
    };
    const host = {
      now: () => this.time,
      schedule,
      defer: (run: () => void) => run(),
      flushesOnLoop: () => flushesOnLoop,
    };
    this.meter = new BusyMeter(host, this);
  }

  /** Runs iterations for this long. Each reads `calls`, 10 ms apart, and then stalls. Returns the busy time. */
  run(milliseconds: number, { calls = 1, stall = 0 } = {}): number | undefined {
    for (const end = this.time + milliseconds; this.time < end;) {
      for (let call = 0; call < calls; call += 1) {
        this.meter.called(CALL);
        this.time += 10;
      }
      this.time += stall;
      for (const timer of [...this.timers].filter(({ at }) => at <= this.time)) {
        this.timers.delete(timer);
        timer.run();
      }
    }
    return this.meter.read(CALL);
  }
}

test("a member that reads each call as it arrives reports nothing", () => {
  expect(new Loop().run(5000)).toBeUndefined();
});

test("the busy time grows while calls wait, up to four seconds", () => {
  const loop = new Loop();
  expect([1000, 1000, 9000].map((each) => loop.run(each, { calls: 20 }))).toEqual([
    890, 1890, 4000,
  ]);
});

test("a result in the middle of a long iteration reports that iteration", () => {
  const loop = new Loop();
  for (; loop.time < 1500; loop.time += 10) loop.meter.called(CALL);
  expect(loop.meter.read(CALL)).toBe(1390);
});

test("a busy period fades over its own length", () => {
  const loop = new Loop();
  loop.run(2000, { calls: 20 });
  expect([loop.run(1000), loop.run(1000)]).toEqual([950, undefined]);
});

test("entries that wait to be applied count, although no sample waits", () => {
  const loop = new Loop();
  loop.hasApplyBacklog = true;
  expect(loop.run(1000)).toBe(890);
});

test.for([
  { flushesOnLoop: true, stall: 500, isBusy: false },
  { flushesOnLoop: true, stall: 3000, isBusy: false },
  { flushesOnLoop: false, stall: 500, isBusy: true },
])(
  "stalls of $stall ms count as busy only if they can't be flushes: $isBusy",
  ({ stall, isBusy, ...host }) => {
    expect(new Loop(host).run(10_000, { calls: 5, stall })).toBe(isBusy ? 4000 : undefined);
  },
);

test("a stall between seconds of calls leaves most of the busy time", () => {
  const loop = new Loop({ flushesOnLoop: true });
  expect(loop.run(20_000, { calls: 200, stall: 1000 })).toBeGreaterThan(3000);
});

test.for([
  { others: 20, isReported: true },
  { others: 80, isReported: false },
])(
  "beside $others calls without a window, 300 with one get a busy time: $isReported",
  ({ others, isReported }) => {
    const loop = new Loop();
    loop.run(3000, { calls: 20 });
    for (let call = 0; call < others; call += 1) loop.meter.called({});
    expect(loop.meter.read(CALL) !== undefined).toBe(isReported);
    expect(loop.meter.read({})).toBeUndefined();
    expect(loop.run(8000, { calls: 20 })).toBe(4000);
  },
);

test("of calls that don't overlap, only the 32nd starts a sample", () => {
  const { meter, timers } = new Loop();
  const counts = Array.from({ length: 32 }, () => {
    meter.read(meter.called(CALL));
    return timers.size;
  });
  expect(counts.indexOf(1)).toBe(31);
});

test("an iteration of calls that don't overlap is no stall", () => {
  const loop = new Loop({ flushesOnLoop: true });
  for (; loop.time < 3000; loop.time += 2) loop.meter.read(loop.meter.called(CALL));
  expect(loop.run(1, { calls: 0, stall: 1 })).toBeGreaterThan(2500);
});

test("the samples end soon after the calls, even if other work goes on", () => {
  const loop = new Loop();
  loop.run(1000, { calls: 20 });
  expect(loop.timers.size).toBe(1);
  loop.run(4100, { calls: 0, stall: 100 });
  expect(loop.timers.size).toBe(0);
});

test("a member that has stopped holds no timer", () => {
  const loop = new Loop();
  loop.run(1000, { calls: 20 });
  loop.meter.stop();
  loop.run(200, { calls: 20 });
  expect(loop.timers.size).toBe(0);
});

test.for([
  { name: "only read", success: [rangeOp("k", "")], isReported: true },
  { name: "write", success: [putOp("k", "v")], isReported: false },
])(
  "beside 100 transactions without a window that $name, 300 calls get a busy time: $isReported",
  ({ success, isReported }) => {
    const loop = new Loop();
    loop.run(3000, { calls: 20 });
    const txn = loop.meter.interceptor.kv?.txn?.(untyped(() => undefined));
    const op = { kind: "txn", compares: [], success, failure: [] } as const;
    for (let call = 0; call < 100; call += 1) void txn?.(op, untyped({}), untyped({}));
    expect(loop.meter.read(CALL) !== undefined).toBe(isReported);
  },
);
