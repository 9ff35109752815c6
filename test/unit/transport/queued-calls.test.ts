/** Calls that have waited in a queue must not cost an overloaded store more requests than others do. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { rpcError } from "../../../shared/api/errors.ts";
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import { CallAdmission } from "../../../shared/transport/call-admission.ts";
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
  outcomeOf(callWithRetries(request, {}, untyped(PARTS), 1, once, new CallAdmission(Date.now)));

test("calls with little of their timeout left still share a POST, and none ends early", async () => {
  const endpoint = { name: "a", link: vi.fn(() => new Promise(() => {})) };
  const exchange = batchedExchange(Date.now);
  const how = { greeting: { role: "client", token: "" }, write: true, heard() {} } as const;
  const ends = [1000, 1050, 1100, 1150].map(async (timeoutMilliseconds) => {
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

test("a call that a shedding queue refuses after seconds is sent only once more", async () => {
  const once = vi.fn<Attempt>(async (_, { deadline }) => {
    await new Promise((resolve) => setTimeout(resolve, (deadline - Date.now()) / 3));
    throw rpcError("requestTooManyRequests");
  });
  const outcome = call(once);
  await vi.advanceTimersByTimeAsync(10_000);
  expect(await outcome).toBe("refused");
  expect(once).toHaveBeenCalledTimes(2);
});

test("a call that is refused after a slow connect is still retried", async () => {
  const once = vi.fn<Attempt>().mockImplementationOnce(async () => {
    await new Promise((resolve) => setTimeout(resolve, 6000));
    throw rpcError("requestTooManyRequests");
  });
  const outcome = call(once);
  await vi.advanceTimersByTimeAsync(10_000);
  expect(await outcome).toBe("succeeded");
});
