/** Stores on the strict platform, whose durable writes take 200 ms. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect, get } from "../../../shared/sdk/client/index.ts";
import { answered, jsonOf, PATIENT, startServerless, type StrictEdge } from "../../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { DEFAULT_RULES } from "../../worker/platform/rules.ts";

const dataDir = makeTempDir("slow-disk");
let edge: StrictEdge;

beforeAll(async () => {
  const rules = { outputGateMilliseconds: 200 };
  edge = await startServerless(dataDir, { ...PATIENT, QUORATE_VOTERS: "1" }, { rules });
  await jsonOf(await answered(() => edge.fetch("/kv/key", { method: "PUT", body: "value" })));
});
afterAll(async () => {
  await edge?.stop();
  removeTempDir(dataDir);
});

function socketTo(store?: string) {
  return connect({ edge: edge.url, store, transport: "socket", timeoutMilliseconds: 30_000 });
}

/** Opens a socket, reads in several ways, and returns the rows that were written meanwhile. */
async function rowsOfReads(name?: string): Promise<number> {
  await edge.platform.clear();
  await using store = socketTo(name);
  for (const consistency of ["linearizable", "serializable", "session"] as const) {
    expect((await store.get("key", { consistency }))?.value).toBe("value");
  }
  await Promise.all([store.list({ prefix: "k" }), store.count({ prefix: "k" })]);
  await store.txn({ do: [get("key")] });
  return (await edge.platform.report()).bill.rowsWritten;
}

test("neither a new socket nor its reads write a row", async () => {
  // A fence row would be there at every attempt, unlike a row of the store's background work.
  await expect.poll(() => rowsOfReads()).toBe(0);
});

test("a socket without subrequests left is replaced, so that its reads write no row", async ({
  onTestFinished,
}) => {
  await edge.platform.set({ subrequestsMax: 2 });
  onTestFinished(() => edge.platform.set({ subrequestsMax: DEFAULT_RULES.subrequestsMax }));
  await expect.poll(() => rowsOfReads()).toBe(0);
  expect((await edge.platform.report()).enforced.subrequestsMax).toBeGreaterThan(0);
});

test("a named store with three voters is created, reads without a row, and renews a lease", async () => {
  const post = (path: string, body = "") =>
    edge.fetch(`/stores/three${path}`, { method: "POST", body });
  const created = await edge.fetch("/stores/three", { method: "PUT", body: '{"voters":3}' });
  expect(created.status).toBeOneOf([201, 202]);
  await jsonOf(await edge.fetch("/stores/three/kv/key", { method: "PUT", body: "value" }));
  await expect.poll(() => rowsOfReads("three")).toBe(0);
  const { id } = await jsonOf<{ id: string }>(await post("/lease", '{"ttl":60}'), 201);
  for (let count = 0; count < 20; count += 1) await jsonOf(await post(`/lease/${id}/keepalive`));
});
