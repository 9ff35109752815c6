/**
 * A serverless store at the platform's limits: the free plan's storage and rows, and an isolate's memory.
 *
 * @module-tag extended
 */
import { afterEach, expect, test } from "vitest";
import { WORKER_NAME } from "../../../node-runner/cli/dev/edge.ts";
import { connect, get } from "../../../shared/sdk/client/index.ts";
import { ONE_RESPONSE } from "../../../shared/transport/shrink-page.ts";
import type { Edit } from "../../sim/mutants/mutants.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { FREE_PLAN, ISOLATE_BYTES, type Rules } from "../../worker/platform/rules.ts";
import {
  jsonOf,
  PATIENT,
  startServerless,
  type StrictEdge,
  untilHealthy,
} from "../../edge/edge.ts";

const MIB = 1024 * 1024;
const WAIT = { timeout: 30_000 };
/** A value counts as 20 MB, so 50 fill an object. */
const SCALED = { ...FREE_PLAN, storageScale: 100 };
const VALUE = "x".repeat(200_000);

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).toReversed()) await cleanup();
});

function newDataDir(): string {
  const dataDir = makeTempDir("limits");
  cleanups.push(() => removeTempDir(dataDir));
  return dataDir;
}

async function start(
  rules: Partial<Rules>,
  { without = [] as readonly Edit[], variables = {}, dataDir = newDataDir(), exempt = {} } = {},
): Promise<StrictEdge> {
  const all = { ...PATIENT, QUORATE_VOTERS: "1", ...variables };
  const edge = await startServerless(dataDir, all, { rules, without, exempt });
  let stopped: Promise<void> | undefined;
  const stop = (): Promise<void> => (stopped ??= edge.stop());
  cleanups.push(stop);
  return { ...edge, stop };
}

async function statusOf(edge: StrictEdge, path: string, init?: RequestInit): Promise<number> {
  const response = await edge.fetch(path, init);
  await response.arrayBuffer();
  return response.status;
}

const put = (edge: StrictEdge, key: string, body = VALUE): Promise<number> =>
  statusOf(edge, `/kv/${key}`, { method: "PUT", body });

/** Writes values until one is refused. Returns how many were written, and the last status. */
async function fill(edge: StrictEdge, count: number, keyOf: (number: number) => string) {
  for (let written = 0; written < count; written += 1) {
    const status = await put(edge, keyOf(written));
    if (status >= 300) return { written, status };
  }
  return { written: count };
}

const evict = (edge: StrictEdge): Promise<void> =>
  edge.runtime.unsafeEvictDurableObject(WORKER_NAME, "PeerObject", { name: "quorate/0" });

test("history that fills SQLite is compacted, and no write fails", async () => {
  // The test of live data has the other kind of `SQLITE_FULL`.
  const edge = await start({ ...SCALED, isResetWhenFull: false });
  await untilHealthy(edge);
  expect(await fill(edge, 80, (number) => `k${number % 3}`)).toEqual({ written: 80 });
  expect((await edge.platform.report()).enforced.storageBytesMax).toBe(1);
});

test("control: a store that doesn't learn its capacity stops taking writes", async () => {
  const find = "foundFull.add(this.#options.object)";
  const without = [{ file: "worker/sql/capacity-sql.ts", find, replace: "void 0" }];
  const edge = await start({ ...SCALED, isResetWhenFull: false }, { without });
  await untilHealthy(edge);
  expect(await fill(edge, 40, () => "k")).toEqual({ written: 40 });
  expect(await fill(edge, 20, () => "k?timeout=1000")).toHaveProperty("status");
});

test("live data that fills SQLite makes the store unhealthy, until keys are deleted or the plan grows", async () => {
  const dataDir = newDataDir();
  const edge = await start(SCALED, { dataDir });
  await untilHealthy(edge);
  const { written, status } = await fill(edge, 60, (number) => `${number % 2}/${number}`);
  expect(written).toBeGreaterThan(40);
  expect(status).toBe(507);
  await expect.poll(() => statusOf(edge, "/healthz"), WAIT).toBe(503);
  await evict(edge);
  expect(await put(edge, "more")).toBe(507);
  expect(await statusOf(edge, "/kv/0/0")).toBe(200);
  expect(await statusOf(edge, "/kv?prefix=0/", { method: "DELETE" })).toBe(200);
  expect(await put(edge, "more")).toBe(200);
  await untilHealthy(edge);
  expect((await edge.platform.report()).enforced.storageBytesMax).toBe(1);
  await edge.stop();

  const variables = { QUORATE_QUOTA_BYTES: "3000000000" };
  const paid = await start({ storageScale: SCALED.storageScale }, { dataDir, variables });
  await untilHealthy(paid);
  expect(await fill(paid, 40, (number) => `2/${number}`)).toEqual({ written: 40 });
});

test("without rows for the day, a lone voter serves reads, also after an eviction, and then recovers", async () => {
  const edge = await start(FREE_PLAN);
  await untilHealthy(edge);
  await using store = connect({ edge: edge.url, transport: "post", timeoutMilliseconds: 30_000 });
  await store.put("k/kept", "v");
  await store.put("k/long", "v", { ttl: 3600 });
  await store.put("k/short", "v", { ttl: 3 });
  await edge.platform.set({ dailyRowsMax: 0 });
  expect(await put(edge, "k/kept", "in flight")).toBe(429);
  await expect.poll(() => statusOf(edge, "/kv/k/short"), WAIT).toBe(404);
  for (const isEvicted of [false, true]) {
    if (isEvicted) await evict(edge);
    expect((await store.get("k/kept"))?.value).toBe("v");
    const { entries, count } = await store.list({ prefix: "k/" }, { keysOnly: true });
    expect([count, ...entries.map(({ key }) => key)]).toEqual([2, "k/kept", "k/long"]);
    const { results } = await store.txn({ do: [get("k/short"), get("k/long")] });
    expect(results).toMatchObject([{ entries: [] }, { entries: [{ value: "v" }] }]);
    const refused = { status: "resourceExhausted", outcome: "none" };
    await expect(store.put("k/new", "v")).rejects.toMatchObject(refused);
    const health = await jsonOf(await edge.fetch("/healthz"), 503);
    expect(health).toMatchObject({ problems: [expect.stringContaining("00:00 UTC")] });
  }
  await edge.platform.set(FREE_PLAN);
  await expect.poll(() => put(edge, "k/new", "v"), WAIT).toBe(200);
  expect(await statusOf(edge, "/kv/k/short")).toBe(404);
  await untilHealthy(edge);
});

test("a named store serves reads without rows too", async () => {
  const edge = await start(FREE_PLAN);
  expect(await statusOf(edge, "/stores/a", { method: "PUT" })).toBeLessThan(300);
  expect(await statusOf(edge, "/stores/a/kv/k", { method: "PUT", body: "v" })).toBe(200);
  await edge.platform.set({ dailyRowsMax: 0 });
  expect(await statusOf(edge, "/stores/a/kv/k", { method: "PUT", body: "w" })).toBe(429);
  expect(await (await edge.fetch("/stores/a/kv/k")).text()).toBe("v");
});

test("a listing of 160 values of 1 MiB reads only its page, and without its bounds all of them", async () => {
  const dataDir = newDataDir();
  const edge = await start({ heldBytesMax: ISOLATE_BYTES }, { dataDir });
  await untilHealthy(edge);
  const value = "x".repeat(MIB);
  for (let key = 0; key < 160; key += 1) expect(await put(edge, `m/${key}`, value)).toBe(200);
  const list = async (at: StrictEdge) => {
    await at.platform.clear();
    const page = await jsonOf<{ count: number }>(await at.fetch("/kv?prefix=m/"));
    return { count: page.count, readBytes: (await at.platform.report()).peaks.callReadBytes };
  };
  await using client = connect({ edge: edge.url, timeoutMilliseconds: 60_000 });
  const refused = { code: "requestTooLarge", outcome: "none" };
  await expect(client.delete({ prefix: "m/" }, { previous: true })).rejects.toMatchObject(refused);
  const { count, readBytes } = await list(edge);
  expect(count).toBe(160);
  expect(readBytes).toBeLessThan(32 * MIB);
  await edge.stop();

  const without = [
    {
      file: "shared/peer/service/kv/range-reader.ts",
      find: "= caller?.bounds;",
      replace: "= undefined;",
    },
  ];
  const exempt = { memory: "the control reads all values at once" };
  const control = await start({ heldBytesMax: null }, { dataDir, without, exempt });
  await untilHealthy(control);
  await control.platform.clear();
  await using store = connect({
    edge: control.url,
    transport: "post",
    timeoutMilliseconds: 60_000,
  });
  await expect(store.list({ prefix: "m/" }, { limit: 1000, ...ONE_RESPONSE })).rejects.toThrow(
    "too large",
  );
  expect((await control.platform.report()).peaks.callReadBytes).toBeGreaterThan(ISOLATE_BYTES);
});
