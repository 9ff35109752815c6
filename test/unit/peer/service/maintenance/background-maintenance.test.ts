/** Background maintenance: periodic and revision-based compaction. */
import { expect, test } from "vitest";
import { DEFAULT_UPKEEP } from "../../../../../shared/peer/peer.ts";
import type { UpkeepConfig } from "../../../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type { InProcessMember } from "../../../../support/peers/in-process-cluster.ts";
import { put, startDriven } from "../../driven-cluster.ts";
import type { Driven } from "../../driven-cluster.ts";

function startWith(members: number, upkeep: Partial<UpkeepConfig>): Promise<Driven> {
  return startDriven({ members, config: { upkeep: { ...DEFAULT_UPKEEP, ...upkeep } } });
}

async function putMany({ settled }: Driven, member: InProcessMember, count: number): Promise<void> {
  for (let at = 0; at < count; at += 1) await settled(put(member, "key", String(at)));
}

async function compacted(driven: Driven, member: InProcessMember): Promise<number> {
  const hash = member.peer.services.maintenance.hashKv(0, OWN_CALL);
  return (await driven.settled(hash)).compactRevision;
}

test("by time: the revision of one period ago is compacted, once each interval", async () => {
  const autoCompaction = { mode: "periodic", milliseconds: 10_000 } as const;
  const driven = await startWith(1, { autoCompaction });
  const member = driven.cluster.member(0);
  await putMany(driven, member, 9);
  await driven.clock.advance(8000);
  expect(await compacted(driven, member)).toBe(-1);
  await putMany(driven, member, 10);
  await driven.clock.advance(12_000);
  expect(await compacted(driven, member)).toBeGreaterThanOrEqual(10);
  await driven.clock.advance(12_000);
  expect(await compacted(driven, member)).toBe(20);
});

test("by revision: all but the newest so many are compacted every five minutes, by the leader", async () => {
  const autoCompaction = { mode: "revision", keep: 5 } as const;
  const driven = await startWith(3, { autoCompaction });
  const leader = await driven.leader();
  await putMany(driven, leader, 3);
  await driven.clock.advance(300_500);
  expect(await compacted(driven, leader)).toBe(-1);
  await putMany(driven, leader, 20);
  await driven.clock.advance(300_500);
  for (const member of driven.cluster.members) expect(await compacted(driven, member)).toBe(19);
});
