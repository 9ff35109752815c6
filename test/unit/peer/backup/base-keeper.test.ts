/** When the size of the log calls for a new base. */
import { expect, test } from "vitest";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { MemoryBucket } from "../../../support/backup/memory-bucket.ts";
import { put, startDriven } from "../driven-cluster.ts";

test.each([
  { store: "only grows", compacts: false, hasMoreBases: false },
  { store: "is compacted", compacts: true, hasMoreBases: true },
])("a store that $store gets more bases: $hasMoreBases", async ({ compacts, hasMoreBases }) => {
  const bucket = new MemoryBucket();
  const sizes = { objectBytes: 100_000, logBytesPerBase: 30_000 };
  const backup = { bucket, sizes, retentionMilliseconds: 86_400_000 };
  const { clock, cluster, settled, leader } = await startDriven({ members: 1, config: { backup } });
  const member = await leader();
  for (let count = 0; count < 10; count += 1) {
    const { revision } = (await settled(put(member, "key", "x".repeat(10_000)))).header;
    const compaction = { revision, physical: true };
    if (compacts) await settled(member.peer.services.kv.compact(compaction, OWN_CALL));
    await clock.advance(5000);
  }
  expect(bucket.names("/base/").length > 1).toBe(hasMoreBases);
  await settled(cluster.stop());
});
