/**
 * Members compare their hashes: the odd one doubts itself, and only a lack of a majority stops the cluster.
 *
 * @module-tag slow
 */
import { expect, test, vi } from "vitest";
import { StorageDamage } from "../../../../../shared/base/storage-damage.ts";
import { DiskRecord } from "../../../../../shared/peer/admission/disk-record.ts";
import { DEFAULT_UPKEEP, type UpkeepConfig } from "../../../../../shared/peer/peer.ts";
import { verdictOf } from "../../../../../shared/peer/service/maintenance/hash-verdict.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type {
  InProcessMember,
  InProcessOptions,
} from "../../../../support/peers/in-process-cluster.ts";
import { put, startDriven } from "../../driven-cluster.ts";
import { damage } from "./damage.ts";
import { MemoryBucket } from "../../../../support/backup/memory-bucket.ts";

const CHECKED_MILLISECONDS = DEFAULT_UPKEEP.storageCheckMilliseconds + 1000;
const STOPPED = [{ member: 0n, alarm: "corrupt" }];

async function start(upkeep: Partial<UpkeepConfig> = {}, options: InProcessOptions = {}) {
  const config = { ...options.config, upkeep: { ...DEFAULT_UPKEEP, ...upkeep } };
  const driven = await startDriven({ members: 3, ...options, config });
  const leader = await driven.leader();
  const write = async (count: number): Promise<void> => {
    await driven.settled(Promise.all(Array.from({ length: count }, () => put(leader, "z", "v"))));
    await driven.clock.advance(300);
  };
  await driven.settled(put(leader, "key", "value"));
  await write(3);
  const [odd, other] = driven.cluster.followers as [InProcessMember, InProcessMember];
  const alarms = async () => (await leader.peer.services.maintenance.status(OWN_CALL)).alarms;
  const doubters = (): bigint[] =>
    driven.cluster.members
      .filter(({ record }) => DiskRecord.stored(record)?.history.count === 1)
      .map(({ id }) => id);
  return { ...driven, leader, odd, other, write, alarms, doubters };
}

test.each(["odd", "leader"] as const)(
  "by default, only the outvoted member is repaired (%s)",
  async (who) => {
    const world = await start();
    await world.clock.advance(CHECKED_MILLISECONDS);
    expect(world.doubters()).toEqual([]);
    damage(world[who]);
    await world.clock.advance(CHECKED_MILLISECONDS + 3000);
    expect(world.doubters()).toEqual([world[who].id]);
    await world.settled(put(world.other, "key", "still writable"));
  },
);

test("without a majority, the alarm stops all writes, and no member gives up its data", async () => {
  const { clock, settled, leader, odd, other, alarms, doubters } = await start();
  damage(odd, 1);
  damage(other, 2);
  await clock.advance(CHECKED_MILLISECONDS);
  expect(await alarms()).toEqual(STOPPED);
  expect(doubters()).toEqual([]);
  await expect(settled(put(leader, "key", "x"))).rejects.toMatchObject({ code: "corrupt" });
});

test.each([
  { corruptCheckMilliseconds: 0, raised: [] },
  { corruptCheckMilliseconds: 5000, raised: STOPPED },
])(
  "while the deciding member is down, only etcd's flag raises the alarm (%#)",
  async ({ raised, ...upkeep }) => {
    const { clock, odd, other, alarms, doubters } = await start(upkeep);
    other.crash();
    damage(odd);
    await clock.advance(2 * CHECKED_MILLISECONDS);
    expect(await alarms()).toEqual(raised);
    expect(doubters()).toEqual([]);
  },
);

test("etcd's flag raises the alarm for a member of a release that can't refill", async () => {
  const { clock, odd, alarms } = await start(
    { corruptCheckMilliseconds: 5000 },
    { config: { version: 8 } },
  );
  odd.crash();
  odd.config = { upkeep: { ...DEFAULT_UPKEEP, storageCheckMilliseconds: 0 } };
  damage(odd);
  odd.start();
  await clock.advance(11_000);
  expect(await alarms()).toEqual([{ member: odd.id, alarm: "corrupt" }]);
});

test("after a compaction the hashes of what it left are compared", async () => {
  const { clock, settled, leader, odd, doubters } = await start({
    compactHashCheckMilliseconds: 5000,
  });
  damage(odd);
  await clock.advance(11_000);
  expect(doubters()).toEqual([]);
  await settled(leader.peer.services.kv.compact({ revision: 5, physical: false }, OWN_CALL));
  await clock.advance(11_000);
  expect(doubters()).toEqual([odd.id]);
});

test("the initial check takes out only the member that differs", async () => {
  const { settled, odd, other, doubters } = await start();
  damage(odd);
  await settled(other.peer.checkInitially());
  await settled(odd.peer.checkInitially());
  expect(DiskRecord.stored(odd.record)?.repair?.reason).toContain(
    `member ${odd.id} found data inconsistency with peers`,
  );
  expect(doubters()).toEqual([odd.id]);
});

test("a leader whose state is disputed sends no snapshot", async () => {
  const config = { compactLogEvery: 10, catchUpEntries: 2 };
  const { clock, leader, odd, write, alarms } = await start({}, { config });
  odd.crash();
  await clock.advance(5000);
  await write(50);
  await write(50);
  damage(leader);
  odd.start();
  await clock.advance(5000);
  expect(odd.backend.visibleIndex).toBeLessThan(50);
  expect(await alarms()).toEqual(STOPPED);
});

test("an outvoted leader doubts itself instead of uploading a base", async () => {
  const bucket = new MemoryBucket();
  const sizes = { objectBytes: 100_000, logBytesPerBase: 1000 };
  const config = { backup: { bucket, sizes, retentionMilliseconds: 86_400_000 } };
  const { clock, settled, leader, doubters } = await start(
    { storageCheckMilliseconds: 0 },
    { config },
  );
  await clock.advance(10_000);
  const bases = bucket.names("/base/");
  damage(leader);
  await settled(put(leader, "z", "x".repeat(50_000)));
  const { revision } = (await settled(put(leader, "z", "x"))).header;
  await settled(leader.peer.services.kv.compact({ revision, physical: true }, OWN_CALL));
  for (let round = 0; round < 100 && doubters().length === 0; round += 1) {
    put(leader, "z", "x").catch(() => {});
    await clock.advance(300);
  }
  expect(doubters()).toEqual([leader.id]);
  expect(bucket.names("/base/")).toEqual(bases);
});

test("the background check reads the tables that no hash covers", async () => {
  const { clock, odd, doubters } = await start();
  const scan = odd.backend.scan.bind(odd.backend);
  vi.spyOn(odd.backend, "scan").mockImplementation((table, options, visit) => {
    if (table === "auth") throw new StorageDamage("a user's row has a wrong checksum");
    scan(table, options, visit);
  });
  await clock.advance(CHECKED_MILLISECONDS);
  expect(doubters()).toEqual([odd.id]);
});

test("a busy member's scrub pauses, and those pauses don't count as its work", async () => {
  const { clock, cluster, settled } = await startDriven({ members: 1 });
  const member = cluster.member(0);
  await settled(Promise.all(Array.from({ length: 3000 }, () => put(member, "z", "v"))));
  const scan = member.backend.scan.bind(member.backend);
  const reached: Record<string, number[]> = { meta: [], auth: [] };
  vi.spyOn(member.backend, "scan").mockImplementation((table, options, visit) => {
    reached[table]?.push(clock.now());
    scan(table, options, visit);
  });
  vi.spyOn(clock, "defer").mockImplementation((callback) => void clock.schedule(50, callback));
  await clock.advance(2 * CHECKED_MILLISECONDS + 10_000);
  const [began = NaN, beganAgain = NaN] = reached["meta"] ?? [];
  const [ended = NaN] = reached["auth"] ?? [];
  // Six steps read the 6000 rows, and each turn of 50 ms is followed by a pause of a second.
  expect(ended - began).toBe(6 * 1050);
  expect(beganAgain - ended).toBe(DEFAULT_UPKEEP.storageCheckMilliseconds);
});

test("members that may sleep check after many writes, and never while they are idle", async () => {
  const { clock, odd, write, doubters } = await start({}, { sleeps: true });
  damage(odd);
  await clock.advance(10 * CHECKED_MILLISECONDS);
  expect(doubters()).toEqual([]);
  for (let round = 0; round < 17; round += 1) await write(1000);
  await clock.advance(3000);
  expect(doubters()).toEqual([odd.id]);
});

test("only a majority of the voters decides", () => {
  const verdict = (hashes: Record<number, number>, without?: bigint) => {
    const entries = Object.entries(hashes).map(([id, hash]) => [BigInt(id), hash] as const);
    return verdictOf(new Map(entries), [1n, 2n, 3n], without);
  };
  expect(verdict({ 1: 7, 2: 7 })).toEqual({ kind: "equal" });
  expect(verdict({ 1: 7, 2: 7, 3: 8 })).toEqual({ kind: "majority", odd: [3n] });
  expect(verdict({ 1: 7, 2: 7, 9: 8 })).toEqual({ kind: "majority", odd: [9n] });
  expect(verdict({ 1: 7, 2: 8, 9: 8 })).toEqual({ kind: "open" });
  expect(verdict({ 1: 7, 2: 8 }, 3n)).toEqual({ kind: "split" });
  expect(verdict({ 1: 6, 2: 7, 3: 8 })).toEqual({ kind: "split" });
});
