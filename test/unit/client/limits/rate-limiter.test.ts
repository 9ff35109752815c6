/** `RateLimiter`: exact under concurrency and faults, one call when it allows, and none when it knows better. */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { writesTooFast } from "../../../../shared/peer/service/auth/named-limits.ts";
import { Quotas, RateLimiter, RpcError, atomically } from "../../../../shared/sdk/client/index.ts";
import type { RateLimiterOptions, Store } from "../../../../shared/sdk/client/index.ts";
import { simulate, startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const HOUR = 3_600_000;
const CALM = { seed: 1, faults: [] };

const callsOf = (store: Store<string>) => vi.spyOn(store.scope.client, "call");

describe.each(["fixedWindow", "tokenBucket"] as const)("%s", (algorithm) => {
  const limiterOf = (store: Store<string>, more: Partial<RateLimiterOptions> = {}) =>
    new RateLimiter(store, "api", { algorithm, limit: 12, windowMilliseconds: 24 * HOUR, ...more });

  test("concurrent servers allow exactly the limit, whatever the costs' digits", () =>
    simulate(CALM, async ({ start }) => {
      const allowed: number[] = [];
      const servers = [1, 2, 3].map((number) =>
        start(`server ${number}`, async ({ store }) => {
          const take = async (cost: number) => {
            const result = await limiterOf(store, { limit: 105 }).take("ada", { cost });
            if (result.allowed) allowed.push(cost);
          };
          await Promise.all([9, 50, 11, 9].map(take));
          await Promise.all(Array.from({ length: 20 }, () => take(1)));
        }),
      );
      await Promise.all(servers.map(({ done }) => done));
      expect(allowed.reduce((sum, cost) => sum + cost)).toBe(105);
    }));

  test("under crashes and partitions, no request is counted twice or not at all", () =>
    simulate({ seeds: 4 }, async ({ start, store, heal }) => {
      const limit = { limit: 40, windowMilliseconds: 8000 * HOUR };
      let [sent, allowed, answered] = [0, 0, 0];
      const servers = [1, 2, 3].map((number) =>
        start(`server ${number}`, async (own) => {
          while (sent < 30) {
            sent += 1;
            const result = await limiterOf(own.store, limit)
              .take("ada")
              .catch(() => undefined);
            answered += result ? 1 : 0;
            allowed += result?.allowed ? 1 : 0;
            await sleep(1500);
          }
        }),
      );
      await Promise.all(servers.map(({ done }) => done));
      await heal();
      const spent = 39 - (await limiterOf(store, limit).take("ada")).remaining;
      expect(allowed).toBe(answered);
      expect(spent).toBeGreaterThanOrEqual(allowed);
      expect(spent).toBeLessThanOrEqual(sent);
    }));

  test("an allowed request takes one call, and a refused one none, until a read finds a reset", () =>
    simulate(CALM, async ({ start, store }) => {
      const calls = callsOf(store);
      for (let left = 11; left >= 0; left -= 1) {
        expect(await limiterOf(store).take("ada")).toMatchObject({
          allowed: true,
          remaining: left,
        });
      }
      for (let each = 0; each < 50; each += 1) {
        expect(await limiterOf(store).take("ada")).toMatchObject({ allowed: false, remaining: 0 });
      }
      expect(calls).toHaveBeenCalledTimes(12);
      await start("admin", (own) => limiterOf(own.store).reset("ada")).done;
      expect((await limiterOf(store).take("ada")).allowed).toBe(false);
      await sleep(61_000);
      expect((await limiterOf(store).take("ada", { cost: 12 })).allowed).toBe(true);
      await limiterOf(store).reset("ada");
      expect((await limiterOf(store).take("ada")).allowed).toBe(true);
    }));

  test("a refusal says exactly when to retry, and spends nothing", () =>
    simulate(CALM, async ({ store }) => {
      const limiter = limiterOf(store, { windowMilliseconds: 12_000 });
      await limiter.take("ada", { cost: 10 });
      const refusal = await limiter.take("ada", { cost: 5 });
      expect(refusal).toMatchObject({ allowed: false, remaining: 2 });
      const wait = algorithm === "fixedWindow" ? 12_000 : 3000;
      expect(refusal.retryAfterMilliseconds).toBeGreaterThan(wait - 200);
      await sleep(refusal.retryAfterMilliseconds - 5);
      expect((await limiter.take("ada", { cost: 5 })).allowed).toBe(false);
      await sleep(6);
      expect((await limiter.take("ada", { cost: 5 })).allowed).toBe(true);
    }));

  test("in a transaction, the cost is spent only with the commit, also by takes that overlap", () =>
    simulate(CALM, async ({ store }) => {
      const inTx = (tx: ConstructorParameters<typeof RateLimiter>[0]) =>
        new RateLimiter(tx, "api", { algorithm, limit: 12, windowMilliseconds: 24 * HOUR });
      const failed = atomically(store, async (tx) => {
        await inTx(tx).take("ada", { cost: 12 });
        throw new Error("no stock");
      });
      await expect(failed).rejects.toThrow("no stock");
      await limiterOf(store).take("ada");
      const { result } = await atomically(store, (tx) =>
        Promise.all([5, 5, 5].map((cost) => inTx(tx).take("ada", { cost }))),
      );
      expect(result.map(({ allowed }) => allowed)).toEqual([true, true, false]);
      expect(await limiterOf(store).take("ada")).toMatchObject({ allowed: true, remaining: 0 });
    }));
});

test("a bucket that never fills keeps its rate, and extends its key's TTL once an hour", async () => {
  await using cluster = await startTestCluster();
  const [store, observer] = [cluster.connect(), cluster.connect()];
  vi.useFakeTimers({ toFake: ["Date"], now: Date.UTC(2030, 0, 1, 0, 1) });
  onTestFinished(() => void vi.useRealTimers());
  const options = { algorithm: "tokenBucket", limit: 4, windowMilliseconds: 1_200_000 } as const;
  const limiter = new RateLimiter(store, "api", options);
  const lease = async () => (await observer.get("rate-limits/api/ada/full"))?.lease;
  await limiter.take("ada", { cost: 4 });
  const first = await lease();
  // Keys that expire in the same second share a lease.
  await sleep(1100);
  const calls = callsOf(store);
  for (let token = 0; token < 13; token += 1) {
    vi.setSystemTime(Date.now() + 300_000);
    expect(await limiter.take("ada")).toMatchObject({ allowed: true, remaining: 0 });
    expect((await limiter.take("ada")).allowed).toBe(false);
  }
  expect(calls).toHaveBeenCalledTimes(13 + 1);
  expect(await lease()).not.toBe(first);
});

test("in an outage the app's policy decides after a second, and a known refusal stands", () =>
  simulate(CALM, async ({ store }) => {
    const take = (onOutage: RateLimiterOptions["onOutage"], caller = "ada") =>
      new RateLimiter(store, "api", { limit: 1, windowMilliseconds: HOUR, onOutage }).take(caller);
    await take("allow", "eve");
    const calls = callsOf(store).mockRejectedValue(new RpcError("deadlineExceeded", "silence"));
    expect(await take("allow")).toMatchObject({ allowed: true, error: { message: "silence" } });
    expect(calls.mock.lastCall?.[1]).toMatchObject({ timeoutMilliseconds: 1000 });
    expect(await take("deny")).toMatchObject({ allowed: false, retryAfterMilliseconds: 1000 });
    await expect(take(undefined)).rejects.toThrow("silence");
    await sleep(61_000);
    expect((await take("allow", "eve")).allowed).toBe(false);
    await sleep(61_000);
    calls.mockRejectedValue(new RpcError("unknown", "busy", { code: "requestTooManyRequests" }));
    expect([(await take("allow", "eve")).allowed, (await take("allow")).allowed]).toEqual([
      false,
      true,
    ]);
    calls.mockRejectedValue(new RpcError("permissionDenied", "not yours"));
    await expect(take("allow")).rejects.toThrow("not yours");
  }));

test("bad arguments are refused with advice", () =>
  simulate(CALM, async ({ store }) => {
    const good = { limit: 5, windowMilliseconds: 1000 };
    const make = (name: string, more: object) => () =>
      new RateLimiter(store, name, { ...good, ...more });
    expect(make("a/b", {})).toThrow('without a "/"');
    expect(make("a", { limit: 0 })).toThrow("limit must be an integer from 1");
    expect(make("a", { windowMilliseconds: undefined })).toThrow("windowMilliseconds must be");
    expect(make("a", { algorithm: "sliding" })).toThrow('"fixedWindow" or "tokenBucket"');
    expect(make("a", { windowMs: 1 })).toThrow("unknown option");
    await expect(make("a", {})().take("ada", { cost: 6 })).rejects.toThrow("from 1 to 5");
    await expect(make("a", {})().take(null as never)).rejects.toThrow("a caller must be a string");
  }));

test.each(["fixedWindow", "tokenBucket"] as const)(
  "a shorter window applies at once: %s",
  async (algorithm) => {
    await simulate(CALM, async ({ store }) => {
      const limiter = (windowMilliseconds: number) =>
        new RateLimiter(store, "api", { algorithm, limit: 5, windowMilliseconds });
      for (const cost of [2, 5]) {
        await limiter(24 * HOUR).take(`spent ${cost}`, { cost });
        const allowed = [];
        for (let each = 0; each < 6; each += 1)
          allowed.push((await limiter(60_000).take(`spent ${cost}`)).allowed);
        expect(allowed).toEqual([true, true, true, true, true, false]);
      }
    });
  },
);

test("a bucket stays exact if a round trip outlasts a token's interval", () =>
  simulate(CALM, async ({ store }) => {
    const { client } = store.scope;
    const call = client.call.bind(client);
    const calls = callsOf(store).mockImplementation((...args) =>
      sleep(80).then(() => call(...args)),
    );
    const limiter = new RateLimiter(store, "api", {
      algorithm: "tokenBucket",
      limit: 25,
      windowMilliseconds: 1000,
      onOutage: "allow",
    });
    const takes = Array.from({ length: 300 }, (_, at) =>
      sleep(10 * at).then(() => limiter.take("ada")),
    );
    const allowed = (await Promise.all(takes)).filter((each) => each.allowed);
    // The bucket starts with 25 tokens, and gains 75 in three seconds.
    expect(Math.abs(allowed.length - 100)).toBeLessThanOrEqual(3);
    expect(calls.mock.calls.length).toBeLessThan(600);
  }));

test('at a full quota, "deny" refuses the request, and "allow" lets it pass', () =>
  simulate(CALM, async ({ store }) => {
    await new Quotas(store).set("rate-limits/", { bytesMax: 1 });
    const take = (onOutage: "allow" | "deny") =>
      new RateLimiter(store, "api", { limit: 5, windowMilliseconds: HOUR, onOutage }).take("ada");
    const error = { code: "quotaExceeded" };
    expect(await take("deny")).toMatchObject({ allowed: false, error });
    expect(await take("allow")).toMatchObject({ allowed: true, error });
  }));

test('with "allow", a burst that fills the link of a healthy store stays within the limit', () =>
  simulate(CALM, async ({ store }) => {
    const limiter = new RateLimiter(store, "api", {
      limit: 7,
      windowMilliseconds: HOUR,
      onOutage: "allow",
    });
    const results = await Promise.all(Array.from({ length: 4500 }, () => limiter.take("ada")));
    expect(results.filter(({ allowed }) => allowed)).toHaveLength(7);
  }));

test('with "allow", a request that times out is refused if others have used up the limit meanwhile', () =>
  simulate(CALM, async ({ start, store }) => {
    const options = { limit: 2, windowMilliseconds: HOUR, onOutage: "allow" } as const;
    const limiter = new RateLimiter(store, "api", options);
    await start("other", (own) => new RateLimiter(own.store, "api", options).take("ada")).done;
    const stalled = Promise.withResolvers<never>();
    callsOf(store).mockReturnValueOnce(stalled.promise);
    const slow = limiter.take("ada");
    expect(await limiter.take("ada")).toMatchObject({ allowed: true });
    stalled.reject(new RpcError("deadlineExceeded", "too late"));
    expect(await slow).toMatchObject({ allowed: false, error: { status: "deadlineExceeded" } });

    const takeInOutage = () => {
      callsOf(store).mockRejectedValueOnce(new RpcError("unavailable", "down"));
      return limiter.take("ada");
    };
    await new Promise((resolve) => setTimeout(resolve, 5000));
    expect(await takeInOutage()).toMatchObject({ allowed: false });
    await limiter.reset("ada");
    expect(await takeInOutage()).toMatchObject({ allowed: true, error: { status: "unavailable" } });
  }));

test.each([
  ["noSpace", "full", "passes"],
  ["planExhausted", "used up", "passes"],
  ["limitExceeded", "at most 4096 calls may be in flight on a link", "is counted"],
  ["rateLimited", "refused", "is counted"],
  [writesTooFast({ max: 9, setting: "a flag" }).code, "a caller's written bytes", "is counted"],
  // Servers of 0.4.0 send no code.
  [undefined, "too many requests: wait a second and try again", "is counted"],
  [undefined, "too many bytes written per second: the limit is 9 per caller", "is counted"],
  [undefined, "the free plan's written rows of the day are used up", "passes"],
] as const)('with "allow", a request that meets %s (%s) %s', async (code, message, verdict) => {
  await simulate(CALM, async ({ store }) => {
    const error = new RpcError("resourceExhausted", message, { code });
    callsOf(store).mockRejectedValue(error);
    const options = { limit: 5, windowMilliseconds: HOUR, onOutage: "allow" } as const;
    const take = () => new RateLimiter(store, "api", options).take("ada");
    expect(await take()).toMatchObject({ allowed: true, error });
    const others = await Promise.all(Array.from({ length: 19 }, take));
    expect(others.filter(({ allowed }) => allowed)).toHaveLength(verdict === "passes" ? 19 : 4);
  });
});

describe.each(["fixedWindow", "tokenBucket"] as const)(
  "with clocks two minutes apart: %s",
  (algorithm) => {
    const options = { algorithm, limit: 5, windowMilliseconds: 60_000 };
    const take = (on: ConstructorParameters<typeof RateLimiter>[0]) =>
      new RateLimiter(on, "api", options).take("ada");

    test.each([false, true])("the limit holds (in a transaction: %s)", async (isInTx) => {
      await using cluster = await startTestCluster();
      const [ahead, behind] = [cluster.connect(), cluster.connect()];
      const now = Date.now();
      vi.useFakeTimers({ toFake: ["Date"], now });
      onTestFinished(() => void vi.useRealTimers());
      let allowed = 0;
      for (let turn = 0; turn < 20; turn += 1) {
        const store = turn % 2 === 0 ? ahead : behind;
        vi.setSystemTime(store === ahead ? now : now - 120_000);
        const result = isInTx ? (await atomically(store, take)).result : await take(store);
        allowed += Number(result.allowed);
      }
      expect(allowed).toBe(5);
    });
  },
);

test.each(["fixedWindow", "tokenBucket"] as const)(
  "what 0.4.0 has stored still counts: %s",
  async (algorithm) => {
    await simulate(CALM, async ({ store }) => {
      // These are the keys of both algorithms after a caller has spent three of four.
      const keys = store.namespace("rate-limits/api/ada/");
      const now = Date.now();
      await keys.put("hits", "1000000000000003", { ttl: 14_400 });
      await keys.put("reset", `${now + 4 * HOUR}`.padStart(16, "0"), { ttl: 14_400 });
      await keys.put("full", `${10 ** 12 + now + 3 * HOUR}000000`, { ttl: 57_660 });
      const limiter = new RateLimiter(store, "api", {
        algorithm,
        limit: 4,
        windowMilliseconds: 4 * HOUR,
      });
      expect(await limiter.take("ada")).toMatchObject({ allowed: true, remaining: 0 });
      expect(await limiter.take("ada")).toMatchObject({ allowed: false });
    });
  },
);
