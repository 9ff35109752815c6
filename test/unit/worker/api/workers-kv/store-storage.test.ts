/**
 * How a KV namespace is stored and cached, on simulated members in virtual time.
 *
 * @module-tag slow
 */
import { randomBytes } from "node:crypto";
import { describe, expect, test } from "vitest";
import { concatAll, equalBytes, textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../../shared/base/bytes.ts";
import { put, remove } from "../../../../../shared/sdk/client/data/operations.ts";
import type { Store } from "../../../../../shared/sdk/client/store/store.ts";
import { bytes } from "../../../../../shared/sdk/client/data/values.ts";
import { simulate } from "../../../../../shared/sdk/testing/index.ts";
import { CachedStorage } from "../../../../../worker/api/workers-kv/cached-storage.ts";
import type { KvStorage, Wanted } from "../../../../../worker/api/workers-kv/kv-storage.ts";
import { StoreStorage } from "../../../../../worker/api/workers-kv/store-storage.ts";

const MIB = 1024 * 1024;
const ALL = { all: true } as const;
/** Two and a half pieces. */
const LARGE = new Uint8Array(randomBytes(2.5 * MIB));
const OTHER = LARGE.toReversed();

const sleep = (seconds: number) => new Promise((resolve) => setTimeout(resolve, seconds * 1000));
const nowSeconds = (): number => Math.floor(Date.now() / 1000);
const secondKey = (name: string): Bytes => Uint8Array.of(0xff, ...utf8(name));

function scenario(body: (kv: KvStorage, store: Store<Bytes>) => Promise<void>) {
  return () =>
    simulate(
      { seed: 1, faults: [] },
      ({ store }) => {
        const view = store.namespace("kv/").as(bytes);
        return body(new StoreStorage(view), view);
      },
      { members: 1, seconds: 2000 },
    );
}

async function valueOf(
  kv: KvStorage,
  key: string,
  wanted: Wanted = {},
): Promise<Bytes | undefined> {
  const [{ value } = {}] = await kv.read([key], wanted);
  if (value === undefined || value instanceof Uint8Array) return value;
  const chunks = [];
  for await (const chunk of kv.chunks(key, value)) chunks.push(chunk);
  return concatAll(chunks);
}

const holds = async (kv: KvStorage, key: string, expected: Bytes): Promise<boolean> =>
  equalBytes((await valueOf(kv, key)) ?? new Uint8Array(), expected);

/** Returns chunks that pause after the first two pieces, until `resume` is called. */
function paused(value: Bytes) {
  const [reached, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  async function* chunks(): AsyncGenerator<Bytes> {
    yield value.subarray(0, 2 * MIB);
    reached.resolve();
    await resumed.promise;
    yield value.subarray(2 * MIB);
  }
  return { chunks: chunks(), reached: reached.promise, resume: resumed.resolve };
}

describe("an entry", () => {
  test(
    "with a TTL or an expiration is one key with its plain value, and lists its expiration",
    scenario(async (kv, store) => {
      const exact = [7, 3600, 400 * 86_400].map((seconds) => nowSeconds() + seconds);
      for (const [position, expiration] of exact.entries()) {
        await kv.put(`exact${position}`, utf8("v"), { expiration });
        await sleep(0.4);
      }
      const byTtl = nowSeconds() + 600;
      await kv.put("session", utf8("ada"), { ttl: 600 });
      await kv.put("stays", utf8("v"), {});
      expect(await store.count(ALL)).toBe(5);
      expect((await store.get("session"))?.value).toEqual(utf8("ada"));
      const { keys } = await kv.list({ prefix: "", limit: 10 });
      expect(keys.map(({ expiration }) => expiration)).toEqual([...exact, byTtl, undefined]);
      await sleep(8);
      expect(await valueOf(kv, "exact0")).toBeUndefined();
    }),
  );

  test(
    "keeps its TTL if the writer's clock is far off",
    scenario(async (_, store) => {
      const { client } = store.scope;
      const op = { kind: "put", key: utf8("kv/a"), value: utf8(""), lease: 0n } as const;
      const flags = { previousKv: false, ignoreValue: false, ignoreLease: false };
      await client.call({ method: "put", op: { ...op, ...flags, ttlSeconds: 100, expiresAt: 1 } });
      const { keys } = await new StoreStorage(store).list({ prefix: "", limit: 1 });
      expect(keys[0]?.expiration).toBeGreaterThanOrEqual(nowSeconds() + 99);
    }),
  );
});

test("reserved keys take no place in a page, whatever its limit", () =>
  simulate({ seed: 1, faults: [] }, async ({ store }) => {
    const kv = new StoreStorage(store.as(bytes));
    const names = ["\0a", "\0quorate0", "a", "b", "c"];
    for (const name of names) await kv.put(name, utf8(""), {});
    for (const prefix of "xyz") await store.put(`\0quorate/quotas/${prefix}`, "{}");
    for (let limit = 1; limit <= 9; limit += 1) {
      let after: Bytes | undefined;
      for (let start = 0; start < names.length; start += limit) {
        const page = await kv.list({ prefix: "", after, limit });
        expect(page.keys.map(({ name }) => name)).toEqual(names.slice(start, start + limit));
        after = page.last;
      }
      expect(after).toBeUndefined();
    }
    expect(await kv.list({ prefix: "\0quorate/", limit: 1 })).toEqual({ keys: [] });
  }));

describe("beside release dba6851", () => {
  /** The transaction of that release's `put`. */
  const oldPut = (store: Store<Bytes>, name: string, value: string, json?: string, ttl?: number) =>
    store.txn({
      do: [
        put(name, utf8(value), { ttl }),
        json === undefined ? remove(secondKey(name)) : put(secondKey(name), utf8(json), { ttl }),
      ],
    });

  test(
    "its entries are read whole, and replaced without a trace",
    scenario(async (kv, store) => {
      await oldPut(store, "both", "1", '{"expiration":2100000000,"metadata":{"n":[1]}}', 5000);
      await oldPut(store, "expires", "2", '{"expiration":2100000001}', 5000);
      await oldPut(store, "plain", "3");
      expect((await kv.list({ prefix: "", limit: 10 })).keys).toEqual([
        { name: "both", expiration: 2_100_000_000, metadata: '{"n":[1]}' },
        { name: "expires", expiration: 2_100_000_001 },
        { name: "plain" },
      ]);
      expect(await kv.read(["both", "expires"], { metadata: true })).toEqual([
        { value: utf8("1"), metadata: '{"n":[1]}' },
        { value: utf8("2") },
      ]);
      await kv.put("both", utf8("new"), { ttl: 60 });
      await kv.delete("expires", {});
      expect((await store.list(ALL)).entries.map(({ key }) => key)).toEqual(["both", "plain"]);
    }),
  );

  test(
    "it finds values and metadata where it looks, and its writes win",
    scenario(async (kv, store) => {
      const expiration = nowSeconds() + 100;
      await kv.put("a", utf8("new"), { metadata: '{"n":1}', expiration, role: "moving" });
      await kv.put("z", LARGE, {});
      const [entry, second] = await store.getMany(["a", secondKey("a")]);
      expect([entry?.value, second?.modRevision]).toEqual([utf8("new"), entry?.modRevision]);
      expect(JSON.parse(textOf(second?.value as Bytes))).toEqual({
        expiration,
        metadata: { n: 1 },
      });
      // Its list reads these two ranges, which must hold no piece and no mark of a move.
      expect(await store.count({ from: "\0", to: Uint8Array.of(0xff) })).toBe(2);
      expect(await store.count({ from: secondKey("\0"), to: secondKey("\u{10ffff}") })).toBe(1);
      await oldPut(store, "a", "old");
      await oldPut(store, "z", "old");
      const old = { value: utf8("old") };
      expect(await kv.read(["a", "z"], { metadata: true })).toEqual([old, old]);
    }),
  );
});

describe("a value in pieces", () => {
  test(
    "leaves none behind after an overwrite, a delete or an expiry, and outlives its upload's TTL",
    scenario(async (kv, store) => {
      await kv.put("a", LARGE, { metadata: "1" });
      await kv.put("a", OTHER, {});
      await kv.put("a/b", LARGE, { ttl: 1200 });
      expect(await store.count(ALL)).toBe(8);
      await sleep(1000);
      await kv.put("a", utf8("small"), {});
      expect([await store.count(ALL), await holds(kv, "a/b", LARGE)]).toEqual([5, true]);
      await sleep(202);
      expect(await store.count(ALL)).toBe(1);
      await kv.put("a", LARGE, {});
      await kv.delete("a", {});
      expect(await store.count(ALL)).toBe(0);
    }),
  );

  test(
    "of a writer that crashes is never seen, and expires",
    scenario(async (kv, store) => {
      await kv.put("a", LARGE, {});
      const upload = paused(OTHER);
      const slow = kv.put("a", upload.chunks, {});
      await upload.reached;
      expect([await store.count(ALL), await holds(kv, "a", LARGE)]).toEqual([6, true]);
      await sleep(902);
      expect([await store.count(ALL), await holds(kv, "a", LARGE)]).toEqual([4, true]);
      // A writer that was only slow must not be told that it succeeded.
      upload.resume();
      await expect(slow).rejects.toMatchObject({ status: 408 });
      expect(await store.count(ALL)).toBe(4);
    }),
  );

  test(
    "whose stream fails is removed at once",
    scenario(async (kv, store) => {
      async function* broken(): AsyncGenerator<Bytes> {
        yield LARGE;
        throw new Error("the upload broke");
      }
      await expect(kv.put("a", broken(), {})).rejects.toThrow("the upload broke");
      expect(await store.count(ALL)).toBe(0);
    }),
  );

  test(
    "loses to a write that completes during its upload, but not to a copy",
    scenario(async (kv, store) => {
      const first = paused(LARGE);
      const overwritten = kv.put("a", first.chunks, {});
      await first.reached;
      await kv.put("a", OTHER, {});
      first.resume();
      await overwritten;
      expect([await store.count(ALL), await holds(kv, "a", OTHER)]).toEqual([4, true]);

      const second = paused(LARGE);
      const moving = kv.put("b", second.chunks, { role: "moving" });
      await second.reached;
      await kv.put("b", utf8("copied"), { role: "copy" });
      second.resume();
      await expect(moving).rejects.toMatchObject({ status: 409 });
      await kv.delete("b", { role: "moving" });
      expect(await kv.put("b", LARGE, { role: "copy" })).toBe(false);
      await kv.finishMove();
      expect(await store.count(ALL)).toBe(4);
    }),
  );

  test(
    "is read as it was if it is replaced meanwhile, and fails once that history is gone",
    scenario(async (kv, store) => {
      await kv.put("a", LARGE, {});
      const [{ value } = {}] = await kv.read(["a"], {});
      if (value === undefined || value instanceof Uint8Array)
        throw new Error("it is not in pieces");
      await kv.put("a", OTHER, {});
      const chunks = [];
      for await (const chunk of kv.chunks("a", value)) chunks.push(chunk);
      expect(equalBytes(concatAll(chunks), LARGE)).toBe(true);
      await store.compact((await store.put("b", utf8(""))).revision);
      const next = kv.chunks("a", value)[Symbol.asyncIterator]().next();
      await expect(next).rejects.toMatchObject({ status: 410 });
    }),
  );

  test(
    "can't be imitated by a value",
    scenario(async (kv, store) => {
      await kv.put("a", LARGE, {});
      const reference = (await store.get("a"))?.value as Bytes;
      await kv.put("a", reference, {});
      expect(await valueOf(kv, "a")).toEqual(reference);
    }),
  );
});

describe("the cache", () => {
  const text = async (kv: KvStorage, key: string, cacheSeconds?: number) => {
    const value = await valueOf(kv, key, { cacheSeconds });
    return value && textOf(value);
  };

  test(
    "serves values and missing keys for each reader's cacheTtl, and never a read without one",
    scenario(async (inner, store) => {
      const kv = new CachedStorage(inner, store);
      await inner.put("a", utf8("1"), { metadata: "7" });
      expect([await text(kv, "a", 60), await text(kv, "none", 60)]).toEqual(["1", undefined]);
      await store.putMany(["a", "none"].map((key) => [key, utf8("2")]));
      await sleep(40);
      expect([await text(kv, "a", 60), await text(kv, "none", 60)]).toEqual(["1", undefined]);
      expect([await text(kv, "a"), await text(kv, "none", 30)]).toEqual(["2", "2"]);
      expect(await text(new CachedStorage(inner, store, "other"), "a", 60)).toBe("2");
      await sleep(21);
      expect(await text(kv, "a", 60)).toBe("2");
      await inner.put("a", utf8("3"), { metadata: "8" });
      expect(await kv.read(["a"], { cacheSeconds: 60, metadata: true })).toMatchObject([
        { metadata: "8" },
      ]);
    }),
  );

  test(
    "serves no key past its expiry",
    scenario(async (inner, store) => {
      const kv = new CachedStorage(inner, store);
      await inner.put("session", utf8("1"), { ttl: 10 });
      await text(kv, "session", 3600);
      await store.put("session", utf8("2"), { keepLease: true });
      expect(await text(kv, "session", 3600)).toBe("1");
      await sleep(12);
      expect(await text(kv, "session", 3600)).toBeUndefined();
    }),
  );

  test(
    "shows the isolate's own writes, also beside a slow read and through another binding",
    scenario(async (inner, store) => {
      const slow = Object.create(inner) as KvStorage;
      slow.read = async (...values) => (await Promise.all([inner.read(...values), sleep(1)]))[0];
      const [reader, writer] = [new CachedStorage(slow, store), new CachedStorage(inner, {})];
      await writer.put("a", utf8("1"), {});
      const before = text(reader, "a", 60);
      await sleep(0.5);
      await writer.put("a", utf8("2"), {});
      expect([await before, await text(reader, "a", 60)]).toEqual(["1", "2"]);
      await writer.delete("a", {});
      expect(await text(reader, "a", 60)).toBeUndefined();
    }),
  );

  test("holds 16 MiB, and drops the least recently used keys", async () => {
    const asked: string[] = [];
    const read: KvStorage["read"] = async (keys) => {
      asked.push(...keys);
      return keys.map(() => ({ value: LARGE.subarray(0, MIB) }));
    };
    const kv = new CachedStorage({ read } as KvStorage, {});
    for (let key = 0; key < 20; key += 1) await kv.read(["hot", `${key}`], { cacheSeconds: 3600 });
    asked.length = 0;
    await kv.read(["hot", "19", "6", "5"], { cacheSeconds: 3600 });
    expect(asked).toEqual(["5"]);
  });
});
