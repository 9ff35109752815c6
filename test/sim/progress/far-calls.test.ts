/** Single cases of progress and cost far from the store. `progress.test.ts` mixes them at random. */
import { expect, onTestFinished, test, vi } from "vitest";
import { pause, within } from "../../../shared/base/time/timers.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { connect, Mutex, openSession, RateLimiter } from "../../../shared/sdk/client/index.ts";
import { MemoryNetwork } from "../../../shared/sdk/testing/memory-network.ts";
import { inVirtualTime } from "../../support/clients/page-network.ts";
import { failureOf } from "../../support/failure-of.ts";
import { PATHS, withFarClient } from "./far-client.ts";

const FAR = { seed: 1, members: 3, roundTrip: 400 };
const SECOND = { timeoutMilliseconds: 1000 };
const SOCKETS = ["socket", "edge socket"] as const;

function times<Result>(
  length: number,
  call: (index: number) => Promise<Result>,
): Promise<Result[]> {
  return Promise.all(Array.from({ length }, (_, index) => call(index)));
}

test.each(SOCKETS)("by %s, an impatient put fails alone during a failover", (path) =>
  withFarClient({ ...FAR, roundTrip: 60, path }, async ({ store, silence }) => {
    const session = await openSession(store, { ttl: 60 });
    const lock = await new Mutex(store, "lock", { session }).lock();
    silence(0, 60_000);
    const [counts] = await Promise.all([
      times(10, () => store.increment("n")),
      lock.release(),
      failureOf(store.put("other", "v", SECOND)),
    ]);
    expect(counts).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
    expect(await store.get(lock.key)).toBeUndefined();
  }),
);

test.each(SOCKETS)("by %s, none of 200 puts fails after one timeout", (path) =>
  withFarClient({ ...FAR, roundTrip: 600, path }, async ({ store, site }) => {
    await store.put("k", "v");
    site.links.silence(500);
    await failureOf(store.put("k", "late", SECOND));
    await times(200, (index) => pause(100 * index).then(() => store.put("k", `${index}`, SECOND)));
    expect((await store.get("k"))?.value).toBe("199");
  }),
);

test.each(PATHS)("by %s, a second is enough for calls of 400 ms", (path) =>
  withFarClient({ ...FAR, path }, async ({ store, costOf }) => {
    await store.get("k");
    for (let round = 0; round < 10; round += 1) {
      expect((await costOf(() => store.put("k", "v", SECOND))).trips).toBe(1);
      expect((await costOf(() => store.get("k", SECOND))).trips).toBe(1);
    }
  }),
);

test.each(["post", "edge post", "openStore"] as const)(
  "by %s, a second is enough to leave a near member that is silent",
  (path) =>
    withFarClient({ ...FAR, roundTrip: 20, path }, async ({ store, site, cluster }) => {
      await store.get("k");
      site.links.silenceMember(cluster.member(0), 60_000);
      expect(await store.increment("n", 1, SECOND)).toBe(1);
    }),
);

test("by POST, a watch opens although its handshake takes longer than a dial waits", () =>
  withFarClient({ ...FAR, members: 1, roundTrip: 600, path: "edge post" }, async ({ store }) => {
    await expect(
      within(
        store.watch("k").ready.then(() => "open"),
        { milliseconds: 5000 },
      ),
    ).resolves.toBe("open");
  }));

test("on a socket, a watch leaves ahead of a write that follows it at once", () =>
  withFarClient({ ...FAR, members: 1, path: "socket" }, async ({ store, cluster }) => {
    await store.get("k");
    const { watch, kv } = cluster.member(0).services;
    const opened = vi.spyOn(watch, "open");
    const written = vi.spyOn(kv, "put");
    await Promise.all([store.watch("k").ready, store.put("k", "v")]);
    expect(opened).toHaveBeenCalledBefore(written);
  }));

test("changes of unrelated roles fail no write on a socket", () =>
  inVirtualTime(
    async (cluster) => {
      const store = cluster.connect({ user: "ann", password: "a" });
      const { auth } = cluster.member(0).services;
      await store.get("n");
      // Several writes are then in the log behind each change before that is applied.
      const deliver = vi.spyOn(MemoryNetwork.prototype, "deliver");
      onTestFinished(() => deliver.mockRestore());
      deliver.mockImplementation(function (this: MemoryNetwork, ...message) {
        setTimeout(() => this.handOver(...message), 5);
      });
      const [counts] = await Promise.all([
        times(300, (index) => pause(index).then(() => store.increment("n"))),
        times(10, (index) =>
          pause(29 * index).then(() =>
            auth.change({ kind: "roleAdd", role: `r${index}` }, OWN_CALL),
          ),
        ),
      ]);
      expect(counts).toEqual(counts.map((_, index) => index + 1));
    },
    { members: 3, users: { ann: { password: "a", read: ["n"], write: ["n"] } } },
  ));

test.each(["edge post", "openStore"] as const)(
  "by %s, a new isolate's first get takes one trip",
  (path) =>
    withFarClient({ ...FAR, path }, async ({ store, costOf }) => {
      expect(await costOf(() => store.get("k"))).toEqual({ trips: 1, calls: 1 });
      expect(await costOf(() => store.put("k", "v"))).toEqual({ trips: 1, calls: 1 });
    }),
);

test.each(["post", "edge post"] as const)("by %s, calls that start together share a POST", (path) =>
  withFarClient({ ...FAR, members: 1, path }, async ({ store, site }) => {
    await times(20, (index) => store.put(`k${index}`, `${index}`));
    // The other one is their handshake.
    expect([site.calls, site.subrequests.length]).toEqual([1, 2]);
    const values = await times(40, async (index) => (await store.get(`k${index % 20}`))?.value);
    expect(values).toEqual(values.map((_, index) => `${index % 20}`));
    expect(site.subrequests).toHaveLength(3);
  }),
);

test("a call that is cancelled, refused or impatient fails alone among those that start with it", () =>
  withFarClient({ ...FAR, path: "post" }, async ({ store }) => {
    await store.put("text", "v");
    const controller = new AbortController();
    setTimeout(() => controller.abort(), 100);
    const outcomes = await Promise.all([
      failureOf(store.put("a", "v", { timeoutMilliseconds: 100 })),
      failureOf(store.put("b", "v", { signal: controller.signal })),
      failureOf(store.increment("text")),
      store.increment("n"),
    ]);
    expect(outcomes).toMatchObject([
      { status: "deadlineExceeded" },
      { status: "canceled", outcome: "unknown" },
      { outcome: "none" },
      1,
    ]);
  }));

test("gets that start together succeed although one response can't hold them", () =>
  withFarClient({ ...FAR, members: 1, path: "post" }, async ({ store, costOf }) => {
    await store.put("k", "v".repeat(1_000_000));
    expect((await costOf(() => times(40, () => store.get("k")))).trips).toBe(2);
  }));

test("the clients of a page's worker share no cache, because its cookies may name another user", () =>
  withFarClient({ ...FAR, members: 1, path: "edge post" }, async ({ site }) => {
    Object.assign(globalThis, { importScripts: () => undefined });
    onTestFinished(() => void Reflect.deleteProperty(globalThis, "importScripts"));
    const fetcher = { fetch: (_: string, init: object) => site.fetch("/link", init) };
    const consistency = { maxAgeMilliseconds: 60_000 };
    await connect({ fetcher, share: true, token: "app", transport: "post" }).get("k", {
      consistency,
    });
    await connect({ fetcher, share: true, token: "app", transport: "post" }).get("k", {
      consistency,
    });
    expect(site.calls).toBe(2);
  }));

test("a server's clients without a token share no cache, because their fetcher may add one", () =>
  withFarClient({ ...FAR, members: 1, path: "edge post" }, async ({ site }) => {
    const fetcher = { fetch: (_: string, init: object) => site.fetch("/link", init) };
    const consistency = { maxAgeMilliseconds: 60_000 };
    await connect({ fetcher, transport: "post" }).get("k", { consistency });
    await connect({ fetcher, transport: "post" }).get("k", { consistency });
    expect(site.calls).toBe(2);
  }));

test("clients that are made for each request cost what one client does, and only one token's share anything", () =>
  withFarClient({ ...FAR, members: 1, path: "edge post" }, async ({ site }) => {
    const fetcher = { fetch: (_: string, init: object) => site.fetch("/link", init) };
    const client = (token = "ada") => connect({ fetcher, share: true, token, transport: "post" });
    const postsOf = async (work: () => Promise<unknown>): Promise<number> => {
      const before = site.subrequests.length;
      await work();
      return site.subrequests.length - before;
    };
    const flag = (token?: string) =>
      client(token).get("flag", { consistency: { maxAgeMilliseconds: 60_000 } });
    const take = () =>
      new RateLimiter(client(), "api", { limit: 1, windowMilliseconds: 86_400_000 }).take("a");
    await flag();
    expect(await postsOf(() => client().increment("n"))).toBe(1);
    expect(await postsOf(flag)).toBe(0);
    expect(await postsOf(() => flag("bob"))).toBe(1);
    expect(await postsOf(take)).toBe(1);
    await take();
    expect(await postsOf(take)).toBe(0);
    for (let user = 0; user < 256; user += 1) client(`user ${user}`);
    expect(await postsOf(() => client().increment("n"))).toBe(2);
  }));
