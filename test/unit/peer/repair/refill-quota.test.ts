/** In a Durable Object, the tables that are set aside count as used space until the repair ends. */
import { expect, test, vi } from "vitest";
import { MemoryBackend } from "../../../../shared/backend/memory-backend.ts";
import { StorageDamage } from "../../../../shared/base/storage-damage.ts";
import { setAsideCondemned } from "../../../../shared/peer/repair/repair-record.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { MemoryLogStore } from "../../../../shared/raft/memory-log-store.ts";
import type { InProcessMember } from "../../../support/peers/in-process-cluster.ts";
import { put, startDriven } from "../driven-cluster.ts";

const FULL = { totalBytes: 2 ** 40, inUseBytes: 2 ** 40 };

test("a member raises the NOSPACE alarm only for what it holds after its repair", async () => {
  const driven = await startDriven({ members: 3 });
  const healthy = await driven.leader();
  const alarmsAfterWrites = async (): Promise<unknown> => {
    for (let count = 0; count < 200; count += 1) {
      put(healthy, "key", "value").catch(() => {});
      await driven.clock.advance(20);
    }
    return (await healthy.peer.services.maintenance.status(OWN_CALL)).alarms;
  };
  const [member] = driven.cluster.followers as [InProcessMember];
  member.peer.storageFailed(new StorageDamage("a row has a wrong checksum", { extent: "log" }));
  member.crash();
  setAsideCondemned(member.record, { wallClock: 0, isAttended: true }, () => {
    member.log = new MemoryLogStore({ flush: "atOnce" });
    member.backend = new MemoryBackend();
  });
  const sizes = vi.spyOn(member.backend, "sizes").mockReturnValue(FULL);
  member.start();
  void member.peer.refilled().then(() => sizes.mockReset());
  expect(await alarmsAfterWrites()).toEqual([]);
  sizes.mockReturnValue(FULL);
  expect(await alarmsAfterWrites()).toEqual([{ member: member.id, alarm: "nospace" }]);
});
