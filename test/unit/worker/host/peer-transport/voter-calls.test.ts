/** When a voter's calls leave: by their depth, and beside calls that hang. */
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { CallDepth } from "../../../../../worker/host/peer-transport/call-depth.ts";
import { ObjectAlarm } from "../../../../../worker/host/object-alarm.ts";
import {
  type CallKind,
  VoterCalls,
} from "../../../../../worker/host/peer-transport/voter-calls.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** Calls to a voter that responds only when the test says so. A stub is its own number. */
class Caller {
  readonly started: { stub: number; depth: number | undefined; respond: () => void }[] = [];
  refused = 0;
  alarms = 0;
  #stubs = 0;
  readonly depth = new CallDepth({
    after: (milliseconds, run) => {
      const timer = setTimeout(run, milliseconds);
      return () => clearTimeout(timer);
    },
    requestAlarm: () => (this.alarms += 1),
  });
  readonly calls = new VoterCalls({
    depth: this.depth,
    newStub: () => (this.#stubs += 1),
    now: () => Date.now(),
  });

  constructor() {
    this.depth.onRelease = () => this.calls.drain();
  }

  get depths(): (number | undefined)[] {
    return this.started.map(({ depth }) => depth);
  }

  call(kind: CallKind = "messages"): () => void {
    return this.calls.add(kind, {
      start: (stub, depth) =>
        new Promise<void>((respond) => void this.started.push({ stub, depth, respond })),
      refused: () => (this.refused += 1),
    });
  }

  /** Makes a call of each kind every second. */
  async keepCalling(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second += 1) {
      this.call("messages");
      this.call("other");
      await vi.advanceTimersByTimeAsync(1000);
    }
  }
}

describe("a voter at the limit of depth", () => {
  test.each([
    ["its alarm", (depth: CallDepth) => depth.alarmFired(), 2],
    ["a call of the edge", (depth: CallDepth) => depth.calledByEdge(), 4],
    ["a shallower call of a voter", (depth: CallDepth) => depth.calledByVoter(2), 3],
  ])("holds its calls until %s, and makes them on a new stub", (_, arrive, expected) => {
    const caller = new Caller();
    caller.depth.calledByVoter(6);
    caller.call();
    caller.depth.calledByVoter(7);
    caller.call();
    caller.call();
    expect([caller.depths, caller.alarms]).toEqual([[7], 1]);
    arrive(caller.depth);
    expect(caller.depths).toEqual([7, expected, expected]);
    expect([caller.started.map(({ stub }) => stub), vi.getTimerCount()]).toEqual([[1, 2, 2], 0]);
  });

  test("calls anyway if its alarm is a second late", async () => {
    const caller = new Caller();
    caller.depth.calledByVoter(7);
    caller.call();
    await vi.advanceTimersByTimeAsync(1000);
    caller.call();
    expect([caller.depths, caller.alarms]).toEqual([[8, 8], 1]);
  });

  test("counts a round trip for each call of a voter that sends no depth", () => {
    const caller = new Caller();
    for (let round = 0; round < 2; round += 1) {
      caller.depth.calledByVoter(undefined);
      caller.call();
    }
    expect([caller.depths, caller.alarms]).toEqual([[6], 1]);
  });

  test("keeps the alarm that the member wants, and doesn't take the extra one for it", async () => {
    let stored: number | null = null;
    const storage = {
      getAlarm: async () => stored,
      setAlarm: async (time: number) => void (stored = time),
      deleteAlarm: async () => void (stored = null),
    };
    const sleep = new ObjectAlarm(storage as never, () => undefined);
    const wanted = Date.now() + 5000;
    sleep.interrupt();
    sleep.setAlarm(wanted);
    await vi.advanceTimersByTimeAsync(0);
    expect(stored).toBe(Date.now());
    expect([sleep.fired(), stored]).toEqual([false, wanted]);
    sleep.interrupt();
    await vi.advanceTimersByTimeAsync(5000);
    expect(sleep.fired()).toBe(true);
  });
});

describe("a voter that hangs", () => {
  test("gets five calls in ten minutes, and the others are refused", async () => {
    const caller = new Caller();
    await caller.keepCalling(600);
    expect([caller.started.length, caller.refused]).toEqual([5, 1195]);
  });

  test("is called again once it has called, and a response frees its queue", async () => {
    const caller = new Caller();
    await caller.keepCalling(100);
    caller.calls.heardAt = Date.now();
    caller.call();
    caller.call();
    expect(caller.started).toHaveLength(6);
    caller.started[5]?.respond();
    await vi.advanceTimersByTimeAsync(0);
    expect(caller.started).toHaveLength(7);
  });
});

test("slow calls outside Raft leave a connection for its messages, and can be withdrawn", async () => {
  const caller = new Caller();
  const withdrawals = Array.from({ length: 4 }, () => caller.call("other"));
  caller.call("messages");
  expect(caller.started).toHaveLength(4);
  withdrawals[3]?.();
  for (const { respond } of caller.started) respond();
  await vi.advanceTimersByTimeAsync(0);
  expect([caller.started.length, caller.refused]).toEqual([4, 0]);
});
