/** A client that stops reading its snapshot must not make the member's file grow without a bound. */
import { expect, onTestFinished, test } from "vitest";
import { LmdbBackend } from "../../../../../node-runner/storage/lmdb/lmdb-backend.ts";
import { NodeFiles } from "../../../../../node-runner/system/files/node-files.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";
import { put, startDriven } from "../../driven-cluster.ts";

const QUOTA_BYTES = 2_000_000;

test("a stalled download fails once the file has outgrown the quota, and the file stops growing", async () => {
  const { cluster, clock, settled } = await startDriven({ config: { quotaBytes: QUOTA_BYTES } });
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
  expect(backend.sizes().totalBytes).toBeLessThan(2 * QUOTA_BYTES);
  const finish = async (): Promise<void> => {
    while ((await download.next()).done !== true);
  };
  await expect(settled(finish())).rejects.toThrow("outgrew its quota");
});
