/** In a small container, a huge read waits for the result before it, but not for long. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { NODE_BUDGETS } from "../../../../../shared/peer/budgets.ts";
import { RangeCaller, runCursor } from "../../../../../shared/peer/service/kv/range-reader.ts";
import { ReadPacer } from "../../../../../shared/peer/service/kv/read-pacer.ts";
import { ReadScheduler } from "../../../../../shared/peer/service/kv/read-scheduler.ts";
import { UnsentResults } from "../../../../../shared/peer/service/kv/unsent-results.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import { untyped } from "../../../../support/untyped.ts";

beforeEach(() => void vi.useFakeTimers({ now: 0 }));
afterEach(() => void vi.useRealTimers());

const BUDGETS = { ...NODE_BUDGETS, readsBytes: 1000 };
const HOST = {
  now: () => Date.now(),
  defer: (run: () => void) => void Promise.resolve().then(run),
  schedule(milliseconds: number, run: () => void) {
    const timer = setTimeout(run, milliseconds);
    return () => clearTimeout(timer);
  },
};

interface Read {
  /** The bytes per millisecond that its client receives. */
  readonly rate?: number;
  readonly heldBytes?: number;
  readonly timeout?: number | undefined;
  readonly cancelAt?: number;
}

/** Starts the reads together, and returns when each has released its cursor. */
async function endsOf(reads: readonly Read[]): Promise<number[]> {
  const turns = new ReadScheduler(HOST, BUDGETS, new UnsentResults(HOST, 1000));
  const ends = reads.map(async ({ rate = 1, heldBytes = 2000, timeout, cancelAt }) => {
    let portions = 0;
    let closedAt = NaN;
    const cursor = {
      heldBytes,
      advance: () => (portions += 1) > 30,
      result: () => undefined,
      close: () => void (closedAt = Date.now()),
    };
    const caller = new RangeCaller({
      ...OWN_CALL,
      timeoutMilliseconds: timeout,
      connection: {
        get unsentBytes() {
          return Math.max(0, 10_000 - rate * (Date.now() - closedAt));
        },
      },
      onCancel: (cancel) => {
        if (cancelAt) setTimeout(cancel, cancelAt);
      },
    });
    const read = runCursor(cursor, untyped({ replacements: 0 }), turns, caller);
    await Promise.allSettled([Promise.resolve(read)]);
    return closedAt;
  });
  await vi.advanceTimersByTimeAsync(60_000);
  return Promise.all(ends);
}

test.each([
  { client: "is fast", rate: 100, heldBytes: 2000, waited: 90 },
  { client: "is slow", rate: 1, heldBytes: 2000, waited: 5010 },
  { client: "has stalled", rate: 0, heldBytes: 2000, waited: 1010 },
  { client: "has stalled", rate: 0, heldBytes: 500, waited: 0 },
])("a read of $heldBytes waits $waited ms if a client $client", async (row) => {
  const { rate, heldBytes, waited } = row;
  expect(await endsOf([{ rate }, { heldBytes, timeout: 60_000 }])).toEqual([0, waited]);
});

test.each([
  { timeout: 4000, waited: 1000 },
  { timeout: undefined, waited: 2500 },
])("reads with the timeout $timeout wait $waited ms in all", async ({ timeout, waited }) => {
  expect(await endsOf([{}, { timeout }, { timeout }])).toEqual([0, waited, waited]);
});

test("a read with a long timeout stops waiting for the sake of one that is paused behind it", async () => {
  const ends = await endsOf([{}, { timeout: 60_000 }, { heldBytes: 500, timeout: 2000 }]);
  expect(ends).toEqual([0, 500, 500]);
});

test("a read that is cancelled while it waits releases its memory", async () => {
  expect(await endsOf([{}, { timeout: 60_000, cancelAt: 95 }])).toEqual([0, 100]);
});

test("a get passes other connections' listings that hold the budget", () => {
  const pacer = new ReadPacer(HOST, BUDGETS);
  pacer.count({ ...OWN_CALL, connection: {} }, 400_000, new Promise(() => {}));
  expect(pacer.mustWait(OWN_CALL)).toBe(true);
  expect(pacer.mustWait(OWN_CALL, true)).toBe(false);
});
