/**
 * What named stores cost as their number grows, in local workerd, beside as many plain Durable Objects.
 *
 *     npm run bench -- stores [--counts 10,1000,10000] [--sides plain,quorate] [--data DIR]
 *     npm run bench -- stores --busy
 *
 * Each store has one voter and one key. With `--data` the stores are kept, and a later run continues from there.
 * `--busy` measures the memory of stores under load instead.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { connect } from "../../../shared/sdk/client/index.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { BenchWorker } from "./serverless-worker.ts";
import type { Load, Operation } from "./serverless-worker.ts";

const HOT_STORES = 10;
const HOT_REQUESTS = 1000;
const COLD_STORES = 200;
const CREATED_AT_ONCE = 250;
const CALLERS = 10;
/** workerd evicts an object after ten idle seconds. */
const EVICTION_MILLISECONDS = 11_000;
const IDLE_MILLISECONDS = 5000;

const BUSY_STORES = 4;
/** Each store's load. The first outlasts a truncation of the log. */
const BUSY_LOADS = [
  { puts: 2500, valueBytes: 100, watchers: 0, clients: 0 },
  { puts: 300, valueBytes: 100_000, watchers: 0, clients: 0 },
  { puts: 20, valueBytes: 100, watchers: 100, clients: 0 },
  { puts: 20, valueBytes: 100, watchers: 0, clients: 500 },
];

const { values } = parseArgs({
  options: {
    counts: { type: "string", default: "10,1000,10000" },
    sides: { type: "string", default: "plain,quorate" },
    data: { type: "string" },
    busy: { type: "boolean", default: false },
  },
});

const storeNamed = (number: number): string => `store-${number}`;

/** Returns the CPU microseconds and the object calls of one request. */
async function costOf(worker: BenchWorker, operation: Operation, load: Load): Promise<string> {
  const before = await worker.totals();
  const { cpuSeconds } = await worker.load(operation, load);
  const { calls, rows } = await worker.totals();
  const each = (total: number): number => Number((total / load.requests).toFixed(1));
  return `${Math.round(each(cpuSeconds * 1e6))} µs, ${each(calls - before.calls)} calls, ${each(rows - before.rows)} rows`;
}

/** Creates stores by their first put until there are `count`. */
async function fill(worker: BenchWorker, countFile: string, count: number): Promise<void> {
  let created = existsSync(countFile) ? Number(readFileSync(countFile, "utf8")) : 0;
  if (created > count) throw new Error(`the directory already has ${created} stores`);
  while (created < count) {
    const [first, requests] = [created, Math.min(CREATED_AT_ONCE, count - created)];
    const storeAt = (request: number): string => storeNamed(first + request);
    const cost = await costOf(worker, "put", { requests, callers: CALLERS, storeAt });
    created += requests;
    writeFileSync(countFile, String(created));
    console.log(`  created up to ${created}: ${cost}`);
  }
}

async function measure(worker: BenchWorker, count: number): Promise<void> {
  // Restarting empties the edge's cache of routes, and evicts every object.
  await worker.restart();
  const spread = (stores: number, offset: number) => (request: number) =>
    storeNamed((Math.floor(((request % stores) * count) / stores) + offset) % count);
  const hot = { requests: HOT_REQUESTS, callers: CALLERS, storeAt: spread(HOT_STORES, 0) };
  for (const operation of ["put", "get"] as const) {
    await worker.load(operation, { ...hot, requests: HOT_REQUESTS / 2 });
    console.log(`  ${operation}, awake: ${await costOf(worker, operation, hot)}`);
  }
  const cold = { requests: COLD_STORES, callers: CALLERS, storeAt: spread(COLD_STORES, 1) };
  const hasCold = count >= 2 * COLD_STORES;
  if (hasCold) console.log(`  get, evicted and not cached: ${await costOf(worker, "get", cold)}`);
  const awakeBytes = await worker.isolateBytes();
  await sleep(EVICTION_MILLISECONDS);
  await measureIdle(worker);
  if (!hasCold) return;
  const bytes = (awakeBytes - (await worker.isolateBytes())) / (COLD_STORES + HOT_STORES);
  console.log(`  memory of an awake store: ${Math.round(bytes / 1024)} KiB`);
  console.log(`  get, evicted: ${await costOf(worker, "get", cold)}`);
}

async function measureIdle(worker: BenchWorker): Promise<void> {
  const [before, cpuBefore] = [await worker.totals(), worker.cpuSeconds];
  await sleep(IDLE_MILLISECONDS);
  const cpu = Math.round((worker.cpuSeconds - cpuBefore) * 1000);
  const { calls, rows } = await worker.totals();
  console.log(
    `  idle: ${cpu} ms CPU, ${calls - before.calls} calls or alarms, ${rows - before.rows} rows`,
  );
}

/** Reports the most memory that a collection leaves while puts are in flight, and what stays afterwards. */
async function measureBusy(worker: BenchWorker, load: (typeof BUSY_LOADS)[number]): Promise<void> {
  const { puts, valueBytes, watchers, clients } = load;
  await worker.restart();
  // Compiled code belongs to the isolate, and not to a store.
  await worker.load("put", { requests: 300, callers: CALLERS, storeAt: () => "warm-up" });
  const before = await worker.isolateBytes();
  const storeAt = (number: number): string => storeNamed(number % BUSY_STORES);
  await worker.load("put", { requests: BUSY_STORES, callers: 1, storeAt });
  const open = (number: number, transport: "socket" | "post") =>
    connect({ edge: worker.url, store: storeAt(number), transport, timeoutMilliseconds: 60_000 });
  // Each client leaves an idempotency record.
  for (let number = 0; number < BUSY_STORES * clients; number += 1) {
    await using client = open(number, "post");
    await client.put(`client-${number}`, "");
  }
  const watching = Array.from({ length: BUSY_STORES * watchers }, (_, at) => open(at, "socket"));
  await Promise.all(watching.map((client) => client.watch({ prefix: "" }).ready));
  const [requests, callers] = [BUSY_STORES * puts, BUSY_STORES * CALLERS];
  const running = worker.load("put", { requests, callers, storeAt, valueBytes }).then(() => true);
  let most = 0;
  do most = Math.max(most, await worker.isolateBytes());
  while (!(await Promise.race([running, sleep(500, false)])));
  const after = await worker.isolateBytes();
  for (const client of watching) client.close();
  const each = (bytes: number): number => Math.round((bytes - before) / BUSY_STORES / 1024);
  console.log(
    `${puts} puts of ${valueBytes} bytes, ${watchers} watchers, ${clients} clients: ${each(most)} KiB, then ${each(after)} KiB`,
  );
}

const root = values.data ?? makeTempDir("bench-stores");
try {
  if (values.busy) {
    await using worker = await BenchWorker.start({ voters: 1, metered: false, inspected: true });
    for (const load of BUSY_LOADS) await measureBusy(worker, load);
  }
  for (const side of values.busy ? [] : values.sides.split(",")) {
    if (side !== "plain" && side !== "quorate") throw new Error(`--sides: ${side} is unknown`);
    const dataDir = join(root, side);
    mkdirSync(dataDir, { recursive: true });
    const voters = side === "plain" ? undefined : 1;
    await using worker = await BenchWorker.start({
      voters,
      metered: true,
      inspected: true,
      dataDir,
    });
    for (const count of values.counts.split(",").map(Number)) {
      console.log(`${side}, ${count} stores`);
      await fill(worker, join(dataDir, "count"), count);
      await measure(worker, count);
    }
  }
} finally {
  if (values.data === undefined) removeTempDir(root);
}
