/**
 * Memory follows the data and the open connections, never the names and messages of the past.
 * It runs in real time, because virtual time keeps cancelled timers in the heap that it measures.
 */
import { getEventListeners } from "node:events";
import { expect, onTestFinished, test, vi } from "vitest";
import { throttle } from "../../node-runner/system/logging/throttle.ts";
import { AuthTable } from "../../shared/auth/auth-table.ts";
import { MemoryBackend } from "../../shared/backend/memory-backend.ts";
import { EMPTY, hexOf, utf8 } from "../../shared/base/bytes.ts";
import { FadingShares } from "../../shared/base/fading-shares.ts";
import { shortened } from "../../shared/base/shortened.ts";
import { TokenBuckets } from "../../shared/base/token-buckets.ts";
import { tombstoneKeyValue } from "../../shared/mvcc/key-layout.ts";
import { PageCounts } from "../../shared/mvcc/page-counts.ts";
import { WatchGroups } from "../../shared/mvcc/watch-groups.ts";
import { LoadTable } from "../../shared/peer/activity/load-table.ts";
import { CallSequencer } from "../../shared/peer/link/call-sequencer.ts";
import { SharedLeases } from "../../shared/peer/service/lease/shared-leases.ts";
import { LeaderWatch } from "../../shared/peer/service/lock/lock-service.ts";
import { rateLimits } from "../../shared/sdk/adapters/hono-rate-limiter.ts";
import { type IndexUpkeep, PLANNED } from "../../shared/sdk/client/functions/index-upkeep.ts";
import { startUpkeepWorker } from "../../shared/sdk/client/functions/upkeep-worker.ts";
import { connect } from "../../shared/sdk/client/index.ts";
import { watched } from "../../shared/sdk/client/store/binding-watch.ts";
import { recordWrite } from "../../shared/sdk/client/store/cache/recent-writes.ts";
import { takeSlot } from "../../shared/sdk/client/store/cache/slots.ts";
import { ringMemoryOf, userMemoryOf } from "../../shared/sdk/client/store/client-memory.ts";
import { startTestCluster } from "../../shared/sdk/testing/index.ts";
import { defaultPlatform } from "../../shared/transport/platform.ts";
import { callerTag } from "../../shared/wire/caller-tag.ts";
import type { Grant } from "../../worker/auth/grant.ts";
import { PresenceCounts } from "../../worker/auth/presence-limits.ts";
import { PushedChunks } from "../../worker/host/peer-transport/pushed-chunks.ts";
import { RowMeter } from "../../worker/sql/row-meter.ts";
import { NodeSql } from "../support/disks/node-sql.ts";
import { heapBytes, Survivors } from "../support/retention.ts";
import { query } from "./mvcc/support.ts";
import { putOp } from "./peer/driven-cluster.ts";

/** No table keeps more names than this. */
const NAMES = 10_000;
const NAME_BYTES = 200;

/** Each creates a table, and returns a function that uses it under a new name. */
const TABLES: Record<string, () => (name: string, number: number) => unknown> = {
  "rate limits": () => {
    const buckets = new TokenBuckets(1);
    return (name) => buckets.take(name, 0);
  },
  "prefixes of Hono's limiters": () => {
    const store = connect({ endpoints: ["http://127.0.0.1:1"] });
    onTestFinished(() => store.close());
    return (prefix) => rateLimits(store, { prefix }).init({ windowMs: 1000 });
  },
  "fading shares": () => {
    const shares = new FadingShares(1, 2);
    return (name, number) => shares.hasShare(name, 1000 * number) && shares.add(name, 1);
  },
  "counts of pages": () => {
    const counts = new PageCounts();
    const page = { last: utf8("k".repeat(20)), following: 1 };
    return (_, number) => counts.note(query("a", "z"), number, page);
  },
  "groups of watchers": () => {
    const groups = new WatchGroups<number>();
    const filters = { noPut: false, noDelete: false };
    return (name, number) => {
      const range = query(name, number % 2 === 0 ? "" : "z");
      groups.add(number, range, filters);
      groups.remove(number, range, filters);
    };
  },
  "load by caller": () => {
    const table = new LoadTable();
    return (name) => table.add(name, { calls: 1, bytes: 1, conflicts: 0, refusals: 0, rows: 0 });
  },
  "lanes of a link": () => {
    const sequencer = new CallSequencer({ isReadOnly: () => false, runsFunctions: true });
    const request = { method: "put", op: putOp("k", "v") };
    return (name) => {
      const identity = { client: utf8(name.slice(-16)), sequence: 1, isOrdered: true };
      const frame = { kind: "call", id: 1, request, identity };
      sequencer.add(frame as Parameters<CallSequencer["add"]>[0], () => Promise.resolve(true));
    };
  },
  "leases of TTL keys": () => {
    const parts = { now: () => 0, wallClock: () => 0, newId: () => 1n, isGranted: () => false };
    const leases = new SharedLeases(parts);
    const op = putOp("k", "v");
    return (_, number) => leases.place({ ...op, ttlSeconds: 1 + number });
  },
  "presence by caller": () => {
    const counts = new PresenceCounts();
    const grant = { write: [] } as unknown as Grant;
    return (name) =>
      counts.charge(name, grant, { method: "leaseGrant", id: 1n, ttlSeconds: 5n }, 0);
  },
  "rows by object": () => {
    const sql = new NodeSql();
    return (name) => new RowMeter(sql, name);
  },
  "tags of callers": () => (name) => callerTag("user", name),
  "throttled log lines": throttle,
  "a client's recent writes": () => (name) => recordWrite(name, { key: EMPTY }, 1),
  "a client's cache": () => (name) => takeSlot({ key: name }, "").store(name, 10_000),
  "a client's users": () => {
    const platform = defaultPlatform();
    return (key) => {
      userMemoryOf({ hasCache: true, key }, platform);
      ringMemoryOf({ ringKey: key }, platform, ["http://a", "http://b"], undefined);
    };
  },
};

/** No name is used twice in this file: one that equals a string in an earlier table may take no memory. */
let namesMade = 0;

/** Returns the growth of the heap for each new name, once the table is full. */
async function bytesPerName(use: (name: string, number: number) => unknown): Promise<number> {
  const heapAfter = async (from: number): Promise<number> => {
    for (let number = from; number < from + NAMES; number += 1) {
      namesMade += 1;
      use(Buffer.from(String(namesMade).padStart(NAME_BYTES)).toString(), number);
    }
    await new Promise((resolve) => setImmediate(resolve));
    return heapBytes();
  };
  const before = await heapAfter(0);
  const after = await heapAfter(NAMES);
  // This keeps the table alive through the measurement.
  use("last", 2 * NAMES);
  return (after - before) / NAMES;
}

// A full `Map` doubles its capacity once when entries are replaced, which takes up to 46 bytes a name.
test.for(Object.entries(TABLES))("ever new names take no more memory: %s", async ([, create]) => {
  expect(await bytesPerName(create())).toBeLessThan(NAME_BYTES / 2);
});

test("control: a table without a bound is noticed", async () => {
  const names = new Set<string>();
  expect(await bytesPerName((name) => names.add(name))).toBeGreaterThan(NAME_BYTES / 2);
});

test("a voter forgets the chunks of a snapshot that it has read", async () => {
  const survivors = new Survivors();
  const chunks = new PushedChunks(async (given) => {
    for await (const _ of given);
  });
  for (let count = 0; count < 50; count += 1) await chunks.take(survivors.inMessage(utf8("rows")));
  expect(await survivors.count()).toBeLessThan(3);
  await chunks.finish();
});

test("a watch of a service binding forgets the events that it has delivered", async () => {
  const survivors = new Survivors();
  const events = watched(Promise.resolve({ next: () => Promise.resolve([survivors.follow({})]) }));
  for (let count = 0; count < 50; count += 1) await events.next();
  expect(await survivors.count()).toBeLessThan(3);
  await events.return();
});

test("leaving such a watch ends its wait for events", async () => {
  const events = watched(Promise.resolve({ next: () => new Promise<object[]>(() => undefined) }));
  const waiting = events.next();
  await new Promise((resolve) => setImmediate(resolve));
  await events.return();
  expect((await waiting).done).toBe(true);
});

test("reading a lease's `lost` again adds no listener", async () => {
  await using cluster = await startTestCluster();
  const lease = await cluster.connect().lease({ ttl: 60 });
  const lost = Array.from({ length: 5 }, () => lease.lost);
  expect(getEventListeners(lease.signal, "abort")).toHaveLength(1);
  await lease.revoke();
  await Promise.all(lost);
});

test("the upkeep of indexes adds no callback to its worker when other processes come and go", async () => {
  const cluster = await startTestCluster({ members: 1 });
  onTestFinished(() => cluster.stop());
  const store = cluster.connect();
  await store.put(PLANNED, "another release");
  const { promise: done, reject } = Promise.withResolvers<void>();
  const callbacks = vi.spyOn(done, "then");
  const lists = vi.spyOn(store, "list");
  const stop = (): Promise<void> => Promise.resolve();
  const worker = await startUpkeepWorker({
    store,
    upkeep: { fingerprint: "own", plan: stop } as unknown as IndexUpkeep,
    signal: undefined,
    work: () => ({ done, stop, [Symbol.asyncDispose]: stop }),
  });
  await vi.waitUntil(
    async () => {
      await store.put(`${PLANNED}/processes/0`, "another release");
      return lists.mock.calls.length > 5;
    },
    { timeout: 10_000, interval: 5 },
  );
  expect(callbacks).toHaveBeenCalledOnce();
  reject(new Error("the worker has failed"));
  await expect(worker.done).rejects.toThrow("the worker has failed");
});

test("users and roles keep no message", async () => {
  const survivors = new Survivors();
  const backend = new MemoryBackend();
  const users = new AuthTable(backend);
  backend.apply(1, (writer) => {
    const bytes = (text: string): Uint8Array => survivors.inMessage(utf8(text));
    const permission = { type: "read", key: bytes("a"), rangeEnd: bytes("b") } as const;
    users.change({ kind: "userAdd", user: "ann", passwordHash: bytes("hash") }, writer);
    users.change({ kind: "roleAdd", role: "r" }, writer);
    users.change({ kind: "roleGrant", role: "r", permission }, writer);
  });
  expect(await survivors.count()).toBe(0);
  expect(users.revision).toBe(4);
});

test("the observer of an election keeps no message", async () => {
  const survivors = new Survivors();
  const watch = new LeaderWatch({ send: () => true, end: () => undefined });
  const header = { clusterId: 1n, memberId: 1n, revision: 3, raftTerm: 1 };
  const campaign = (): void => {
    const candidate = (key: string) => tombstoneKeyValue(survivors.inMessage(utf8(key)), 2);
    watch.begin(header, [candidate("a")]);
    watch.handle({ header, events: [{ type: "put", kv: candidate("b"), previous: undefined }] });
  };
  campaign();
  expect(await survivors.count()).toBe(0);
  expect(watch.isOver).toBe(false);
});

test("a hexadecimal name takes little more memory than its digits", () => {
  const before = heapBytes();
  const kept = Array.from({ length: 50 }, () => hexOf(new Uint8Array(5000)));
  expect((heapBytes() - before) / kept.length).toBeLessThan(50_000);
});

test("a shortened text doesn't keep the long one", () => {
  const before = heapBytes();
  const kept = Array.from({ length: 50 }, () => shortened(Buffer.alloc(200_000, "x").toString()));
  expect((heapBytes() - before) / kept.length).toBeLessThan(50_000);
});
