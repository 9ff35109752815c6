/** A burst at a `RateLimiter` neither overloads the store nor passes the limit. */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test, vi } from "vitest";
import { within } from "../../../../shared/base/time/timers.ts";
import { RateLimiter, RpcError } from "../../../../shared/sdk/client/index.ts";
import type { RateLimiterOptions, Store } from "../../../../shared/sdk/client/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
const HOUR = 3_600_000;

/** Makes the store serve 200 calls a second, after a trip of this length. */
function throttle({ scope: { client } }: Store<string>, tripMilliseconds = 100) {
  const call = client.call.bind(client);
  let freeAt = 0;
  return vi.spyOn(client, "call").mockImplementation(async (request, options) => {
    freeAt = Math.max(freeAt, Date.now()) + 5;
    const bounds = { milliseconds: options?.timeoutMilliseconds ?? 10_000 };
    const served = sleep(freeAt - Date.now() + tripMilliseconds);
    await within(served, bounds, () => new RpcError("deadlineExceeded", "silence"));
    return call(request, options);
  });
}

/** Returns a client whose user may change, as with a `token` function or the app's own `fetch`. */
function connectUncached(): Store<string> {
  const store = cases.connect();
  Object.assign(store.scope.core, { cache: undefined });
  return store;
}

/** Adds a round trip to each call, at a store that is never busy. */
function delay({ scope: { client } }: Store<string>, tripMilliseconds: number) {
  const call = client.call.bind(client);
  return vi.spyOn(client, "call").mockImplementation(async (request, options) => {
    const bounds = { milliseconds: options?.timeoutMilliseconds ?? 10_000 };
    const silence = () => new RpcError("deadlineExceeded", "silence");
    await within(sleep(tripMilliseconds), bounds, silence);
    return call(request, options);
  });
}

describe.each(["fixedWindow", "tokenBucket"] as const)("%s", (algorithm) => {
  /** Returns how many requests pass. Each makes a limiter of its own. */
  async function burst(
    store: Store<string>,
    length: number,
    more: Partial<RateLimiterOptions>,
    caller = "ada",
  ) {
    const options = { algorithm, limit: 10, windowMilliseconds: HOUR, ...more };
    const takes = Array.from({ length }, () => new RateLimiter(store, "api", options).take(caller));
    return (await Promise.all(takes)).filter(({ allowed }) => allowed).length;
  }

  test.each(["allow", "throw"] as const)(
    "600 requests at 10 a second make about 10 calls (%s)",
    async (onOutage) => {
      const store = cases.connect();
      const calls = throttle(store);
      // A bucket gains a token during the round trip.
      expect(await burst(store, 600, { windowMilliseconds: 1000, onOutage })).toBeOneOf([10, 11]);
      expect(calls.mock.calls.length).toBeLessThanOrEqual(11);
    },
  );

  test("callers whose allowed requests alone overload the store get exactly their limits", async () => {
    const store = cases.connect();
    throttle(store, 800);
    const bursts = ["a", "b", "c"].map((caller) =>
      burst(store, 60, { limit: 30, onOutage: "allow" }, caller),
    );
    expect(await Promise.all(bursts)).toEqual([30, 30, 30]);
  });

  test("the limit holds for a client without a cache", async () => {
    const store = connectUncached();
    const calls = throttle(store);
    expect(await burst(store, 300, { onOutage: "allow" })).toBe(10);
    expect(calls.mock.calls.length).toBeLessThanOrEqual(80);
  });

  test.each([
    ["allow", 2, 1000],
    ["allow", 50, 1000],
    ["allow", 400, 10_000],
    ["local", 2, 1000],
    ["deny", 400, 1000],
    ["throw", 400, 1000],
  ] as const)(
    "a healthy store decides each of 600 takes of a client without a cache (%s, round trip %i ms, timeout %i ms)",
    async (onOutage, tripMilliseconds, timeoutMilliseconds) => {
      const store = connectUncached();
      const calls = delay(store, tripMilliseconds);
      const options = { algorithm, limit: 10, windowMilliseconds: HOUR, onOutage };
      const limiter = new RateLimiter(store, "api", { ...options, timeoutMilliseconds });
      const results = await Promise.all(Array.from({ length: 600 }, () => limiter.take("ada")));
      expect(results.filter(({ error }) => error !== undefined).length).toBe(0);
      expect(results.filter(({ allowed }) => allowed).length).toBe(10);
      // Each take may be another user's, so each needs a response of its own.
      expect(calls.mock.calls.length).toBeGreaterThanOrEqual(600);
    },
  );

  test.each([1, 20, 100, 400])(
    "a flood from a client without a cache leaves no backlog at a slow store (round trip %i ms)",
    async (tripMilliseconds) => {
      const store = connectUncached();
      throttle(store, tripMilliseconds);
      const bursts = Array.from({ length: 15 }, (_, at) =>
        sleep(200 * at).then(() => burst(store, 160, { onOutage: "allow" })),
      );
      const bystander = sleep(2500).then(() =>
        store.get("other", { timeoutMilliseconds: tripMilliseconds + 250 }),
      );
      const [passed] = await Promise.all([Promise.all(bursts), bystander]);
      expect(passed.reduce((sum, each) => sum + each)).toBe(10);
    },
  );

  test("a client without a cache doesn't send a burst to a store that was fast before it stalled", async () => {
    const store = connectUncached();
    await burst(store, 600, { onOutage: "allow" });
    const calls = throttle(store, 5000);
    expect(await burst(store, 600, { onOutage: "allow" })).toBe(600);
    // The first takes hold back the others for half of the timeout.
    expect(calls).toHaveBeenCalledTimes(2 * 10);
  });

  test.each([
    ["allow", 50, 7],
    ["local", 7, 0],
    ["deny", 0, 7],
  ] as const)(
    "%s lets %i of 50 pass in an outage, and %i after it",
    async (onOutage, during, after) => {
      const store = cases.connect();
      await burst(store, 3, { onOutage });
      const calls = throttle(store, 5000);
      expect(await burst(store, 50, { onOutage })).toBe(during);
      expect(calls).toHaveBeenCalledTimes(2 * 7);
      calls.mockRestore();
      expect(await burst(store, 50, { onOutage })).toBe(after);
    },
  );

  test("a take that waits behind one that fails is allowed, and one can be cancelled", async () => {
    const store = cases.connect();
    throttle(store).mockRejectedValueOnce(new RpcError("unavailable", "down"));
    const takes = [undefined, undefined, AbortSignal.abort()].map((signal) =>
      burst(store, 1, { limit: 1, signal }),
    );
    expect(await Promise.allSettled(takes)).toMatchObject([
      { reason: { message: "down" } },
      { value: 1 },
      { reason: { code: "canceled" } },
    ]);
  });

  test.each(["throw", "deny"] as const)(
    "one lost request doesn't fail the takes that wait behind it (%s)",
    async (onOutage) => {
      const store = cases.connect();
      vi.spyOn(store.scope.client, "call").mockImplementationOnce(async (_request, options) => {
        await sleep(options?.timeoutMilliseconds ?? 10_000);
        throw new RpcError("deadlineExceeded", "silence");
      });
      const lost = burst(store, 1, { limit: 1, onOutage }).catch(() => 0);
      await sleep(100);
      expect(await burst(store, 3, { limit: 1, onOutage })).toBe(1);
      expect(await lost).toBe(0);
    },
  );

  test.each(["allow", "local", "throw"] as const)(
    "the limit holds if a round trip takes over half of the timeout (%s)",
    async (onOutage) => {
      const store = cases.connect();
      delay(store, 700);
      const options = { windowMilliseconds: 1000, timeoutMilliseconds: 1000, onOutage };
      expect(await burst(store, 600, options)).toBe(10);
    },
  );

  test("a lost take of a caller far below its limit passes, although a later one has had a response", async () => {
    const store = cases.connect();
    vi.spyOn(store.scope.client, "call").mockImplementationOnce(async () => {
      await sleep(3000);
      throw new RpcError("deadlineExceeded", "silence");
    });
    const options = { limit: 2, windowMilliseconds: 1000, timeoutMilliseconds: 3000 };
    const lost = burst(store, 1, { ...options, onOutage: "allow" });
    await sleep(1500);
    expect(await burst(store, 2, options)).toBe(2);
    expect(await lost).toBe(1);
  });

  test("a take that has waited and is then lost isn't refused by a later take's response", async () => {
    const store = cases.connect();
    const outage = delay(store, HOUR);
    const options = { windowMilliseconds: 1000, timeoutMilliseconds: 3000 };
    const first = burst(store, 10, { ...options, onOutage: "deny" });
    await sleep(900);
    const waited = burst(store, 1, { ...options, onOutage: "allow" });
    await sleep(1600);
    outage.mockRestore();
    expect(await burst(store, 10, options)).toBe(10);
    expect([await first, await waited]).toEqual([0, 1]);
  });

  test("a stream of requests keeps at most twice the limit in flight at a stalled store", async () => {
    const store = cases.connect();
    const inFlight = { now: 0, most: 0 };
    vi.spyOn(store.scope.client, "call").mockImplementation(async (_request, options) => {
      inFlight.now += 1;
      inFlight.most = Math.max(inFlight.most, inFlight.now);
      await sleep((options?.timeoutMilliseconds ?? 10_000) - 1);
      inFlight.now -= 1;
      throw new RpcError("deadlineExceeded", "silence");
    });
    const takes = Array.from({ length: 300 }, (_, at) =>
      sleep(10 * at).then(() => burst(store, 1, { onOutage: "allow" })),
    );
    await Promise.all(takes);
    expect(inFlight.most).toBeLessThanOrEqual(2 * 10);
  });

  test("a caller within its limit passes if a round trip outlasts the window", async () => {
    const store = cases.connect();
    throttle(store, 500);
    const options = { limit: 2, windowMilliseconds: 100, onOutage: "deny" } as const;
    const takes = Array.from({ length: 20 }, (_, at) =>
      sleep(60 * at).then(() => burst(store, 1, options)),
    );
    expect(await Promise.all(takes)).not.toContain(0);
  });

  test("in a Worker, a request that ends during its take doesn't block the next", async () => {
    const store = cases.connect();
    await store.get("connected");
    throttle(store).mockReturnValueOnce(new Promise(() => undefined));
    vi.stubGlobal("navigator", { userAgent: "Cloudflare-Workers" });
    void burst(store, 1, { limit: 1, onOutage: "deny" });
    vi.unstubAllGlobals();
    expect(await burst(store, 1, { limit: 1, onOutage: "deny" })).toBe(1);
  });
});

test("a bucket allows a delayed take that a later one has overtaken", async () => {
  const store = cases.connect();
  const { client } = store.scope;
  const call = client.call.bind(client);
  vi.spyOn(client, "call").mockImplementationOnce((request, options) =>
    sleep(1500).then(() => call(request, options)),
  );
  const options = { algorithm: "tokenBucket", limit: 10, windowMilliseconds: 1000 } as const;
  const limiter = new RateLimiter(store, "api", options);
  const takes = [limiter.take("ada"), sleep(1200).then(() => limiter.take("ada"))];
  expect(await Promise.all(takes)).toMatchObject([{ allowed: true }, { allowed: true }]);
});
