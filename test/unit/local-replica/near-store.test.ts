/** A store with local copies, on an in-memory cluster: it returns what the members would. */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import {
  LiveRange,
  bytes,
  connect,
  get,
  json,
  key,
  put,
} from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { replicate } from "../../../shared/sdk/replica/index.ts";
import type { NearStore } from "../../../shared/sdk/replica/index.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { TestCluster, TestClusterOptions } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

let cluster: TestCluster;
let store: Store<string>;

async function begin(options: TestClusterOptions = {}): Promise<void> {
  cluster = await startTestCluster(options);
  store = cluster.connect();
}

/** Waits until the copies have the store's writes. */
async function following(near: NearStore<string>): Promise<void> {
  const states = (): string[] => near.copies.map(({ state }) => state);
  await expect.poll(states).toEqual(near.copies.map(() => "following"));
}

describe("over one member", () => {
  beforeEach(() => begin());
  afterEach(() => cluster.stop());

  test("reads, lists and counts see the latest writes, its own and others'", async () => {
    await store.put("flags/a", "1");
    const near = await replicate(store, { prefix: "flags/" });
    expect((await near.get("flags/a"))?.value).toBe("1");
    for (let turn = 0; turn < 20; turn += 1) {
      const writer = turn % 2 === 0 ? store : near;
      const { revision } = await writer.put("flags/a", `${turn}`);
      const entry = await near.get("flags/a");
      expect([entry?.value, entry?.modRevision]).toEqual([`${turn}`, revision]);
    }
    await store.put("flags/b", "x");
    const listing = await near.list({ prefix: "flags/" });
    expect(listing.entries.map((entry) => entry.key)).toEqual(["flags/a", "flags/b"]);
    expect(listing).toEqual(await store.list({ prefix: "flags/" }));
    expect(await near.count({ prefix: "flags/" })).toBe(2);
    expect(await near.get("flags/none")).toBeUndefined();
  });

  test("uncopied keys, transactions and leases go to the members", async () => {
    const near = await replicate(store, { prefix: ["flags/", "texts/"] });
    await near.put("other", "1");
    expect((await near.get("other"))?.value).toBe("1");
    expect((await near.list({ all: true })).count).toBe(1);
    const { succeeded, results } = await near
      .txn()
      .if(key("flags/a").isMissing())
      .do(put("flags/a", "1"), get("other"))
      .commit();
    expect([succeeded, results[1]?.entry?.value]).toEqual([true, "1"]);
    await using lease = await near.lease({ ttl: 5 });
    await near.put("texts/a", "leased", { lease });
    expect((await near.get("texts/a"))?.lease).toBe(lease.id);
    expect(near.copies.map(({ prefix }) => prefix)).toEqual(["flags/", "texts/"]);
  });

  test("namespaces and codecs apply to the copy too", async () => {
    const app = store.namespace("app/").as(json<{ size: number }>());
    await app.put("limits/a", { size: 1 });
    const near = await replicate(app, { prefix: "limits/" });
    expect((await near.get("limits/a"))?.value.size).toBe(1);
    expect(near.copies[0]?.prefix).toBe("app/limits/");
    expect((await near.namespace("limits/").get("a"))?.value.size).toBe(1);
  });

  test("modifying a result doesn't change the copy", async () => {
    await store.put("flags/a", "abc");
    const near = await replicate(store.as(bytes), { prefix: "flags/" });
    const entry = await near.get("flags/a");
    entry?.bytes.fill(0);
    entry?.keyBytes.fill(0);
    expect((await near.as(json<string>()).get("flags/a"))?.bytes).toEqual(
      new TextEncoder().encode("abc"),
    );
  });

  test("a watch delivers each unseen change once, even from before the copy", async () => {
    const { revision } = await store.put("flags/a", "1");
    await store.put("flags/a", "2");
    const near = await replicate(store, { prefix: "flags/" });
    const seen: string[] = [];
    const follow = async (fromRevision?: number): Promise<void> => {
      const watch = near.watch({ prefix: "flags/" }, { fromRevision });
      for await (const event of watch) {
        seen.push(`${fromRevision === undefined ? "new" : "old"} ${event.entry.value}`);
        if (event.entry.value === "4") return;
      }
    };
    const old = follow(revision);
    await near.put("flags/a", "3");
    const fresh = follow();
    await near.put("flags/a", "4");
    await Promise.all([old, fresh]);
    expect(seen.toSorted()).toEqual(["new 4", "old 1", "old 2", "old 3", "old 4"]);
  });

  test("live values follow the copy", async () => {
    await store.put("flags/a", "1");
    const near = await replicate(store, { prefix: "flags/" });
    const live = new LiveRange(near, { prefix: "flags/" });
    await live.ready;
    await store.put("flags/a", "2");
    await expect.poll(() => live.current.get("flags/a")?.value).toBe("2");
    live.close();
  });

  test("with a read lease reads make no request, and a write revokes it first", async () => {
    await store.put("flags/a", "1");
    const near = await replicate(store, { prefix: "flags/", readLeases: true });
    await following(near);
    const isLeased = async (): Promise<boolean> => {
      await near.get("flags/a");
      return near.copies[0]?.hasReadLease === true;
    };
    await expect.poll(isLeased).toBe(true);
    await store.put("flags/a", "2");
    expect((await near.get("flags/a"))?.value).toBe("2");
  });

  test("offline, the copy serves the reads that need no member, and reports its status", async () => {
    await store.put("flags/a", "1");
    const near = await replicate(store, { prefix: "flags/" });
    await near.get("flags/a");
    await cluster.member(0).stop();
    await expect.poll(() => near.copies[0]?.state).toBe("cut");
    const entry = await near.get("flags/a", { consistency: "serializable" });
    expect(entry?.value).toBe("1");
    const old = { consistency: { maxAgeMilliseconds: 60_000 } };
    expect((await near.get("flags/a", old))?.value).toBe("1");
    expect((await near.get("flags/a", { consistency: "session" }))?.value).toBe("1");
    await expect(near.get("flags/a", { timeoutMilliseconds: 50 })).rejects.toThrow("endpoint");
    const status = near.copies[0];
    expect(status?.revision).toBeGreaterThan(1);
    expect(status?.ageMilliseconds).toBeGreaterThan(0);
    cluster.member(0).start();
    await following(near);
    expect((await near.get("flags/a"))?.value).toBe("1");
  });

  test("closing either store closes both; release closes only the copies", async () => {
    const near = await replicate(store, { prefix: "flags/" });
    await near.release();
    await near.put("flags/a", "1");
    expect((await near.get("flags/a"))?.value).toBe("1");
    expect(near.copies[0]?.state).toBe("closed");
    const again = await replicate(store, { prefix: "flags/" });
    again.close();
    await expect(store.get("flags/a")).rejects.toThrow("closed");
    const other = cluster.connect();
    const third = await replicate(other, { prefix: "flags/" });
    other.close();
    await expect.poll(() => third.copies[0]?.state).toBe("closed");
    await expect(third.get("flags/a")).rejects.toThrow("closed");
  });

  test("invalid options are rejected before anything is copied", async () => {
    const refused = (options: object): Promise<unknown> =>
      replicate(store, options as { prefix: string }).catch((error: Error) => error.message);
    expect(await refused({ prefix: "" })).toContain("an empty one would copy every key");
    expect(await refused({ prefix: [] })).toContain("name a prefix");
    expect(await refused({})).toBe("a prefix must be a string or a Uint8Array, not undefined");
    expect(await refused({ prefix: ["a/b", "b", "a/"] })).toContain('"a/" and "a/b" overlap');
    expect(await refused({ prefix: ["a/", "a/"] })).toContain("overlap");
    expect(await refused({ prefixes: "a/" })).toContain('unknown option "prefixes"');
    await expect(replicate({} as unknown as typeof store, { prefix: "a/" })).rejects.toThrow(
      "connect",
    );
    store.close();
    expect(await refused({ prefix: "a/" })).toContain("the store was closed");
    const nobody = connect({ endpoints: "http://127.0.0.1:1", timeoutMilliseconds: 200 });
    await expect(replicate(nobody, { prefix: "a/" })).rejects.toThrow("no member can be reached");
  });
});

test("a denied permission applies to the copy, even if it is revoked later", async () => {
  await begin({
    users: {
      ann: { password: "a", read: ["flags/"] },
      bob: { password: "b", read: ["other/"] },
    },
  });
  const root = cluster.member(0).services;
  const ann = cluster.connect({ user: "ann", password: "a" });
  const near = await replicate(ann, { prefix: "flags/" });
  expect(await near.get("flags/a")).toBeUndefined();
  await expect(near.put("flags/a", "1")).rejects.toThrow("permission denied");
  const bob = cluster.connect({ user: "bob", password: "b" });
  await expect(replicate(bob, { prefix: "flags/" })).rejects.toThrow("permission denied");
  await root.auth.change({ kind: "userRevoke", user: "ann", role: "ann" }, OWN_CALL);
  await expect.poll(() => near.copies[0]?.state).toBe("refused");
  const read = near.get("flags/a", { consistency: "serializable" });
  await expect(read).rejects.toThrow("permission denied");
  await cluster.stop();
});
