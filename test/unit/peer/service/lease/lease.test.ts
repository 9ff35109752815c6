/** Leases through members: whose clock counts, who may answer, and what expiry may do. */
import { describe, expect, test } from "vitest";
import { RpcError } from "../../../../../shared/api/errors.ts";
import { decodeCommand, encodeCommand } from "../../../../../shared/wire/command-codec.ts";
import { listOf, nameOf } from "../../../../../shared/lease/lease-groups.ts";
import { writeLease } from "../../../../../shared/lease/lease-layout.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type { LeaseService } from "../../../../../shared/peer/services.ts";
import type { InProcessMember } from "../../../../support/peers/in-process-cluster.ts";
import { get, put, startDriven, texts, valueOf } from "../../driven-cluster.ts";
import type { Driven } from "../../driven-cluster.ts";

const leaseOf = (member: InProcessMember): LeaseService => member.peer.services.lease;

function grant(member: InProcessMember, id: bigint, ttlSeconds: bigint) {
  return leaseOf(member).grant({ id, ttlSeconds }, OWN_CALL);
}

async function codeOf(promise: Promise<unknown>): Promise<string | undefined> {
  try {
    await promise;
  } catch (error) {
    if (error instanceof RpcError) return error.code;
    throw error;
  }
  return undefined;
}

async function ttl(driven: Driven, member: InProcessMember, id: bigint): Promise<number> {
  const asked = leaseOf(member).timeToLive({ id, keys: false }, OWN_CALL);
  return (await driven.settled(asked)).ttlSeconds;
}

describe("one member", () => {
  test("grants with a ttl of at least 1.5 elections, under a chosen or a given id, once", async () => {
    const driven = await startDriven();
    const { cluster, settled } = driven;
    const member = cluster.member(0);
    const chosen = await settled(grant(member, 0n, 0n));
    expect(chosen.ttlSeconds).toBe(2);
    expect(chosen.id > 0n && chosen.id < 2n ** 63n).toBe(true);
    expect(await settled(grant(member, -5n, 10n))).toMatchObject({ id: -5n, ttlSeconds: 10 });
    expect(await settled(codeOf(grant(member, -5n, 10n)))).toBe("leaseExist");
    expect(await settled(codeOf(grant(member, 1n, 9_000_000_001n)))).toBe("leaseTtlTooLarge");
    const { ids } = await settled(leaseOf(member).leases(OWN_CALL));
    expect([...ids]).toEqual([chosen.id, -5n]);
  });

  test("a leader takes over its leases in several turns, and stops when it is stopped", async () => {
    const { cluster, clock } = await startDriven();
    const member = cluster.member(0);
    member.crash();
    const { backend } = member;
    backend.apply(backend.visibleIndex, (writer) => {
      for (let id = 1n; id <= 50_000n; id += 1n) writeLease({ id, ttlSeconds: 60 }, writer);
    });
    const scan = backend.scan.bind(backend);
    let reads = 0;
    backend.scan = (table, ...rest) => {
      if (table === "lease") reads += 1;
      if (reads === 3) void member.peer.stop();
      scan(table, ...rest);
    };
    member.start();
    await clock.advance(10_000);
    expect(reads).toBeGreaterThan(2);
    expect(reads).toBeLessThan(20);
  });

  test("the least ttl has whole ticks: of 5 for an election it takes 7", async () => {
    const config = { electionTicks: 5, tickMilliseconds: 1000 };
    const { cluster, settled } = await startDriven({ config });
    expect((await settled(grant(cluster.member(0), 1n, 1n))).ttlSeconds).toBe(7);
  });

  test("a retried grant makes one lease, at another member too", async () => {
    const driven = await startDriven({ members: 3 });
    const { cluster, settled } = driven;
    await driven.leader();
    const identity = { client: Uint8Array.of(1, 2, 3), sequence: 1, floor: 0 };
    const again = (member: InProcessMember) =>
      leaseOf(member).grant({ id: 0n, ttlSeconds: 30n }, { ...OWN_CALL, identity });
    const first = await settled(again(cluster.member(0)));
    expect((await settled(again(cluster.member(1)))).id).toBe(first.id);
    const { ids } = await settled(leaseOf(cluster.member(2)).leases(OWN_CALL));
    expect([...ids]).toEqual([first.id]);
  });

  test("a lease expires with its keys unless it is kept alive", async () => {
    const driven = await startDriven();
    const { cluster, settled, clock } = driven;
    const member = cluster.member(0);
    for (const id of [1n, 2n]) {
      await settled(grant(member, id, 3n));
      await settled(put(member, `key${id}`, "v", { lease: id }));
    }
    for (let second = 0; second < 5; second += 1) {
      await clock.advance(1000);
      const kept = await settled(leaseOf(member).keepAlive([1n, 99n], OWN_CALL));
      expect(kept.ttlSeconds).toEqual([3, 0]);
    }
    expect(valueOf(await settled(get(member, "key1")))).toBe("v");
    expect(valueOf(await settled(get(member, "key2")))).toBeUndefined();
    expect(await ttl(driven, member, 2n)).toBe(-1);
    const asked = leaseOf(member).timeToLive({ id: 1n, keys: true }, OWN_CALL);
    const { ttlSeconds, grantedTtlSeconds, keys } = await settled(asked);
    expect([grantedTtlSeconds, texts(keys)]).toEqual([3, ["key1"]]);
    expect(ttlSeconds).toBeGreaterThanOrEqual(1);
    await settled(leaseOf(member).revoke(1n, OWN_CALL));
    expect(valueOf(await settled(get(member, "key1")))).toBeUndefined();
    expect(await settled(codeOf(leaseOf(member).revoke(1n, OWN_CALL)))).toBe("leaseNotFound");
    const after = await settled(leaseOf(member).keepAlive([1n], OWN_CALL));
    expect(after.ttlSeconds).toEqual([0]);
  });
});

describe("three members", () => {
  test("followers ask the leader, and send it the keepalives of one turn in one call", async () => {
    const driven = await startDriven({ members: 3 });
    const { cluster, settled, clock } = driven;
    const follower = cluster.followers[0] as InProcessMember;
    for (const id of [1n, 2n]) await settled(grant(follower, id, 5n));
    await clock.advance(2000);
    expect(await ttl(driven, follower, 1n)).toBeLessThan(5);
    const leader = await driven.leader();
    let calls = 0;
    const endpoint = cluster.network.inbox(follower.nodeId, leader.nodeId);
    if (endpoint === undefined) throw new Error("the leader is connected");
    const answer = endpoint.call.bind(endpoint);
    endpoint.call = (from, call) => {
      calls += 1;
      return answer(from, call);
    };
    const both = [1n, 2n, 3n].map((id) => leaseOf(follower).keepAlive([id], OWN_CALL));
    const kept = await settled(Promise.all(both));
    expect(kept.map((each) => each.ttlSeconds)).toEqual([[5], [5], [0]]);
    expect(calls).toBe(1);
    expect(await ttl(driven, follower, 1n)).toBe(5);
  });

  test("a follower that was held up renews however many leases have waited for it", async () => {
    const driven = await startDriven({ members: 3 });
    const { cluster, settled } = driven;
    const follower = cluster.followers[0] as InProcessMember;
    await settled(grant(follower, 1n, 5n));
    const waiting = Array.from({ length: 200_000 }, () =>
      leaseOf(follower).keepAlive([1n], OWN_CALL),
    );
    const kept = await settled(Promise.all(waiting));
    expect(kept.every(({ ttlSeconds }) => ttlSeconds[0] === 5)).toBe(true);
  });

  test("a group of leases is renewed by name through a follower, until there is a new leader", async () => {
    const driven = await startDriven({ members: 3 });
    const { cluster, settled, clock } = driven;
    const old = await driven.leader();
    const ids = [1n, 2n, 3n];
    for (const id of ids) await settled(grant(old, id, 60n));
    const follower = cluster.followers[0] as InProcessMember;
    const { head, tail } = nameOf(ids);
    const renew = async (...asked: bigint[]): Promise<readonly number[]> =>
      (await settled(leaseOf(follower).keepAlive(asked, OWN_CALL))).ttlSeconds;
    expect(await renew(head, tail)).toEqual([0, 0]);
    // The members' link carries both renewals of this turn in one call.
    const both = await Promise.all([renew(...listOf(ids)), renew(2n, 9n)]);
    expect(both).toEqual([
      [60, 60, 60, 60, 60],
      [60, 0],
    ]);
    // An id that looks like half a name doesn't take another caller's for the other half.
    expect(await Promise.all([renew(head), renew(2n)])).toEqual([[0], [60]]);
    await clock.advance(5000);
    expect(await ttl(driven, follower, 3n)).toBeLessThan(60);
    expect(await renew(head, tail)).toEqual([60, 60]);
    expect(await ttl(driven, follower, 3n)).toBe(60);
    cluster.network.isolate(old.nodeId);
    await clock.until(() => cluster.leader !== undefined && cluster.leader !== old);
    const leader = leaseOf(cluster.leader as InProcessMember);
    const asked = await settled(leader.keepAlive([head, tail], OWN_CALL));
    expect(asked.ttlSeconds).toEqual([0, 0]);
  });

  test("a new leader starts every lease again, one election longer", async () => {
    const driven = await startDriven({ members: 3 });
    const { cluster, settled, clock } = driven;
    const old = await driven.leader();
    await settled(grant(old, 1n, 4n));
    await settled(put(old, "key", "v", { lease: 1n }));
    await clock.advance(3000);
    cluster.network.isolate(old.nodeId);
    await clock.until(() => cluster.leader !== undefined && cluster.leader !== old);
    const leader = cluster.leader as InProcessMember;
    expect(await ttl(driven, leader, 1n)).toBe(5);
    await clock.advance(3500);
    expect(valueOf(await settled(get(leader, "key")))).toBe("v");
    await clock.advance(3000);
    expect(valueOf(await settled(get(leader, "key")))).toBeUndefined();
  });

  test("a deposed leader that doesn't know it neither confirms keepalives nor revokes anything", async () => {
    const driven = await startDriven({ members: 3 });
    const { cluster, settled, clock } = driven;
    const old = await driven.leader();
    await settled(grant(old, 1n, 4n));
    await settled(put(old, "key", "v", { lease: 1n }));
    cluster.network.isolate(old.nodeId);
    const kept = codeOf(leaseOf(old).keepAlive([1n], OWN_CALL));
    await clock.until(() => cluster.leader !== undefined && cluster.leader !== old);
    const leader = cluster.leader as InProcessMember;
    // The successor's holder keeps it alive long past the time at which the old leader would let it expire.
    for (let second = 0; second < 8; second += 1) {
      await clock.advance(1000);
      const renewed = await settled(leaseOf(leader).keepAlive([1n], OWN_CALL));
      expect(renewed.ttlSeconds).toEqual([4]);
    }
    expect(await settled(kept)).toBe("timeout");
    cluster.network.heal();
    await clock.advance(1000);
    expect(valueOf(await settled(get(old, "key")))).toBe("v");
    for (const member of cluster.members) expect(member.fatal).toBeUndefined();
  });

  test("calls that need the leader fail at a partitioned follower, as in etcd", async () => {
    const { cluster, settled } = await startDriven({ members: 3 });
    const follower = cluster.followers[0] as InProcessMember;
    await settled(grant(follower, 1n, 60n));
    cluster.network.isolate(follower.nodeId);
    expect(await settled(codeOf(leaseOf(follower).keepAlive([1n], OWN_CALL)))).toBe("noLeader");
  });

  test("an expiry that reaches the log in a later term has no effect", async () => {
    const driven = await startDriven({ members: 3 });
    const { cluster, settled, clock } = driven;
    const leader = await driven.leader();
    await settled(grant(leader, 1n, 60n));
    await settled(put(leader, "key", "v", { lease: 1n }));
    const term = leader.peer.raftStatus().term - 1;
    const stale = encodeCommand({
      request: undefined,
      identity: undefined,
      command: { kind: "leaseRevoke", ids: [1n], term },
    });
    expect(decodeCommand(stale).command).toMatchObject({ term });
    const inbox = cluster.network.inbox(cluster.followers[0]?.nodeId ?? "", leader.nodeId);
    inbox?.messages(cluster.followers[0]?.nodeId ?? "", [
      {
        type: "propose",
        from: cluster.followers[0]?.nodeId ?? "",
        to: leader.nodeId,
        term: term + 1,
        entries: [{ kind: "normal", data: stale }],
      },
    ]);
    await clock.advance(1000);
    expect(valueOf(await settled(get(leader, "key")))).toBe("v");
  });
});
