/** The strict platform's own rules, each shown on objects that do nothing to cope with it. */
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { DEFAULT_RULES } from "../worker/platform/rules.ts";
import { startServerless, type StrictEdge } from "../edge/edge.ts";

const dataDir = makeTempDir("strict");
let edge: StrictEdge;

beforeAll(async () => {
  const entry = join(import.meta.dirname, "..", "worker", "naive-object.ts");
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

const failure = (text: string): unknown =>
  expect.objectContaining({ error: expect.stringContaining(text) as string });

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
});

test.each([
  ["cpuMillisecondsMax", 5],
  ["evictionMilliseconds", 50],
] as const)("%s ends an object that lives on timers alone", async (rule, limit) => {
  await edge.platform.set({ [rule]: limit });
  await call(rule, "tickForever");
  await expect.poll(async () => (await edge.platform.report()).enforced).toEqual({ [rule]: 1 });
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
