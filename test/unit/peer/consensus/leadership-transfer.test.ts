/** Planned changes of the leader: what becomes of leases, and whom a stopping leader chooses. */
import { afterEach, describe, expect, test, vi } from "vitest";
import type { PeerInbox } from "../../../../shared/peer/host.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import type { InProcessMember } from "../../../support/peers/in-process-cluster.ts";
import { startDriven, type Driven } from "../driven-cluster.ts";

let driven: Driven;

afterEach(async () => {
  vi.restoreAllMocks();
  await driven.settled(driven.cluster.stop());
});

const leases = (member = driven.cluster.leader as InProcessMember) => member.peer.services.lease;
const grant = (id: bigint, ttlSeconds: bigint, member?: InProcessMember) =>
  driven.settled(leases(member).grant({ id, ttlSeconds }, OWN_CALL));
const secondsLeft = async (id: bigint) =>
  (await driven.settled(leases().timeToLive({ id, keys: false }, OWN_CALL))).ttlSeconds;

function inboxOf(member: InProcessMember): PeerInbox {
  const other = driven.cluster.members.find((each) => each.running && each !== member);
  return driven.cluster.network.inbox(String(other?.id), member.nodeId) as PeerInbox;
}

async function moveLeader(): Promise<void> {
  const { maintenance } = (await driven.leader()).peer.services;
  const [next] = driven.cluster.followers as [InProcessMember];
  await driven.settled(maintenance.moveLeader(next.id, OWN_CALL));
}

/** Moves the leader, and holds the deadlines back until the returned function is called. */
async function moveWithHeldDeadlines(): Promise<() => Promise<void>> {
  const former = await driven.leader();
  const [next] = driven.cluster.followers as [InProcessMember];
  const inbox = inboxOf(next);
  const respond = inbox.call.bind(inbox);
  const { promise: released, resolve: release } = Promise.withResolvers<void>();
  let isHeld = false;
  vi.spyOn(inbox, "call").mockImplementation(async (from, call) => {
    if (call.kind !== "leaseDeadlines") return respond(from, call);
    isHeld = true;
    await released;
    return respond(from, call);
  });
  const moved = former.peer.services.maintenance.moveLeader(next.id, OWN_CALL);
  await driven.clock.until(() => isHeld);
  return () => {
    release();
    return driven.settled(moved);
  };
}

describe("leases", () => {
  test("a dead holder's lease ends on time, however often the leader moves", async () => {
    driven = await startDriven({ members: 3 });
    await grant(1n, 20n);
    const endsAt = driven.clock.now() + 20_000;
    for (let move = 0; move < 3; move += 1) {
      await driven.clock.advance(5000);
      await moveLeader();
    }
    await driven.clock.advance(endsAt - 100 - driven.clock.now());
    expect(await secondsLeft(1n)).toBe(0);
    await driven.clock.advance(700);
    expect([...(await driven.settled(leases().leases(OWN_CALL))).ids]).toEqual([]);
  });

  test("a graceful shutdown keeps the deadlines, also of more leases than one call takes", async () => {
    driven = await startDriven({ members: 3 });
    const former = await driven.leader();
    const ids = Array.from({ length: 2100 }, (_, each) => BigInt(each + 1));
    await driven.settled(
      Promise.all(ids.map((id) => leases().grant({ id, ttlSeconds: 20n }, OWN_CALL))),
    );
    await driven.clock.advance(4500);
    await driven.settled(former.stop());
    expect([await secondsLeft(1n), await secondsLeft(2100n)]).toEqual([15, 15]);
  });

  test("a leader's failure restarts them, as in etcd", async () => {
    driven = await startDriven({ members: 3 });
    await grant(1n, 20n);
    await driven.clock.advance(5000);
    (await driven.leader()).crash();
    await driven.leader();
    expect(await secondsLeft(1n)).toBeGreaterThanOrEqual(20);
  });

  test("late deadlines shorten no lease that was renewed or granted again meanwhile", async () => {
    driven = await startDriven({ members: 3 });
    for (const id of [1n, 2n, 3n]) await grant(id, 20n);
    await driven.clock.advance(9500);
    const deliver = await moveWithHeldDeadlines();
    await driven.settled(leases().keepAlive([1n], OWN_CALL));
    await driven.settled(leases().revoke(2n, OWN_CALL));
    await grant(2n, 20n);
    await deliver();
    await driven.clock.advance(200);
    expect([await secondsLeft(1n), await secondsLeft(2n), await secondsLeft(3n)]).toEqual([
      19, 19, 10,
    ]);
  });

  test("the deadlines of another term, or of a member that is behind, are refused", async () => {
    driven = await startDriven({ members: 3 });
    await grant(1n, 20n);
    (await driven.leader()).crash();
    const leader = await driven.leader();
    const before = await secondsLeft(1n);
    const inbox = inboxOf(leader);
    const { term, applied } = leader.peer.raftStatus();
    const send = (former: number, appliedIndex: number) =>
      inbox.call("9", {
        kind: "leaseDeadlines",
        term: former,
        appliedIndex,
        leases: [{ id: 1n, milliseconds: 5500 }],
      });
    expect(await send(term - 2, applied)).toMatchObject({ kind: "refused" });
    expect(await send(term - 1, 1)).toMatchObject({ kind: "refused" });
    expect(await secondsLeft(1n)).toBe(before);
    await send(term - 1, applied);
    expect(await secondsLeft(1n)).toBe(5);
  });
});

describe("a stopping leader of five", () => {
  /** Stops the leader, which must leave a successor at once. */
  async function stopLeader(): Promise<void> {
    const former = await driven.leader();
    await driven.settled(former.stop());
    expect(former.reports.map(({ message }) => message)).toContain("handed the lead over");
  }

  test("doesn't choose a member that has just gone", async () => {
    driven = await startDriven({ members: 5 });
    await driven.clock.advance(300);
    (driven.cluster.followers[0] as InProcessMember).crash();
    await stopLeader();
  });

  test("finds a successor between its quorum check and the next replies", async () => {
    driven = await startDriven({ members: 5 });
    const { peer, nodeId } = await driven.leader();
    const { network } = driven.cluster;
    const deliver = network.deliver.bind(network);
    network.deliver = (...values) => void driven.clock.schedule(30, () => deliver(...values));
    await driven.clock.advance(500);
    await driven.clock.until(() =>
      [...peer.raftStatus().progress].every(([id, each]) => id === nodeId || !each.recentlyActive),
    );
    await stopLeader();
  });

  test("passes over a member that is still connected, but stopping", async () => {
    driven = await startDriven({ members: 5 });
    await driven.clock.advance(300);
    const [stopping] = driven.cluster.followers as [InProcessMember];
    await stopping.peer.leave();
    await stopLeader();
    expect(driven.cluster.leader?.id).not.toBe(stopping.id);
  });
});
