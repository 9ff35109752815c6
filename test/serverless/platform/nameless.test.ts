/** Durable Objects that the platform doesn't tell their names, in local workerd. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { RunningEdge } from "../../../node-runner/cli/dev/edge.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { answered, edgeAt, FAST, jsonOf, PATIENT } from "../../edge/edge.ts";
import { startStrict } from "../../edge/strict-platform.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "runtime", "nameless.ts");

const dataDir = makeTempDir("nameless");
let running: RunningEdge;
let edge: ReturnType<typeof edgeAt>;

beforeAll(async () => {
  const [port = 0] = await freePorts(1);
  const variables = { ...FAST, ...PATIENT, QUORATE_VOTERS: "3", QUORATE_REPLICAS: "near/" };
  running = await startStrict({ port, peers: "durable", dataDir, entry: ENTRY, variables });
  edge = edgeAt(port);
});

afterAll(async () => {
  await running?.stop();
  removeTempDir(dataDir);
});

const put = (path: string, body: string): Promise<unknown> =>
  answered(() => edge.fetch(path, { method: "PUT", body })).then(jsonOf);

test("three voters create a store, and each starts again when it is opened by its id", async () => {
  await put("/kv/key", "value");
  for (const number of [0, 1, 2]) {
    const response = await edge.fetch(`/by-id/quorate/${number}`);
    expect(await jsonOf(response)).toMatchObject({ hash: expect.any(Number) });
  }
  expect(await (await answered(() => edge.fetch("/kv/key"))).text()).toBe("value");
});

test("a named store is created, and has a replica and a lease hub of its own", async () => {
  await put("/stores/shop/kv/near/key", "named");
  const read = async (): Promise<unknown> => {
    const response = await edge.fetch("/stores/shop/kv/near/key?consistency=serializable");
    return [await response.text(), response.headers.get("x-quorate-served-by")];
  };
  await expect.poll(read).toEqual(["named", expect.stringMatching(/^replica/)]);

  const headers = { "content-type": "application/json" };
  const body = JSON.stringify({ ttl: 60, id: "7" });
  await jsonOf(await edge.fetch("/stores/shop/lease", { method: "POST", headers, body }), 201);
  await jsonOf(await edge.fetch("/stores/shop/lease/7/keepalive", { method: "POST" }));
  expect(await jsonOf(await edge.fetch("/hub-renewals"))).toBe(1);
});

test("the retry of a start without a name doesn't hold the voters' clocks later", async () => {
  // That retry is due after two seconds. The strict platform fails the test if it holds back an input's time.
  const until = Date.now() + 3000;
  const keepWriting = async (store: string): Promise<void> => {
    while (Date.now() < until) await put(`/stores/${store}/kv/key`, store);
    const response = await answered(() => edge.fetch(`/stores/${store}/kv/key`));
    expect(await response.text()).toBe(store);
  };
  await Promise.all(["a", "a", "b", "b", "c", "c"].map(keepWriting));
});
