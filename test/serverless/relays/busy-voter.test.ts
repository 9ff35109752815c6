/** What leaves a busy voter for regional relays: hot reads, and sockets that make many calls. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect } from "../../../shared/sdk/client/index.ts";
import { answered, jsonOf, PATIENT, startServerless, type StrictEdge } from "../../edge/edge.ts";
import { edits } from "../../edge/strict-platform.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { treeAfter } from "./tree-edits.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "apps", "near-app.ts");
const PATIENCE = { timeout: 60_000, interval: 50 };

/** An object is busy after a number of calls, and not at a rate, which depends on the machine. */
const BY_COUNT = [
  ...treeAfter(50, 50),
  ...edits("worker/host/link/occupancy.ts", {
    "WINDOW_MILLISECONDS = 1000": "WINDOW_MILLISECONDS = 1e15",
    "FULL_CALLS = 400": "FULL_CALLS = 100",
    "OVERLOAD_CALLS = 800": "OVERLOAD_CALLS = -1",
    "KEPT_SOCKETS = 250": "KEPT_SOCKETS = 2",
  }),
];

const dataDir = makeTempDir("busy-voter");
let edge: StrictEdge;

const near = async (path: string): Promise<unknown> =>
  jsonOf(await answered(() => edge.fetch(`/near/${path}`)));
const client = (options: Parameters<typeof connect>[0]) =>
  connect({ edge: edge.url, timeoutMilliseconds: 30_000, ...options });

beforeAll(async () => {
  const variables = { ...PATIENT, QUORATE_VOTERS: "1" };
  edge = await startServerless(dataDir, variables, { entry: ENTRY, without: BY_COUNT });
  await near("open/put?key=hot");
});
afterAll(async () => {
  await edge?.stop();
  removeTempDir(dataDir);
});

/** Returns the work's result, and the kinds of objects that were called for it. */
async function traced(work: () => Promise<unknown>): Promise<[result: unknown, called: string[]]> {
  await edge.platform.clear();
  const result = await work();
  const calls = Object.keys((await edge.platform.report()).attempts);
  return [result, [...new Set(calls.map((call) => /^\w+/.exec(call)?.[0] ?? ""))]];
}

test("a quiet store serves session reads itself", async () => {
  expect(await traced(() => near("open/session?key=hot"))).toEqual(["first", ["quorate"]]);
});

test("every protocol's session and bounded reads of a hot key end in the region", async () => {
  const bounded = { consistency: { maxAgeMilliseconds: 60_000 } };
  const reads = [
    () => near("open/session?key=hot"),
    async () => (await edge.fetch("/kv/hot?consistency=serializable")).text(),
    async () => {
      // With a platform of its own, it shares no cache that an earlier read has filled.
      await using posting = client({ transport: "post", platform: {} });
      return (await posting.get("hot", bounded))?.value;
    },
  ];
  for (const read of reads)
    await expect.poll(() => traced(read), PATIENCE).toEqual(["first", ["region"]]);
  const { headers } = await edge.fetch("/kv/hot?consistency=serializable");
  expect(headers.get("x-quorate-served-by")).toBe("relay");
  await traced(() => near("open/together?key=hot"));
  expect(Object.values((await edge.platform.report()).attempts)).toEqual([1]);
  expect((await traced(() => near("open/get?key=hot")))[1]).toEqual(["relay", "quorate"]);
});

test("such reads see their session's writes, and others' without any TTL", async () => {
  await using writer = client({ transport: "post" });
  const session = async () => (await writer.get("hot", { consistency: "session" }))?.value;
  for (const value of ["1", "2", "3"]) {
    await writer.put("hot", value);
    expect(await session()).toBe(value);
    await expect.poll(() => near("open/session?key=hot"), PATIENCE).toBe(value);
  }
  await writer.delete("hot");
  expect(await session()).toBeUndefined();
});

test("they spread over more relays, and go to the voter's tree while those fail", async () => {
  await near("open/put?key=hot");
  await edge.platform.clear();
  for (let count = 0; count < 200; count += 1) await near("open/session?key=hot");
  const calls = Object.keys((await edge.platform.report()).attempts);
  expect(calls).toContainEqual(expect.stringMatching(/:relay\.[1-9] linkGroup$/));
  await edge.platform.set({ faults: [{ kind: "disconnected", objects: "^region:" }] });
  expect(await near("open/session?key=hot")).toBe("first");
  await edge.platform.set({ faults: [] });
});

test("a voter sheds busy sockets to relays, and every call applies once", async () => {
  const stores = Array.from({ length: 12 }, () => client({ store: "shedding" }));
  await stores[0]?.put("counter", "0");
  await Promise.all(stores.map((store) => store.get("counter")));
  const [, called] = await traced(() =>
    Promise.all(
      stores.map(async (store) => {
        for (let count = 0; count < 30; count += 1) await store.increment("counter");
      }),
    ),
  );
  expect([(await stores[0]?.get("counter"))?.value, called]).toEqual([
    "360",
    expect.arrayContaining(["region"]),
  ]);
  await Promise.all(stores.map(async (store) => store.close()));
});
