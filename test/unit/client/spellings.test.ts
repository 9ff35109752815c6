/** One spelling works in every part of the client, and a program can tell its errors apart by their codes. */
import { expect, test } from "vitest";
import {
  LiveRange,
  atomically,
  collection,
  defineFunctions,
  functionsOf,
  get,
  json,
} from "../../../shared/sdk/client/index.ts";
import type { OrderOptions } from "../../../shared/sdk/client/index.ts";
import { memoryOutbox, openOutbox, replicate } from "../../../shared/sdk/replica/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { caseStores } from "../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
const RANGE = { from: "a", to: "d" };

test.each<[OrderOptions<"key">, string]>([
  [{ reverse: false }, "ab"],
  [{ reverse: true }, "cb"],
  [{ sort: { by: "key", order: "descend" } }, "cb"],
  [{ sort: { by: "key", order: "ascend" }, reverse: true }, "cb"],
  [{ sort: { by: "key", order: "descend" }, reverse: true }, "ab"],
])("every listing takes %j", async (order, expected) => {
  const parent = cases.connect();
  const store = parent.namespace("app/");
  const notes = collection("notes/", {
    indexes: { byText: (note: { text: string }) => note.text },
  });
  for (const name of ["b", "c", "a"]) {
    await store.put(name, name);
    await notes.in(store).put(name, { text: name });
  }
  const options = { ...order, limit: 2 };
  await using copy = await replicate(parent, { prefix: "app/" });
  const near = copy.namespace("app/");
  const listings = [
    await near.list(RANGE, { ...options, consistency: "serializable" }),
    await near.listPage(RANGE, { ...options, consistency: "serializable" }),
    await store.list(RANGE, options),
    await store.list(RANGE, { ...options, consistency: { maxAgeMilliseconds: 1000 } }),
    await store.listPage(RANGE, options),
    (await store.txn({ do: [get(RANGE, options)] })).results[0],
    (await atomically(store, (tx) => tx.list(RANGE, options))).result,
    await notes.in(store).all(options).list(),
    await notes.in(store).query("byText", options).list(),
  ];
  const found = listings.map((listing) => listing?.entries.map(({ key }) => key).join(""));
  expect(found).toEqual(listings.map(() => expected));
  const live = new LiveRange(store, RANGE, options);
  await live.ready;
  expect([...live.current.keys()].join("")).toBe(expected);
  live.close();
});

test("a page refuses an order from which it could not continue", async () => {
  const options: object = { sort: { by: "mod", order: "ascend" } };
  await expect(cases.connect().listPage(RANGE, options)).rejects.toThrow(
    'must be "key", not "mod"',
  );
});

test("increments of concurrent transactions don't conflict, and a read sees the sum", async () => {
  const store = cases.connect().namespace("counters/").as(json<number>());
  let runs = 0;
  const add = (by: number) =>
    atomically(store, (tx) => {
      runs += 1;
      tx.increment("n", by, { ttl: 600 });
    });
  await Promise.all([1, 2, 3].map(add));
  const { result } = await atomically(store, (tx) => {
    tx.increment("n");
    tx.increment("n", 10n);
    return tx.get("n");
  });
  expect([runs, result, (await store.get("n"))?.value]).toEqual([3, 17, 17]);
  expect(await store.secondsLeft("n")).toBeLessThan(602);
});

test("a function increments, and lists its own writes in either order", async () => {
  const functions = defineFunctions({
    async count(tx, order: OrderOptions<"key">) {
      tx.increment("a");
      tx.increment("b", 10);
      const { entries } = await tx.list(RANGE, order);
      return entries.map(({ key, value }) => `${key}=${value}`);
    },
  });
  await using cluster = await startTestCluster({ functions });
  const api = functionsOf<typeof functions>(cluster.connect());
  const sort = { by: "key", order: "descend" } as const;
  expect(await api.count({ reverse: true })).toEqual(["b=10", "a=1"]);
  expect(await api.count({ sort })).toEqual(["b=20", "a=2"]);
  expect(await api.count({ sort, reverse: true })).toEqual(["a=3", "b=30"]);
});

test("an outbox increments", async () => {
  const store = cases.connect().as(json<number>());
  const outbox = await openOutbox(store, { name: "ann", storage: memoryOutbox() });
  await outbox.increment("n");
  await outbox.settled(await outbox.increment("n", 4));
  outbox.close();
  expect((await store.get("n"))?.value).toBe(5);
});

test("errors of the same status have different codes", async () => {
  const store = cases.connect();
  const status = "alreadyExists";
  await store.create("a", "1");
  await expect(store.create("a", "2")).rejects.toMatchObject({ status, code: "keyExists" });
  const users = collection("users/", {
    indexes: { byName: { key: (user: { name: string }) => user.name, unique: true } },
  }).in(store);
  await users.put("1", { name: "Ada" });
  await expect(users.put("2", { name: "Ada" })).rejects.toMatchObject({
    status,
    code: "notUnique",
  });
});
