/** The hono-rate-limiter adapter: one count across all servers, on an in-memory cluster. */
import { setTimeout as sleep } from "node:timers/promises";
import { Hono } from "hono";
import { MemoryStore, rateLimiter } from "hono-rate-limiter";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { type LinkRequest, isLinkWrite } from "../../../shared/wire/link.ts";
import { rateLimits } from "../../../shared/sdk/adapters/hono-rate-limiter.ts";
import { RpcError } from "../../../shared/sdk/client/index.ts";
import { simulate, startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

/** A window that doesn't end during a test. */
const CENTURY_MILLISECONDS = 100 * 365 * 24 * 3_600_000;

let cluster: TestCluster;

beforeAll(async () => {
  cluster = await startTestCluster();
});
afterAll(() => cluster.stop());

function server(windowMs: number) {
  const store = rateLimits(cluster.connect());
  store.init({ windowMs });
  return store;
}

test("servers share a counter, and can decrement and reset it", async () => {
  const servers = [server(CENTURY_MILLISECONDS), server(CENTURY_MILLISECONDS)] as const;
  expect(await servers[0].get("ann")).toBeUndefined();
  const answers = await Promise.all([...servers, ...servers].map((each) => each.increment("ann")));
  expect(answers.map(({ totalHits }) => totalHits).sort((a, b) => a - b)).toEqual([1, 2, 3, 4]);
  const left = (answers[0]?.resetTime.getTime() ?? 0) - Date.now();
  expect(left).toBeGreaterThan(0);
  expect(left).toBeLessThanOrEqual(CENTURY_MILLISECONDS);
  await servers[1].decrement("ann");
  expect(await servers[0].get("ann")).toMatchObject({ totalHits: 3 });
  expect(await servers[0].increment("ben")).toMatchObject({ totalHits: 1 });
  await servers[0].resetKey("ann");
  expect(await servers[1].increment("ann")).toMatchObject({ totalHits: 1 });
  await servers[0].resetAll();
  expect(await servers[1].get("ben")).toBeUndefined();
});

test("a decrement for an earlier window doesn't affect the current one", async () => {
  const store = server(CENTURY_MILLISECONDS);
  await store.decrement("late");
  expect(await store.increment("late")).toMatchObject({ totalHits: 1 });
  await store.resetAll();
});

test("the next window starts at 1, and old counters expire", async () => {
  const store = server(1000);
  await store.increment("ann");
  await expect
    .poll(async () => (await store.increment("ann")).totalHits, { timeout: 5000 })
    .toBe(1);
  const counters = cluster.connect();
  await expect.poll(() => counters.count({ prefix: "rate-limits/" }), { timeout: 10_000 }).toBe(0);
});

test("limiters with the same window count apart, and servers of one limiter together", async () => {
  const app = () => {
    const store = cluster.connect({ namespace: "two/" });
    const limiter = (limit: number) =>
      rateLimiter({
        windowMs: CENTURY_MILLISECONDS,
        limit,
        store: rateLimits(store),
        keyGenerator: () => "ann",
      });
    return new Hono()
      .use("/api", limiter(100))
      .use("/login", limiter(2))
      .get("*", (c) => c.text(""));
  };
  const [one, two] = [app(), app()];
  for (let n = 0; n < 5; n += 1) await one.request("/api");
  const statuses = [];
  for (const each of [one, two, one]) statuses.push((await each.request("/login")).status);
  expect(statuses).toEqual([200, 200, 429]);
});

test("identical limiters count apart, and each together with its twin on another server", async () => {
  const app = () => {
    const store = cluster.connect({ namespace: "twins/" });
    const limiter = () =>
      rateLimiter({ limit: 2, store: rateLimits(store), keyGenerator: () => "ann" });
    return new Hono()
      .use("/signup", limiter())
      .use("/login", limiter())
      .get("*", (c) => c.text(""));
  };
  const [one, two] = [app(), app()];
  const statuses = [];
  for (const path of ["/signup", "/login"]) {
    for (const each of [one, two, one]) statuses.push((await each.request(path)).status);
  }
  expect(statuses).toEqual([200, 200, 429, 200, 200, 429]);
});

test("a limiter that is created in each request still limits", async () => {
  const store = cluster.connect({ namespace: "anew/" });
  const app = new Hono()
    .use((c, next) =>
      rateLimiter({ limit: 2, store: rateLimits(store), keyGenerator: () => "ann" })(c, next),
    )
    .get("*", (c) => c.text(""));
  const statuses = [];
  for (let n = 0; n < 3; n += 1) statuses.push((await app.request("/")).status);
  expect(statuses).toEqual([200, 200, 429]);
});

test("random calls get the same results as from MemoryStore", () =>
  simulate({ seed: 1, faults: [] }, async ({ store }) => {
    const [ours, theirs] = [rateLimits(store), new MemoryStore()];
    ours.init({ windowMs: 10_500 });
    theirs.init({ windowMs: 10_500 } as never);
    const start = Date.now();
    for (let second = 1; second <= 120; second += 1) {
      // On whole seconds, so that no window ends between the two calls.
      await sleep(start + 1000 * second - Date.now());
      const [key, draw] = [`caller ${Math.floor(2 * Math.random())}`, Math.random()];
      // The limiter only takes back a request that it has counted.
      if (draw < 0.2 && theirs.get(key) !== undefined) {
        const method = draw < 0.15 ? "decrement" : "resetKey";
        theirs[method](key);
        await ours[method](key);
        continue;
      }
      const { totalHits, resetTime } = theirs.increment(key);
      expect(await ours.increment(key)).toEqual({ totalHits, resetTime });
    }
    theirs.shutdown();
  }));

test("a caller who is over the limit costs no write, unless requests can be taken back", async () => {
  const callsOfRefusals = async (skipFailedRequests: boolean) => {
    const store = cluster.connect({ namespace: `refused-${skipFailedRequests}/` });
    const settings = { windowMs: CENTURY_MILLISECONDS, limit: 2, skipFailedRequests };
    const app = new Hono()
      .use(rateLimiter({ ...settings, store: rateLimits(store), keyGenerator: () => "ann" }))
      .get("*", (c) => c.text(""));
    for (let n = 0; n < 2; n += 1) expect((await app.request("/")).status).toBe(200);
    const calls = vi.spyOn(store.scope.client, "call");
    for (let n = 0; n < 50; n += 1) expect((await app.request("/")).status).toBe(429);
    return calls.mock.calls.filter(([request]) => isLinkWrite(request as LinkRequest)).length;
  };
  expect([await callsOfRefusals(false), await callsOfRefusals(true)]).toEqual([0, 50]);
});

test("it counts together with a server of 0.3.0, which also counts refused requests", async () => {
  const store = cluster.connect({ namespace: "mixed/" });
  const ours = rateLimits(store);
  ours.init({ windowMs: 3_600_000, limit: 3 });
  await ours.increment("ann");
  expect(await store.increment("rate-limits/3600000-3/ann/hits")).toBe(2);
  expect((await ours.increment("ann")).totalHits).toBe(3);
  await ours.increment("ben");
  await store.increment("rate-limits/3600000-3/ben/hits", 9);
  expect((await ours.increment("ben")).totalHits).toBeGreaterThan(3);
});

test.each([
  ["allow", 200],
  ["deny", 429],
] as const)("in an outage, %s responds with %i", async (onOutage, status) => {
  const store = cluster.connect();
  vi.spyOn(store.scope.client, "call").mockRejectedValue(new RpcError("unavailable", "down"));
  const app = new Hono()
    .use(
      rateLimiter({
        skipSuccessfulRequests: true,
        store: rateLimits(store, { onOutage }),
        keyGenerator: () => "ann",
      }),
    )
    .get("*", (c) => c.text(""));
  expect((await app.request("/")).status).toBe(status);
});

test.each([
  [false, [200, 200, 429, 429]],
  [true, [200, 200, 200, 200]],
])('in an outage, "local" counts (with refunds: %s)', async (skipSuccessfulRequests, expected) => {
  const store = cluster.connect();
  vi.spyOn(store.scope.client, "call").mockRejectedValue(new RpcError("unavailable", "down"));
  const limits = rateLimits(store, { onOutage: "local" });
  const app = new Hono()
    .use(
      rateLimiter({ limit: 2, skipSuccessfulRequests, store: limits, keyGenerator: () => "ann" }),
    )
    .get("*", (c) => c.text(""));
  for (const status of expected) expect((await app.request("/")).status).toBe(status);
});

test("resetAll also clears what was counted in an outage", async () => {
  const store = cluster.connect();
  const limits = rateLimits(store, { prefix: "reset-local/", onOutage: "local" });
  limits.init({ windowMs: 60_000, limit: 1 });
  vi.spyOn(store.scope.client, "call").mockRejectedValueOnce(new RpcError("unavailable", "down"));
  await limits.increment("ann");
  expect(await limits.increment("ann")).toMatchObject({ totalHits: 2 });
  await limits.resetAll();
  expect(await limits.increment("ann")).toMatchObject({ totalHits: 1 });
});
