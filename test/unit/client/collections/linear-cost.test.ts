/** ID-only indexes, the limits of a record, loops that read in pages, and pages with a fixed end. */
import { describe, expect, onTestFinished, test } from "vitest";
import {
  atomically,
  collection,
  defineFunction,
  defineFunctions,
  functionsOf,
  json,
} from "../../../../shared/sdk/client/index.ts";
import type { FunctionTx, Store, TxQuery } from "../../../../shared/sdk/client/index.ts";
import type { Admin } from "../../../../shared/sdk/client/functions/admin.ts";
import { check } from "../../../../shared/sdk/client/collections/check.ts";
import { bytes } from "../../../../shared/sdk/client/data/values.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

interface Message {
  readonly at: number;
  readonly text: string;
  readonly likes?: number;
}

const codec = json<Message>();
const byTime = (message: Message): number => message.at;
const wordsOf = (message: Message): string[] => message.text.split(" ");
const plain = collection("messages/", { codec, indexes: { byTime } });
const copying = collection("messages/", { codec, indexes: { byTime, byWord: { keys: wordsOf } } });
const messages = collection("messages/", {
  codec,
  indexes: { byTime, byWord: { keys: wordsOf, idsOnly: true } },
});

const functions = defineFunctions({
  messages,
  save: (tx, id: string, message: Message) => messages.in(tx).put(id, message),
  firstThree: defineFunction({
    readOnly: true,
    async run(tx: FunctionTx): Promise<string[]> {
      const ids: string[] = [];
      for await (const { key } of messages.in(tx).all()) {
        ids.push(key);
        if (ids.length === 3) break;
      }
      return ids;
    },
  }),
});

async function start() {
  const cluster = await startTestCluster({ functions, members: 1 });
  onTestFinished(() => cluster.stop());
  const store = cluster.connect();
  return { store, records: messages.in(store), api: functionsOf<typeof functions>(store) };
}

const words = (count: number, stem = "word"): string =>
  Array.from({ length: count }, (_, at) => `${stem}${at}`).join(" ");

function fill(store: Store<string>, times: readonly number[]): Promise<unknown> {
  return atomically(store, (tx) =>
    Promise.all(times.map((at) => messages.in(tx).put(`${at}`, { at, text: "all" }))),
  );
}

describe("an ID-only index", () => {
  test("takes a long text, and an update writes none of the entries that stay", async () => {
    const { store, records, api } = await start();
    const text = words(1000);
    await api.save("1", { at: 1, text });
    const { revision } = await store.put("mark", "");
    await records.update("1", () => ({ at: 1, text, likes: 1 }));
    const written = await store.list({ prefix: "messages/" }, { modified: { from: revision } });
    expect(written.entries.map(({ key }) => key)).toEqual([
      "messages/index/byTime/p5011/#1",
      "messages/records/1",
    ]);
    const found = await records.query("byWord", { equals: "word7" }).first();
    expect([found?.key, found?.value.likes]).toEqual(["1", 1]);
    const withoutCode = await check(undefined, store.namespace("messages/").as(bytes), {});
    expect(withoutCode).toMatchObject({ entries: 1001, problems: [] });
  });

  test("shows a change of the record alone to a live query, a transaction and the console", async () => {
    const { store, records } = await start();
    await fill(store, [1, 2]);
    const live = records.query("byWord", { equals: "all" }).live();
    onTestFinished(() => live.close());
    await live.ready;
    await atomically(store, async (tx) => {
      await messages.in(tx).put("2", { at: 2, text: "all", likes: 5 });
      const { entries } = await messages.in(tx).query("byWord").list();
      expect(entries.map(({ value }) => value.likes)).toEqual([undefined, 5]);
    });
    await expect.poll(() => live.current.get("2")?.value.likes, { timeout: 10_000 }).toBe(5);
    const admin = functionsOf<Admin>(store);
    const [info] = await admin["quorate.collections"]();
    expect(info?.indexes.map(({ name }) => name)).toEqual(["byTime", "byWord"]);
    const { rows } = await admin["quorate.rows"]("messages/", { index: "byWord", options: {} });
    expect(rows[1]?.cells).toContainEqual(["likes", "5"]);
  });

  test("follows its record from one expiry to another", async () => {
    const { store, records } = await start();
    const lease = await store.lease(600);
    for (const expiry of [{}, { ttl: 600 }, { ttl: 900 }, { lease }, {}]) {
      await records.put("1", { at: 1, text: "a b" }, expiry);
      expect((await records.check()).problems).toEqual([]);
      await records.update("1", () => ({ at: 1, text: "a c" }));
      expect((await records.check()).problems).toEqual([]);
    }
  });

  test("is neither read nor written by code that expects copies", async () => {
    const { store } = await start();
    await fill(store, [1]);
    const old = copying.in(store);
    await expect(old.query("byWord").list()).rejects.toMatchObject({
      status: "failedPrecondition",
    });
    await expect(old.put("2", { at: 2, text: "" })).rejects.toThrow('ID-only index "byWord"');
    expect(await old.query("byTime").count()).toBe(1);
    await old.dropIndex("byWord");
    await old.build();
    expect(await old.check()).toMatchObject({ entries: 2, problems: [] });
  });
});

test("a client and a build can rewrite what a function saves, and all have one limit", async () => {
  const { store, records, api } = await start();
  await api.save("1", { at: 1, text: words(300) });
  await records.put("1", { at: 1, text: words(300, "other") });
  await records.dropIndex("byWord");
  await records.build();
  expect(await records.query("byWord").count()).toBe(300);
  expect(await records.delete("1")).toBe(true);

  const long = { at: 2, text: words(4001) };
  await expect(api.save("2", long)).rejects.toThrow('record "2" has 4001 keys');
  await expect(records.put("2", long)).rejects.toThrow('record "2" has 4001 keys');
  await records.dropIndex("byWord");
  await plain.in(store).put("2", { at: 2, text: words(4001) });
  await expect(records.build()).rejects.toThrow('record "2" has 4001 keys');
});

test("a function rewrites a record that exceeds a client's request, and a build names it", async () => {
  const indexes = { byTime, byWord: { keys: wordsOf } };
  const large = collection("messages/", { codec, indexes });
  const saving = defineFunctions({
    save: (tx, at: number) => large.in(tx).put("1", { at, text: words(600) }),
  });
  await using cluster = await startTestCluster({ functions: saving, members: 1 });
  const store = cluster.connect();
  for (const at of [1, 2]) await functionsOf<typeof saving>(store).save(at);
  expect(await large.in(store).query("byWord").count()).toBe(600);
  await large.in(store).dropIndex("byWord");
  await expect(large.in(store).build()).rejects.toThrow(`record "1" can't be indexed in one`);
});

describe("a loop in a transaction", () => {
  test("reads little if it stops early", async () => {
    const { store, api } = await start();
    const record = JSON.stringify({ at: 0, text: "x".repeat(200_000) });
    await store.putMany(
      Array.from({ length: 45 }, (_, at) => [`messages/records/${10 + at}`, record]),
    );
    expect(await api.firstThree()).toEqual(["10", "11", "12"]);
  });

  test("meets each record once, also if it moves them ahead", async () => {
    const { store } = await start();
    const times = Array.from({ length: 30 }, (_, at) => at);
    await fill(store, times.slice(0, -1));
    const { result } = await atomically(store, async (tx) => {
      const records = messages.in(tx);
      await records.put("29", { at: 29, text: "" });
      const met: number[] = [];
      for await (const { key, value } of records.query("byTime", { limit: 100 })) {
        met.push(value.at);
        await records.put(key, { ...value, at: value.at + 100 });
      }
      return met;
    });
    expect(result).toEqual(times);
  });
});

test.for([false, true])("pages with a fixed end lose no record (reverse: %s)", async (reverse) => {
  const { store, records } = await start();
  const options = { reverse, limit: 2 };
  type Cursors = Parameters<TxQuery<Message>["list"]>[0];
  const inRun = async (cursors: Cursors) =>
    (await atomically(store, (tx) => messages.in(tx).query("byTime", options).list(cursors)))
      .result;
  const inStore = (cursors: Cursors) => records.query("byTime", options).list(cursors);
  await fill(store, [10, 20, 30, 40, 50, 60]);
  const first = (await inRun({})).cursor;
  const second = (await inRun({ cursor: first })).cursor;
  await store.put("unrelated", "");
  expect((await inRun({})).cursor).toBe(first);

  await fill(store, [5, 25, 35, 45, 65]);
  for (const id of ["20", "50"]) await records.delete(id);
  const ascending = [5, 10, 25, 30, 35, 40, 45, 60, 65];
  for (const list of [inRun, inStore]) {
    const pages = [
      await list({ endCursor: first }),
      await list({ cursor: first, endCursor: first }),
      await list({ cursor: first, endCursor: second }),
      await list({ cursor: second }),
    ];
    const times = pages.flatMap(({ entries }) => entries.map(({ value }) => value.at));
    expect(times).toEqual((reverse ? ascending.toReversed() : ascending).slice(0, 8));
    expect(pages.slice(0, 3).map(({ cursor }) => cursor)).toEqual([first, first, second]);
  }
});
