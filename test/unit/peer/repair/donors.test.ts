/**
 * Repairs among members that are behind, asleep, or of release 0.5.0.
 *
 * @module-tag slow
 */
import { describe, expect, test, vi } from "vitest";
import { MemoryBackend } from "../../../../shared/backend/memory-backend.ts";
import { type Extent, StorageDamage } from "../../../../shared/base/storage-damage.ts";
import { DiskRecord } from "../../../../shared/peer/admission/disk-record.ts";
import { Consensus } from "../../../../shared/peer/consensus/consensus.ts";
import { pauseOn } from "../../../../shared/peer/host.ts";
import { RequestedCopy } from "../../../../shared/peer/repair/database-copy.ts";
import { DatabaseRepair } from "../../../../shared/peer/repair/database-repair.ts";
import * as repairRecord from "../../../../shared/peer/repair/repair-record.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { startPeer } from "../../../../shared/peer/start-peer.ts";
import type {
  InProcessMember,
  InProcessOptions,
} from "../../../support/peers/in-process-cluster.ts";
import { releasedPeer } from "../../../support/peers/released-peer.ts";
import { hasLastRelease, importReleased } from "../../../workerd-cluster/scripts.ts";
import { get, put, startDriven, valueOf } from "../driven-cluster.ts";

const released = hasLastRelease() ? await releasedPeer() : undefined;

async function start(options: InProcessOptions) {
  const driven = await startDriven(options);
  await driven.settled(put(driven.cluster.member(0), "key", "value"));
  await driven.clock.advance(500);
  const [second, third] = driven.cluster.followers as [InProcessMember, InProcessMember];
  return { ...driven, first: await driven.leader(), second, third };
}

function damage({ peer }: InProcessMember, extent: Extent = "rows"): void {
  peer.storageFailed(new StorageDamage("staged", { extent }));
}

function failSnapshots({ backend }: InProcessMember): void {
  backend.pin = () => {
    throw new Error("staged");
  };
}

test("nobody halts for a member that can't catch up", async () => {
  const config = { compactLogEvery: 10, catchUpEntries: 2 };
  const { first, second, third, clock, settled } = await start({ members: 3, config });
  third.crash();
  await clock.advance(5000);
  for (let count = 0; count < 40; count += 1) await settled(put(first, "key", "later"));
  for (const member of [first, second]) failSnapshots(member);
  for (const member of [first, second]) damage(member);
  await clock.advance(3000);
  const { term } = first.peer.raftStatus();
  third.start();
  for (let count = 0; count < 10; count += 1) {
    await clock.advance(1000);
    await settled(put(first, "key", "last"));
  }
  expect(first.peer.raftStatus().term).toBe(term);
});

/** The leader is damaged, the second member has halted, and the third is down and behind the leader's log. */
async function startWithLaggingDonor(missedCount = 1) {
  const config = { compactLogEvery: 10, catchUpEntries: 10 + missedCount };
  const driven = await start({ members: 3, config });
  const { first, second, third, clock, settled } = driven;
  third.backend.flush();
  await clock.advance(500);
  third.crash();
  for (let count = 0; count < missedCount; count += 1) await settled(put(first, "missed", "value"));
  await clock.advance(5000);
  failSnapshots(first);
  damage(first);
  damage(second, "writes");
  for (let count = 0; count < 60; count += 1) await settled(put(first, "key", "later"));
  await clock.advance(3000);
  await settled(put(first, "key", "later"));
  expect(first.log.firstIndex).toBeGreaterThan(third.log.lastIndex + 1);
  return driven;
}

test("the only whole member catches up from a halted one's log, and repairs both others", async () => {
  const { first, second, third, clock, settled } = await startWithLaggingDonor();
  third.start();
  await clock.advance(20_000);
  for (const member of [first, second, third]) {
    expect(valueOf(await settled(get(member, "key")))).toBe("later");
  }
});

test("relayed entries don't hide that the leader has died", async () => {
  const { first, second, third, clock } = await startWithLaggingDonor(30);
  const slice = second.log.slice.bind(second.log);
  // Each entry fills an append, as a large one does.
  second.log.slice = (low, high) => slice(low, high, 1);
  const { lastIndex } = third.log;
  third.start();
  await clock.advance(3000);
  expect(third.log.lastIndex).toBeGreaterThan(lastIndex);
  const { term } = first.peer.raftStatus();
  first.crash();
  await clock.advance(6000);
  expect(third.peer.raftStatus().term).toBeGreaterThan(term);
});

test("a member that can't read the entries to relay stays in the quorum, and tries only once", async () => {
  const { first, second, third, clock, settled } = await startWithLaggingDonor();
  const slice = second.log.slice.bind(second.log);
  const missed = third.log.lastIndex + 1;
  let failures = 0;
  second.log.slice = (low, high, bytesMax) => {
    if (low > missed) return slice(low, high, bytesMax);
    failures += 1;
    throw new StorageDamage("staged");
  };
  third.start();
  await clock.advance(5000);
  await settled(put(first, "key", "last"));
  expect(failures).toBe(1);
});

test("each donor gets one whole attempt, and another after its outage", async () => {
  const { second, third, clock } = await start({ members: 3 });
  let ticks = 0;
  // Each attempt takes ten ticks, and fails.
  using _ = vi.spyOn(RequestedCopy.prototype, "advance").mockImplementation(() => {
    ticks += 1;
    return ticks % 10 !== 0;
  });
  damage(third);
  await clock.advance(5000);
  expect(ticks).toBe(20);

  second.crash();
  await clock.advance(3000);
  expect(ticks).toBe(20);
  second.start();
  await clock.advance(5000);
  expect(ticks).toBe(30);
});

test("a lost request for a copy doesn't use up the only donor's attempt", async () => {
  let lost = 0;
  const { second, clock } = await start({
    members: 2,
    startPeerOf: () => (host, config) => {
      const send = host.transport.call.bind(host.transport);
      host.transport.call = async (to, call, timeout) => {
        const isLost = lost === 0 && call.kind === "database" && call.copyFrom !== undefined;
        if (!isLost) return send(to, call, timeout);
        lost += 1;
        await pauseOn(host, timeout);
        throw new Error("staged");
      };
      return startPeer(host, config);
    },
  });
  damage(second);
  await clock.advance(6000);
  expect(lost).toBe(1);
  expect(second.peer.counts().storage.kind).toBe("healthy");
});

test("a member that was ready only for reads is ready after its repair once it has caught up", async () => {
  const { second, clock, settled } = await start({ members: 2 });
  second.backend.flush();
  second.crash();
  using confirm = vi.spyOn(Consensus.prototype, "confirm").mockImplementation(() => {});
  second.start();
  damage(second, "writes");
  await settled(second.peer.ready());
  await clock.advance(3000);
  expect(second.peer.counts().storage.kind).toBe("healthy");

  let isReady = false;
  void second.peer.ready().then(() => (isReady = true));
  await clock.advance(1000);
  expect(isReady).toBe(false);
  confirm.mockRestore();
  await clock.advance(1000);
  expect(isReady).toBe(true);
});

test("a leader that waits for its next copy hands over once a follower needs a snapshot", async () => {
  const config = { compactLogEvery: 10, catchUpEntries: 2 };
  const { first, second, third, clock, settled } = await start({ members: 3, config });
  third.crash();
  await clock.advance(5000);
  for (let count = 0; count < 40; count += 1) await settled(put(first, "key", "later"));
  using _ = vi.spyOn(DatabaseRepair.prototype, "isBackingOff").mockReturnValue(true);
  const pin = vi.spyOn(first.backend, "pin").mockImplementation(() => {
    throw new StorageDamage("staged", { extent: "rows" });
  });
  damage(first);
  await clock.advance(3000);
  expect(first.peer.raftStatus().leader).toBe(String(first.id));
  third.start();
  await clock.advance(5000);
  expect(first.peer.raftStatus().leader).toBe(String(second.id));
  expect(valueOf(await settled(get(third, "key")))).toBe("later");
  expect(pin.mock.calls.length).toBeLessThan(5);
});

test.for(["current", "behind"])(
  "a sleeping member that stands by keeps an alarm, and a refusal makes it find a donor that is %s",
  async (donor) => {
    const alarms = new Map<bigint, number | undefined>();
    const { first, second, third, clock, settled } = await start({
      members: 3,
      sleeps: true,
      startPeerOf: (id) => (host, config) => {
        if (host.sleep) host.sleep.setAlarm = (time) => void alarms.set(id, time);
        return startPeer(host, config);
      },
    });
    third.crash();
    if (donor === "behind") await settled(put(second, "missed", "value"));
    damage(first);
    damage(second, "content");
    await clock.advance(20_000);
    expect(alarms.get(second.id)).toBeDefined();
    third.start();
    await clock.advance(20_000);
    await expect(settled(get(second, "key"))).rejects.toMatchObject({ code: "stopped" });
    await clock.advance(3000);
    expect(valueOf(await settled(get(second, "key")))).toBe("value");
  },
);

describe.skipIf(released === undefined)("beside 0.5.0", () => {
  async function startWithoutCopies(extent: Extent) {
    const driven = await start({
      members: 2,
      config: { tickMilliseconds: 250, electionTicks: 4 },
      startPeerOf: (id) => (id === 2n ? released : undefined),
    });
    const member = driven.cluster.member(0);
    failSnapshots(driven.cluster.member(1));
    damage(member, extent);
    return { ...driven, member };
  }

  test("a member serves its intact keys for long after a failed copy", async () => {
    const { member, clock, settled } = await startWithoutCopies("rows");
    for (let count = 0; count < 8; count += 1) {
      await clock.advance(15_000);
      expect(valueOf(await settled(get(member, "key")))).toBe("value");
    }
  });

  test("the provoked elections end", async () => {
    const { member, clock } = await startWithoutCopies("content");
    await clock.advance(300_000);
    const { term } = member.peer.raftStatus();
    await clock.advance(150_000);
    expect(member.peer.raftStatus().term).toBe(term);
  });

  test.for(["content", "structure"] as const)(
    "a rollback after damage to the %s sets everything aside, and knows the latest term",
    async (extent) => {
      const older = await importReleased<Pick<typeof repairRecord, "setAsideCondemned">>(
        "test/support/peers/core-entry.ts",
      );
      const { first, second, third, clock, settled } = await start({ members: 3 });
      const attended = { wallClock: 0, isAttended: true };
      for (const member of [first, third]) failSnapshots(member);
      damage(second, extent);
      second.crash();
      repairRecord.setAsideCondemned(second.record, attended, () => {
        second.backend = new MemoryBackend();
      });
      second.start();
      await settled(first.peer.services.maintenance.moveLeader(third.id, OWN_CALL));
      await clock.advance(1000);
      second.crash();
      const orders: repairRecord.SetAside[] = [];
      older.setAsideCondemned(second.record, attended, (order) => orders.push(order));
      expect(orders).toEqual([{ lost: "all", number: 2, keptNumbers: [1, 2] }]);
      // After another upgrade, the member must still know that its log is gone.
      const { term } = third.peer.raftStatus();
      expect(DiskRecord.stored(second.record)?.repair).toMatchObject({ lost: "all", term });
    },
  );
});
