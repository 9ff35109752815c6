/** What a replica's linearizable reads cost a lone voter, on the strict platform. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { answered, jsonOf, PATIENT, startServerless, type StrictEdge } from "../../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const READS = 60;

const dataDir = makeTempDir("replica-rows");
let edge: StrictEdge;

const put = (key: string, body: string): Promise<unknown> =>
  answered(() => edge.fetch(`/kv/${key}`, { method: "PUT", body })).then(jsonOf);

async function read(): Promise<[value: string, isByReplica: boolean]> {
  const response = await edge.fetch("/kv/near/key");
  const by = response.headers.get("x-quorate-served-by") ?? "";
  return [await response.text(), by.startsWith("replica")];
}

beforeAll(async () => {
  const replicas = { QUORATE_REPLICAS: "near/", QUORATE_REPLICA_WAIT_MS: "5000" };
  edge = await startServerless(dataDir, { ...PATIENT, ...replicas, QUORATE_VOTERS: "1" });
  await put("near/key", "first");
});
afterAll(async () => {
  await edge?.stop();
  removeTempDir(dataDir);
});

test("reads in rounds of their own write hardly any row", async () => {
  await expect.poll(read, { timeout: 30_000 }).toEqual(["first", true]);
  await edge.platform.clear();
  for (let count = 0; count < READS; count += 1) expect(await read()).toEqual(["first", true]);
  expect((await edge.platform.report()).bill.rowsWritten).toBeLessThan(READS / 4);
});

test("a read sees the last write, after writes inside and outside the prefix", async () => {
  for (let count = 0; count < 8; count += 1) {
    await put("near/key", `value ${count}`);
    if (count % 2 === 0) await put("far/key", "");
    for (const _again of [1, 2, 3]) expect(await read()).toEqual([`value ${count}`, true]);
  }
});
