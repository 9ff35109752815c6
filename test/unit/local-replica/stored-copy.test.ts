/** Persisted copies: what a page finds after a reload, online and offline. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { LiveValue } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { indexedDb, replicate } from "../../../shared/sdk/replica/index.ts";
import type { NearStore } from "../../../shared/sdk/replica/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../shared/sdk/testing/index.ts";
import { failureOf } from "../../support/failure-of.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";
import { MemoryStorage } from "./memory-storage.ts";

useVirtualTime();

const SERIALIZABLE = { consistency: "serializable" } as const;

let cluster: TestCluster;
let store: Store<string>;
let storage: MemoryStorage;

beforeEach(async () => {
  cluster = await startTestCluster();
  store = cluster.connect();
  storage = new MemoryStorage();
});
afterEach(() => cluster.stop());

/** Simulates a page that was opened, used and closed. */
async function visit(work: (near: NearStore<string>) => Promise<void>): Promise<void> {
  await using near = await replicate(cluster.connect(), { prefix: "flags/", storage });
  await work(near);
}

test("after a reload the copy is there offline, with its revision and age", async () => {
  await store.put("flags/a", "1");
  let revision = 0;
  await visit(async (near) => {
    ({ revision } = await near.put("flags/a", "2"));
    await near.get("flags/a");
  });
  await cluster.member(0).stop();
  const near = await replicate(cluster.connect(), { prefix: "flags/", storage });
  const listing = await near.list({ prefix: "flags/" }, SERIALIZABLE);
  expect(listing.entries.map(({ value }) => value)).toEqual(["2"]);
  expect(listing.revision).toBeGreaterThanOrEqual(revision);
  const status = near.copies[0];
  expect(status).toMatchObject({ state: "cut", revision: listing.revision });
  expect(status?.ageMilliseconds).toBeGreaterThan(0);
  expect(status?.ageMilliseconds).toBeLessThan(60_000);
  await expect(near.get("flags/a", { timeoutMilliseconds: 50 })).rejects.toThrow("endpoint");
});

test("with offline reads live values show the old state, then the new one", async () => {
  await visit(async (near) => {
    await near.put("flags/a", "old");
    await near.get("flags/a");
  });
  await cluster.member(0).stop();
  const options = { prefix: "flags/", storage, offlineReads: true };
  const near = await replicate(cluster.connect(), options);
  expect((await near.get("flags/a"))?.value).toBe("old");
  const live = new LiveValue(near, "flags/a");
  await live.ready;
  expect(live.current).toBe("old");
  cluster.member(0).start();
  await store.put("flags/a", "new");
  await expect.poll(() => live.current).toBe("new");
  expect((await near.get("flags/a"))?.value).toBe("new");
  live.close();
});

test("a reload resumes from the stored copy without copying again", async () => {
  await visit(async (near) => {
    for (let turn = 0; turn < 50; turn += 1) await near.put(`flags/${turn}`, "x");
    await near.get("flags/1");
  });
  const whole = storage.writes.filter(({ whole }) => whole).length;
  await store.put("flags/1", "later");
  await visit(async (near) => {
    expect((await near.get("flags/1"))?.value).toBe("later");
    expect(await near.count({ prefix: "flags/" })).toBe(50);
  });
  expect(storage.writes.filter((write) => write.whole)).toHaveLength(whole);
});

test("closing the copies closes the storage after the last write", async () => {
  const options = { prefix: ["flags/", "texts/"], storage };
  const near = await replicate(cluster.connect(), options);
  const { revision } = await near.put("texts/a", "last");
  expect((await near.get("texts/a"))?.modRevision).toBe(revision);
  expect(storage.users).toBe(1);
  near.close();
  await expect.poll(() => storage.users).toBe(0);
  await cluster.member(0).stop();
  const again = await replicate(cluster.connect(), options);
  expect((await again.get("texts/a", SERIALIZABLE))?.value).toBe("last");
  again.close();
  const nobody = cluster.connect({ timeoutMilliseconds: 50 });
  await expect(replicate(nobody, { prefix: "other/", storage })).rejects.toThrow(
    "no member can be reached",
  );
  await expect.poll(() => storage.users).toBe(0);
});

test("a different cluster under the same name is copied again", async () => {
  await visit(async (near) => {
    await near.put("flags/a", "here");
    await near.get("flags/a");
  });
  await using other = await startTestCluster();
  const elsewhere = other.connect();
  // In-memory clusters all have the same ID.
  const own = { get: () => 0xfeedn, set: () => undefined };
  Object.defineProperty(elsewhere.connection, "clusterId", own);
  await elsewhere.put("flags/b", "there");
  await using near = await replicate(elsewhere, { prefix: "flags/", storage });
  const { entries } = await near.list({ prefix: "flags/" });
  expect(entries.map(({ key }) => key)).toEqual(["flags/b"]);
});

test("of two pages the newer one writes, and both read", async () => {
  const first = await replicate(cluster.connect(), { prefix: "flags/", storage });
  const second = await replicate(cluster.connect(), { prefix: "flags/", storage });
  await store.put("flags/a", "1");
  for (const near of [first, second]) expect((await near.get("flags/a"))?.value).toBe("1");
  await expect.poll(() => first.copies[0]?.storageTrouble).toContain("another page");
  expect(second.copies[0]?.storageTrouble).toBeUndefined();
});

test("a full or denied storage only prevents persistence", async () => {
  const near = await replicate(cluster.connect(), { prefix: "flags/", storage });
  storage.fault = new Error("the quota is exceeded");
  await near.put("flags/a", "1");
  expect((await near.get("flags/a"))?.value).toBe("1");
  await expect.poll(() => near.copies[0]?.storageTrouble).toBe("the quota is exceeded");
  const shut = await replicate(cluster.connect(), { prefix: "flags/", storage });
  expect((await shut.get("flags/a"))?.value).toBe("1");
  expect(shut.copies[0]?.storageTrouble).toBe("the quota is exceeded");
});

test("IndexedDB: a runtime without it, or a missing name, gives a clear error", async () => {
  const asked = replicate(store, { prefix: "flags/", storage: indexedDb("app") });
  await expect(asked).rejects.toThrow("there is no IndexedDB here");
  expect(() => indexedDb("")).toThrow("name the database");
});

test("a deleted store's copy leaves nothing in the session or the watches of its successor", async () => {
  await visit(async (near) => {
    for (const text of ["1", "2", "3"]) await near.put("flags/a", text);
    await near.get("flags/a");
  });
  await using successor = await startTestCluster();
  await successor.connect().put("flags/a", "new");
  await successor.member(0).stop();
  const client = successor.connect();
  // In-memory clusters have no name, and all have the same ID.
  let clusterId: bigint | undefined;
  const own = { get: () => clusterId, set: () => void (clusterId = 0xfeedn) };
  Object.defineProperty(client.connection, "clusterId", own).storeName = "acme";
  await using near = await replicate(client, { prefix: "flags/", storage });
  expect((await near.get("flags/a", SERIALIZABLE))?.value).toBe("3");
  const watch = near.watch({ prefix: "flags/" });
  await watch.ready;
  const ended = failureOf(watch[Symbol.asyncIterator]().next());

  successor.member(0).start();
  await client.get("other");
  expect((await near.get("flags/a", SERIALIZABLE))?.value).toBe("new");
  expect(near.sessionToken).toBe("feed-2");
  expect((await near.get("flags/a", { consistency: "session" }))?.value).toBe("new");
  expect(await ended).toMatchObject({ status: "notFound" });
});
