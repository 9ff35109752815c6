/** The unstorage driver, on an in-memory cluster and against unstorage's memory driver. */
import * as fc from "fast-check";
import { createStorage } from "unstorage";
import type { Storage } from "unstorage";
import { beforeEach, expect, test } from "vitest";
import quorate from "../../../shared/sdk/adapters/unstorage.ts";
import type { QuorateDriver } from "../../../shared/sdk/adapters/unstorage.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { caseStores } from "../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
let store: Store<string>;
let driver: QuorateDriver;

beforeEach(() => {
  store = cases.connect();
  driver = quorate({ store });
});

test("items are put, read one by one or together, and removed", async () => {
  await driver.setItem("a:b", "one");
  await driver.setItem("a:c", "");
  expect(await driver.getItem("a:b")).toBe("one");
  expect(await driver.hasItem("a:b")).toBe(true);
  expect(await driver.getItems([{ key: "a:c" }, { key: "missing" }, { key: "a:b" }])).toEqual([
    { key: "a:c", value: "" },
    { key: "missing", value: null },
    { key: "a:b", value: "one" },
  ]);
  await driver.removeItem("a:b");
  expect(await driver.hasItem("a:b")).toBe(false);
  expect(await driver.getItem("a:b")).toBeNull();
});

test("without a base, the store's own keys are neither listed nor cleared", async () => {
  await using cluster = await startTestCluster();
  const whole = cluster.connect();
  const bare = quorate({ store: whole, base: "" });
  await whole.put("\0quorate/quotas/a", "{}");
  for (const name of ["\0a", "a"]) await bare.setItem(name, "1");
  expect(await bare.getKeys()).toEqual(["\0a", "a"]);
  await bare.clear();
  const { entries } = await whole.list({ all: true });
  expect(entries.map(({ key }) => key)).toEqual(["\0quorate/quotas/a"]);
});

test("raw values are bytes; other objects are refused", async () => {
  const value = Uint8Array.of(0, 255, 3);
  await driver.setItemRaw("raw", value);
  expect(await driver.getItemRaw("raw")).toEqual(Buffer.from(value));
  await driver.setItemRaw("raw", value.buffer);
  expect(await driver.getItemRaw("raw")).toEqual(Buffer.from(value));
  await driver.setItemRaw("page", "<p>Grüße</p>");
  expect(String(await driver.getItemRaw("page"))).toBe("<p>Grüße</p>");
  expect(await driver.getItemRaw("missing")).toBeNull();
  await expect(driver.setItemRaw("raw", { a: 1 })).rejects.toThrow(
    "a value must be a string or a Uint8Array",
  );
});

test("getKeys and clear cover a prefix, and nothing outside the driver's base", async () => {
  await store.put("others", "stay");
  for (const key of ["a:1", "a:2", "b:1"]) await driver.setItem(key, key);
  expect(await driver.getKeys()).toEqual(["a:1", "a:2", "b:1"]);
  expect(await driver.getKeys("a:")).toEqual(["a:1", "a:2"]);
  await driver.clear("a:");
  expect(await driver.getKeys("")).toEqual(["b:1"]);
  await driver.clear();
  await driver.clear();
  expect(await driver.getKeys()).toEqual([]);
  expect((await store.get("others"))?.value).toBe("stay");
});

test("items expire after their own TTL or the driver's", async () => {
  const brief = quorate({ store, ttl: 1 });
  await brief.setItem("default", "1");
  await brief.setItem("own", "1", { ttl: 100 });
  await driver.setItem("never", "1");
  await expect.poll(() => driver.getKeys(), { timeout: 5000 }).toEqual(["never", "own"]);
});

test("a watch reports the changes of every process until it is closed", async () => {
  const events: string[] = [];
  const unwatch = await driver.watch((event, key) => void events.push(`${event} ${key}`));
  const other = quorate({ store: cases.connect() });
  await other.setItem("a", "1");
  await other.removeItem("a");
  await expect.poll(() => events).toEqual(["update a", "remove a"]);
  unwatch();
  await expect.poll(() => cases.cluster.member(0).watches).toBe(0);
});

test("a watch that fails to start is closed", async () => {
  const begin = store.namespace("unstorage:").watch({ all: true });
  const watch = Object.assign(begin, { ready: Promise.reject(new Error("no answer")) });
  let signal: AbortSignal | undefined;
  const items = {
    as: () => items,
    watch: (_selector: unknown, options: { signal: AbortSignal }) => {
      ({ signal } = options);
      return watch;
    },
  };
  const late = quorate({ store: { namespace: () => items } as never });
  await expect(late.watch(() => undefined)).rejects.toThrow("no answer");
  expect(signal?.aborted).toBe(true);
  begin.close();
});

test("a driver closes only a client that it created", async () => {
  driver.dispose();
  await driver.setItem("a", "1");
  const own = quorate({ endpoints: "http://127.0.0.1:1" });
  own.dispose();
  await expect(own.getItem("a")).rejects.toThrow("the client was closed");
});

test("a ttl of 0 means no expiry, also where the driver has a default", async () => {
  await quorate({ store, ttl: 0 }).setItem("a", "1");
  await quorate({ store, ttl: 5 }).setItem("b", "1", { ttl: 0 });
  for (const key of "ab") expect(await store.secondsLeft(`unstorage:${key}`)).toBe(Infinity);
});

test("items that were stored without a separator stay reachable, and foreign keys stay", async () => {
  const foreign = { "app-stagingkey": "old staging", "apple/price": "3" };
  await store.putMany(
    Object.entries({ "appuser:1": "one", "appuser:2": "two", appx: "x", ...foreign }),
  );
  const app = createStorage({ driver: quorate({ store, base: "app" }) });
  expect(await app.getKeys()).toEqual(["user:1", "user:2", "x"]);
  expect(await app.getItem("user:1")).toBe("one");
  await app.setItem("user:1", "new");
  await app.removeItem("user:2");
  expect(await store.count({ prefix: "appuser" })).toBe(0);
  expect((await store.get("app:user:1"))?.value).toBe("new");
  await store.put("appuser:1", "from a process that was not upgraded");
  expect(await app.getItem("user:1")).toContain("not upgraded");
  await app.clear();
  expect([await app.getKeys(), await app.getItem("x")]).toEqual([[], null]);
  const kept = await store.getMany(Object.keys(foreign));
  expect(kept.map((entry) => entry?.value)).toEqual(Object.values(foreign));
});

test("random calls on overlapping bases get the same results as from memory drivers", async () => {
  const bases = ["app", "app-staging", "apple", "other:"];
  const key = fc.constantFrom("a", "a:b", "a/c", "le:a", "-staging:a", "ä");
  const call = fc.oneof(
    { weight: 4, arbitrary: fc.tuple(fc.constant("setItem"), key, fc.jsonValue({ maxDepth: 1 })) },
    { weight: 4, arbitrary: fc.tuple(fc.constantFrom("getItem", "hasItem", "removeItem"), key) },
    { weight: 2, arbitrary: fc.tuple(fc.constant("getKeys"), fc.constantFrom("", "a", "le")) },
    { weight: 1, arbitrary: fc.tuple(fc.constant("clear")) },
  );
  const run = async (storage: Storage | undefined, [method, ...rest]: readonly unknown[]) => {
    const result: unknown = await Reflect.apply(
      Reflect.get(storage ?? {}, String(method)),
      storage,
      rest,
    );
    return method === "getKeys" ? new Set(result as string[]) : result;
  };
  let round = 0;
  const calls = fc.array(fc.tuple(fc.nat(bases.length - 1), call), { minLength: 40 });
  const property = fc.property(calls, async (steps) => {
    const own = store.namespace(`${(round += 1)}/`);
    const ours = bases.map((base) => createStorage({ driver: quorate({ store: own, base }) }));
    const theirs = bases.map(() => createStorage());
    for (const [at, step] of steps)
      expect(await run(ours[at], step)).toEqual(await run(theirs[at], step));
  });
  await fc.assert(property, { numRuns: 10 });
});

test("migrate moves legacy items, deletes cleared ones, and leaves those of another base", async () => {
  await using own = await startTestCluster();
  const keys = own.connect();
  const driver = quorate({ store: keys, base: "shop" });
  await keys.put("shopcleared", "1");
  await driver.clear();
  await keys.put("shopcart:ada", "2");
  await quorate({ store: keys, base: "shopping" }).setItem("list", "3");
  expect(await driver.migrate()).toBe(2);
  const { entries } = await keys.list({ all: true });
  expect(entries.map(({ key }) => key)).toEqual([
    "shop:",
    "shop:cart:ada",
    "shopping:",
    "shopping:list",
  ]);
  expect(await driver.getItem("cart:ada")).toBe("2");
});
