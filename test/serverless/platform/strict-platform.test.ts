/** The strict platform's own rules, each shown on objects that do nothing to cope with it. */
import { join } from "node:path";
import {
  afterAll,
  beforeAll,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
  vi,
} from "vitest";
import { assertNoViolations, violations } from "../../support/platform-violations.ts";
import type { TakeViolations } from "../../support/platform-violations.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { MESSAGE_BYTES_MAX, TURN_PAGES_MAX } from "../../worker/platform/invariants.ts";
import { DEFAULT_RULES, ISOLATE_BYTES, PLATFORM_PATH } from "../../worker/platform/rules.ts";
import { startServerless, type StrictEdge } from "../../edge/edge.ts";

const entry = join(import.meta.dirname, "..", "..", "worker", "runtime", "naive-object.ts");
const dataDir = makeTempDir("strict");
let edge: StrictEdge;

beforeAll(async () => {
  const s3Credentials = { accessKeyId: "id", secretAccessKey: "secret" };
  const r2Buckets = { BUCKET: { id: "bucket", s3Credentials } };
  edge = await startServerless(dataDir, { COLOR: "new" }, { entry, r2Buckets });
});
beforeEach(async () => {
  await edge.platform.set(DEFAULT_RULES);
  await edge.platform.clear();
});
afterAll(async () => {
  await edge?.stop();
  removeTempDir(dataDir);
});

/** Calls a method of `naive-object.ts`. Returns its result, or its error's text and flags. */
async function call(object: string, method: string, ...values: unknown[]): Promise<unknown> {
  const body = JSON.stringify({ object, method, values });
  return (await edge.fetch("/", { method: "POST", body })).json();
}

const enforced = async (): Promise<unknown> => (await edge.platform.report()).enforced;

const failure = (text: string): unknown =>
  expect.objectContaining({ error: expect.stringContaining(text) as string });

/** Waits until the check that follows every test fails. That takes the violation. */
async function expectViolation(text: RegExp): Promise<void> {
  await expect.poll(() => assertNoViolations().catch(String)).toMatch(text);
}

/** Takes the violations that a lasting fault has added since it was first seen. */
async function forgetViolations(): Promise<void> {
  await assertNoViolations().catch(() => undefined);
}

describe("invariants", () => {
  describe("the check", () => {
    const source = vi.fn<TakeViolations>(() => Promise.resolve([]));
    test("follows a test that doesn't ask for it", () => {
      violations.sources.add(source);
      expect(source).not.toHaveBeenCalled();
    });
    afterAll(() => {
      if (violations.sources.delete(source)) expect(source).toHaveBeenCalledOnce();
    });
  });

  test("an exemption needs a reason", async () => {
    const starting = startServerless(dataDir, {}, { exempt: { clock: "" } });
    await expect(starting).rejects.toThrow('why the test is exempt from "clock"');
  });

  test("a clock may be behind the real time, but not behind an input", async () => {
    await edge.platform.set({ timerMilliseconds: 20 });
    await call("late", "stamp");
    expect(await call("late", "chain", 10)).toMatchObject({ elapsed: 0 });
    await assertNoViolations();
    await call("held", "lag", 1_000_000);
    await expect
      .poll(() => call("held", "stamp").then(assertNoViolations).catch(String))
      .toMatch(/clock: a timer held the clock of held/);
    await call("held", "restart");
    await forgetViolations();
  });

  test("an isolate may not hold more than its memory across events", async () => {
    const ownDir = makeTempDir("strict-memory");
    onTestFinished(() => removeTempDir(ownDir));
    const own = await startServerless(ownDir, {}, { entry });
    try {
      for (const object of ["first", "second"]) {
        const body = JSON.stringify({ object, method: "hold", values: [0.6 * ISOLATE_BYTES] });
        await (await own.fetch("/", { method: "POST", body })).text();
      }
      await expectViolation(/memory: 15\d\.\d MiB are held/);
    } finally {
      // While the edge runs, a measurement in flight could report the violation again.
      await own.stop();
    }
    await forgetViolations();
  });

  test.each(["send", "respond"])("a message may not be too large (%s)", async (method) => {
    await call("large", method, MESSAGE_BYTES_MAX + 1);
    await expectViolation(/messageSize: .* has 32.0 MiB/);
  });

  test("a turn may not write too many pages", async () => {
    await call("pages", "writePages", TURN_PAGES_MAX);
    await call("pages", "writePages", TURN_PAGES_MAX);
    await assertNoViolations();
    await call("pages", "writePages", TURN_PAGES_MAX + 1);
    await expectViolation(/writeback: pages wrote 601 pages/);
  });

  test("an idle object may not keep a timer", async () => {
    await edge.platform.set({ idleMillisecondsMax: 400 });
    await call("idle", "waitOnce", 2000);
    await expectViolation(/idleTimer: idle has kept a timer/);
  });
});

test("time stands still in a chain of timers, and a later timer doesn't run", async () => {
  await edge.platform.set({ isClockClamped: true });
  expect(await call("clock", "chain", 50)).toEqual({ elapsed: 0, hasLaterRun: false });
  await edge.platform.set({ isClockClamped: false });
  expect(await call("clock", "chain", 50)).toMatchObject({ hasLaterRun: true });
});

test("an event that reads more than the memory holds resets its object", async () => {
  await call("memory", "insert", 10, 100_000);
  await edge.platform.set({ heldBytesMax: 500_000 });
  expect(await call("memory", "read", 4)).toBe(4);
  expect((await edge.platform.report()).peaks.callReadBytes).toBe(400_000);
  expect(await call("memory", "read", 6)).toEqual(failure("memory limit"));
  await expectViolation(/memory: an object held 600000 bytes/);
});

test.each([true, false])(
  "full storage fails inserts, not deletes (reset: %s)",
  async (isResetWhenFull) => {
    const name = `full ${isResetWhenFull}`;
    await edge.platform.set({ storageBytesMax: 1e9, storageScale: 1000, isResetWhenFull });
    expect(await call(name, "insert", 9, 100_000)).toBe(9);
    expect(await call(name, "insert", 1, 100_000)).toEqual(failure("SQLITE_FULL"));
    expect(await call(name, "read", 100)).toBe(9);
    await call(name, "clear");
    expect(await call(name, "insert", 1, 100_000)).toBe(1);
  },
);

test("the free plan's daily rows and calls run out", async () => {
  await call("daily", "insert", 3, 1);
  const { bill } = await edge.platform.report();
  await edge.platform.set({ dailyRowsMax: bill.rowsWritten + 1, dailyCallsMax: bill.calls + 2 });
  expect(await call("daily", "insert", 2, 1)).toEqual(failure("rows written"));
  expect(await call("daily", "read", 100)).toBe(4);
  expect(await call("daily", "read", 100)).toEqual(failure("volume of requests"));
});

test("a fault fails its call, and the stub stays broken", async () => {
  await edge.platform.set({ faults: [{ kind: "overloaded", objects: "^b$", count: 1 }] });
  expect(await call("a", "twiceOnOneStub", "b")).toEqual(["overloaded", "overloaded"]);
  expect(await call("a", "twiceOnOneStub", "b")).toEqual(["served", "served"]);
  await edge.platform.set({ faults: [{ kind: "lostResponse", methods: "insert" }] });
  expect(await call("lost", "insert", 1, 1)).toMatchObject({ retryable: true });
  expect(await call("lost", "read", 100)).toBe(1);
});

test("an object with too many calls in flight is overloaded", async () => {
  await edge.platform.set({ queuedCallsMax: 2 });
  expect(await call("a", "fanOut", ["queue", "queue", "queue"])).toEqual(failure("overloaded"));
});

test("six hanging calls block the seventh", async () => {
  await edge.platform.set({ connectionsMax: 6, faults: [{ kind: "hang", objects: "^hung$" }] });
  expect(await call("five", "callBehind", "hung", 5, 20_000)).toBe("served");
  expect(await call("six", "callBehind", "hung", 6, 100)).toBe("blocked");
});

test("objects that call each other get deeper each time, unless a stub keeps its depth", async () => {
  // Each nested call holds a connection.
  await edge.platform.set({ depthMax: 16, connectionsMax: null });
  await call("ping", "bounce", "pong", 10);
  const { peaks } = await edge.platform.report();
  expect([peaks.depthByStub, peaks.depthByEvent]).toEqual([4, 12]);
  expect(await call("ping", "bounce", "pong", 15)).toEqual(failure("depth limit"));
});

test("an event has a limited number of subrequests", async () => {
  await edge.platform.set({ subrequestsMax: 2 });
  expect(await call("a", "fanOut", ["b", "b"])).toBe(2);
  expect(await call("a", "fanOut", ["b", "b", "b"])).toEqual(failure("Too many subrequests"));
  const url = edge.url + PLATFORM_PATH;
  expect(await call("a", "fetchTimes", url, 2)).toBe(2);
  expect(await call("a", "fetchTimes", url, 3)).toEqual(failure("Too many subrequests"));
});

test("an object that lives on timers alone runs out of CPU time", async () => {
  await edge.platform.set({ cpuMillisecondsMax: 5 });
  await call("ticking", "tickForever");
  await expect.poll(enforced).toEqual({ cpuMillisecondsMax: 1 });
});

test("a pending timer keeps its object for a limited time, and each new one extends that", async () => {
  await edge.platform.set({ evictionMilliseconds: 200 });
  await call("repeating", "tickForever");
  await call("waiting", "waitOnce", 4000);
  await expect.poll(enforced).toEqual({ evictionMilliseconds: 1 });
  await call("repeating", "restart");
});

test("an alarm is late, and comes twice", async () => {
  await edge.platform.set({ alarmDelayMilliseconds: 200, areAlarmsRepeated: true });
  await call("alarm", "setAlarmNow");
  await expect.poll(() => call("alarm", "alarmDelays")).toHaveLength(2);
  expect(Math.min(...((await call("alarm", "alarmDelays")) as number[]))).toBeGreaterThanOrEqual(
    200,
  );
});

test("the output gate and the network take their time", async () => {
  await edge.platform.set({ outputGateMilliseconds: 100, latencyMilliseconds: 50 });
  const began = performance.now();
  await call("gate", "insert", 1, 1);
  await call("a", "fanOut", ["b"]);
  expect(performance.now() - began).toBeGreaterThan(195);
});

test("a write during a flush waits for that one, and then for its own", async () => {
  await edge.platform.set({ outputGateMilliseconds: 200 });
  await edge.platform.clear();
  const began = performance.now();
  const first = call("gate", "insert", 1, 1);
  const rows = async (): Promise<number> => (await edge.platform.report()).bill.rowsWritten;
  await expect.poll(rows, { interval: 5 }).toBeGreaterThan(0);
  await new Promise((resolve) => setTimeout(resolve, 20));
  await Promise.all([first, call("gate", "insert", 1, 1)]);
  expect(performance.now() - began).toBeGreaterThan(395);
});

test("an object may lack its name, or have the last deployment's variables", async () => {
  const oldVariables = { objects: "^old$", variables: { COLOR: "old" } };
  await edge.platform.set({ nameless: "^anonymous$", oldVariables });
  expect(await call("anonymous", "describe")).toEqual({ color: "new" });
  expect(await call("old", "describe")).toEqual({ name: "old", color: "old" });
});

test("the bill has calls, duration, rows and R2", async () => {
  await call("bill", "clear");
  await edge.platform.clear();
  await call("bill", "insert", 3, 1);
  await call("bill", "read", 2);
  await call("bill", "useBucket", 50);
  const { awakeMilliseconds, rowsRead, ...rest } = (await edge.platform.report()).bill;
  expect(rest).toEqual({ calls: 3, rowsWritten: 3, r2ClassA: 2, r2ClassB: 1 });
  expect(rowsRead).toBeGreaterThanOrEqual(2);
  expect(awakeMilliseconds).toBeGreaterThanOrEqual(45);
});
