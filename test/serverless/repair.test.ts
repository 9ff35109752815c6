/** A voter with damaged tables refills from the others, in local workerd. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { answered, edgeAt, FAST, jsonOf, PATIENT } from "../edge/edge.ts";
import { startStrict } from "../edge/strict-platform.ts";
import { freePorts } from "../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";

const ENTRY = join(import.meta.dirname, "..", "worker", "faulty-voters.ts");
const POLL = { timeout: 25_000, interval: 200 };
/** It is large enough for a row of its own, which only a read of its key meets. */
const VALUE = "v".repeat(300_000);

test("damage that a start or a read meets is repaired, and no client sees it", async () => {
  const dataDir = makeTempDir("repair");
  const [port = 0] = await freePorts(1);
  const variables = { ...FAST, ...PATIENT, QUORATE_VOTERS: "3" };
  const running = await startStrict({ port, peers: "durable", dataDir, entry: ENTRY, variables });
  onTestFinished(async () => {
    await running.stop();
    removeTempDir(dataDir);
  });
  const edge = edgeAt(port);
  const fault = async (path: string): Promise<unknown> =>
    jsonOf(await edge.fetch(`/fault/${path}`, { method: "POST" }));
  const repairs = async (voter: number): Promise<string | undefined> => {
    const headers = { "x-quorate-member": `quorate/${voter}` };
    const metrics = await edge.fetch("/metrics", { headers });
    return /^quorate_storage_repairs_total\S* (\d+)/m.exec(await metrics.text())?.[1];
  };
  for (const key of ["a", "b", "c", "d", "e", "f"]) {
    await jsonOf(await answered(() => edge.fetch(`/kv/${key}`, { method: "PUT", body: VALUE })));
  }
  for (const [voter, table] of ["values", "journal", "journal"].entries()) {
    await fault(`damage/${table}/quorate/${voter}`);
    const read = await edge.fetch("/kv/a");
    expect([read.status, (await read.text()) === VALUE]).toEqual([200, true]);
    await expect.poll(() => repairs(voter), POLL).toBe("1");
    expect(String(await fault(`tables/quorate/${voter}`))).not.toContain("damaged");
  }
});
