/**
 * The rows that Cloudflare would bill for a serverless store's calls, by the strict platform's meter.
 *
 * @module-tag long
 * @module-tag extended
 */
import { afterEach, expect, test } from "vitest";
import { WORKER_NAME } from "../../../node-runner/cli/dev/edge.ts";
import { Prng } from "../../../shared/base/prng.ts";
import { connect, JobQueue, Mutex, put, type Store } from "../../../shared/sdk/client/index.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import type { Bill } from "../../worker/platform/rules.ts";
import {
  jsonOf,
  PATIENT,
  startServerless,
  type StrictEdge,
  untilHealthy,
} from "../../edge/edge.ts";

const MANY = 100_000;
const VALUE = "v".repeat(100);
const prng = new Prng(1);

let dataDir: string;
let edge: StrictEdge;
let store: Store<string>;

async function start(voters = 1): Promise<void> {
  dataDir = makeTempDir("rows");
  const variables = { QUORATE_VOTERS: String(voters), QUORATE_MAX_TXN_OPS: "2000" };
  edge = await startServerless(dataDir, { ...PATIENT, ...variables });
  await untilHealthy(edge);
  store = connect({ edge: edge.url, timeoutMilliseconds: 60_000 });
}

afterEach(async () => {
  store?.close();
  await edge?.stop();
  removeTempDir(dataDir);
});

async function billOf(work: () => Promise<unknown>): Promise<Bill> {
  await edge.platform.clear();
  await work();
  return (await edge.platform.report()).bill;
}

/** Runs the work in a store that is awake and in one that it wakes, and returns the larger bill. */
async function mostRowsRead(work: () => Promise<unknown>): Promise<number> {
  const awake = await billOf(work);
  const how = { name: "quorate/0", webSockets: "hibernate" } as const;
  await edge.runtime.unsafeEvictDurableObject(WORKER_NAME, "PeerObject", how);
  return Math.max(awake.rowsRead, (await billOf(work)).rowsRead);
}

async function compact(): Promise<void> {
  await store.compact((await store.put("last", "")).revision, { physical: true });
}

/** Returns the rows written for each put, with the compaction that removes what it overwrote. */
async function rowsOfOverwrite(count: number, keyOf: () => string): Promise<number> {
  await compact();
  const { rowsWritten } = await billOf(async () => {
    for (let each = 0; each < count; each += 1) {
      await jsonOf(await edge.fetch(`/kv/${keyOf()}`, { method: "PUT", body: VALUE }));
    }
    await compact();
  });
  return rowsWritten / count;
}

const numbered = (prefix: string, number: number): string =>
  prefix + String(number).padStart(6, "0");

async function load(
  count: number,
  keyOf: (number: number) => string,
  value: string,
): Promise<void> {
  for (let first = 0; first < count; first += 2000) {
    await store.txn({
      do: Array.from({ length: 2000 }, (_, each) => put(keyOf(first + each), value)),
    });
  }
}

test("deleted keys add no rows to a lock, a job or a listing", async () => {
  await start();
  const randomId = (): string =>
    prng.below(2 ** 31).toString(16) + prng.below(2 ** 31).toString(16);
  // A lock's key is its random lease id. They are sorted, because that loads much faster.
  const locks = Array.from({ length: MANY }, () => `lock/${randomId()}`).toSorted();
  await load(MANY, (number) => locks[number] as string, "");
  await load(10_000, (number) => numbered("sessions/", number), VALUE);
  for (const state of ["ready", "held"])
    await load(2000, () => `jobs/${state}/${randomId()}`, VALUE);
  for (const prefix of ["lock/", "sessions/", "jobs/"]) await store.delete({ prefix });
  await store.put(numbered("sessions/", 5000), "live");

  const listing = async () => expect((await store.list({ prefix: "sessions/" })).count).toBe(1);
  expect(await mostRowsRead(listing)).toBeLessThanOrEqual(300);
  const lock = () => new Mutex(store, "lock").run(() => undefined);
  expect(await mostRowsRead(lock)).toBeLessThanOrEqual(300);
  const queue = new JobQueue(store, "jobs");
  const job = async (): Promise<void> => {
    await queue.add(VALUE);
    const { promise, resolve } = Promise.withResolvers<void>();
    const worker = queue.work(() => resolve());
    await promise;
    await worker.stop();
  };
  expect(await mostRowsRead(job)).toBeLessThanOrEqual(400);
});

test("a large store is cheap to load, to overwrite in batches, and to page through", async () => {
  await start();
  const entries = Array.from({ length: MANY }, (_, each) => [numbered("k/", each), VALUE] as const);
  const { rowsWritten } = await billOf(() => store.putMany(entries));
  expect(rowsWritten / MANY).toBeLessThanOrEqual(0.1);
  const randomKey = (): string => numbered("k/", prng.below(MANY));
  // The mean needs several writebacks, so the puts are batched. `bench/serverless/bill.ts` meters single ones.
  const batches = 200;
  const batch = 100;
  await compact();
  const overwrites = await billOf(async () => {
    for (let each = 0; each < batches; each += 1) {
      const keys = new Set<string>();
      while (keys.size < batch) keys.add(randomKey());
      await store.putMany([...keys].map((key) => [key, VALUE]));
    }
    await compact();
  });
  expect(overwrites.rowsWritten / (batches * batch)).toBeLessThanOrEqual(0.75);
  const page = async (): Promise<void> => {
    expect((await store.list({ prefix: "k/" }, { limit: 10 })).count).toBe(MANY);
  };
  expect(await mostRowsRead(page)).toBeLessThanOrEqual(300);
});

test.each([
  { voters: 1, puts: 600, rowsMax: 1.3 },
  { voters: 3, puts: 200, rowsMax: 7 },
])("an overwrite among 20 keys writes at most $rowsMax rows ($voters voters)", async (given) => {
  // Three voters also delete their log later, which adds at most a row (`sql-log-store.test.ts`).
  await start(given.voters);
  const rows = await rowsOfOverwrite(given.puts, () => `k/${prng.below(20)}`);
  expect(rows).toBeLessThanOrEqual(given.rowsMax);
});

test("a put with a TTL writes at most 4 rows, with its expiry and compaction", async () => {
  await start();
  const puts = 100;
  const count = async (): Promise<number> =>
    (await jsonOf<{ count: number }>(await edge.fetch("/kv?prefix=t/"))).count;
  const { rowsWritten } = await billOf(async () => {
    for (let each = 0; each < puts; each += 1) {
      await jsonOf(await edge.fetch(`/kv/t/${each}?ttl=1`, { method: "PUT", body: VALUE }));
    }
    await expect.poll(count, { timeout: 30_000, interval: 250 }).toBe(0);
    await compact();
  });
  expect(rowsWritten / puts).toBeLessThanOrEqual(4);
});
