/** The space quota of a member whose LMDB flushes only when the test lets it. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { LmdbBackend } from "../../../../node-runner/storage/lmdb/lmdb-backend.ts";
import { NodeFiles } from "../../../../node-runner/system/files/node-files.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { MemoryLogStore } from "../../../../shared/raft/memory-log-store.ts";
import { putOp, startDriven, txnOp } from "../driven-cluster.ts";

const QUOTA_BYTES = 3_000_000;
const LINK = { ...OWN_CALL, hasReserve: true, timeoutMilliseconds: 4000 };

async function startWithHeldFlushes() {
  const directory = await mkdtemp(join(tmpdir(), "quorate-quota-"));
  let commitLimit = 0;
  const files = new NodeFiles();
  const backend = LmdbBackend.open({ files, directory, commitLimit: () => commitLimit });
  const config = { quotaBytes: QUOTA_BYTES };
  const { cluster, clock, settled } = await startDriven({ members: 1, config });
  const member = cluster.member(0);
  member.crash();
  member.log = new MemoryLogStore({ flush: "atOnce" });
  member.backend = backend;
  member.start();
  onTestFinished(async () => {
    await settled(cluster.stop());
    await backend.close();
    await rm(directory, { recursive: true });
  });
  await settled(cluster.ready());
  const { kv, lease } = member.peer.services;
  const writer = { written: 0, error: undefined as unknown };
  const writeUntilRefused = async (value: string): Promise<void> => {
    for (; writer.written < 4000; writer.written += 20) {
      const first = 10_000 + writer.written;
      const puts = Array.from({ length: 20 }, (_, count) => putOp(`${first + count}`, value));
      await kv.txn(txnOp([], puts), { serializable: false }, LINK);
    }
  };
  return {
    backend,
    clock,
    grant: () => settled(lease.grant({ id: 0n, ttlSeconds: 600n }, LINK)),
    put: (key: string, bytes: number) => settled(kv.put(putOp(key, "v".repeat(bytes)), LINK)),
    startWriter(bytes: number) {
      writeUntilRefused("v".repeat(bytes)).catch((error: unknown) => (writer.error = error));
      return writer;
    },
    async flush() {
      commitLimit = backend.visibleIndex;
      backend.flush();
      const polling = { interval: 1, timeout: 30_000 };
      await expect.poll(() => backend.durableIndex, polling).toBe(commitLimit);
    },
  };
}

// LMDB gives each of the two larger values a whole page of 4 KiB.
test.each([900, 1400, 2100])(
  "values of %i bytes fill the quota, not the reserve",
  async (bytes) => {
    const member = await startWithHeldFlushes();
    const writer = member.startWriter(bytes);
    for (let round = 0; round < 20 && writer.error === undefined; round += 1) {
      await member.clock.advance(1000);
      await member.flush();
    }
    expect(writer.error).toMatchObject({ code: "noSpace" });
    await member.grant();
    expect(member.backend.sizes().inUseBytes).toBeGreaterThan(0.95 * QUOTA_BYTES);
    expect(member.backend.sizes().inUseBytes).toBeLessThan(1.2 * QUOTA_BYTES);
  },
);

test("a write waits for a flush only near the quota, and for at most half of its timeout", async () => {
  const member = await startWithHeldFlushes();
  const writer = member.startWriter(2100);
  await member.clock.advance(1000);
  const { written } = writer;
  expect(written * 2100).toBeGreaterThan(QUOTA_BYTES / 4);
  await member.clock.advance(2000);
  expect(writer).toEqual({ written: written + 20, error: undefined });
});

test("what a flush adds to the store counts before the next tick", async () => {
  const member = await startWithHeldFlushes();
  await member.flush();
  const keys = Array.from({ length: 600 }, (_, count) => `${1000 + count}`);
  await Promise.all(keys.map((key) => member.put(key, 1400)));
  await member.flush();
  await expect(member.put("large", 1_000_000)).rejects.toMatchObject({ code: "noSpace" });
});
