/** What a member does while it applies a large write, and how watchers get one. */
import { expect, test } from "vitest";
import { textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { LIMITS } from "../../../../../shared/base/limits.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type { WatchCreate, WatchResponse, WatchSink } from "../../../../../shared/peer/services.ts";
import { readUnfinishedEntry } from "../../../../../shared/peer/state/unfinished-entry.ts";
import { MemoryLogStore } from "../../../../../shared/raft/memory-log-store.ts";
import { watchRequest } from "../../../../support/clients/watch-request.ts";
import type { InProcessMember } from "../../../../support/peers/in-process-cluster.ts";
import { compare, deleteOp, get, put, putOp, rangeOp } from "../../driven-cluster.ts";
import { startDriven, texts, txnOp, valueOf, type Driven } from "../../driven-cluster.ts";

const KEYS = Array.from({ length: 10 }, (_, at) => `k${at}`);
const ALL = deleteOp("k", "l");
const LINEARIZABLE = { serializable: false };

/** Starts members with steps of two rows and fragments of two events, and writes ten keys. */
async function start(members = 1, sleeps = false) {
  const config = { steps: { rows: 2, fragmentBytes: 150 } };
  const driven = await startDriven({ members, config, sleeps });
  const member = await driven.leader();
  for (const key of KEYS) await driven.settled(put(member, key, "v"));
  return { ...member.peer.services, ...driven, member };
}

/** Stalls the member after the first step of an entry, until the returned function is called. */
function stallMidEntry({ backend }: InProcessMember): () => void {
  let isStalled = true;
  const congested = (): boolean => isStalled && readUnfinishedEntry(backend) !== undefined;
  Object.defineProperty(backend, "congested", { get: congested });
  return () => (isStalled = false);
}

function isPending(promise: Promise<unknown>): () => boolean {
  let pending = true;
  const settle = (): boolean => (pending = false);
  promise.then(settle, settle);
  return () => pending;
}

test.each([
  { advances: true, outcomes: ["fulfilled", "fulfilled", "rejected", "rejected"] },
  { advances: false, outcomes: ["rejected", "rejected", "rejected", "rejected"] },
])(
  "requests wait behind it until their callers' deadlines, if it advances: $advances",
  async ({ advances, outcomes }) => {
    const { clock, settled, member, kv } = await start();
    for (let at = 0; at < 20; at += 1) await settled(put(member, `kk${at}`, "v"));
    // The member makes one step a second, or only the first one.
    const { backend } = member;
    let stepAt = 0;
    const congested = (): boolean => clock.now() < stepAt;
    const apply = backend.apply.bind(backend);
    Object.defineProperty(backend, "congested", { get: congested });
    backend.apply = (...how) => {
      apply(...how);
      if (readUnfinishedEntry(backend)) stepAt = clock.now() + (advances ? 1000 : 12_000);
    };
    kv.deleteRange(ALL, OWN_CALL).catch(() => undefined);
    await clock.until(() => readUnfinishedEntry(backend) !== undefined);
    const startedAt = clock.now();
    const hurried = { ...OWN_CALL, timeoutMilliseconds: 9000 };
    const requests = Promise.allSettled(
      [OWN_CALL, hurried].flatMap((call) => [
        kv.put(putOp("other", ""), call),
        kv.range(rangeOp("other"), LINEARIZABLE, call),
      ]),
    );
    const level = { ...LINEARIZABLE, passesLargeWrite: true };
    const probe = kv.range(rangeOp("k0"), level, { ...OWN_CALL, timeoutMilliseconds: 5000 });
    const [{ status: health }] = await settled(Promise.allSettled([probe]));
    expect(health).toBe(advances ? "fulfilled" : "rejected");
    expect((await settled(requests)).map(({ status }) => status)).toEqual(outcomes);
    expect(clock.now() - startedAt > 10_000).toBe(advances);
  },
);

test("leases are renewed meanwhile, serializable reads see the old state, and the write outlasts the request timeout", async () => {
  const { cluster, clock, settled, member, kv, lease } = await start(3);
  const follower = cluster.members.find((each) => each !== member) as InProcessMember;
  const { id } = await settled(lease.grant({ id: 0n, ttlSeconds: 2n }, OWN_CALL));
  const { term } = member.peer.raftStatus();
  const resume = stallMidEntry(member);
  const deleting = kv.deleteRange(ALL, OWN_CALL);
  for (let second = 0; second < 10; second += 1) {
    await clock.advance(1000);
    const { services } = (second % 2 === 0 ? member : follower).peer;
    expect((await settled(services.lease.keepAlive([id], OWN_CALL))).ttlSeconds).toEqual([2]);
  }
  expect(valueOf(await get(member, "k0", { serializable: true }))).toBe("v");
  const reading = get(member, "k9");
  const isWaiting = isPending(reading);
  await clock.advance(500);
  expect(isWaiting()).toBe(true);
  resume();
  expect((await settled(deleting)).deleted).toBe(KEYS.length);
  expect(valueOf(await settled(reading))).toBeUndefined();
  expect(member.peer.raftStatus().term).toBe(term);
});

/** Renews a lease as a client does, which gives it up if a response takes a third of its TTL. */
async function keepAlive(
  { clock, settled }: Driven,
  member: InProcessMember,
  lease: { readonly id: bigint; readonly ttlSeconds: number },
): Promise<void> {
  const call = { ...OWN_CALL, timeoutMilliseconds: (lease.ttlSeconds * 1000) / 3 };
  for (let renewals = 0; renewals < 6; renewals += 1) {
    const { ttlSeconds } = await settled(member.peer.services.lease.keepAlive([lease.id], call));
    expect(ttlSeconds).toEqual([lease.ttlSeconds]);
    await clock.advance(call.timeoutMilliseconds);
  }
}

test.each([false, true])(
  "a leader that is elected halfway renews leases, but not a revoked one (overdue keys: %s)",
  async (hasOverdueKeys) => {
    const driven = await start(3);
    const { cluster, clock, settled, member, kv, lease } = driven;
    const others = cluster.followers;
    const kept = await settled(lease.grant({ id: 0n, ttlSeconds: 2n }, OWN_CALL));
    const revoked = await settled(lease.grant({ id: 0n, ttlSeconds: 60n }, OWN_CALL));
    // With an expired key, the next leader holds all other requests back.
    if (hasOverdueKeys) await settled(put(member, "brief", "", { ttlSeconds: 1 }));
    const resumes = others.map(stallMidEntry);
    await settled(kv.deleteRange(ALL, OWN_CALL));
    await settled(lease.revoke(revoked.id, OWN_CALL));
    member.crash();
    const leader = await driven.leader();
    for (const each of others) await keepAlive(driven, each, kept);
    const renewing = leader.peer.services.lease.keepAlive([revoked.id], OWN_CALL);
    await clock.advance(200);
    for (const resume of resumes) resume();
    expect((await settled(renewing)).ttlSeconds).toEqual([0]);
    expect(valueOf(await settled(get(leader, "brief")))).toBeUndefined();
    await keepAlive(driven, leader, kept);
  },
);

test("a renewal of the lease that is being revoked doesn't delay those beside it", async () => {
  const { clock, settled, member, lease } = await start();
  const grant = () => settled(lease.grant({ id: 0n, ttlSeconds: 5n }, OWN_CALL));
  const [kept, revoked] = [await grant(), await grant()];
  for (const key of KEYS) await settled(put(member, key, "v", { lease: revoked.id }));
  stallMidEntry(member);
  lease.revoke(revoked.id, OWN_CALL).catch(() => undefined);
  await clock.until(() => readUnfinishedEntry(member.backend) !== undefined);
  const { ttlSeconds } = await settled(lease.keepAlive([revoked.id, kept.id], OWN_CALL));
  expect(ttlSeconds).toEqual([0, 5]);
});

test("leases are renewed behind more waiting writes than the apply queue holds", async () => {
  const driven = await start();
  const { settled, member, kv, lease } = driven;
  const kept = await settled(lease.grant({ id: 0n, ttlSeconds: 2n }, OWN_CALL));
  const resume = stallMidEntry(member);
  const deleting = kv.deleteRange(ALL, OWN_CALL);
  const value = "v".repeat(LIMITS.committedBytesMax / 4);
  const puts = Promise.all(KEYS.map((key) => put(member, key, value)));
  await keepAlive(driven, member, kept);
  resume();
  await settled(Promise.all([deleting, puts]));
});

test.each([false, true])(
  "a checkpointed lease is renewed meanwhile, and outlives its checkpoint (restart: %s)",
  async (restarts) => {
    const driven = await start(1, true);
    const { clock, settled, member, kv, lease } = driven;
    const kept = await settled(lease.grant({ id: 0n, ttlSeconds: 12n }, OWN_CALL));
    const abandoned = await settled(lease.grant({ id: 0n, ttlSeconds: 12n }, OWN_CALL));
    await clock.advance(1000);
    const resume = stallMidEntry(member);
    kv.deleteRange(ALL, OWN_CALL).catch(() => undefined);
    await clock.until(() => readUnfinishedEntry(member.backend) !== undefined);
    if (restarts) {
      member.crash();
      member.start();
    }
    const { services } = member.peer;
    await keepAlive(driven, member, kept);
    const late = await settled(services.lease.keepAlive([abandoned.id], OWN_CALL));
    expect(late.ttlSeconds).toEqual([0]);
    resume();
    await clock.advance(1000);
    await keepAlive(driven, member, kept);
    expect([...(await settled(services.lease.leases(OWN_CALL))).ids]).toEqual([kept.id]);
  },
);

test("a write times out after all if a snapshot overtakes its steps", async () => {
  const config = { steps: { rows: 2, fragmentBytes: 150 }, compactLogEvery: 1, catchUpEntries: 0 };
  const { cluster, clock, settled, leader } = await startDriven({ members: 3, config });
  const first = await leader();
  const follower = cluster.members.find((each) => each !== first) as InProcessMember;
  for (const key of KEYS) await settled(put(first, key, "v"));
  stallMidEntry(follower);
  const deleting = follower.peer.services.kv.deleteRange(ALL, OWN_CALL);
  const failure = deleting.catch((error: unknown) => error);
  await clock.until(() => readUnfinishedEntry(follower.backend) !== undefined);
  cluster.network.isolate(follower.nodeId);
  for (const key of KEYS) await settled(put(first, `new/${key}`, "v"));
  await clock.advance(500);
  cluster.network.heal();
  expect(await settled(failure)).toMatchObject({ outcome: "unknown" });
  expect(readUnfinishedEntry(follower.backend)).toBeUndefined();
  expect(valueOf(await settled(get(follower, "k9")))).toBeUndefined();
});

test("a member whose log has lost the unfinished entry completes it all the same", async () => {
  const { clock, settled, member, kv } = await start();
  const resume = stallMidEntry(member);
  kv.deleteRange(ALL, OWN_CALL).catch(() => undefined);
  await clock.until(() => readUnfinishedEntry(member.backend) !== undefined);
  member.crash();
  // The only voter of a serverless store keeps no entries, only its term.
  const { hardState } = member.log;
  member.log = new MemoryLogStore();
  const write = { sequence: 1, snapshot: undefined, entries: [], mustSync: true };
  member.log.append({ ...write, hardState: hardState && { ...hardState, commit: 0 } });
  member.log = member.log.crash();
  resume();
  member.start();
  const { header } = await settled(put(member, "after", ""));
  expect([header.revision, member.peer.counts().keys]).toEqual([KEYS.length + 3, 1]);
});

test("a hash of all tables and a lease's keys are read after the write, not halfway", async () => {
  const { clock, settled, member, kv, lease, maintenance } = await start();
  const { id } = await settled(lease.grant({ id: 0n, ttlSeconds: 60n }, OWN_CALL));
  for (const key of KEYS) await settled(put(member, key, "v", { lease: id }));
  const resume = stallMidEntry(member);
  const deleting = kv.deleteRange(deleteOp("k", "k8"), OWN_CALL);
  await clock.advance(100);
  const halfway = maintenance.hash(OWN_CALL);
  const listing = lease.timeToLive({ id, keys: true }, OWN_CALL);
  await clock.advance(100);
  resume();
  await settled(deleting);
  expect(texts((await settled(listing)).keys)).toEqual(["k8", "k9"]);
  expect((await settled(halfway)).hash).toBe((await settled(maintenance.hash(OWN_CALL))).hash);
});

test("a lease's keys are listed in steps, and a read-only transaction keeps its revision over its steps", async () => {
  const { cluster, settled } = await startDriven();
  const member = cluster.member(0);
  const { kv, lease } = member.peer.services;
  const { id } = await settled(lease.grant({ id: 0n, ttlSeconds: 60n }, OWN_CALL));
  const keys = Array.from({ length: 2500 }, (_, at) => `k${1000 + at}`);
  for (let from = 0; from < keys.length; from += 125) {
    const puts = keys.slice(from, from + 125).map((key) => putOp(key, "", { lease: id }));
    await settled(kv.txn(txnOp([], puts), LINEARIZABLE, OWN_CALL));
  }
  expect(texts((await settled(lease.timeToLive({ id, keys: true }, OWN_CALL))).keys)).toEqual(keys);

  const unchanged = { ...compare("k", "version", "equal", 1n), rangeEnd: utf8("l") };
  const compares = Array.from({ length: 60 }, () => unchanged);
  const reading = kv.txn(txnOp(compares, [rangeOp("k3499")]), { serializable: true }, OWN_CALL);
  const isReading = isPending(reading);
  let wasReading = false;
  await settled(put(member, "k3499", "new").then(() => (wasReading = isReading())));
  expect(wasReading).toBe(true);
  const kvs = [{ version: 1 }];
  expect(await settled(reading)).toMatchObject({ succeeded: true, results: [{ result: { kvs } }] });
});

/** Records responses in short form. It is full after each fragment, until its stream is resumed. */
class Sink implements WatchSink {
  readonly seen: string[] = [];
  readonly responses: WatchResponse[] = [];

  send(response: WatchResponse): boolean {
    const { watchId, events, fragment, created, canceled } = response;
    const keys = events.map(({ kv }) => textOf(kv.key)).join();
    const control = created ? "created" : "canceled";
    this.seen.push(`${watchId} ${created || canceled ? control : keys}${fragment ? "..." : ""}`);
    this.responses.push(response);
    return !fragment;
  }

  end(): void {}
}

function watchOf(key: string, rangeEnd: string, more: Partial<WatchCreate> = {}): WatchCreate {
  return watchRequest({ key: utf8(key), rangeEnd: utf8(rangeEnd), ...more });
}

test("a stream sends nothing else between the fragments of a revision", async () => {
  const { clock, settled, member, kv, watch } = await start();
  const sink = new Sink();
  const stream = watch.open(sink, OWN_CALL);
  stream.create(watchOf("k", "k6", { fragment: true, watchId: 1n }));
  stream.create(watchOf("other", "", { watchId: 2n }));
  await settled(kv.deleteRange(ALL, OWN_CALL));
  await settled(put(member, "other", ""));
  stream.create(watchOf("third", "", { watchId: 3n }));
  for (let resumed = 0; resumed < 3; resumed += 1) {
    stream.resume();
    await clock.advance(200);
  }
  const expected = ["1 k0,k1...", "1 k2,k3...", "1 k4,k5", "3 created", "2 other"];
  expect(sink.seen.slice(2)).toEqual(expected);
});

test("a watch that is cancelled or compacted between its fragments frees its stream", async () => {
  for (const ending of ["cancel", "compact"]) {
    const { clock, settled, member, kv, watch } = await start();
    const sink = new Sink();
    const stream = watch.open(sink, OWN_CALL);
    stream.create(watchOf("k", "l", { fragment: true, watchId: 1n }));
    await settled(kv.deleteRange(ALL, OWN_CALL));
    const { revision } = (await settled(put(member, "other", ""))).header;
    stream.create(watchOf("other", "", { watchId: 2n, startRevision: revision }));
    if (ending === "cancel") stream.cancel(1n);
    else await settled(kv.compact({ revision, physical: true }, OWN_CALL));
    stream.resume();
    await clock.advance(200);
    expect(sink.seen.slice(1)).toEqual(["1 k0,k1...", "1 canceled", "2 created", "2 other"]);
  }
});

test("watchers that begin between two steps, or after a restart, get the whole revision", async () => {
  for (const restarts of [false, true]) {
    const { clock, member, kv } = await start();
    const resume = stallMidEntry(member);
    kv.deleteRange(ALL, OWN_CALL).catch(() => undefined);
    await clock.until(() => readUnfinishedEntry(member.backend) !== undefined);
    if (restarts) {
      member.crash();
      member.start();
    }
    const sink = new Sink();
    const stream = member.peer.services.watch.open(sink, OWN_CALL);
    stream.create(watchOf("k0", "", { watchId: 1n }));
    stream.create(watchOf("k", "l", { watchId: 2n }));
    resume();
    await clock.advance(3000);
    expect(sink.seen.slice(2).sort()).toEqual(["1 k0", `2 ${KEYS.join()}`]);
  }
});
