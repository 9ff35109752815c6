/** Long reads that arrive faster than a member can finish them. Each takes 20 ms, so it finishes 50 a second. */
import { expect, test, vi } from "vitest";
import type { RpcError } from "../../../../../shared/api/errors.ts";
import { DelayWindow } from "../../../../../shared/base/delay-window.ts";
import { RangeCaller, runCursor } from "../../../../../shared/peer/service/kv/range-reader.ts";
import { ReadScheduler } from "../../../../../shared/peer/service/kv/read-scheduler.ts";
import { ReadWindow } from "../../../../../shared/peer/service/kv/read-window.ts";
import { untyped } from "../../../../support/untyped.ts";

const TIMEOUT_MILLISECONDS = 5000;

/** Returns each read's outcome, and the number of cursors that were left open. */
async function offer(perSecond: number, count: number) {
  let now = 0;
  let open = 0;
  const deferred: (() => void)[] = [];
  const turns = new ReadScheduler({ now: () => now, defer: (run) => void deferred.push(run) });
  const timeouts: { at: number; cancel: () => void }[] = [];
  const outcomes: Promise<string | undefined>[] = [];
  const start = async (): Promise<string> => {
    let portions = 0;
    const advance = (): boolean => {
      now += 1;
      portions += 1;
      return portions === 20;
    };
    const onCancel = (cancel: () => void): void =>
      void timeouts.push({ at: now + TIMEOUT_MILLISECONDS, cancel });
    const caller = new RangeCaller({
      timeoutMilliseconds: TIMEOUT_MILLISECONDS,
      requireLeader: false,
      onCancel,
    });
    open += 1;
    const cursor = { advance, result: () => "read", close: () => void (open -= 1) };
    return runCursor(cursor, untyped({ replacements: 0 }), turns, caller);
  };
  while (outcomes.length < count || timeouts.length > 0) {
    if (outcomes.length < Math.min(count, (now * perSecond) / 1000))
      outcomes.push(start().catch(({ code }: RpcError) => code));
    else if ((timeouts[0]?.at ?? Infinity) <= now) timeouts.shift()?.cancel();
    else if (deferred.length > 0) deferred.shift()?.();
    else now += 1;
  }
  while (deferred.length > 0) deferred.shift()?.();
  return { outcomes: await Promise.all(outcomes), open };
}

const readsIn = (outcomes: readonly unknown[]): number =>
  outcomes.filter((each) => each === "read").length;

test.for([2, 4])(
  "at %d times the capacity, the member finishes what it begins, and refuses the rest",
  async (load) => {
    const { outcomes, open } = await offer(50 * load, 1500 * load);
    const tenSeconds = outcomes.slice(750 * load, 1250 * load);
    expect(readsIn(tenSeconds)).toBeGreaterThan(400);
    expect(new Set(tenSeconds)).toEqual(new Set(["read", "requestTooManyRequests"]));
    expect(open).toBe(0);
  },
);

test("control: without a window, no read ends in time", async () => {
  using _ = vi.spyOn(DelayWindow.prototype, "size", "get").mockReturnValue(Infinity);
  const { outcomes } = await offer(100, 3000);
  expect(readsIn(outcomes.slice(1500, 2500))).toBe(0);
});

test.for([100, 1000])(
  "a burst that fits its timeout is served whole (%d a second)",
  async (perSecond) => {
    expect(readsIn((await offer(perSecond, 240)).outcomes)).toBe(240);
  },
);

test("once reads keep waiting in vain, their refusals push back", () => {
  using _ = vi.spyOn(DelayWindow.prototype, "size", "get").mockReturnValue(0);
  const window = new ReadWindow();
  const refused = vi.fn();
  const reads = Array.from({ length: 10 }, (_read, turn) => ({
    flow: undefined,
    queuedAt: turn * 300,
    expiresAt: turn * 300 + 4000,
    admitted: () => expect.unreachable(),
    refused,
  }));
  for (const read of reads) window.add(read);
  for (const read of reads) window.cancelled(read, read.expiresAt);
  expect(refused.mock.calls.at(0)).toEqual([0]);
  expect(refused.mock.calls.at(-1)).toEqual([5000]);
});
