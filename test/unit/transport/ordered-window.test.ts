/** An ordered client's writes pass its socket's window, and keep their order and their restarting timeout. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { DelayWindow } from "../../../shared/base/delay-window.ts";
import { pause } from "../../../shared/base/time/timers.ts";
import { defineFunctions, functionsOf, RateLimiter } from "../../../shared/sdk/client/index.ts";
import { inVirtualTime, PageNetwork } from "../../support/clients/page-network.ts";
import { failureOf } from "../../support/failure-of.ts";

const ROUND_TRIP = 40;
const WINDOW_SIZE = 2;

const functions = defineFunctions({
  async append(tx, text: string) {
    tx.put("log", `${(await tx.get("log")) ?? ""}${text}`);
  },
});

beforeEach(() => void vi.spyOn(DelayWindow.prototype, "size", "get").mockReturnValue(WINDOW_SIZE));
afterEach(() => void vi.restoreAllMocks());

test.for([
  { name: "a calm network", outageMilliseconds: 0 },
  { name: "an outage", outageMilliseconds: 300 },
])("writes, functions and transactions wait beyond their timeout, in order ($name)", (setting) =>
  inVirtualTime(
    async (cluster) => {
      const network = new PageNetwork(cluster);
      const store = network.connect({ ordered: true, timeoutMilliseconds: 1000 });
      const api = functionsOf<typeof functions>(store);
      await store.get("log");
      const start = performance.now();
      const calls: Promise<unknown>[] = [];
      const logs: Promise<string | undefined>[] = [];
      for (const letter of "abc") {
        for (let count = 0; count < 100; count += 1) calls.push(store.put("log", `${count}`));
        calls.push(api.append(letter));
        if (letter === "b") calls.push(store.update("log", (log) => `${log}!`));
        const last = store.put("log", "", { previous: true });
        logs.push(last.then(({ previous }) => previous?.value));
      }
      await pause(500);
      if (setting.outageMilliseconds > 0) network.fail(setting.outageMilliseconds);
      await Promise.all(calls);
      expect(await Promise.all(logs)).toEqual(["99a", "99b!", "99c"]);
      expect(performance.now() - start).toBeGreaterThan((300 / WINDOW_SIZE) * ROUND_TRIP);
    },
    { functions },
  ),
);

test("in a lasting outage, the queued writes fail at their timeout without having been sent", () =>
  inVirtualTime(async (cluster) => {
    const network = new PageNetwork(cluster);
    const store = network.connect({ ordered: true, timeoutMilliseconds: 1000 });
    await store.get("a");
    const start = performance.now();
    const puts = Array.from({ length: 20 }, () => failureOf(store.put("a", "lost")));
    await pause(1);
    network.fail(1500);
    const unknown = (await Promise.all(puts)).filter(({ outcome }) => outcome === "unknown");
    expect(unknown.length).toBeLessThanOrEqual(WINDOW_SIZE);
    expect(performance.now() - start).toBeLessThan(1100);
    await pause(1000);
    await store.put("a", "last");
    expect((await store.get("a"))?.value).toBe("last");
  }));

test("a revocation waits beyond its timeout for the queued writes that use its lease", () =>
  inVirtualTime(async (cluster) => {
    const store = new PageNetwork(cluster).connect({ ordered: true, timeoutMilliseconds: 1000 });
    const lease = await store.lease(60);
    const puts = Promise.allSettled(
      Array.from({ length: 150 }, (_, key) => store.put(`seat/${key}`, "taken", { lease })),
    );
    await pause(5);
    await lease.revoke();
    expect((await puts).filter(({ status }) => status === "rejected")).toHaveLength(0);
    expect(await store.get("seat/149")).toBeUndefined();
  }));

test("in an outage, writes that their app cancels don't restart a revocation's timeout", () =>
  inVirtualTime(async (cluster) => {
    const network = new PageNetwork(cluster);
    const store = network.connect({ ordered: true });
    const lease = await store.lease(600);
    network.fail(60_000);
    const start = performance.now();
    const failedAt = failureOf(lease.revoke()).then(() => performance.now());
    for (let count = 0; count < 10; count += 1) {
      const aborter = new AbortController();
      const cancelled = failureOf(store.put("draft", "text", { signal: aborter.signal }));
      await pause(2000);
      aborter.abort();
      await cancelled;
    }
    expect((await failedAt) - start).toBeLessThan(10_100);
  }));

test("a limiter's excess takes wait beyond their timeout behind queued writes, and get a verdict", () =>
  inVirtualTime(async (cluster) => {
    const store = new PageNetwork(cluster).connect({ ordered: true, timeoutMilliseconds: 1000 });
    const limiter = new RateLimiter(store, "posts", { limit: 1, windowMilliseconds: 3_600_000 });
    const puts = Promise.all(Array.from({ length: 150 }, () => store.put("a", "1")));
    const takes = await Promise.all([1, 2, 3].map(() => limiter.take("grace")));
    expect(takes.map(({ allowed }) => allowed)).toEqual([true, false, false]);
    await puts;
  }));
