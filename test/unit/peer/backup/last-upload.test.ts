/** The upload of the last writes at a graceful shutdown. */
import { expect, test } from "vitest";
import { listTimelines } from "../../../../shared/peer/backup/catalog.ts";
import { BACKUP_SIZES } from "../../../../shared/peer/backup/settings.ts";
import { restoreFrom } from "../../../sim/backup/auditor.ts";
import { MemoryBucket } from "../../../support/backup/memory-bucket.ts";
import { put, startDriven } from "../driven-cluster.ts";

const MIB = 1024 * 1024;

/** Stops a member right after it has written values of one segment each. */
async function stopAfter(count: number, valueBytes: number) {
  const bucket = new MemoryBucket();
  const sizes = { ...BACKUP_SIZES, objectBytes: valueBytes };
  const backup = { bucket, sizes, retentionMilliseconds: 86_400_000 };
  const { clock, cluster, settled, leader } = await startDriven({ members: 1, config: { backup } });
  const member = await leader();
  await clock.until(() => bucket.names("/base/").length > 0);
  const value = "v".repeat(valueBytes);
  await settled(Promise.all(Array.from({ length: count }, () => put(member, "key", value))));
  await settled(cluster.stop());
  const [timeline = ""] = await listTimelines(bucket);
  const { revision } = (await restoreFrom(bucket, timeline, {})) as { revision: number };
  const isWarned = JSON.stringify(member.reports).includes("the last writes are not in the backup");
  return { restoredWrites: revision - 1, isWarned };
}

test("it takes any number of short segments", async () => {
  expect(await stopAfter(25, 1000)).toEqual({ restoredWrites: 25, isWarned: false });
});

test("it ends at 32 MiB, with a warning", async () => {
  expect(await stopAfter(34, MIB)).toEqual({ restoredWrites: 32, isWarned: true });
});
