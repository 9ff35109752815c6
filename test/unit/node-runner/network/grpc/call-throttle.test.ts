/** The gRPC server before a service that completes 200 calls a second, and refuses those that have waited too long. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { GrpcQueue } from "../../../../../node-runner/network/grpc/grpc-queue.ts";
import { GrpcServer } from "../../../../../node-runner/network/grpc/server.ts";
import { OVERLOADED } from "../../../../../shared/api/limit-error.ts";
import { untyped } from "../../../../support/untyped.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const STEP_MILLISECONDS = 100;
const SERVED_PER_STEP = 20;
const WAIT_MILLISECONDS_MAX = 2000;
const EMPTY_MESSAGE = Buffer.alloc(5);

function start() {
  const queue = new GrpcQueue();
  const waiting: { at: number; resolve(reply: Buffer): void; reject(error: Error): void }[] = [];
  const counts = { served: 0, refusedLate: 0 };
  const method = {
    kind: "unary",
    decode: () => undefined,
    encode: () => EMPTY_MESSAGE,
    handle: () =>
      new Promise((resolve, reject) => waiting.push({ at: Date.now(), resolve, reject })),
  } as const;
  const server = new GrpcServer({
    services: { KV: { Put: method, Txn: method, Range: method } },
    queues: { KV: queue },
    partlyQueued: ["/KV/Range"],
  });
  const busy = { runningCalls: 0 };
  /** Returns how many of these calls were refused unread. */
  const send = (count: number, { connection = busy, path = "/KV/Put", timeout = "3S" } = {}) => {
    const before = queue.refusedCount;
    const headers: Record<string, string> = {
      "content-type": "application/grpc",
      "grpc-timeout": timeout,
    };
    const head = { method: "POST", path, header: (name: string) => headers[name] };
    const stream = { head, hold: () => true, write: () => true, respond() {}, end() {} };
    for (let sent = 0; sent < count; sent += 1) {
      const call = server.accept(untyped(stream), untyped(connection));
      call.onData(EMPTY_MESSAGE);
      call.onEnd();
    }
    return queue.refusedCount - before;
  };
  const offer = async (load: number, milliseconds: number, path = "/KV/Put") => {
    Object.assign(counts, { served: 0, refusedLate: 0 });
    for (let elapsed = 0; elapsed < milliseconds; elapsed += STEP_MILLISECONDS) {
      send(load * SERVED_PER_STEP, { path });
      const late = waiting.filter(({ at }) => Date.now() - at >= WAIT_MILLISECONDS_MAX).length;
      for (const call of waiting.splice(0, late)) call.reject(OVERLOADED);
      const served = waiting.splice(0, SERVED_PER_STEP);
      for (const call of served) call.resolve(EMPTY_MESSAGE);
      counts.refusedLate += late;
      counts.served += served.length;
      await vi.advanceTimersByTimeAsync(STEP_MILLISECONDS);
    }
    return counts;
  };
  return { send, offer };
}

test("a lasting surplus is refused unread, while the service stays busy", async () => {
  const { offer } = start();
  await offer(4, 10_000);
  expect(await offer(4, 5000)).toEqual({ served: 1000, refusedLate: 0 });
});

test("other connections, other methods and more patient calls pass a throttle", async () => {
  const { send, offer } = start();
  await offer(4, 10_000);
  expect(send(500)).toBeGreaterThan(400);
  expect(send(500, { connection: { runningCalls: 0 } })).toBe(0);
  expect(send(500, { path: "/KV/Txn" })).toBe(0);
  expect(send(2000, { timeout: "30S" })).toBe(0);
});

test("a burst passes soon after a peak", async () => {
  const { send, offer } = start();
  await offer(4, 10_000);
  await offer(0.5, 3500);
  expect(send(400)).toBe(0);
});

test("the refused tail of a burst doesn't cut the next one", async () => {
  const { send, offer } = start();
  send(600);
  expect(await offer(0, 3500)).toEqual({ served: 400, refusedLate: 200 });
  expect(send(400)).toBe(0);
});

test("bursts at half of the capacity don't prolong a peak", async () => {
  const { send, offer } = start();
  await offer(4, 10_000);
  const refused: number[] = [];
  for (let burst = 0; burst < 5; burst += 1) {
    refused.push(send(250));
    await offer(0, 2500);
  }
  expect(refused.slice(1)).toEqual([0, 0, 0, 0]);
});

test("refused listings don't throttle the gets of their connection", async () => {
  const { send, offer } = start();
  await offer(4, 10_000, "/KV/Range");
  expect(send(500, { path: "/KV/Range" })).toBe(0);
});
