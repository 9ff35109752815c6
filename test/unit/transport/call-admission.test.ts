/** The client's admission control must limit a modelled store's queue, and nothing that only looks like one. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { RpcError } from "../../../shared/api/errors.ts";
import type { DelayWindow } from "../../../shared/base/delay-window.ts";
import {
  CallAdmission,
  type CallBounds,
  type CallEnd,
} from "../../../shared/transport/call-admission.ts";
import type { LinkRequest } from "../../../shared/wire/link.ts";
import { untyped } from "../../support/untyped.ts";

const PUT = { method: "put", op: {} } as LinkRequest;
const GET = { method: "range", op: { kind: "range", rangeEnd: [] } } as unknown as LinkRequest;
const RELEASE = {
  method: "deleteRange",
  op: { kind: "deleteRange", rangeEnd: [] },
} as unknown as LinkRequest;
const RENEWAL = { method: "leaseKeepAlive" } as LinkRequest;
const REVOCATION = { method: "leaseRevoke" } as LinkRequest;
const BOUNDS = { timeoutMilliseconds: 10_000, flow: undefined };

beforeEach(() => void vi.useFakeTimers({ now: 0 }));
afterEach(() => void vi.useRealTimers());

/** Returns the latency of a call that is sent now; infinity if its request is stopped, and reports nothing. */
type Model = (now: number) => number;

function queueOf(perSecond: number): Model {
  let busyUntil = 0;
  return (now) => (busyUntil = Math.max(busyUntil, now) + 1000 / perSecond) - now;
}

/** After a calm start, a write waits for the next whole flush. Flushes take these times. */
function flushesOf(times: readonly number[], from: number): Model {
  let flush = 0;
  let [thisEnd, nextEnd] = [from, from];
  return (now) => {
    if (now < from) return 5;
    for (; now >= thisEnd; flush += 1) {
      [thisEnd, nextEnd] = [nextEnd, nextEnd + (times[flush % times.length] as number)];
    }
    return nextEnd - now;
  };
}

/** The end of a call at a store that has been busy for this long. */
function served(busyMilliseconds: number): CallEnd {
  return { response: untyped({ method: "put", busyMilliseconds }) };
}

/** Offers a load to a store whose latency is a queue, which it reports. */
function offer(model: Model, seconds = 30, jumpAt = 0, bounds = BOUNDS) {
  return run(model, served, { seconds, jumpAt, bounds });
}

/** Offers a load to a store whose latency is a delay of its disk or network. */
function offerToIdle(model: Model, seconds = 30, jumpAt = 0, bounds = BOUNDS) {
  return run(model, () => served(0), { seconds, jumpAt, bounds });
}

/** Starts 50 puts a second, and a fifth of that before `jumpAt`. */
async function run(
  model: Model,
  endAfter: (latency: number) => CallEnd,
  { seconds, jumpAt, bounds }: { seconds: number; jumpAt: number; bounds: CallBounds },
) {
  const admission = new CallAdmission(Date.now);
  const counts = { waited: 0, failed: 0, late: 0, sent: 0, latency: 0, highest: 0 };
  const call = async (): Promise<void> => {
    const deadline = Date.now() + bounds.timeoutMilliseconds;
    const entering = admission.enter(PUT, bounds);
    if (entering instanceof Promise) counts.waited += 1;
    const ticket = await entering;
    const latency = model(Date.now());
    counts.sent += 1;
    if (latency === Infinity) return;
    counts.latency = latency;
    counts.highest = Math.max(counts.highest, latency);
    if (Date.now() + latency > deadline) {
      counts.failed += 1;
      counts.late += 1;
    }
    setTimeout(() => admission.leave(ticket, endAfter(latency)), latency);
  };
  const starting = setInterval(() => {
    if (Date.now() >= jumpAt || Date.now() % 100 === 0) call().catch(() => (counts.failed += 1));
  }, 20);
  for (let elapsed = 0; elapsed < seconds * 1000; elapsed += 10) {
    vi.advanceTimersByTime(10);
    // An admitted call continues three microtasks later.
    for (let turn = 0; turn < 4; turn += 1) await Promise.resolve();
  }
  clearInterval(starting);
  return { admission, ...counts };
}

test.for<[string, Model]>([
  ["a far store", () => 1500],
  ["a failover to a far member", (now) => (now < 5000 ? 5 : 900)],
  ["a route that gets longer twice", (now) => [5, 200][Math.floor(now / 3000)] ?? 700],
  ["an election", (now) => (now < 5000 ? 5 : Math.max(5, 9000 - now))],
  ["a disk whose flushes begin to take 2.5 s", (now) => (now < 5000 ? 5 : 5000 - (now % 2500))],
  ["a disk with uneven flushes", flushesOf([300, 300, 500, 900, 900, 400], 12_000)],
  [
    "such a disk, under a load that is two seconds old",
    flushesOf([300, 300, 500, 900, 900, 400], 2000),
  ],
  ["ever slower calls among fast ones", (now) => (now % 60 === 0 ? now / 4 : 5)],
])("no call waits because of %s", async ([, model]) => {
  expect(await offerToIdle(model)).toMatchObject({ waited: 0, failed: 0 });
});

test("no call of a rising load waits because responses overtake each other on a longer route", async () => {
  const model: Model = (now) =>
    [5, 300][Math.floor(now / 2000)] ?? (now < 4400 ? 900 : 1100) + (now % 40) * 15;
  expect(await offerToIdle(model, 30, 3000)).toMatchObject({ waited: 0, failed: 0 });
});

test.for<[string, Model]>([
  ["in steps", (now) => [5, 300, 900][Math.floor(now / 3000)] ?? 1500],
  ["steadily to 2 s", (now) => Math.min(2000, now / 10)],
  ["to just above the target", (now) => Math.min(1300, now / 10)],
])(
  "no call fails if latency climbs %s at a store that is busy with other work",
  async ([, model]) => {
    expect((await offer(model, 60)).failed).toBe(0);
  },
);

const ERRATIC_FLUSHES = [150, 400, 1900, 1700, 200, 900, 1500, 2000, 120, 700, 1300];

test.for<[string, Model, number]>([
  ["flushes begin to vary up to 2 s", flushesOf(ERRATIC_FLUSHES, 12_000), 0],
  ["they do so under a load that is two seconds old", flushesOf(ERRATIC_FLUSHES, 2000), 0],
  ["the load jumps while they do so", flushesOf(ERRATIC_FLUSHES, 2000), 15_000],
  [
    "the load jumps just as they begin to vary around 0.6 s",
    flushesOf([150, 400, 900, 1200, 200, 700], 12_000),
    12_000,
  ],
  ["the load begins while they do so", flushesOf(ERRATIC_FLUSHES.slice(1), 0), 0],
  ["flushes begin to vary up to 3 s", flushesOf([2900, 300, 1500, 2900], 12_000), 0],
  [
    "flushes begin to vary up to 4 s",
    flushesOf([900, 1900, 3900, 3500, 700, 2800, 3900], 12_000),
    0,
  ],
  [
    "the load jumps just as they begin to vary up to 2 s",
    flushesOf(ERRATIC_FLUSHES, 12_000),
    12_000,
  ],
  ["latency climbs to 6 s in 3 s", (now) => Math.min(6000, Math.max(5, 2 * (now - 12_000))), 0],
  ["it climbs to 7.5 s in 20 s", (now) => Math.min(7500, Math.max(5, 0.375 * (now - 12_000))), 0],
  [
    "it climbs to 3 s just as the load jumps",
    (now) => Math.min(3000, Math.max(5, now - 12_000)),
    12_000,
  ],
  ["it swings up to 6 s", (now) => 3005 - 3000 * Math.cos(Math.max(0, now - 12_000) / 3000), 0],
  ["latency climbs to 6 s in the load's first 10 s", (now) => Math.min(6000, 5 + 0.6 * now), 0],
  ["latency leaps to 9 s", (now) => Math.min(9000, Math.max(5, 9 * (now - 12_000))), 0],
  [
    "it does so as the load jumps",
    (now) => Math.min(9000, Math.max(5, 9 * (now - 12_000))),
    12_000,
  ],
  ["latency climbs to 3 s in as many", (now) => Math.min(3000, Math.max(5, now - 12_000)), 0],
])("no call waits if %s", async ([, model, jumpAt]) => {
  expect(await offerToIdle(model, 50, jumpAt)).toMatchObject({ waited: 0, failed: 0 });
});

test.for([
  { call: "a write", request: PUT },
  { call: "a revocation", request: REVOCATION },
])(
  "on a link, $call doesn't overtake the writes that a larger window has admitted",
  async ({ request }) => {
    const admission = new CallAdmission(Date.now, 1000);
    const sent: string[] = [];
    const send = async (name: string, each = PUT) => {
      const entering = admission.enter(each, BOUNDS);
      const ticket = entering instanceof Promise ? await entering : entering;
      sent.push(name);
      return ticket;
    };
    const limit = (await send("first"))?.window.limit as DelayWindow;
    const size = vi.spyOn(limit, "size", "get").mockReturnValue(1);
    const calls = [send("held")];
    size.mockRestore();
    calls.push(send("finds room"), send("last", request));
    await Promise.all(calls);
    expect(sent).toEqual(["first", "held", "finds room", "last"]);
  },
);

test("no call of a steady load waits because latency jumps up twice, and falls again", async () => {
  const latencies = [600, 1800, 1800, 1800, 50, 50];
  const counts = await offerToIdle((now) =>
    now < 12_000 ? 50 : (latencies[Math.floor(now / 1000) % 6] ?? 0),
  );
  expect(counts).toMatchObject({ waited: 0, failed: 0 });
});

test.for([
  { callers: 170, timeoutMilliseconds: 10_000, pause: 0 },
  { callers: 75, timeoutMilliseconds: 5000, pause: 0 },
  { callers: 62, timeoutMilliseconds: 5000, pause: 900 },
])(
  "$callers callers in a loop, who nearly need their timeout, all succeed",
  async ({ callers, timeoutMilliseconds, pause }) => {
    const admission = new CallAdmission(Date.now);
    let busyUntil = 0;
    let count = 0;
    let slowest = 0;
    const loop = async (): Promise<void> => {
      while (Date.now() < 25_000) {
        const began = Date.now();
        const ticket = await admission.enter(PUT, { ...BOUNDS, timeoutMilliseconds });
        count += 1;
        busyUntil = Math.max(busyUntil, Date.now()) + 50 + (count === 300 ? pause : 0);
        await new Promise((resolve) => setTimeout(resolve, busyUntil - Date.now()));
        admission.leave(ticket, served(Date.now()));
        slowest = Math.max(slowest, Date.now() - began);
      }
    };
    await Promise.all([
      ...Array.from({ length: callers }, loop),
      vi.advanceTimersByTimeAsync(40_000),
    ]);
    expect(slowest).toBeLessThan(timeoutMilliseconds);
  },
);

test.for<{ name: string; model: () => Model; hasOtherCalls: boolean }>([
  { name: "one by one", model: () => queueOf(200), hasOtherCalls: false },
  { name: "one by one, beside other calls", model: () => queueOf(200), hasOtherCalls: true },
  {
    name: "most of it at the end",
    model: () => {
      const store = queueOf(200);
      return (now) => [5, 300, 700, 1200][Math.floor(store(now) / 20)] ?? 1400;
    },
    hasOtherCalls: false,
  },
])(
  "no call of repeated bursts waits, if each is served in under 1.5 s, $name",
  async ({ model, hasOtherCalls }) => {
    const admission = new CallAdmission(Date.now);
    const latencyOf = model();
    let waited = 0;
    const call = async (): Promise<void> => {
      const entering = admission.enter(PUT, BOUNDS);
      if (entering instanceof Promise) waited += 1;
      const ticket = await entering;
      const latency = latencyOf(Date.now());
      setTimeout(() => admission.leave(ticket, served(latency)), latency);
    };
    await call();
    if (hasOtherCalls) setInterval(() => void call(), 100);
    for (let burst = 0; burst < 5; burst += 1) {
      await vi.advanceTimersByTimeAsync(3000);
      for (let each = 0; each < 260; each += 1) void call();
    }
    expect(waited).toBe(0);
  },
);

test("a steady load is limited once the store has lost most of its capacity", async () => {
  const store = queueOf(20);
  const { sent, latency, highest } = await offer((now) => (now < 15_000 ? 5 : store(now)), 45);
  // A renewal waits behind these calls, and has two thirds of a lease of 10 s.
  expect(highest).toBeLessThan(4000);
  expect(sent).toBeGreaterThanOrEqual(750 + 580);
  expect(latency).toBeLessThan(1250);
});

test("while responses trickle in order, the oldest call's age closes the window", async () => {
  const { highest } = await offer(queueOf(15), 10);
  expect(highest).toBeLessThan(4000);
});

test.for([
  { name: "in order", missesConvoy: () => false },
  { name: "of which some miss their convoy", missesConvoy: (now: number) => now % 100 === 0 },
])("the window closes between two convoys of responses, $name", async ({ missesConvoy }) => {
  // After the jump, the store responds to all the calls that it has read at once. Each convoy triples in time.
  const ends = [1300, 1900, 3700, 9100];
  const { waited } = await offer(
    (now) => {
      if (now < 1000) return 5;
      const later = ends.filter((end) => end > 3 * now - 2000);
      return (later[missesConvoy(now) ? 1 : 0] ?? 9000) - now;
    },
    3.5,
    1000,
  );
  expect(waited).toBeGreaterThan(0);
});

test.for([0, 1, 2, 3])(
  "a jump doesn't flood a store that is so short of CPU time that even a lone call is slow (%i)",
  async (phase) => {
    const store = queueOf(24);
    const pauses = [450, 900, 650, 1000, 500, 800];
    let [convoy, convoyAt] = [phase, 0];
    const model: Model = (now) => {
      if (now < 1000) return 50;
      const servedAt = now + store(now);
      // The longer the backlog, the longer the store reads before it responds.
      while (convoyAt < servedAt)
        convoyAt += (pauses[convoy++ % pauses.length] as number) + (servedAt - now) / 2;
      return convoyAt - now;
    };
    const { highest, sent } = await offer(model, 45, 15_000);
    // A renewal waits behind these calls, and has two thirds of a lease of 10 s.
    expect(highest).toBeLessThan(6667);
    expect(sent).toBeGreaterThan(150 + 0.7 * 24 * 30);
  },
);

test("a store that has lost capacity is limited before calls with a short timeout fail", async () => {
  const store = queueOf(40);
  const model: Model = (now) => (now < 15_000 ? 5 : store(now));
  const { highest } = await offer(model, 45, 0, { ...BOUNDS, timeoutMilliseconds: 4000 });
  expect(highest).toBeLessThan(4000);
});

test("no call with a timeout of 3 s fails if latency climbs to 1.8 s", async () => {
  const model: Model = (now) => Math.min(1800, Math.max(5, 0.6 * (now - 12_000)));
  expect((await offerToIdle(model, 40, 0, { ...BOUNDS, timeoutMilliseconds: 3000 })).failed).toBe(
    0,
  );
});

test("a call that has just timed out keeps its place until it reports that", async () => {
  const admission = new CallAdmission(Date.now, 8);
  for (let call = 0; call < 8; call += 1) await admission.enter(PUT, BOUNDS);
  vi.advanceTimersByTime(BOUNDS.timeoutMilliseconds + 150);
  expect(admission.enter(PUT, BOUNDS)).toBeInstanceOf(Promise);
});

test("under a growing load, no call is sent with too little time to finish", async () => {
  const store = queueOf(20);
  const { late } = await offer((now) => store(now) + (now % 3000 < 1000 ? 700 : 0), 20);
  expect(late).toBe(0);
});

test("waiting calls leave in groups, although the store responds to one at a time", async () => {
  const store = queueOf(20);
  const sentAt: number[] = [];
  await offer((now) => {
    if (now > 15_000) sentAt.push(now);
    return store(now);
  });
  expect(sentAt.length / new Set(sentAt).size).toBeGreaterThan(4);
});

test("a timeout counts as a queue's only while the endpoint serves calls, and not just probes", async () => {
  const { admission } = await offer(queueOf(20), 10);
  const entering = admission.enter(PUT, { timeoutMilliseconds: 60_000, flow: 1 });
  await vi.advanceTimersByTimeAsync(500);
  const health = (await entering)?.window.healthOf(untyped({ name: "a" }));
  health?.served();
  expect(health?.isServingQueue).toBe(true);
  vi.setSystemTime(Date.now() + 3000);
  health?.heard();
  expect(health).toMatchObject({ isBusy: true, isSilent: false, isServingQueue: false });
});

test("a window keeps its limit between two convoys of calls, and opens after a rest", async () => {
  const { admission } = await offer(queueOf(20), 4);
  const sizeAfter = async (milliseconds: number) => {
    vi.setSystemTime(Date.now() + milliseconds);
    const ticket = await admission.enter(PUT, BOUNDS);
    admission.leave(ticket, { error: new Error("not a sample") });
    return ticket?.window.limit.size;
  };
  await vi.runAllTimersAsync();
  expect(await sizeAfter(2000)).toBeLessThan(100);
  expect(await sizeAfter(5000)).toBe(Infinity);
});

test("an overloaded store stays busy with a short queue, and only writes wait", async () => {
  const { admission, sent, latency } = await offer(queueOf(20));
  expect(sent).toBeGreaterThanOrEqual(600);
  expect(latency).toBeLessThan(1250);
  expect(admission.enter(GET, BOUNDS)).not.toBeInstanceOf(Promise);
  expect(admission.enter(RELEASE, BOUNDS)).not.toBeInstanceOf(Promise);
  expect(admission.enter(RENEWAL, BOUNDS)).toBeUndefined();
  const stop = new AbortController();
  const waiting = admission.enter(PUT, { ...BOUNDS, signal: stop.signal });
  stop.abort();
  await expect(waiting).rejects.toMatchObject({ code: "canceled", outcome: "none" });
});

test("gets that fill a link leave room for grants, and waiting grants for revocations", () => {
  const admission = new CallAdmission(Date.now, 1000);
  const sentOf = (request: LinkRequest, count: number) =>
    Array.from({ length: count }, () => admission.enter(request, BOUNDS)).filter(
      (entering) => !(entering instanceof Promise),
    ).length;
  expect(sentOf(GET, 1100)).toBe(1000);
  expect(sentOf({ method: "leaseGrant" } as LinkRequest, 200)).toBe(128);
  expect(sentOf(REVOCATION, 100)).toBe(100);
});

test("on a full link, grants that a later call has overtaken still count against their reserve", async () => {
  const admission = new CallAdmission(Date.now, 1000);
  const grant = () => admission.enter({ method: "leaseGrant" } as LinkRequest, BOUNDS);
  for (let gets = 0; gets < 1000; gets += 1) void admission.enter(GET, BOUNDS);
  for (let grants = 0; grants < 127; grants += 1) void grant();
  vi.advanceTimersByTime(1500);
  admission.leave(await grant(), {});
  vi.advanceTimersByTime(200);
  expect([grant(), grant()].map((each) => each instanceof Promise)).toEqual([false, true]);
});

test("requests that are stopped with a call in flight don't use up the window", async () => {
  const store = queueOf(20);
  let calls = 0;
  const { sent } = await offer((now) => store(now) * ((calls += 1) % 4 === 0 ? Infinity : 1));
  expect(sent).toBeGreaterThan(570);
});

test("a call that waits through an outage fails as unreachable and not sent, without another's error text", async () => {
  const admission = new CallAdmission(Date.now, 8);
  const ahead = Array.from({ length: 9 }, () => admission.enter(PUT, BOUNDS));
  const last = Promise.resolve(admission.enter(PUT, BOUNDS)).catch((error: unknown) => error);
  admission.leave(await ahead[0], {
    error: new RpcError("unavailable", "secret", { code: "unreachable", outcome: "unknown" }),
  });
  await vi.advanceTimersByTimeAsync(10_000);
  expect(String(await last)).not.toContain("secret");
  expect(await last).toMatchObject({ code: "unreachable", outcome: "none" });
});

test.for([
  { name: "slow responses close the window", latency: 4000, waits: true },
  { name: "fast responses are an outage, and leave it open", latency: 5, waits: false },
])("timeouts after $name", async ({ latency, waits }) => {
  const admission = new CallAdmission(Date.now);
  const call = async (milliseconds: number): Promise<void> => {
    const ticket = await admission.enter(PUT, BOUNDS);
    vi.advanceTimersByTime(milliseconds);
    for (let others = 0; others < 3; others += 1) void admission.enter(PUT, BOUNDS);
    admission.leave(ticket, served(0));
  };
  await call(5);
  await call(latency);
  const timeout = new RpcError("deadlineExceeded", "", { code: "deadlineExceeded" });
  const tickets = await Promise.all([1, 2, 3, 4].map(async () => admission.enter(PUT, BOUNDS)));
  vi.advanceTimersByTime(10_000);
  for (let others = 0; others < 3; others += 1) void admission.enter(PUT, BOUNDS);
  for (const ticket of tickets) admission.leave(ticket, { error: timeout });
  expect(admission.enter(PUT, BOUNDS) instanceof Promise).toBe(waits);
});

test.for([
  { client: "a plain", hasTurns: false, opens: true },
  { client: "an ordered", hasTurns: true, opens: false },
])(
  "$client client's window opens as soon as its queue runs empty at a busy store: $opens",
  async ({ hasTurns, opens }) => {
    const admission = new CallAdmission(() => Date.now(), 1000);
    const deadline = (): number => Date.now() + BOUNDS.timeoutMilliseconds;
    const bounds = {
      ...BOUNDS,
      turn: hasTurns ? { deadline, movingDeadline: deadline } : undefined,
    };
    const call = async (latency: number): Promise<DelayWindow | undefined> => {
      const ticket = await admission.enter(PUT, bounds);
      await new Promise((resolve) => setTimeout(resolve, latency));
      admission.leave(ticket, served(4000));
      return ticket?.window.limit;
    };
    const first = call(10);
    await vi.advanceTimersByTimeAsync(500);
    const window = await first;
    for (let count = 0; count < 20; count += 1) void call(2000);
    await vi.advanceTimersByTimeAsync(1500);
    void call(10);
    await vi.advanceTimersByTimeAsync(1000);
    expect(window?.size).toBeLessThan(Infinity);
    for (let count = 0; count < 6; count += 1) {
      void call(400);
      await vi.advanceTimersByTimeAsync(500);
    }
    expect(window?.size === Infinity).toBe(opens);
  },
);
