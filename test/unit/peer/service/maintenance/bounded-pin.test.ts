/** A client that stops reading its snapshot makes the member's file grow, unless the operator has bounded that. */
import { expect, onTestFinished, test } from "vitest";
import { LmdbBackend } from "../../../../../node-runner/storage/lmdb/lmdb-backend.ts";
import { NodeFiles } from "../../../../../node-runner/system/files/node-files.ts";
import { DEFAULT_UPKEEP, type UpkeepConfig } from "../../../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";
import { put, startDriven } from "../../driven-cluster.ts";

const QUOTA_BYTES = 2_000_000;

async function writeDuringDownload(upkeep: UpkeepConfig) {
  const config = { quotaBytes: QUOTA_BYTES, upkeep };
  const { cluster, clock, settled } = await startDriven({ config });
  const directory = makeTempDir("bounded-pin");
  const backend = LmdbBackend.open({ files: new NodeFiles(), directory });
  onTestFinished(() => backend.close().then(() => removeTempDir(directory)));
  const member = cluster.member(0);
  member.crash();
  member.backend = backend;
  member.start();
  await settled(member.peer.ready());
  const { kv, maintenance } = member.peer.services;
  const value = "v".repeat(200_000);
  await settled(put(member, "key", value));
  const download = maintenance.snapshot(OWN_CALL)[Symbol.asyncIterator]();
  await settled(download.next());
  for (let round = 0; round < 40; round += 1) {
    const { revision } = (await settled(put(member, "key", value))).header;
    await settled(kv.compact({ revision, physical: true }, OWN_CALL));
    backend.flush();
    await expect
      .poll(() => backend.durableIndex, { interval: 2, timeout: 30_000 })
      .toBe(backend.visibleIndex);
    await clock.advance(300);
  }
  const finish = async (): Promise<void> => {
    while ((await download.next()).done !== true);
  };
  return { fileBytes: backend.sizes().totalBytes, finish: () => settled(finish()) };
}

test("by default a slow download completes, however the file grows", async () => {
  const { fileBytes, finish } = await writeDuringDownload(DEFAULT_UPKEEP);
  await finish();
  expect(fileBytes).toBeGreaterThan(2 * QUOTA_BYTES);
});

test("a bounded download fails once the file has outgrown the quota, and the file stops growing", async () => {
  const upkeep = { ...DEFAULT_UPKEEP, abortsSlowDownloads: true };
  const { fileBytes, finish } = await writeDuringDownload(upkeep);
  expect(fileBytes).toBeLessThan(2 * QUOTA_BYTES);
  await expect(finish()).rejects.toThrow("outgrew its quota");
});
