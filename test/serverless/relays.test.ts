/** A voter's tree of relays in workerd, on the strict platform. The simulator covers its faults. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect } from "../../shared/sdk/client/index.ts";
import { answered, jsonOf, PATIENT, startServerless, type StrictEdge } from "../edge/edge.ts";
import type { Edit } from "../sim/mutants.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";

const ENTRY = join(import.meta.dirname, "..", "worker", "crowd-app.ts");
const SIZER = "worker/objects/relay/tree-sizer.ts";
const CALLERS = 200;
const BURST_CALLS = 100;
const INTERVAL_MILLISECONDS = 20;

/** The tree grows with the number of calls, and not with their rate, which depends on the machine. */
const BY_COUNT: readonly Edit[] = [
  { file: SIZER, find: "WINDOW_MILLISECONDS = 1000", replace: "WINDOW_MILLISECONDS = 1e9" },
  { file: SIZER, find: "BURST_MILLISECONDS = 200", replace: "BURST_MILLISECONDS = 1e9" },
  { file: SIZER, find: "BURST_IN_FLIGHT = 32", replace: "BURST_IN_FLIGHT = 1" },
  { file: SIZER, find: "LEAF_CALLS = 500", replace: "LEAF_CALLS = 2000" },
];

const dataDir = makeTempDir("relays");
let edge: StrictEdge;

beforeAll(async () => {
  const variables = { ...PATIENT, QUORATE_VOTERS: "1", QUORATE_JURISDICTION: "eu" };
  edge = await startServerless(dataDir, variables, { entry: ENTRY, without: BY_COUNT });
  await jsonOf(await answered(() => edge.fetch("/crowd/increments/1")));
});
afterAll(async () => {
  await edge?.stop();
  removeTempDir(dataDir);
});

async function increments(callers: number, each: number): Promise<void> {
  const call = async (): Promise<unknown> =>
    jsonOf(await edge.fetch(`/crowd/increments/${each}`, { signal: AbortSignal.timeout(120_000) }));
  await Promise.all(Array.from({ length: callers }, call));
}

const counter = async (): Promise<number> => Number(await (await edge.fetch("/kv/counter")).text());

/** Returns the calls that the voter and its relays have got during the work. */
async function eventsOf(work: () => Promise<unknown>): Promise<{ voter: number; relays: number }> {
  await edge.platform.clear();
  await work();
  const attempts = Object.entries((await edge.platform.report()).attempts);
  const sum = (name: string): number =>
    attempts.reduce((total, [call, count]) => total + (call.startsWith(name) ? count : 0), 0);
  return { voter: sum("quorate/0@eu "), relays: sum("relay:quorate/0@eu:") };
}

test("a quiet store's calls pass no relay", async () => {
  expect(await eventsOf(() => increments(8, 10))).toEqual({ voter: 80, relays: 0 });
});

test.for([
  // Each caller has a call in flight when the first response tells of the tree.
  { store: "a quiet store", directMax: CALLERS + BURST_CALLS - 80 },
  { store: "a store with a tree", directMax: 0 },
])(
  "3000 calls of 200 callers reach the voter of $store in batches",
  { timeout: 180_000 },
  async ({ directMax }) => {
    const [before, began] = [await counter(), performance.now()];
    const events = await eventsOf(() => increments(CALLERS, 15));
    const intervals = (performance.now() - began) / INTERVAL_MILLISECONDS;
    const direct = (await edge.platform.report()).attempts["quorate/0@eu link"] ?? 0;
    expect(await counter()).toBe(before + 3000);
    expect(direct).toBeLessThanOrEqual(directMax);
    expect(events.relays).toBeGreaterThanOrEqual(3000 - direct);
    // One batch leaves in each interval, so a slow machine fills it less.
    expect(events.voter - direct).toBeLessThanOrEqual(1 + intervals);
  },
);

test("the HTTP API and a client that POSTs use the relays, and a slow call holds up no other", async () => {
  await using client = connect({ edge: edge.url ?? "", transport: "post" });
  await client.put("posted", "first");
  const calls: (() => Promise<unknown>)[] = [
    async () => jsonOf(await edge.fetch("/kv/by-http", { method: "PUT", body: "1" })),
    () => client.put("posted", "second"),
    async () => expect((await client.get("posted"))?.value).toBe("second"),
    async () =>
      expect(await jsonOf(await edge.fetch("/crowd/besideSlow/10"))).toEqual([10, "released"]),
  ];
  for (const call of calls) expect((await eventsOf(call)).relays).toBeGreaterThan(0);
});

test("relays write no row, and reads through them write none either", async () => {
  await eventsOf(() => Promise.all(Array.from({ length: 50 }, counter)));
  expect((await edge.platform.report()).bill.rowsWritten).toBe(0);
});

test.each(["disconnected", "lostResponse"] as const)(
  "while the top relay's calls are %s, its children call the voter, and the edge doesn't",
  async (kind) => {
    const before = await counter();
    await edge.platform.set({ faults: [{ kind, objects: "^relay:.*:0\\.0$" }] });
    await eventsOf(() => increments(20, 5));
    const { attempts } = await edge.platform.report();
    await edge.platform.set({ faults: [] });
    expect(await counter()).toBe(before + 100);
    const direct = Object.keys(attempts).filter((call) => !call.startsWith("relay:"));
    expect(direct).toEqual(["quorate/0@eu linkGroup"]);
  },
);
