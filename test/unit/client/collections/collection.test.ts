/** Collections on an in-memory cluster: writes, queries, TTLs, transactions and mistakes. */
import { setTimeout as sleep } from "node:timers/promises";
import { beforeEach, describe, expect, expectTypeOf, test, vi } from "vitest";
import { z } from "zod";
import {
  ConflictError,
  UniqueError,
  ValueError,
  atomically,
  collection,
  defineFunctions,
  functionsOf,
  json,
  schema,
} from "../../../../shared/sdk/client/index.ts";
import type { Entry, Store } from "../../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const Task = z.object({
  owner: z.string().trim(),
  due: z.number(),
  slug: z.string().nullish(),
  tags: z.array(z.string()).optional(),
});
type Task = z.infer<typeof Task>;

const tasks = collection("tasks/", {
  codec: schema(Task),
  indexes: {
    byOwner: (task) => [task.owner, task.due],
    bySlug: { key: (task) => task.slug, unique: true },
    byTag: { keys: (task) => task.tags },
  },
});

const cases = caseStores();
let store: Store<string>;
beforeEach(() => {
  store = cases.connect();
});

const ada = (due: number, more: Partial<Task> = {}): Task => ({ owner: "ada", due, ...more });
const ids = async (query: { list(): Promise<{ entries: readonly Entry<Task>[] }> }) =>
  (await query.list()).entries.map(({ key }) => key);

describe("records", () => {
  test("put, create, update and delete keep every index, and leave no key behind", async () => {
    const records = tasks.in(store);
    expect(await ids(records.query("byOwner"))).toEqual([]);
    await records.create("1", ada(10, { tags: ["a", "b", "a"] }));
    await expect(records.create("1", ada(1))).rejects.toBeInstanceOf(ConflictError);
    await records.put("2", { owner: " ada ", due: 9, tags: ["b"] });
    expect(await ids(records.query("byOwner", { equals: "ada" }))).toEqual(["2", "1"]);
    expect(await ids(records.query("byTag"))).toEqual(["1", "1", "2"]);

    const updated = await records.update("1", (task) => task && { ...task, due: -1, tags: [] });
    expect(updated).toEqual(ada(-1, { tags: [] }));
    const forgotten = await records.update(
      "1",
      (task) => void Object.assign(task ?? {}, { due: 7 }),
    );
    expect(forgotten).toEqual(updated);
    expect(await records.update("none", (task) => task)).toBeUndefined();
    expect(await ids(records.query("byOwner"))).toEqual(["1", "2"]);
    expect((await records.query("byTag").first())?.value).toEqual(ada(9, { tags: ["b"] }));
    expect(await records.check()).toMatchObject({ records: 2, entries: 3, problemCount: 0 });

    const deleted = await Promise.all(["1", "2", "3"].map((id) => records.delete(id)));
    expect(deleted).toEqual([true, true, false]);
    const { entries } = await store.list({ all: true });
    expect(entries.map(({ key }) => key)).toEqual(["tasks/catalog"]);
    expectTypeOf(await records.get("1")).toEqualTypeOf<Task | undefined>();
  });

  test("of concurrent writers, one gets a unique key; null and undefined are not keys", async () => {
    const claim = (id: string) => tasks.in(cases.connect()).put(id, ada(1, { slug: "x" }));
    const claims = await Promise.allSettled("abcdef".split("").map(claim));
    const [holder] = await ids(tasks.in(store).all());
    const errors = claims.flatMap((each): unknown[] => ("reason" in each ? [each.reason] : []));
    expect(errors).toHaveLength(5);
    for (const error of errors) {
      expect(error).toBeInstanceOf(UniqueError);
      expect(error).toMatchObject({ status: "alreadyExists", index: "bySlug", holder });
    }
    for (const id of "gh") await tasks.in(store).put(id, ada(1, { slug: null }));
    for (const id of "ij") await tasks.in(store).put(id, ada(1));
    expect(await ids(tasks.in(store).query("bySlug"))).toEqual(["g", "h", holder]);
  });

  test("a write takes two round trips, and a query's two reads start together", async () => {
    const records = tasks.in(store);
    await records.put("0", ada(0));
    const calls = vi.spyOn(store.scope.client, "call");
    await records.put("1", ada(1, { slug: "one", tags: ["a"] }));
    await records.update("0", () => ada(2));
    await records.delete("1");
    expect(calls).toHaveBeenCalledTimes(6);
    const listing = records.query("byOwner").list();
    expect(calls).toHaveBeenCalledTimes(8);
    await listing;
    expect(calls).toHaveBeenCalledTimes(8);
  });

  test("mistakes are named, and write nothing", async () => {
    const records = tasks.in(store);
    const loose = collection("loose/", { indexes: { byN: (record: { n: number }) => record.n } });
    const mistakes: [() => unknown, string][] = [
      [() => records.put("1", { owner: 1 } as never), "owner: "],
      [() => records.put("", ada(1)), "an ID must be a non-empty string"],
      [() => records.get(1 as never), "an ID must be a non-empty string"],
      [() => records.put("1", ada(1), { ttl: 0 }), "ttl must be at least 1 second"],
      [() => records.put("1", ada(1), { tll: 5 } as never), 'unknown option "tll"'],
      [() => records.update("1", (async () => ada(1)) as never), "not Promise"],
      [() => loose.in(store).put("1", { n: {} } as never), 'has no key for the index "byN"'],
      // @ts-expect-error: the index's name is checked by the types too.
      [() => records.query("byOwnr"), "the indexes are: byOwner, bySlug, byTag"],
      [() => records.query("byOwner", { equals: undefined as never }), "equals is or contains"],
      [() => records.query("byOwner", { equals: [undefined as never] }), "one field leaves out"],
      [() => records.query("byOwner", { limit: 0 }), "limit must be at least 1"],
      [() => records.all({ equals: "1" } as never), 'unknown option "equals"'],
      [() => tasks.in(undefined as never), "a Store or a tx"],
      [() => atomically((() => 1) as never, () => 1), "a store must be a Store, not Function"],
      [() => atomically(store, undefined as never), "a transaction must be a function"],
      [() => records.dropIndex("byTag", { force: true } as never), 'unknown option "force"'],
      [() => collection("tasks"), 'such as "tasks/"'],
      [() => collection("t/", { codec: Task as never }), "such as json() or schema(...)"],
      [() => collection("t/", { indexes: { by: "owner" as never } }), "a function, { key }"],
      [() => collection("t/", { indexes: { "a/b": () => 1 } }), "letters, digits"],
    ];
    for (const [mistake, text] of mistakes)
      await expect(async () => mistake()).rejects.toThrow(text);
    expect(await store.count({ all: true })).toBe(0);
    await store.put("tasks/records/bad", "{}");
    await expect(records.get("bad")).rejects.toBeInstanceOf(ValueError);
    expect(await records.delete("bad")).toBe(true);
  });
});

describe("queries", () => {
  test("pages stay at the first one's revision, in both directions", async () => {
    const records = tasks.in(store);
    for (const due of [1, 2, 3, 10, 20]) await records.put(`t${due}`, ada(due));
    const queries = [false, true].map((reverse) =>
      records.query("byOwner", { equals: "ada", gt: 1, limit: 3, reverse }),
    );
    const firsts = await Promise.all(queries.map((query) => query.list()));
    expect(await queries[0]?.count()).toBe(4);
    await records.delete("t2");
    await records.delete("t20");
    const shown = [];
    for (const [position, query] of queries.entries()) {
      const { entries = [], cursor } = firsts[position] ?? {};
      const next = await query.list({ cursor });
      expect(next).toMatchObject({ more: false, cursor: undefined });
      shown.push([...entries, ...next.entries].map(({ value }) => value.due).join());
    }
    expect(shown).toEqual(["2,3,10,20", "20,10,3,2"]);
    const { cursor } = firsts[0] ?? {};
    await expect(records.query("byTag").list({ cursor })).rejects.toThrow("another range");
    expect(await ids(records.query("byOwner", { equals: "ada", gt: 5, lt: 2 }))).toEqual([]);
  });

  test("a Date finds records that JSON has stored", async () => {
    const codec = json<{ at: Date }>();
    const events = collection("events/", { codec, indexes: { byTime: ({ at }) => at } }).in(store);
    for (const year of [1999, 2030, 1950]) await events.put(`${year}`, { at: new Date(`${year}`) });
    const found = [];
    for await (const { key } of events.query("byTime", { lt: new Date("2000") })) found.push(key);
    expect(found).toEqual(["1950", "1999"]);
  });

  test("a reader without write permission follows a query, from before the first write", async () => {
    const users = {
      page: { password: "p", read: ["tasks/"] },
      app: { password: "p", read: ["tasks/"], write: ["tasks/"] },
    };
    await using cluster = await startTestCluster({ users });
    const page = tasks.in(cluster.connect({ user: "page", password: "p" }));
    const app = tasks.in(cluster.connect({ user: "app", password: "p" }));
    const live = page.query("byOwner", { equals: "ada", reverse: true, limit: 2 }).live();
    await live.ready;
    const shown = () => [...live.current].map(([id, { value }]) => id + (value.slug ?? ""));
    for (const due of [1, 2, 3]) await app.put(`${due}`, ada(due));
    await expect.poll(shown).toEqual(["3", "2"]);
    await app.update("2", () => ada(2, { slug: "!" }));
    await app.put("3", { owner: "grace", due: 3 });
    await expect.poll(shown).toEqual(["2!", "1"]);
    live.close();
    await expect(page.put("4", ada(4))).rejects.toMatchObject({ status: "permissionDenied" });
  });
});

describe("expiry", () => {
  const leases = async (of: Store<string>) => {
    const { entries } = await of.list({ from: "tasks/d" });
    return [...new Set(entries.map(({ lease }) => lease))];
  };

  test("updates keep the TTL, and a record expires with all its keys", async () => {
    await using cluster = await startTestCluster();
    const own = cluster.connect();
    const records = tasks.in(own);
    await records.put("1", ada(0, { slug: "x" }), { ttl: 10 });
    const first = await leases(own);
    await records.update("1", () => ada(0, { slug: "x", tags: [] }));
    expect(await leases(own)).toEqual(first);
    for (let due = 1; due <= 20; due += 1) {
      await sleep(450);
      await records.update("1", (task) => task && { ...task, due });
      expect(await leases(own)).toHaveLength(1);
    }
    await sleep(900);
    expect((await records.get("1"))?.due).toBe(20);
    await sleep(2100);
    expect(await leases(own)).toEqual([]);
    await records.put("2", ada(0, { slug: "x" }), { ttl: 10 });
    await records.put("2", ada(0, { slug: "x" }));
    expect(await leases(own)).toEqual([0n]);
  });

  test.for([5, -5])("atomically keeps the TTL if its clock is %i hours ahead", async (hours) => {
    const page = cases.connect();
    const { client } = page.scope;
    const call = client.call.bind(client);
    // The members share this process's clock, so the page is told a shifted time instead.
    vi.spyOn(client, "call").mockImplementation(async (request, options) => {
      const response = await call(request, options);
      if (request.method !== "status") return response;
      return { ...response, timeMilliseconds: Date.now() - hours * 3_600_000 };
    });
    await atomically(page, (tx) => tasks.in(tx).put("1", ada(1), { ttl: 600 }));
    await tasks.in(page).update("1", () => ada(2));
    expect(Math.abs(Number(await store.secondsLeft("tasks/records/1")) - 600)).toBeLessThan(60);
  });

  test("updates keep a lease, also within one transaction", async () => {
    const lease = await store.lease(60);
    await atomically(store, async (tx) => {
      await tasks.in(tx).put("1", ada(1), { lease });
      await tasks.in(tx).update("1", () => ada(2));
    });
    await tasks.in(store).update("1", () => ada(3, { tags: ["a"] }));
    expect(await leases(store)).toEqual([lease.id]);
    await lease.revoke();
    expect(await leases(store)).toEqual([]);
  });
});

describe("in a transaction", () => {
  test("queries see the run's writes, and concurrent puts can't share a unique key", async () => {
    await atomically(store, async (tx) => {
      const records = tasks.in(tx);
      const puts = "ab".split("").map((id) => records.put(id, ada(1, { slug: "x" })));
      const outcomes = await Promise.allSettled(puts);
      expect(outcomes.map(({ status }) => status)).toEqual(["fulfilled", "rejected"]);
      const later = (task?: Task) => task && { ...task, due: task.due + 1 };
      await Promise.all([records.update("a", later), tasks.in(tx).update("a", later)]);
      expect(await ids(records.query("byOwner", { equals: ["ada", 3] }))).toEqual(["a"]);
    });
    expect(await tasks.in(store).check()).toMatchObject({ records: 1, entries: 2, problems: [] });
  });

  test("a write that is not awaited fails the transaction", async () => {
    const forgetful = atomically(store, (tx) => {
      tx.put("count", "1");
      void tasks.in(tx).put("1", ada(1));
    });
    await expect(forgetful).rejects.toThrow("must await");
    expect(await store.count({ all: true })).toBe(0);
  });

  test("functions keep a bound that they check by a query", async () => {
    const functions = defineFunctions({
      async add(tx, id: string, slug: string) {
        if ((await tasks.in(tx).query("byOwner", { equals: "ada" }).count()) >= 3) return false;
        await tasks.in(tx).create(id, ada(1, { slug }), { ttl: 60 });
        return true;
      },
    });
    await using cluster = await startTestCluster({ functions });
    const api = functionsOf<typeof functions>(cluster.connect());
    await api.add("first", "taken");
    await expect(api.add("second", "taken")).rejects.toMatchObject({ status: "alreadyExists" });
    const added = await Promise.all("abcdef".split("").map((id) => api.add(id, id)));
    expect(added.filter(Boolean)).toHaveLength(2);
    expect(await tasks.in(cluster.connect()).check()).toMatchObject({ records: 3, problems: [] });
  });
});
