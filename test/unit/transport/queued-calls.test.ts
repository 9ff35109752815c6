/** Calls that have waited in a queue must not cost an overloaded store more requests than others do. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import { DelayWindow } from "../../../shared/base/delay-window.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { WindowHealth } from "../../../shared/transport/endpoint-health.ts";
import { batchedExchange } from "../../../shared/transport/post-batcher.ts";
import { callWithRetries, type Attempt } from "../../../shared/transport/retry-loop.ts";
import { unaryCall } from "../../../shared/transport/unary-call.ts";
import { outcomeOf } from "../../support/open-loop.ts";
import { untyped } from "../../support/untyped.ts";

beforeEach(() => void vi.useFakeTimers({ now: 0 }));
afterEach(() => void vi.useRealTimers());

const request = {
  method: "deleteRange",
  op: { kind: "deleteRange", key: utf8("k"), rangeEnd: EMPTY, previousKv: false },
} as const;
const PARTS = {
  platform: { now: () => Date.now(), random: () => 0.5 },
  timeoutMilliseconds: 10_000,
};

const call = (once: Attempt) =>
  outcomeOf(callWithRetries(request, {}, untyped(PARTS), { caller: {}, round: 1, once }));

test("calls with little of their timeout left still share a POST, and none ends early", async () => {
  const endpoint = { name: "a", link: vi.fn(() => new Promise(() => {})) };
  const exchange = batchedExchange(Date.now);
  const how = { greeting: { role: "client", token: "" }, write: true, heard() {} } as const;
  const ends = [1000, 1150, 1100, 1050].map(async (timeoutMilliseconds) => {
    await call((_, bounds) =>
      unaryCall(
        untyped(endpoint),
        { request },
        { ...bounds, ...how, timeoutMilliseconds },
        exchange,
      ),
    );
    return Date.now();
  });
  await vi.advanceTimersByTimeAsync(2000);
  expect(endpoint.link).toHaveBeenCalledTimes(1);
  expect(Math.min(...(await Promise.all(ends)))).toBe(1150);
});

test("a call that is cancelled during a probe leaves its shared POST at the busy member", async () => {
  using _queue = vi.spyOn(DelayWindow.prototype, "suspectsQueue", "get").mockReturnValue(true);
  using _busy = vi.spyOn(WindowHealth.prototype, "isBusy", "get").mockReturnValue(true);
  using fetch = vi.spyOn(globalThis, "fetch").mockImplementation(() => new Promise(() => {}));
  const endpoints = ["a", "b", "c"].map((name) => `http://${name}.invalid`);
  await using store = connect({ endpoints, transport: "post" });
  const first = new AbortController();
  void outcomeOf(store.get("a", { signal: first.signal }));
  void outcomeOf(store.get("b"));
  await vi.advanceTimersByTimeAsync(2000);
  expect(fetch, "the calls and a probe").toHaveBeenCalledTimes(2);
  first.abort();
  await vi.advanceTimersByTimeAsync(1000);
  expect(fetch).toHaveBeenCalledTimes(2);
});

test("a call that is cancelled from the start asks for no token", async () => {
  const token = vi.fn(() => "t");
  await using store = connect({ endpoints: ["http://a.invalid"], transport: "post", token });
  const signal = AbortSignal.abort();
  await expect(store.get("a", { signal })).rejects.toMatchObject({ status: "canceled" });
  expect(token).not.toHaveBeenCalled();
});
