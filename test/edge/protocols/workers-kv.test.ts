/** Workers KV's interface in workerd, beside miniflare's KV: over a serverless store and over a member. */
import { join } from "node:path";
import { Miniflare, convertV4MiniflareOptions } from "miniflare";
import { afterAll, beforeAll, expect, test } from "vitest";
import { bundle } from "../../../node-runner/cli/dev/edge.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { PATIENT } from "../edge.ts";
import { freshSeed } from "../../support/fresh-seed.ts";

const SEED = freshSeed();
const ROUNDS = Number(process.env["ROUNDS"] ?? 3);

let cluster: Cluster;
let workers: Miniflare;
let url: URL;

beforeAll(async () => {
  cluster = await startQuorate({ members: 1 });
  const contents = await bundle(
    join(import.meta.dirname, "..", "..", "worker", "apps", "kv-app.ts"),
  );
  const worker = {
    compatibilityDate: "2026-11-02",
    compatibilityFlags: ["nodejs_compat"],
    modules: [{ type: "ESModule" as const, path: "index.js", contents }],
  };
  const binding = (name: string, props: Record<string, string | string[]> = {}) => ({
    name,
    entrypoint: "KVEntrypoint",
    props,
  });
  const app = {
    ...worker,
    name: "app",
    bindings: PATIENT,
    kvNamespaces: ["REAL", "OLD"],
    durableObjects: { PEER: { className: "PeerObject", useSQLite: true } },
    serviceBindings: {
      BOUND: binding("app", { namespace: "bound/", read: ["bound/"], write: ["bound/"] }),
      WHOLE: binding("app"),
      READ_ONLY: binding("app", { namespace: "bound/", read: ["bound/"] }),
      WRITE_ONLY: binding("app", { namespace: "bound/", write: ["bound/"] }),
      ON_MEMBERS: binding("edge"),
      WRAPPED: binding("app", { namespace: "wrapped/" }),
      SCRATCH: binding("app", { namespace: "scratch/" }),
      NO_ENTRYPOINT: "edge",
    },
  };
  const members = { ...PATIENT, QUORATE_PEERS: `http://${cluster.addresses[0]}` };
  const edge = { ...worker, name: "edge", bindings: members };
  workers = new Miniflare(convertV4MiniflareOptions({ workers: [app, edge] }));
  url = await workers.ready;
});
afterAll(async () => {
  await workers?.dispose();
  await cluster?.stop();
});

async function play(scene: string): Promise<unknown> {
  const response = await fetch(new URL(scene, url));
  const text = await response.text();
  if (!response.ok) throw new Error(text);
  return JSON.parse(text) as unknown;
}

test("random calls return and throw what miniflare's KV does", async () => {
  console.log(`SEED=${SEED} npm test -- test/edge/protocols/workers-kv.test.ts`);
  for (let round = 0; round < ROUNDS; round += 1) {
    const rows = (await play(`random/${SEED + round}`)) as {
      call: string;
      real: unknown;
      others: unknown[];
    }[];
    expect(rows).toHaveLength(100);
    for (const { call, real, others } of rows)
      expect(others, call).toEqual([real, real, real, real]);
  }
});

test("the wrapper takes what KV takes, and RPC refuses what it would lose", async () => {
  const { rows, ...rest } = (await play("uncloneable")) as { rows: [string, ...unknown[]][] };
  expect(rows).toHaveLength(9);
  for (const [name, real, ...others] of rows) {
    expect(String(real), name).not.toMatch(/^\w*Error/);
    expect(others, name).toEqual([real, real]);
  }
  const advice = expect.stringMatching(/^TypeError: .* Wrap the binding in kvBinding/);
  expect(rest).toEqual({ byRpc: [advice, advice], written: null });
});

test("calls that start together share a call on the binding, 200 at a time", async () => {
  const refused = expect.stringContaining("414");
  expect(await play("batches")).toEqual({ afterPuts: 1, afterGets: 3, isRight: true, refused });
});

test("cacheTtl serves a stale value and the app's own writes, and other reads stay strict", async () => {
  const row = ["first", "another's", "own"];
  await play("cached/0");
  expect(await play("cached/1")).toEqual([row, row, row]);
});

test("values of up to 25 MiB are written and read as streams and whole", async () => {
  const row = [true, "m", true, true];
  expect(await play("large")).toEqual({ rows: [row, row, row], left: 0 });
});

test("a move reads and lists through to the old namespace, and the copy undoes no write", async () => {
  const state = {
    one: ["old", "new", null, null],
    bulk: [{ value: "old", metadata: "move/1000" }, { value: "new", metadata: null }, null, null],
    isListed: [true, true],
  };
  const first = { copied: 197, calls: 1 };
  expect(await play("move")).toEqual({ states: [state, state, state], first, marks: 0 });
});

test("unstorage's driver for a KV binding works unchanged", async () => {
  const [real, quorate] = (await play("unstorage")) as unknown[][];
  expect(quorate).toEqual(real);
  expect(quorate?.slice(0, 4)).toEqual([{ born: 1815 }, false, [1, 2, 255], ["raw", "users:ada"]]);
});

test("the client watches and updates the same keys, and its write drops the metadata", async () => {
  expect(await play("shared")).toEqual([
    "free",
    { value: "free then paid", metadata: null, cacheStatus: null },
  ]);
});

test("a TTL below a minute expires the value with its metadata", async () => {
  await play("shortTtl");
  await expect.poll(() => play("shortLeft"), { timeout: 30_000, interval: 200 }).toBe(0);
});

test("refusals have KV's form, and say what to do", async () => {
  expect(await play("refusals")).toEqual({
    large: "Error: KV PUT failed: 413 Value length of 26214401 exceeds limit of 26214400.",
    broken: expect.stringMatching(/^Error: KV PUT failed: 500 broke/),
    pieces: 0,
    writeOnly: "undefined",
    cachedElsewhere: expect.stringMatching(/^Error: KV GET failed: 403/),
    noEntrypoint: expect.stringMatching(/^Error: KV GET failed: 50. .*entrypoint = "KVEntrypoint"/),
    notRunning: expect.stringMatching(/502 .*"app-store" not found. Is the local store running/),
    noService: expect.stringMatching(/^TypeError: kvBinding needs a service binding/),
    noOld: expect.stringMatching(/^TypeError: movingFrom must be a Workers KV binding/),
    oldAsOptions: "TypeError: Pass the old namespace as { movingFrom }.",
    noStore: expect.stringMatching(/^TypeError: kvNamespace needs a store/),
    noSource: expect.stringMatching(/^TypeError: copyKv needs two KV namespaces/),
    noTarget: expect.stringMatching(/^TypeError: finishKvMove needs/),
    endless: expect.stringMatching(/^Error: KV PUT failed: 413 Value length exceeds/),
    readOnly: expect.stringMatching(/^Error: KV PUT failed: 403 .*permission denied/),
    reserved: expect.stringMatching(/^Error: KV DELETE failed: 400 The key is reserved/),
    hidden: [],
    cursor: expect.stringMatching(/^Error: KV GET failed: 400 Invalid cursor/),
  });
});

test("copyKv moves values, metadata and expiries in pages, and large values too", async () => {
  expect(await play("copy")).toEqual({
    first: { copied: 2, tooLarge: [], cursor: expect.any(String) },
    second: { copied: 1, tooLarge: [] },
    keys: [
      { name: "copy/binary", metadata: { n: 1 }, expiration: 2_100_000_000 },
      { name: "copy/large" },
      { name: "copy/text" },
    ],
    length: 2_000_000,
    value: "buffer 255,0",
  });
});

test("copyKv into a binding without kvBinding keeps the app's writes too", async () => {
  expect(await play("bareCopy")).toEqual([[1, ["new", null, "old"]], 3]);
});
