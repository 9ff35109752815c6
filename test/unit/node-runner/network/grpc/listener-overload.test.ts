/** The gRPC server before a service that refuses nothing, but whose calls each block the event loop for 4 ms. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { GrpcQueue } from "../../../../../node-runner/network/grpc/grpc-queue.ts";
import { GrpcServer } from "../../../../../node-runner/network/grpc/server.ts";
import { untyped } from "../../../../support/untyped.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});

const CALL_MILLISECONDS = 4;
/** The queue reads its clock once for this many calls, so an iteration starts that many. */
const CALLS_PER_ITERATION = 32;
const EMPTY_MESSAGE = Buffer.alloc(5);
const HEADERS: Record<string, string> = {
  "content-type": "application/grpc",
  "grpc-timeout": "3S",
};

function start() {
  const immediates: (() => void)[] = [];
  vi.spyOn(globalThis, "setImmediate").mockImplementation(
    untyped((run: () => void) => immediates.push(run)),
  );
  const counts = { served: 0, refusedLate: 0, refusedUnread: 0 };
  const handle = (): Promise<void> => {
    counts.served += 1;
    vi.advanceTimersByTime(CALL_MILLISECONDS);
    return Promise.resolve();
  };
  const queue = new GrpcQueue();
  const server = new GrpcServer({
    services: {
      KV: {
        Range: { kind: "unary", decode: () => undefined, encode: () => EMPTY_MESSAGE, handle },
      },
    },
    queues: { KV: queue },
    partlyQueued: ["/KV/Range"],
  });
  const connection = { runningCalls: 0 };
  const head = { method: "POST", path: "/KV/Range", header: (name: string) => HEADERS[name] };
  const stream = { head, hold: () => true, write: () => true, respond() {}, end() {} };
  const offer = async (load: number, iterations: number) => {
    Object.assign(counts, { served: 0, refusedLate: 0, refusedUnread: 0 });
    for (let iteration = 0; iteration < iterations; iteration += 1) {
      const atStart = queue.refusedCount;
      for (let sent = 0; sent < load * CALLS_PER_ITERATION; sent += 1) {
        const call = server.accept(untyped(stream), untyped(connection));
        call.onData(EMPTY_MESSAGE);
        call.onEnd();
      }
      const afterReading = queue.refusedCount;
      for (const run of immediates.splice(0)) run();
      await vi.advanceTimersByTimeAsync(0);
      counts.refusedUnread += afterReading - atStart;
      counts.refusedLate += queue.refusedCount - afterReading;
    }
    return { ...counts };
  };
  return { queue, offer };
}

test("the listener's own queue refuses a surplus, has it throttled, and recovers after the peak", async () => {
  const { queue, offer } = start();
  expect((await offer(4, 60)).refusedLate).toBeGreaterThan(0);
  const peak = await offer(4, 20);
  expect(peak.served).toBe(20 * CALLS_PER_ITERATION);
  expect(peak.refusedUnread).toBeGreaterThan(5 * peak.refusedLate);
  await offer(0.5, 25);
  expect(queue.size).toBe(0);
  expect(await offer(0.5, 10)).toEqual({ served: 160, refusedLate: 0, refusedUnread: 0 });
});
