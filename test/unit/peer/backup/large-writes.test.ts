/**
 * Restores of a log whose deletes, revocations and expiries are too large for one step of the replay.
 *
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { listTimelines } from "../../../../shared/peer/backup/catalog.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import type { PutOp } from "../../../../shared/wire/command.ts";
import { restoreFrom } from "../../../sim/backup/auditor.ts";
import { MemoryBucket } from "../../../support/backup/memory-bucket.ts";
import { deleteOp, put, putOp, startDriven, txnOp } from "../driven-cluster.ts";

/** A step has 1000 rows. */
const [BATCHES, BATCH_KEYS] = [12, 100];

test("every revision around them is restored with the member's hash", async () => {
  const bucket = new MemoryBucket();
  const backup = { bucket, retentionMilliseconds: 86_400_000 };
  const { clock, cluster, settled, leader } = await startDriven({ members: 1, config: { backup } });
  const member = await leader();
  const { kv, lease, maintenance } = member.peer.services;
  const backedUp = () => clock.until(() => member.peer.counts().backupLagSeconds === 0);
  const fill = async (prefix: string, more: Partial<PutOp>): Promise<void> => {
    for (let batch = 0; batch < BATCHES; batch += 1) {
      const keys = Array.from({ length: BATCH_KEYS }, (_, at) => `${prefix}/${batch}/${at}`);
      const puts = keys.map((key) => putOp(key, "v", more));
      await settled(kv.txn(txnOp([], puts), { serializable: false }, OWN_CALL));
    }
  };
  await clock.until(() => bucket.names("/base/").length > 0);
  const { id } = await settled(lease.grant({ id: 0n, ttlSeconds: 600n }, OWN_CALL));
  await fill("deleted", {});
  await fill("revoked", { lease: id });
  await fill("expired", { ttlSeconds: 5 });
  const before = (await settled(put(member, "expired/later", "v", { ttlSeconds: 6 }))).header;
  // The small writes share a batch with the large ones.
  await settled(
    Promise.all([
      put(member, "a", "v"),
      kv.deleteRange(deleteOp("deleted/", "deleted0"), OWN_CALL),
      put(member, "b", "v"),
      lease.revoke(id, OWN_CALL),
      put(member, "c", "v"),
    ]),
  );
  await clock.advance(8000);
  await backedUp();

  const [timeline = ""] = await listTimelines(bucket);
  const { hashRevision: last } = await settled(maintenance.hashKv(0, OWN_CALL));
  expect(last).toBeGreaterThanOrEqual(before.revision + 7);
  for (let { revision } = before; revision <= last; revision += 1) {
    const { hash } = await settled(maintenance.hashKv(revision, OWN_CALL));
    expect(await restoreFrom(bucket, timeline, { revision })).toMatchObject({ revision, hash });
  }
  await settled(cluster.stop());
});
