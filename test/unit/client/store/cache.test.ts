/** Reads with `maxAgeMilliseconds`: served from memory, never older than their bound, and never another user's. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { bytes, collection, json, put } from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import { simulate, startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const CALM = { seed: 1, faults: [] };
const within = (maxAgeMilliseconds: number) => ({ consistency: { maxAgeMilliseconds } });
const MINUTE = within(60_000);
const callsOf = (store: Store<string>) => vi.spyOn(store.scope.client, "call");

test("100 gets, listings and reads of a missing key take one call each", () =>
  simulate(CALM, async ({ store }) => {
    await store.putMany(Object.entries({ "f/a": "1", "f/b": "2" }));
    const calls = callsOf(store);
    for (let each = 0; each < 100; each += 1) {
      expect((await store.get("f/a", MINUTE))?.value).toBe("1");
      expect(await store.get("f/none", MINUTE)).toBeUndefined();
      expect((await store.namespace("f/").list({ all: true }, MINUTE)).count).toBe(2);
    }
    expect(calls).toHaveBeenCalledTimes(3);
    expect((await store.get("f/a", { ...MINUTE, keysOnly: true }))?.value).toBe("");
    await store.get("f/a");
    expect(calls).toHaveBeenCalledTimes(5);
  }));

test("a listing that its limit cuts is cached, and a page with a cursor is not", () =>
  simulate(CALM, async ({ store }) => {
    await store.putMany(["a", "b", "c", "d"].map((key) => [key, "1"]));
    const calls = callsOf(store);
    const options = { ...MINUTE, limit: 2 };
    for (let each = 0; each < 3; each += 1) await store.list({ all: true }, options);
    expect(calls).toHaveBeenCalledTimes(1);
    for (let each = 0; each < 3; each += 1) await store.listPage({ all: true }, options);
    expect(calls).toHaveBeenCalledTimes(4);
  }));

test("the member's age and the time on the network count toward the bound", () =>
  simulate(CALM, async ({ store }) => {
    const { client } = store.scope;
    const call = client.call.bind(client);
    const calls = callsOf(store).mockImplementation(async (request, options) => {
      const [response] = await Promise.all([call(request, options), sleep(3000)]);
      return { ...response, ageMilliseconds: 4000 };
    });
    await store.get("a", within(10_000));
    await sleep(2900);
    await store.get("a", within(10_000));
    expect(calls).toHaveBeenCalledTimes(1);
    await sleep(200);
    await store.get("a", MINUTE);
    expect(calls).toHaveBeenCalledTimes(1);
    await store.get("a", within(10_000));
    expect(calls).toHaveBeenCalledTimes(2);
  }));

test("a client's write drops the results that cover its keys, also one that is in flight", () =>
  simulate(CALM, async ({ store }) => {
    const reads = {
      a: "a",
      "a/": { prefix: "a/" },
      "b/": { prefix: "b/" },
      all: { all: true },
    } as const;
    const calls = callsOf(store);
    const missesAfter = async (write: () => Promise<unknown>) => {
      for (const selector of Object.values(reads)) await store.list(selector, MINUTE);
      await write();
      const missed = [];
      for (const [name, selector] of Object.entries(reads)) {
        calls.mockClear();
        await store.list(selector, MINUTE);
        if (calls.mock.calls.length > 0) missed.push(name);
      }
      return missed;
    };
    expect(await missesAfter(() => store.put("a", "1"))).toEqual(["a", "all"]);
    expect(await missesAfter(() => store.txn({ do: [put("a/1", "")] }))).toEqual(["a/", "all"]);
    expect(await missesAfter(() => store.delete({ from: "a", to: "b/" }))).toEqual([
      "a",
      "a/",
      "all",
    ]);
    await Promise.all([store.get("c", MINUTE), store.put("c", "new")]);
    calls.mockClear();
    await store.get("c", MINUTE);
    expect(calls).toHaveBeenCalledTimes(1);
  }));

test("nothing is served to another client, the next user, a closed client or a cancelled call", () =>
  simulate(CALM, async ({ start, store }) => {
    await store.put("a", "1");
    await store.get("a", MINUTE);
    await start("other", async (own) => {
      const calls = callsOf(own.store);
      await own.store.get("a", MINUTE);
      expect(calls).toHaveBeenCalledTimes(1);
      const signal = AbortSignal.abort();
      await expect(own.store.get("a", { ...MINUTE, signal })).rejects.toThrow("cancelled");
      own.store.signIn();
      const nextCalls = callsOf(own.store);
      await own.store.get("a", MINUTE);
      expect(nextCalls).toHaveBeenCalledTimes(1);
      own.store.close();
      await expect(own.store.get("a", MINUTE)).rejects.toThrow("closed");
    }).done;
  }));

test("an app that changes the bytes of a result doesn't change the cache", () =>
  simulate(CALM, async ({ store }) => {
    await store.put("a", "1");
    await sleep(1000);
    for (let each = 0; each < 2; each += 1) (await store.as(bytes).get("a", MINUTE))?.value.fill(0);
    expect((await store.get("a", MINUTE))?.value).toBe("1");
  }));

test("a client whose token is a function caches nothing, since each POST may be another user's", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect({ token: () => "" });
  const calls = callsOf(store);
  for (let each = 0; each < 2; each += 1) await store.get("a", MINUTE);
  expect(calls).toHaveBeenCalledTimes(2);
});

test("a listing that its limit has cut is not the first page of a whole one", () =>
  simulate(CALM, async ({ store }) => {
    await store.putMany(Array.from({ length: 1001 }, (_, n) => [`k/${n}`, ""] as const));
    await sleep(1000);
    const keys = [];
    for await (const { key } of store.entries({ prefix: "k/" }, { ...MINUTE, limit: 1000 }))
      keys.push(key);
    await store.compact((await store.put("other", "")).revision);
    expect((await store.list({ prefix: "k/" }, MINUTE)).count).toBe(1001);
  }));

test("600 reads in seven seconds take about five calls, and few of them wait", () =>
  simulate(CALM, async ({ store }) => {
    await store.put("flag", "on");
    const { client } = store.scope;
    const call = client.call.bind(client);
    const calls = callsOf(store).mockImplementation((...args) =>
      sleep(150).then(() => call(...args)),
    );
    const waited = async (_: unknown, at: number): Promise<boolean> => {
      await sleep((7000 * at) / 600);
      const began = performance.now();
      expect((await store.get("flag", within(2000)))?.value).toBe("on");
      return performance.now() > began;
    };
    const waits = await Promise.all(Array.from({ length: 600 }, waited));
    expect(calls.mock.calls.length).toBeLessThanOrEqual(6);
    expect(waits.filter(Boolean).length).toBeLessThan(25);
  }));

test("a reader outlasts another whose call never ends", () =>
  simulate(CALM, async ({ store }) => {
    await store.put("flag", "on");
    callsOf(store).mockReturnValueOnce(new Promise(() => undefined));
    void store.get("flag", MINUTE);
    expect((await store.get("flag", { ...MINUTE, timeoutMilliseconds: 400 }))?.value).toBe("on");
  }));

test("in a Worker, one reader takes over a lost call after two round trips, and few do from a slow one", () =>
  simulate(CALM, async ({ store }) => {
    const { client } = store.scope;
    const call = client.call.bind(client);
    let trip = 40;
    const calls = callsOf(store).mockImplementation((...args) =>
      sleep(trip).then(() => call(...args)),
    );
    const crowd = async (): Promise<number> => {
      const began = performance.now();
      await Promise.all(Array.from({ length: 20 }, () => store.get("flag", within(5000))));
      return performance.now() - began;
    };
    vi.stubGlobal("navigator", { userAgent: "Cloudflare-Workers" });
    onTestFinished(() => void vi.unstubAllGlobals());
    const usual = await crowd();
    await sleep(5000);
    calls.mockClear().mockReturnValueOnce(new Promise(() => undefined));
    void store.get("flag", within(5000));
    expect(await crowd()).toBeLessThan(4 * usual);
    expect(calls).toHaveBeenCalledTimes(2);
    await sleep(5000);
    calls.mockClear();
    trip = 900;
    await crowd();
    expect(calls.mock.calls.length).toBeLessThanOrEqual(4);
  }));

test.each([0, 1100])(
  "a lagging response never hides an own write, with %i writes between",
  async (count) => {
    await simulate(CALM, async ({ store }) => {
      await store.put("flag", "old");
      const calls = callsOf(store);
      await store.get("flag");
      const lagging = { ...(await calls.mock.results[0]?.value), ageMilliseconds: 0 };
      await store.put("flag", "new");
      await store.putMany(Array.from({ length: count }, (_, at) => [`other/${at}`, ""] as const));
      calls.mockClear().mockResolvedValueOnce(lagging);
      for (let each = 0; each < 3; each += 1)
        expect((await store.get("flag", MINUTE))?.value).toBe("new");
      expect(calls).toHaveBeenCalledTimes(2);
    });
  },
);

test("a late response doesn't replace a newer one", () =>
  simulate(CALM, async ({ store, start }) => {
    await store.put("flag", "old");
    const { client } = store.scope;
    const call = client.call.bind(client);
    callsOf(store).mockImplementationOnce((...args) =>
      call(...args).then((response) => sleep(5000, response)),
    );
    const late = store.get("flag", MINUTE);
    await sleep(500);
    await start("other", (own) => own.store.put("flag", "new").then(() => sleep(1500))).done;
    expect((await store.get("flag", MINUTE))?.value).toBe("new");
    await late;
    expect((await store.get("flag", MINUTE))?.value).toBe("new");
  }));

test.each([false, true])("a repeated index query takes no call (idsOnly: %s)", async (idsOnly) => {
  await simulate(CALM, async ({ store }) => {
    const books = collection("books/", {
      codec: json<{ shelf: string }>(),
      indexes: { byShelf: { fields: ["shelf"], idsOnly } },
    }).in(store);
    for (const id of ["2", "3", "4", "5"]) await books.put(id, { shelf: "a" });
    const query = books.query("byShelf", { limit: 2 });
    const read = async (how?: typeof MINUTE) => [
      (await query.list(how)).entries,
      await query.first(how),
      await query.count(how),
    ];
    const expected = await read();
    expect(await read(MINUTE)).toEqual(expected);
    await store.compact((await store.put("other", "")).revision);
    const calls = callsOf(store);
    expect(await read(MINUTE)).toEqual(expected);
    expect(calls).not.toHaveBeenCalled();
    const secondPage = async () =>
      query.list({ ...MINUTE, cursor: (await query.list(MINUTE)).cursor });
    await expect(secondPage()).rejects.toMatchObject({ code: "compacted" });
    await sleep(1000);
    expect((await secondPage()).entries).toHaveLength(2);
    await books.put("1", { shelf: "a" });
    expect(await read(MINUTE)).toEqual(await read());
  });
});

test("a query's later page, which is older than an own write, doesn't pass for a restored store", () =>
  simulate(CALM, async ({ store }) => {
    const books = collection("books/", {
      codec: json<{ shelf: string }>(),
      indexes: { byShelf: { fields: ["shelf"] } },
    }).in(store);
    for (const id of ["1", "2"]) await books.put(id, { shelf: "a" });
    const query = books.query("byShelf", { limit: 1 });
    const { cursor } = await query.list();
    const calls = callsOf(store);
    await store.get("flag");
    const lagging = { ...(await calls.mock.results[0]?.value), ageMilliseconds: 0 };
    await store.put("flag", "new");
    await books.put("3", { shelf: "a" });
    await query.list({ ...MINUTE, cursor });
    calls.mockResolvedValueOnce(lagging);
    expect((await store.get("flag", MINUTE))?.value).toBe("new");
  }));
