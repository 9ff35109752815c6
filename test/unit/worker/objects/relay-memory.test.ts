/**
 * The memory of relays is bounded for their whole isolate, whatever their number and their callers.
 * Its member runs in real time, because some tests set the clocks with vitest's fakes.
 */
import * as fc from "fast-check";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { EventWindow } from "../../../../shared/replica/event-window.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { packCalls, packOutcomes } from "../../../../worker/cluster/call-group.ts";
import { IsolateBudget, SHARE_BYTES_MIN } from "../../../../worker/host/isolate-budget.ts";
import { LinkRoom } from "../../../../worker/host/link/link-room.ts";
import { CallRelay } from "../../../../worker/objects/relay/call-relay.ts";
import { ResultPacer } from "../../../../worker/objects/relay/result-pacer.ts";
import { putRelayBefore } from "../../../support/peers/memory-relay.ts";

const MIB = 1024 * 1024;
const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
const microtasks = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

/** A host whose turns of the event loop the test starts. */
function turns() {
  const timers = new Set<() => void>();
  return {
    now: () => 0,
    after: (_milliseconds: number, run: () => void) => {
      timers.add(run);
      return () => void timers.delete(run);
    },
    async next() {
      for (const run of Array.from(timers)) if (timers.delete(run)) run();
      await microtasks();
    },
  };
}

test("holders stay within their budget, and those that vanish leave it whole", async () => {
  vi.useFakeTimers();
  const totalBytes = 24 * MIB;
  const steps = fc.array(fc.tuple(fc.nat(15), fc.nat(16 * MIB)), { minLength: 20 });
  const property = fc.property(steps, (requests) => {
    const budget = new IsolateBudget({ totalBytes, ttlMilliseconds: 1000 });
    const holders = Array.from({ length: 16 }, () => budget.join());
    const held = holders.map(() => 0);
    for (const [holder, wanted] of requests) {
      held[holder] = Math.min(wanted, holders[holder]?.(wanted) ?? 0);
      expect(sum(held)).toBeLessThanOrEqual(totalBytes + holders.length * SHARE_BYTES_MIN);
    }
    vi.advanceTimersByTime(1001);
    expect(budget.join()(1)).toBe(totalBytes);
  });
  await fc.assert(property);
});

test("the windows of an isolate's relays shrink to equal shares of one budget", async () => {
  const budget = new IsolateBudget({ totalBytes: 2 * MIB, ttlMilliseconds: 3_600_000 });
  const loads = vi.spyOn(EventWindow.prototype, "load");
  const relays = [];
  for (let count = 0; count < 4; count += 1) {
    const cluster = await startTestCluster();
    onTestFinished(() => cluster.stop());
    const relay = await putRelayBefore(cluster.member(0), { budget });
    onTestFinished(() => relay.stop());
    relays.push(relay);
    const store = cluster.connect();
    for (let key = 0; key < 20; key += 1) {
      await store.put(`${key}`, "x".repeat(100_000));
      for (const each of relays) each.trim();
    }
  }
  const sizes = (loads.mock.contexts as EventWindow[]).map(({ reader }) => reader.bytes);
  expect(sum(sizes)).toBeLessThanOrEqual(2 * MIB);
  expect(Math.min(...sizes)).toBeGreaterThan(300_000);
});

test("sixteen objects buffer no more on their sockets than four would", () => {
  vi.useFakeTimers();
  const link = { unsentBytes: () => 0, drained() {}, end() {} };
  let bytes = 0;
  for (let count = 0; count < 16; count += 1) {
    const room = new LinkRoom();
    for (; !room.isCrowdedFor(link); bytes += 10_000) room.add(10_000);
  }
  expect(bytes).toBeLessThan(32 * MIB);
});

test("a call relay copies a merged result for a few callers in each turn", async () => {
  const host = turns();
  const part = { outcomes: packOutcomes([[0, new Uint8Array(3 * MIB)]]) };
  const stubAt = () => ({ linkGroup: async () => part });
  const relay = new CallRelay(undefined, { ...host, stubAt });
  const group = {
    calls: packCalls([{ batch: Uint8Array.of(1), tenant: 0 }]),
    origins: 1,
    width: 1,
  };
  let served = 0;
  for (let caller = 0; caller < 20; caller += 1) {
    void relay.serve(group).then(({ outcomes }) => (served += Number(outcomes.length > 3 * MIB)));
  }
  await microtasks();
  for (let turn = 1; turn <= 20; turn += 1) {
    expect(served).toBeLessThanOrEqual(3 * turn);
    await host.next();
  }
  expect(served).toBe(20);
});

test("a call relay that has no room for results still passes on that of a gateway's write", async () => {
  vi.spyOn(ResultPacer.prototype, "awaitTurn").mockRejectedValue(new Error("no room"));
  const part = { outcomes: packOutcomes([[0, new Uint8Array(50_000)]]) };
  const stubAt = () => ({ linkGroup: async () => part });
  const relay = new CallRelay(undefined, { ...turns(), stubAt });
  const calls = packCalls([{ batch: Uint8Array.of(1), tenant: 0, http: "write" }]);
  const { outcomes } = await relay.serve({ calls, origins: 1, width: 1 });
  expect(outcomes.length).toBeGreaterThan(50_000);
});

test("a regional relay holds back large results, but no small ones, from a socket that doesn't read", async () => {
  await using cluster = await startTestCluster();
  const relay = await putRelayBefore(cluster.member(0));
  using _stop = { [Symbol.dispose]: () => relay.stop() };
  const store = cluster.connect({ timeoutMilliseconds: 30_000 });
  await store.put("large", "x".repeat(MIB));
  const connection = { unsentBytes: Infinity };
  const forward = relay.services.relay?.bind(relay.services);
  const stalled: typeof forward =
    forward && ((request) => forward(request, { ...OWN_CALL, connection }));
  Object.assign(relay.services, { relay: stalled });
  let served = 0;
  const reads = Array.from({ length: 30 }, () => store.get("large").then(() => (served += 1)));
  await expect.poll(() => served).toBeGreaterThanOrEqual(16);
  await store.get("small");
  expect(served).toBe(16);
  connection.unsentBytes = 0;
  await Promise.all(reads);
});

test("different results beyond the budget are refused, and the budget is whole afterwards", async () => {
  const host = turns();
  const pacer = new ResultPacer(host.now, host.after);
  for (let round = 0; round < 2; round += 1) {
    const results = Array.from({ length: 20 }, () => new Uint8Array(3 * MIB));
    const ends = Promise.allSettled(
      results.map((result) => pacer.awaitTurn({ ...OWN_CALL }, result)),
    );
    for (let turn = 0; turn < 20; turn += 1) await host.next();
    const refused = (await ends).filter(({ status }) => status === "rejected");
    // Three leave at once, and eight fit the budget.
    expect(refused).toMatchObject(
      Array.from({ length: 9 }, () => ({ reason: { code: "requestTooManyRequests" } })),
    );
  }
});
