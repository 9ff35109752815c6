/** No byte array that the SDK gives to an app or to a function has anything else in its buffer. */
import { expect, test } from "vitest";
import quorate from "../../../shared/sdk/adapters/unstorage.ts";
import { cbor } from "../../../shared/sdk/client/cbor.ts";
import * as sdk from "../../../shared/sdk/client/index.ts";
import type { Codec, FunctionTx, StmRun, Store } from "../../../shared/sdk/client/index.ts";
import { memoryOutbox, openOutbox, replicate } from "../../../shared/sdk/replica/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

/** It passes on the very array that it gets, as an app's codec may. */
const raw: Codec<Uint8Array> = { encode: (value) => value, decode: (value) => value };
/** This is a part of Node's pool. */
const VALUE = Buffer.from("1".repeat(100));
const ALL = { prefix: "k" };
const records = sdk.collection("records/", {
  codec: raw,
  indexes: { bySize: { key: (value) => value.length } },
});

function arraysIn(value: unknown, seen = new Set<unknown>()): ArrayBufferView[] {
  if (ArrayBuffer.isView(value)) return [value];
  if (typeof value !== "object" || value === null || seen.has(value)) return [];
  seen.add(value);
  const parts =
    value instanceof Map
      ? [...value]
      : Reflect.ownKeys(value).map((name) => Reflect.get(value, name));
  return parts.flatMap((part) => arraysIn(part, seen));
}

async function first<Item>(items: AsyncIterable<Item>): Promise<Item> {
  for await (const item of items) return item;
  throw new Error("there is no item");
}

async function readsOf(tx: StmRun<Uint8Array>): Promise<unknown[]> {
  tx.put("k3", VALUE);
  await records.in(tx).put("2", VALUE);
  const query = records.in(tx).query("bySize");
  return Promise.all([
    tx.get("k1"),
    tx.get("k3"),
    tx.entry("k2"),
    tx.list(ALL),
    records.in(tx).get("1"),
    query.list(),
  ]);
}

let readInFunction: unknown;
const functions = sdk.defineFunctions({
  read: async (tx: FunctionTx) => void (readInFunction = await readsOf(tx.as(raw, "app/"))),
});

const CALLS: Record<string, (store: Store<Uint8Array>) => Promise<unknown>> = {
  get: (store) => store.get("k1"),
  list: (store) => store.list(ALL),
  entries: (store) => first(store.entries(ALL)),
  put: (store) => store.put("k1", VALUE, { previous: true }),
  delete: (store) => store.delete(ALL, { previous: true }),
  replace: async (store) =>
    store.replace((await store.get("k1")) as sdk.Seen, VALUE, { previous: true }),
  update: (store) => store.update("k1", (value) => value),
  getAndDelete: (store) => store.getAndDelete("k1"),
  getMany: (store) => store.getMany(["k1", "k2"]),
  listPage: (store) => store.listPage(ALL, { limit: 1 }),
  txn: (store) =>
    store.txn({ do: [sdk.get(ALL), sdk.nested({ do: [sdk.remove("k1", { previous: true })] })] }),
  watch: async (store) => {
    const { revision } = await store.put("k1", VALUE);
    return first(store.watch(ALL, { fromRevision: revision, previous: true }));
  },
  "a cached read": async (store) => {
    const read = () => store.list(ALL, { consistency: { maxAgeMilliseconds: 60_000 } });
    return [await read(), await read()];
  },
  "a codec's error": async (store) => {
    const decode = (input: Uint8Array): never => {
      throw Object.assign(new Error("invalid"), { input });
    };
    const view = store.as({ ...raw, decode });
    return Promise.allSettled([
      view.put("k1", VALUE),
      view.get("k1").then((entry) => entry?.value),
    ]);
  },
  cbor: async (store) => {
    await store
      .as(cbor())
      .put("cbor", [VALUE, Float32Array.of(1), new Map([[VALUE, Uint16Array.of(2)]])]);
    return store.as(cbor()).get("cbor");
  },
  atomically: (store) => sdk.atomically(store, readsOf),
  "a function": async (store) => {
    await sdk.functionsOf<typeof functions>(store).read();
    return readInFunction;
  },
  "a collection": async (store) => {
    const query = records.in(store).query("bySize");
    return Promise.all([
      records.in(store).get("1"),
      query.list(),
      query.first(),
      first(new sdk.LiveRange(query)),
    ]);
  },
  LiveRange: (store) => first(new sdk.LiveRange(store, ALL)),
  LiveValue: (store) => first(new sdk.LiveValue(store, "k1")),
  Queue: async (store) => {
    await new sdk.Queue(store, "queue").enqueue(VALUE);
    return new sdk.Queue(store, "queue").dequeue();
  },
  JobQueue: async (store) => {
    const queue = new sdk.JobQueue(store, "jobs");
    await queue.add(VALUE);
    return new Promise((resolve) => void queue.work((job) => resolve(job.value)));
  },
  Quotas: async (store) => {
    await new sdk.Quotas(store).set("k", { keysMax: 10 });
    return new sdk.Quotas(store).list();
  },
  replicate: async (store) => {
    const stored: unknown[] = [];
    const write = async (...written: unknown[]) => stored.push(written) > 0;
    const storage = { open: async () => ({ take: async () => [], write, close: () => undefined }) };
    await using near = await replicate(store, { prefix: "k", storage });
    await expect.poll(() => stored.length).toBeGreaterThan(0);
    return [await near.list(ALL), stored];
  },
  "an outbox": async (store) => {
    await using outbox = await openOutbox(store, { name: "ada", storage: memoryOutbox() });
    const write = await outbox.put(new TextEncoder().encode("k1"), VALUE, { ifRevision: 1 });
    return [write, await outbox.settled(write)];
  },
  unstorage: (store) => quorate({ store: store.as(sdk.text), base: "" }).getItemRaw("k1"),
};

test.for(Object.entries(CALLS))("%s", async ([, call]) => {
  await using cluster = await startTestCluster({ functions });
  const store = cluster.connect().namespace("app/").as(raw);
  await store.putMany(Object.entries({ k1: VALUE, k2: VALUE }));
  await records.in(store).put("1", VALUE);
  const arrays = arraysIn(await call(store));
  expect(arrays).not.toEqual([]);
  expect(arrays.map(({ buffer }) => buffer.byteLength)).toEqual(
    arrays.map(({ byteLength }) => byteLength),
  );
});

test("every method of the store is walked, or returns no stored bytes", () => {
  const withoutBytes =
    `constructor observe namespace as count create increment secondsLeft putMany lease
    compact members status signIn close withDefaults withView pages`.split(/\s+/);
  const methods = Object.entries(Object.getOwnPropertyDescriptors(sdk.Store.prototype))
    .filter(([, { value }]) => typeof value === "function")
    .map(([name]) => name);
  expect(methods.filter((name) => !(name in CALLS) && !withoutBytes.includes(name))).toEqual([]);
});
