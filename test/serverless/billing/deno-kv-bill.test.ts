/** What Cloudflare would bill for Deno KV's operations. docs/move/deno-kv.md has these figures. */
import { deserialize, serialize } from "node:v8";
import { type Kv, openKv } from "@deno/kv";
import { afterAll, beforeAll, expect, test } from "vitest";
import { PATIENT, startServerless, type StrictEdge, untilHealthy } from "../../edge/edge.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const COUNT = 100;
const dataDir = makeTempDir("deno-kv-bill");
let edge: StrictEdge;
let kv: Kv;

beforeAll(async () => {
  edge = await startServerless(dataDir, { ...PATIENT, QUORATE_VOTERS: "1" });
  await untilHealthy(edge);
  const options = { accessToken: "any", encodeV8: serialize, decodeV8: deserialize };
  kv = await openKv(`${edge.url}/deno-kv`, options);
  await kv.set(["first"], 1);
});
afterAll(async () => {
  kv?.close();
  await edge?.stop();
  removeTempDir(dataDir);
});

type Operation = (at: number) => Promise<unknown>;

async function inTurn(operation: Operation): Promise<void> {
  for (let at = 0; at < COUNT; at += 1) await operation(at);
}

/** Returns the calls and written rows of one operation. */
async function billOf(work: () => Promise<unknown>): Promise<{ calls: number; rows: number }> {
  await edge.platform.clear();
  await work();
  const { bill } = await edge.platform.report();
  const each = { calls: bill.calls / COUNT, rows: bill.rowsWritten / COUNT };
  console.info(expect.getState().currentTestName, each);
  return each;
}

/** Removes what was overwritten or has expired, as the store does by itself later. */
async function compact(): Promise<void> {
  await using store = connect({ edge: edge.url, timeoutMilliseconds: 60_000 });
  await store.compact((await store.put("last", "")).revision, { physical: true });
}

const sum: Operation = () => kv.atomic().sum(["visits"], 1n).commit();

test.for<[string, Operation, number]>([
  ["a set of 100 bytes", (at) => kv.set(["small", at % 10], new Uint8Array(100)), 1.5],
  ["a set of 16 KiB", (at) => kv.set(["large", at % 10], new Uint8Array(16_384)), 4],
  ["a sum", sum, 1.5],
])("%s, with its compaction", async ([, operation, rowsMax]) => {
  const { calls, rows } = await billOf(() => inTurn(operation).then(compact));
  expect(calls).toBeLessThan(1.5);
  expect(rows).toBeLessThan(rowsMax);
});

test("a get", async () => {
  const { calls, rows } = await billOf(() => inTurn(() => kv.get(["first"])));
  expect(calls).toBeLessThan(1.5);
  expect(rows).toBeLessThan(0.1);
});

test("a sum among 100 concurrent ones", async () => {
  await kv.delete(["visits"]);
  const burst = () => Promise.all(Array.from({ length: COUNT }, (_, at) => sum(at)));
  const { calls, rows } = await billOf(burst);
  expect(calls).toBeLessThan(1.5);
  expect(rows).toBeLessThan(1.5);
  expect((await kv.get(["visits"])).value).toMatchObject({ value: BigInt(COUNT) });
});

test("a session, with its expiry and compaction", async () => {
  const { rows } = await billOf(async () => {
    await inTurn((at) => kv.set(["sessions", at], new Uint8Array(100), { expireIn: 1000 }));
    const last = async () => (await kv.get(["sessions", COUNT - 1])).value;
    await expect.poll(last, { timeout: 30_000, interval: 500 }).toBeNull();
    await compact();
  });
  expect(rows).toBeLessThan(4);
});
