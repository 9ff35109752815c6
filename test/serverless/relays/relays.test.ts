/** A voter's tree of relays in workerd, on the strict platform. The simulator covers its faults. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { connect } from "../../../shared/sdk/client/index.ts";
import { answered, jsonOf, PATIENT, startServerless, type StrictEdge } from "../../edge/edge.ts";
import { edits } from "../../edge/strict-platform.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "apps", "crowd-app.ts");
const CROWD = 200;

/**
 * A crowd is smaller than in production, and no window or interval ends. So the tree and its batches depend
 * on the calls that wait together, and not on the machine's speed.
 */
const BY_COUNT = [
  ...edits("worker/upstream/batching/caller-count.ts", {
    "WINDOW_MILLISECONDS = 1000": "WINDOW_MILLISECONDS = 1e9",
  }),
  ...edits("worker/objects/relay/tree-sizer.ts", {
    "WINDOW_MILLISECONDS = 1000": "WINDOW_MILLISECONDS = 1e9",
    "DIRECT_CALLS_MAX = 400": "DIRECT_CALLS_MAX = 50",
    "LEAF_CALLS = 500": "LEAF_CALLS = 2000",
  }),
  ...edits("worker/objects/relay/relay-core.ts", {
    "intervalMilliseconds: 20": "intervalMilliseconds: 1e9",
  }),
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

test("a few callers pass no relay, however many calls they make", async () => {
  expect(await eventsOf(() => increments(20, 25))).toEqual({ voter: 500, relays: 0 });
  const range = { method: "POST", body: JSON.stringify({ key: btoa("counter") }) };
  const ranges = async (): Promise<void> => {
    for (let done = 0; done < 80; done += 1) await jsonOf(await edge.fetch("/v3/kv/range", range));
  };
  expect(await eventsOf(ranges)).toEqual({ voter: 80, relays: 0 });
});

test(
  "a crowd gets a tree, and its calls then reach the voter in batches",
  { timeout: 180_000 },
  async () => {
    const before = await counter();
    await increments(CROWD, 15);
    const events = await eventsOf(() => increments(CROWD, 15));
    expect(await counter()).toBe(before + 6000);
    expect(events.relays).toBeGreaterThanOrEqual(3000);
    expect(events.voter).toBeLessThanOrEqual(3000 / 10);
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

test("with QUORATE_RELAYS=off, neither a crowd nor an overload starts a relay", async () => {
  const folder = makeTempDir("no-relays");
  const variables = { ...PATIENT, QUORATE_VOTERS: "1", QUORATE_RELAYS: "off" };
  const direct = await startServerless(folder, variables, { entry: ENTRY, without: BY_COUNT });
  onTestFinished(async () => {
    await direct.stop();
    removeTempDir(folder);
  });
  const increment = async () => jsonOf(await answered(() => direct.fetch("/crowd/increments/2")));
  await increment();
  await Promise.all(Array.from({ length: CROWD }, increment));
  const overloadOnce = { faults: [{ kind: "overloaded", count: 1 }] } as const;
  await direct.platform.set(overloadOnce);
  await increment();
  await direct.platform.set(overloadOnce);
  await using client = connect({ edge: direct.url ?? "", timeoutMilliseconds: 30_000 });
  await client.put("by-socket", "1");
  const { attempts, enforced } = await direct.platform.report();
  expect(enforced.faults).toBe(2);
  expect(Object.keys(attempts).filter((call) => /^(relay|region):/.test(call))).toEqual([]);
});
