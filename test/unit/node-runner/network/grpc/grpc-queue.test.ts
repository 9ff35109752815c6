/** The gRPC server's queue, before an event loop in which starting a call takes a millisecond. */
import { afterEach, expect, test, vi } from "vitest";
import { GrpcQueue, type QueuedCall } from "../../../../../node-runner/network/grpc/grpc-queue.ts";
import { untyped } from "../../../../support/untyped.ts";

afterEach(() => void vi.restoreAllMocks());

function server(timeoutMilliseconds = 5000) {
  const queue = new GrpcQueue();
  const immediates: (() => void)[] = [];
  const seen = { now: 0, started: [] as object[], refusedLate: 0 };
  vi.spyOn(performance, "now").mockImplementation(() => seen.now);
  vi.spyOn(globalThis, "setImmediate").mockImplementation(
    untyped((run: () => void) => immediates.push(run)),
  );
  const arrive = (flow: object, requestBytes = 100): QueuedCall => {
    const start = (): void => {
      seen.now += 1;
      seen.started.push(flow);
    };
    const refuse = (): void => void (seen.refusedLate += 1);
    const call = {
      flow,
      queuedAt: seen.now,
      expiresAt: seen.now + timeoutMilliseconds,
      requestBytes,
      start,
      refuse,
    };
    if (queue.admits()) start();
    else queue.add(call);
    return call;
  };
  const iterate = (): void => immediates.splice(0).forEach((run) => run());
  return { queue, seen, arrive, iterate };
}

const [BUSY, OTHER] = [{}, {}];

test("a burst starts over many iterations, without its cancelled calls, and another connection passes it", () => {
  const { queue, seen, arrive, iterate } = server();
  const calls = Array.from({ length: 3500 }, () => arrive(BUSY));
  arrive(OTHER);
  expect(seen.started).toHaveLength(32);
  for (const call of calls.slice(-100)) queue.delete(call);
  for (let iteration = 0; iteration < 110; iteration += 1) iterate();
  expect(seen.started.indexOf(OTHER)).toBe(33);
  expect([seen.started.length, queue.refusedCount, queue.size]).toEqual([3401, 0, 0]);
});

test("large requests start early, so that the queue holds at most 64 MiB", () => {
  const { queue, seen, arrive } = server();
  for (let call = 0; call < 200; call += 1) arrive(BUSY, 2 ** 20);
  expect([queue.size, seen.started.length]).toEqual([63, 137]);
});

test("where iterations are long, no call starts so late that it would end after its deadline", () => {
  const { queue, seen, arrive, iterate } = server();
  for (let call = 0; call < 1000; call += 1) arrive(BUSY);
  while (seen.now < 3000) {
    seen.now += 500;
    iterate();
  }
  expect([queue.size, seen.started.length + seen.refusedLate]).toEqual([0, 1000]);
});

test("one pause of the process costs no call of a burst that still fits its timeout", () => {
  const { queue, seen, arrive, iterate } = server();
  for (let call = 0; call < 500; call += 1) arrive(BUSY);
  seen.now += 2700;
  while (queue.size > 0) iterate();
  expect([seen.started.length, seen.refusedLate]).toEqual([500, 0]);
});

test("one short pause costs no call of a burst that still fits a short timeout", () => {
  const { queue, seen, arrive, iterate } = server(2000);
  for (let call = 0; call < 500; call += 1) arrive(BUSY);
  seen.now += 900;
  while (queue.size > 0) iterate();
  expect([seen.started.length, seen.refusedLate]).toEqual([500, 0]);
});

test("one pause costs a burst no call, although others arrive during it", () => {
  const { queue, seen, arrive, iterate } = server();
  for (let call = 0; call < 500; call += 1) arrive(BUSY);
  seen.now += 2700;
  for (let call = 0; call < 200; call += 1) arrive(OTHER);
  while (queue.size > 0) iterate();
  expect([seen.started.length, seen.refusedLate]).toEqual([700, 0]);
});

test.for([1, 2, 4])(
  "two pauses that are %i iterations apart cost no call of a burst that still fits its timeout",
  (distance) => {
    const { queue, seen, arrive, iterate } = server();
    for (let call = 0; call < 1500; call += 1) arrive(BUSY);
    for (let iteration = 0; queue.size > 0; iteration += 1) {
      if (iteration === 28 || iteration === 28 + distance) seen.now += 1400;
      iterate();
    }
    expect([seen.started.length, seen.refusedLate]).toEqual([1500, 0]);
  },
);
