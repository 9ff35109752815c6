/**
 * Tests what keeps the users of a member apart: read leases, idempotency keys, limits and TTLs.
 *
 * @module-tag slow
 */
import { describe, expect, test } from "vitest";
import { EMPTY, concatBytes, prefixEnd, textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { REVOKES_PER_ENTRY_MAX } from "../../../../../shared/peer/service/lease/lease-clock.ts";
import { READ_LEASES_MAX } from "../../../../../shared/peer/state/read-leases.ts";
import { Prng } from "../../../../../shared/base/prng.ts";
import { wholeRange } from "../../../../../shared/mvcc/types.ts";
import type { PeerConfig } from "../../../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type { CallContext, WatchResponse } from "../../../../../shared/peer/services.ts";
import {
  READ_LEASES,
  decodeReadLease,
  encodeReadLease,
} from "../../../../../shared/wire/read-lease.ts";
import type { ReadLease } from "../../../../../shared/wire/read-lease.ts";
import { watchRequest } from "../../../../support/clients/watch-request.ts";
import { compare, deleteOp, get, put, putOp, startDriven, txnOp } from "../../driven-cluster.ts";

const READ = { serializable: false };
const READ_LEASES_END = prefixEnd(READ_LEASES) ?? EMPTY;

/** Starts a member whose users ann and bob may use read leases, and the keys below `a/` and `b/`. */
async function start(config: Partial<PeerConfig> = {}, sleeps = false) {
  const { cluster, clock, settled } = await startDriven({ members: 1, config, sleeps });
  const member = cluster.member(0);
  const services = () => member.peer.services;
  const { auth } = services();
  for (const name of ["root", "ann", "bob"]) {
    await settled(auth.addUser({ name, password: undefined }, OWN_CALL));
    await settled(auth.change({ kind: "roleAdd", role: name }, OWN_CALL));
    await settled(auth.change({ kind: "userGrant", user: name, role: name }, OWN_CALL));
    for (const key of [utf8(`${name[0]}/`), READ_LEASES]) {
      const permission = { type: "readWrite", key, rangeEnd: prefixEnd(key) ?? EMPTY } as const;
      await settled(auth.change({ kind: "roleGrant", role: name, permission }, OWN_CALL));
    }
  }
  await settled(auth.change({ kind: "enable" }, OWN_CALL));
  const grant = async (call: CallContext, seconds: number, id = 0n): Promise<bigint> =>
    (await settled(services().lease.grant({ id, ttlSeconds: BigInt(seconds) }, call))).id;
  const has = async (key: string): Promise<boolean> =>
    (await settled(get(member, key))).kvs.length > 0;
  /** Requests a read lease on a prefix. Its holder never renews it. */
  const hold = async (call: CallContext, prefix: string, given?: bigint) => {
    const lease = given ?? (await grant(call, 5));
    const key = concatBytes(READ_LEASES, utf8(`${lease}`));
    const range = { key: utf8(prefix), rangeEnd: prefixEnd(utf8(prefix)) ?? EMPTY };
    const op = (state: ReadLease["state"]) =>
      putOp("", "", { key, lease, value: encodeReadLease({ ...range, state }) });
    await settled(services().kv.put(op("asked"), call));
    const [kv] = (await settled(get(member, textOf(key)))).kvs;
    return { lease, key, op, isHeld: decodeReadLease(kv?.value ?? EMPTY)?.state === "held" };
  };
  const restart = async (): Promise<void> => {
    member.crash();
    member.start();
    await settled(cluster.ready());
  };
  return { member, clock, settled, services, grant, has, hold, restart };
}

const as = (certificateName: string): CallContext => ({ ...OWN_CALL, caller: { certificateName } });
const [ann, bob, root] = [as("ann"), as("bob"), as("root")];
const viaEdge = (tenant: number, lane = 0): CallContext => ({
  ...root,
  identity: { client: utf8(`${tenant} ${lane}`), sequence: 1, floor: 0, tenant },
});

describe("read leases", () => {
  test("a user can't see, release or renew another's, also after a restart", async () => {
    const { settled, services, hold, restart } = await start();
    const { key, lease, op } = await hold(ann, "a/");
    await restart();
    const { kv, lease: leases } = services();
    const all = wholeRange(READ_LEASES, READ_LEASES_END);
    for (const attempt of [
      () => kv.range(all, READ, bob),
      () => kv.range(wholeRange(key, EMPTY), READ, bob),
      () => kv.put(op("released"), bob),
      () => kv.deleteRange({ ...deleteOp(""), key: READ_LEASES, rangeEnd: READ_LEASES_END }, bob),
      () => leases.keepAlive([lease], bob),
      () => leases.revoke(lease, bob),
      () => leases.timeToLive({ id: lease, keys: true }, bob),
    ]) {
      await expect(settled<unknown>(attempt())).rejects.toThrow("permission denied");
    }
    expect((await settled(kv.range(all, READ, root))).kvs).toHaveLength(1);
    expect((await settled(kv.range(wholeRange(key, EMPTY), READ, ann))).kvs).toHaveLength(1);
    await settled(kv.put(op("released"), ann));
  });

  test("a key that only says it is held delays nothing, also after a restart", async () => {
    const { member, clock, settled, services, hold, restart } = await start();
    const { op } = await hold(ann, "a/");
    await settled(services().kv.put(op("released"), ann));
    await settled(services().kv.txn(txnOp([], [op("held")]), READ, ann));
    for (const before of [() => Promise.resolve(), restart]) {
      await before();
      const began = clock.now();
      await settled(put(member, "a/k", "v"));
      expect(clock.now() - began).toBeLessThan(500);
    }
  });

  test("one user, or one tenant of an edge, can't take them all", async () => {
    const { services, settled, hold } = await start();
    const { kv, lease: leases } = services();
    const heldAfter = async (call: CallContext, idOf: (place: number) => bigint) => {
      const ids = Array.from({ length: READ_LEASES_MAX }, (_, place) => idOf(place));
      await settled(Promise.all(ids.map((id) => leases.grant({ id, ttlSeconds: 5n }, call))));
      const value = encodeReadLease({ state: "asked", key: utf8("a/k"), rangeEnd: EMPTY });
      const at = (lease: bigint) => concatBytes(READ_LEASES, utf8(`${lease}`));
      const asks = ids.map((lease) =>
        kv.put(putOp("", "", { key: at(lease), lease, value }), call),
      );
      await settled(Promise.all(asks));
      const { kvs } = await settled(kv.range(wholeRange(READ_LEASES, READ_LEASES_END), READ, root));
      return kvs.filter((each) => decodeReadLease(each.value)?.state === "held").length;
    };
    expect(await heldAfter(ann, (place) => (7n << 32n) + BigInt(place + 1))).toBe(500);
    expect(await heldAfter(ann, (place) => BigInt(place + 8) << 32n)).toBe(800);
    expect((await hold(bob, "b/")).isHeld).toBe(true);
  });

  test("read leases whose owners disappear delay a write by one TTL, once", async () => {
    const { member, clock, hold } = await start();
    await hold(ann, "a/");
    const began = clock.now();
    const write = { isDone: false };
    const written = put(member, "a/k", "v").then(() => (write.isDone = true));
    while (!write.isDone && clock.now() - began < 30_000) {
      await hold(ann, "a/").catch(() => undefined);
      await clock.advance(20);
    }
    expect(clock.now() - began).toBeLessThan(6000);
    await written;
    await clock.advance(1500);
    expect((await hold(ann, "a/")).isHeld).toBe(true);
  });

  test("a silent holder delays no expiry outside its range", async () => {
    const { clock, settled, services, grant, has, hold } = await start();
    const { kv } = services();
    for (const [call, prefix] of [
      [ann, "a/"],
      [bob, "b/"],
    ] as const) {
      await settled(kv.put(putOp(`${prefix}lock`, "", { lease: await grant(call, 2) }), call));
      await settled(kv.put(putOp(`${prefix}ttl`, "", { ttlSeconds: 2 }), call));
    }
    await hold(ann, "a/");
    const keys = ["a/lock", "a/ttl", "b/lock", "b/ttl"];
    await clock.advance(3200);
    expect(await Promise.all(keys.map(has))).toEqual([true, true, false, false]);
    await clock.advance(2600);
    expect(await Promise.all(keys.map(has))).toEqual([false, false, false, false]);
  });

  test("a lease whose key lies under its own read lease still expires", async () => {
    const { clock, settled, services, grant, has, hold } = await start();
    const lease = await grant(ann, 5);
    await settled(services().kv.put(putOp("a/k", "", { lease }), ann));
    await hold(ann, "a/", lease);
    await clock.advance(6000);
    expect(await has("a/k")).toBe(false);
  });
});

test("an idempotency key deduplicates only its own user's writes", async () => {
  const { settled, services, restart } = await start();
  const identity = { client: utf8("same"), sequence: 1, floor: 0 };
  const write = async (call: CallContext, key: string) =>
    (await settled(services().kv.put(putOp(key, "v"), { ...call, identity }))).header.revision;
  const first = await write(ann, "a/k");
  const second = await write(bob, "b/k");
  expect(second).toBe(first + 1);
  await restart();
  expect([await write(ann, "a/k"), await write(bob, "b/k")]).toEqual([first, second]);
  // A retry is recognized although its user is no longer known.
  await settled(services().auth.change({ kind: "disable" }, OWN_CALL));
  expect(await write(ann, "a/k")).toBe(first);
});

describe("limits per caller", () => {
  const limit = (max: number) => ({ max, setting: "--the-setting" });

  test("a user over its written bytes can read and delete, and writes again later", async () => {
    const callerLimits = { writeBytesPerSecond: limit(10_000) };
    const { clock, settled, services } = await start({ callerLimits });
    const { kv } = services();
    const large = "x".repeat(15_000);
    await settled(kv.put(putOp("a/k", large), ann));
    const txn = kv.txn(txnOp([], [putOp("a/k", large)]), READ, ann);
    await expect(settled(txn)).rejects.toThrow("--the-setting");
    await settled(kv.range(wholeRange(utf8("a/k"), EMPTY), READ, ann));
    await settled(kv.deleteRange(deleteOp("a/k"), ann));
    await settled(kv.put(putOp("b/k", large), bob));
    for (let times = 0; times < 3; times += 1) await settled(kv.put(putOp("k", large), root));
    await clock.advance(1100);
    await settled(kv.put(putOp("a/k", large), ann));
  });

  test("the written bytes of an edge's user are left to that edge", async () => {
    const callerLimits = { writeBytesPerSecond: limit(10_000), edgeUser: "ann" };
    const { settled, services } = await start({ callerLimits });
    const write = (key: string, call: CallContext) =>
      settled(services().kv.put(putOp(key, "x".repeat(15_000)), call));
    await write("a/k", ann);
    await write("a/k", ann);
    await write("b/k", bob);
    await expect(write("b/k", bob)).rejects.toThrow("--the-setting");
  });

  const mebibyte = new Uint8Array(1024 * 1024);
  const largePut = txnOp([], [putOp("a/k", "", { value: mebibyte })]);
  const largeCompare = txnOp(
    [compare("a/k", "value", "equal", "x".repeat(mebibyte.length))],
    [deleteOp("a/k")],
  );
  test.each([
    ["user's puts", largePut, () => ann],
    ["user's comparisons", largeCompare, () => ann],
    ["tenant's puts", largePut, (lane: number) => viaEdge(1, lane)],
  ])("one %s in flight leave room for another's writes", async (_, op, caller) => {
    const { settled, services } = await start();
    const { kv } = services();
    const flood = Promise.allSettled(
      Array.from({ length: 200 }, (_each, lane) => kv.txn(op, READ, caller(lane))),
    );
    await settled(kv.put(putOp("b/k", "v"), bob));
    expect((await settled(flood)).at(-1)).toMatchObject({
      reason: { status: "resourceExhausted" },
    });
    await settled(kv.txn(op, READ, caller(200)));
  });

  test("one user's backlog of writes doesn't delay another's", async () => {
    const { member, clock, settled, services } = await start();
    const { kv } = services();
    let isStalled = true;
    Object.defineProperty(member.backend, "congested", { get: () => isStalled });
    const flood = Array.from({ length: 5000 }, () => kv.put(putOp("a/k", "v"), ann));
    await clock.advance(200);
    const modest = kv.put(putOp("b/k", "v"), bob);
    await clock.advance(10);
    isStalled = false;
    const [{ header }] = await settled(Promise.all([modest, ...flood]));
    expect(header.revision).toBeLessThan(300);
  });

  test("leases are counted by user and by an edge's tenant, also after a restart", async () => {
    const { clock, settled, services, grant, restart } = await start({
      callerLimits: { leases: limit(2) },
    });
    const tenant = 9n << 32n;
    const first = await grant(ann, 600, 1234567n << 32n);
    await grant(ann, 10);
    for (const low of [1n, 2n]) await grant(root, 600, tenant + low);
    await restart();
    for (const id of [0n, 5n, 7654321n << 32n]) {
      await expect(grant(ann, 600, id)).rejects.toThrow("--the-setting");
    }
    await expect(grant(root, 600, tenant + 3n)).rejects.toThrow("--the-setting");
    const atOnce = await Promise.allSettled([1, 2, 3].map(() => grant(bob, 600)));
    expect(atOnce.map(({ status }) => status)).toEqual(["fulfilled", "fulfilled", "rejected"]);
    for (let times = 0; times < 3; times += 1) await grant(root, 600);
    await settled(services().lease.revoke(first, ann));
    await grant(ann, 600);
    await clock.advance(15_000);
    await grant(ann, 600);
  });

  test("a user's watches are counted over all its streams", async () => {
    const { services } = await start({ callerLimits: { watches: limit(2) } });
    const reasons: string[] = [];
    const watch = (call: CallContext, key: string) => {
      const send = ({ cancelReason }: { cancelReason: string }) => reasons.push(cancelReason) > 0;
      const stream = services().watch.open({ send, end: () => undefined }, call);
      const options = { progressNotify: false, noPut: false, noDelete: false, previousKv: false };
      const range = { key: utf8(key), rangeEnd: EMPTY };
      stream.create({ ...range, ...options, startRevision: 0, watchId: 0n, fragment: false });
      return stream;
    };
    const [first] = [watch(ann, "a/1"), watch(ann, "a/2"), watch(ann, "a/3"), watch(bob, "b/1")];
    first.close();
    watch(ann, "a/3");
    expect(reasons).toEqual(["", "", expect.stringContaining("--the-setting"), "", ""]);
  });
});

describe("a backlog of expiries", () => {
  const [TENANT_A, TENANT_B] = [7n << 32n, 9n << 32n];
  const FLOOD = 4000;
  const scattered = (place: number): bigint => BigInt(place + 10) << 32n;

  test.each([
    ["users", ann, scattered, bob, 0n, 3],
    ["an edge's tenants", root, (place: number) => TENANT_A + BigInt(place), root, TENANT_B, 3],
    ["unknown callers with other TTLs", root, () => 0n, root, 0n, 4],
  ])("delays no other lock, among %s", async (_, flooder, idAt, modest, lockId, seconds) => {
    const { clock, settled, services, grant, has } = await start();
    const { kv, lease: leases } = services();
    const grants = Array.from({ length: FLOOD }, (_each, place) =>
      leases.grant({ id: idAt(place), ttlSeconds: 2n }, flooder),
    );
    await settled(Promise.all(grants));
    const lease = await grant(modest, seconds, lockId);
    await settled(kv.put(putOp("b/lock", "", { lease }), modest));
    await clock.advance(seconds * 1000 + 700);
    expect(await has("b/lock")).toBe(false);
    expect((await settled(leases.leases(root))).ids.length).toBeGreaterThan(0);
    await clock.advance(3000);
    expect((await settled(leases.leases(root))).ids.length).toBe(0);
  });

  test.each([
    ["users", () => ann, bob],
    ["an edge's tenants", (lane: number) => viaEdge(1, lane), viaEdge(2)],
  ])("delays no other key with the same TTL, among %s", async (_, flooder, modest) => {
    const { clock, settled, services, has } = await start();
    const { kv } = services();
    const writes = Array.from({ length: 120 }, (_txn, at) => {
      const puts = Array.from({ length: 100 }, (_put, place) =>
        putOp(`a/${at}/${place}`, "", { ttlSeconds: 2 }),
      );
      return kv.txn(txnOp([], puts), READ, flooder(at));
    });
    await settled(Promise.all([...writes, kv.put(putOp("b/k", "", { ttlSeconds: 2 }), modest)]));
    await clock.advance(2300);
    expect(await has("b/k")).toBe(false);
    const rest = { ...wholeRange(utf8("a/"), utf8("a0")), countOnly: true };
    expect((await settled(kv.range(rest, READ, root))).count).toBeGreaterThan(5000);
  });

  test.each([
    ["leases", 480, 20],
    ["keys with a TTL", 900, 100],
  ])("of %s lets writes in between its entries", async (kind, keys, perEntry) => {
    const { member, clock, settled, services } = await start();
    const write = async (place: number) => {
      if (kind !== "leases") return put(member, `a/${place}`, "", { ttlSeconds: 2 });
      const { id } = await services().lease.grant({ id: 0n, ttlSeconds: 2n }, root);
      return put(member, `a/${place}`, "", { lease: id });
    };
    await settled(Promise.all(Array.from({ length: keys }, (_, place) => write(place))));
    // Another tenant reacts to the first deletion.
    const seen: string[] = [];
    const send = ({ events }: WatchResponse): boolean => {
      if (seen.length === 0 && events.length > 0) void put(member, "b", "");
      for (const { type } of events) seen.push(type);
      return true;
    };
    const stream = services().watch.open({ send, end: () => undefined }, root);
    stream.create(watchRequest({ key: utf8("a/"), rangeEnd: utf8("c") }));
    await clock.advance(3000);
    expect(seen).toHaveLength(keys + 1);
    expect(seen.indexOf("put")).toBeLessThanOrEqual(2 * perEntry);
  });

  test.each([
    ["only for its start", false],
    ["until it is gone, in a store that sleeps", true],
  ])("holds a new leader's requests back %s", async (_, sleeps) => {
    const { member, clock, settled, services, has } = await start({}, sleeps);
    const writes = Array.from({ length: 110 }, (_txn, at) => {
      const puts = Array.from({ length: 100 }, (_put, place) =>
        putOp(`a/${at}/${place}`, "", { ttlSeconds: 1000 + 100 * at + place }),
      );
      return services().kv.txn(txnOp([], puts), READ, ann);
    });
    await settled(Promise.all(writes));
    await settled(services().kv.put(putOp("b/k", "", { ttlSeconds: 13_000 }), bob));
    member.crash();
    await clock.advance(14_000_000);
    member.start();
    expect(await has("b/k")).toBe(false);
    const rest = { ...wholeRange(utf8("a/"), utf8("a0")), countOnly: true };
    const { count } = await settled(services().kv.range(rest, READ, root));
    expect(count === 0).toBe(sleeps);
  });

  test("holds them back for a tick's entry that has taken its last leases", async () => {
    const options = { members: 1, sleeps: true, explicitFlush: true, settle: false };
    const { cluster, clock } = await startDriven(options);
    const member = cluster.member(0);
    /** The disk makes one write durable in each tick. */
    const slowly = async <Value>(promise: Promise<Value>): Promise<Value> => {
      let isDone = false;
      void promise.finally(() => (isDone = true));
      for (let ticks = 0; ticks < 100; ticks += 1) {
        await clock.advance(100);
        if (isDone) break;
        member.log.flush(1);
      }
      return promise;
    };
    const writes = Array.from({ length: REVOKES_PER_ENTRY_MAX + 20 }, (_, place) =>
      put(member, `a/${place}`, "", { ttlSeconds: 1000 + place }),
    );
    await slowly(Promise.all(writes));
    member.crash();
    await clock.advance(2_000_000);
    member.start();
    const all = { ...wholeRange(utf8("a/"), utf8("a0")), countOnly: true };
    expect((await slowly(member.peer.services.kv.range(all, READ, OWN_CALL))).count).toBe(0);
  });
});

test("a stream of keys with varied TTLs makes no other key expire late", async () => {
  const { member, clock, settled, has } = await start();
  const random = new Prng(1);
  for (let second = 0; second < 30; second += 1) {
    for (let tenth = 0; tenth < 10; tenth += 1) {
      const puts = Array.from({ length: 30 }, (_, each) =>
        put(member, `a/${second}/${tenth}/${each}`, "", { ttlSeconds: 1 + random.below(40) }),
      );
      await settled(Promise.all(puts));
      await clock.advance(100);
    }
    await settled(put(member, `b/${second}`, "", { ttlSeconds: 2 }));
    if (second >= 3) expect(await has(`b/${second - 3}`)).toBe(false);
  }
});
