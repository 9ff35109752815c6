/** What the gRPC server refuses unread, in an event loop that serves a call in a millisecond. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { GrpcQueue } from "../../../../../node-runner/network/grpc/grpc-queue.ts";
import { GrpcServer } from "../../../../../node-runner/network/grpc/server.ts";
import { untyped } from "../../../../support/untyped.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] }));
afterEach(() => {
  vi.unstubAllGlobals();
  vi.useRealTimers();
});

const EMPTY_MESSAGE = Buffer.alloc(5);

function start() {
  const clock = { now: 0, perCall: 1 };
  const immediates: (() => void)[] = [];
  vi.stubGlobal("performance", { now: () => clock.now });
  vi.stubGlobal("setImmediate", (run: () => void) => immediates.push(run));
  const queue = new GrpcQueue();
  const Put = {
    kind: "unary",
    decode: () => undefined,
    encode: () => EMPTY_MESSAGE,
    handle: () => void (clock.now += clock.perCall),
  } as const;
  const server = new GrpcServer({ services: { KV: { Put } }, queues: { KV: queue } });
  const busy = { runningCalls: 0 };
  /** Returns how many of these calls were refused unread. */
  const send = (count: number, { connection = busy, timeout = "5S" } = {}): number => {
    const before = queue.refusedCount;
    const headers: Record<string, string> = {
      "content-type": "application/grpc",
      "grpc-timeout": timeout,
    };
    const head = { method: "POST", path: "/KV/Put", header: (name: string) => headers[name] };
    const stream = { head, hold: () => true, write: () => true, respond() {}, end() {} };
    for (let sent = 0; sent < count; sent += 1) {
      const call = server.accept(untyped(stream), untyped(connection));
      call.onData(EMPTY_MESSAGE);
      call.onEnd();
    }
    return queue.refusedCount - before;
  };
  /** Sends a multiple of the capacity, in batches. Returns how many calls were refused unread. */
  const offer = (load: number, milliseconds: number): number => {
    const batch = 20;
    const began = clock.now;
    let refused = 0;
    for (let sent = 0; clock.now < began + milliseconds;) {
      const due = load * (clock.now - began);
      for (; sent < due; sent += batch) refused += send(batch);
      immediates.splice(0).forEach((run) => run());
      if (queue.size === 0) clock.now += 1;
    }
    return refused;
  };
  return { clock, send, offer };
}

test("a backlog of more than a timeout stops growing before its first call expires", () => {
  const { send, offer } = start();
  expect(offer(4, 2400)).toBe(0);
  expect(offer(4, 600)).toBeGreaterThan(1500);
  expect(send(100, { timeout: "60S" })).toBe(0);
  expect(send(2000, { connection: { runningCalls: 0 } })).toBe(0);
});

test("a backlog that fits its timeout takes new calls, even after a pause of the process", () => {
  const { clock, send, offer } = start();
  offer(2, 300);
  clock.now += 3000;
  expect([send(1500), offer(2, 1500)]).toEqual([0, 0]);
});

test("a connection is not refused for its small share while its neighbours' bursts last", () => {
  const { send, offer } = start();
  for (let each = 0; each < 8; each += 1) send(420, { connection: { runningCalls: 0 } });
  expect(offer(0.45, 6000)).toBe(0);
});

test("calls with a long timeout don't hide a flood", () => {
  const { send, offer } = start();
  let refused = 0;
  for (let step = 0; step < 12; step += 1) refused += offer(4, 300) + send(1, { timeout: "60S" });
  expect(refused).toBeGreaterThan(1500);
});

test("a burst is not refused because of the costlier calls before it", () => {
  const { clock, send, offer } = start();
  clock.perCall = 10;
  send(400);
  offer(0, 1400);
  send(600);
  offer(0, 1300);
  expect(send(1000)).toBe(0);
});
