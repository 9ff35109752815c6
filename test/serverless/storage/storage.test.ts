/**
 * The storage of a serverless store in local workerd: a small quota, and compaction by age.
 */
import { afterEach, expect, test } from "vitest";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import {
  FAST,
  PATIENT,
  problemOf,
  startServerless,
  untilHealthy,
  withClient,
} from "../../edge/edge.ts";
import type { Edge, EdgeVariables } from "../../edge/edge.ts";

const QUOTA_BYTES = 4_000_000;
const VALUE = "x".repeat(200_000);
const EVENTUALLY = { timeout: 30_000, interval: 100 };

let dataDir: string | undefined;
let running: Edge | undefined;

/** Starts the Worker, or restarts it on the same storage. */
async function start(variables: EdgeVariables): Promise<Edge> {
  await running?.stop();
  dataDir ??= makeTempDir("serverless-storage");
  running = await startServerless(dataDir, { ...FAST, ...PATIENT, ...variables });
  return running;
}

afterEach(async () => {
  await running?.stop();
  if (dataDir !== undefined) removeTempDir(dataDir);
  [running, dataDir] = [undefined, undefined];
});

async function statusOf(edge: Edge, path: string, init?: RequestInit): Promise<number> {
  const response = await edge.fetch(path, init);
  await response.arrayBuffer();
  return response.status;
}

const PUT = { method: "PUT", body: VALUE };

test("history never fills the quota; live data does, until keys are deleted", async () => {
  const variables = { QUORATE_VOTERS: "3", QUORATE_QUOTA_BYTES: String(QUOTA_BYTES) };
  let edge = await start(variables);
  await untilHealthy(edge);
  for (let written = 0; written < 3 * QUOTA_BYTES; written += VALUE.length) {
    expect(await statusOf(edge, "/kv/live/0", PUT)).toBeLessThan(300);
  }
  let keys = 1;
  while (keys < 30 && (await statusOf(edge, `/kv/live/${keys}`, PUT)) < 300) keys += 1;
  expect(keys).toBeGreaterThanOrEqual(QUOTA_BYTES / VALUE.length - 2);
  const refusal = await problemOf(await edge.fetch("/kv/more", PUT), 507);
  expect(JSON.stringify(refusal)).toContain("raise QUORATE_QUOTA_BYTES");
  await expect.poll(() => statusOf(edge, "/healthz"), EVENTUALLY).toBe(503);

  edge = await start(variables);
  expect(await (await edge.fetch("/kv/live/1")).text()).toBe(VALUE);
  expect(await statusOf(edge, "/healthz")).toBe(503);
  expect(await statusOf(edge, "/kv/live/1", { method: "DELETE" })).toBeLessThan(300);
  expect(await statusOf(edge, "/kv/more", PUT)).toBeLessThan(300);
  expect(await statusOf(edge, "/healthz")).toBe(200);
});

test("QUORATE_RETENTION compacts history that was written before a restart", async () => {
  const variables = { QUORATE_VOTERS: "1", QUORATE_RETENTION: "2s" };
  let edge = await start(variables);
  await untilHealthy(edge);
  for (const body of ["old", "new"]) await statusOf(edge, "/kv/key", { method: "PUT", body });
  edge = await start(variables);
  await withClient(edge, async (store) => {
    const readOld = () => store.get("key", { revision: 2 }).catch((error: unknown) => error);
    await expect.poll(readOld, EVENTUALLY).toMatchObject({ code: "compacted" });
    expect((await store.get("key"))?.value).toBe("new");
  });
});
