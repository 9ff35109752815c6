/** `openStore`, `connect` and bindings read from the replica of their region, and never see less for it. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { atomically, connect } from "../../../shared/sdk/client/index.ts";
import { answered, jsonOf, PATIENT, startServerless, type StrictEdge } from "../../edge/edge.ts";
import { makeKey, secondsFromNow, type TokenKey } from "../../support/clients/tokens.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "apps", "near-app.ts");
const SECRET = "the-near-reads-tests-secret-of-32-chars";
const PATIENCE = { timeout: 60_000, interval: 100 };
const dataDir = makeTempDir("near-reads");
let edge: StrictEdge;
let key: TokenKey;

const near = async (path: string): Promise<unknown> =>
  jsonOf(await answered(() => edge.fetch(`/near/${path}`)));
const client = (options: Parameters<typeof connect>[0] = {}) =>
  connect({ edge: edge.url, token: SECRET, timeoutMilliseconds: 30_000, ...options });

beforeAll(async () => {
  key = await makeKey("ES256", "k1");
  const variables = {
    ...PATIENT,
    QUORATE_VOTERS: "1",
    QUORATE_REPLICAS: "near/,flags/",
    QUORATE_READ_LEASES: "flags/",
    QUORATE_REPLICA_WAIT_MS: "10000",
    QUORATE_SECRET: SECRET,
    QUORATE_JWT_KEYS: JSON.stringify({ keys: [key.jwk] }),
    QUORATE_JWT_AUDIENCE: "quorate",
  };
  edge = await startServerless(dataDir, variables, { entry: ENTRY });
  for (const query of ["near/a", "flags/a", "far", "near/a&store=named"])
    await near(`open/put?key=${query}`);
});
afterAll(async () => {
  await edge?.stop();
  removeTempDir(dataDir);
});

/** Returns the read's result, and the kinds of objects that were called for it. */
async function traced(path: string): Promise<[result: unknown, called: string[]]> {
  await edge.platform.clear();
  const result = await near(path);
  const calls = Object.keys((await edge.platform.report()).attempts);
  const kinds = calls.map((call) =>
    /^replica:[^:]+:[a-z]/.test(call) ? "regional replica" : "other",
  );
  return [result, [...new Set(kinds)]];
}

test.for([
  "open/session?key=near/a",
  "open/session?key=flags/a",
  "open/session?key=near/a&store=named",
  "binding/get?key=flags/a",
])("%s calls only the replica of the isolate's region", async (path) => {
  await expect.poll(() => traced(path), PATIENCE).toEqual(["first", ["regional replica"]]);
});

test.for(["open", "binding"])("reads that start together share a call: %s", async (via) => {
  const callsOf = async (): Promise<unknown> => {
    await edge.platform.clear();
    expect(await near(`${via}/together?key=near/a`)).toEqual(Array(20).fill("first"));
    return Object.entries((await edge.platform.report()).attempts);
  };
  await expect
    .poll(callsOf, PATIENCE)
    .toEqual([[expect.stringMatching(/^replica:.* linkGroup$/), 1]]);
});

test("linearizable reads of openStore go through the replica, and see every write", async () => {
  await using writer = client();
  // The writer's request gives the isolate its region, whose replica may be new.
  await writer.put("near/b", "");
  await expect
    .poll(() => traced("open/session?key=near/a"), PATIENCE)
    .toEqual(["first", ["regional replica"]]);
  for (const route of ["get", "getMany", "list"]) {
    await writer.put("near/b", route);
    const [value, called] = await traced(`open/${route}?key=near/b`);
    expect([value, called.includes("regional replica")]).toEqual([route, true]);
  }
  expect(await traced("open/get?key=far")).toEqual(["first", ["other"]]);
  // The client learns from the replica which store it reads.
  expect(await near("open/token?key=near/a&store=named")).toMatch(/^[\da-f]+-\d+$/);
});

test("a snapshot that begins in a prefix with a read lease has the other keys' last writes", async () => {
  await using store = client();
  const headers = { authorization: `Bearer ${SECRET}` };
  const servedBy = async () =>
    (await edge.fetch("/kv/flags/a", { headers })).headers.get("x-quorate-served-by");
  await expect.poll(servedBy, PATIENCE).toContain("by lease");
  for (const value of ["1", "2", "3"]) {
    await near("binding/get?key=flags/a");
    await store.put("far", value);
    expect(await near("open/snapshot?key=flags/a")).toMatchObject({ result: ["first", value] });
    const read = atomically(store, async (tx) => [await tx.get("flags/a"), await tx.get("far")]);
    expect((await read).result).toEqual(["first", value]);
  }
});

test.for(["socket", "post"] as const)("connect reads from a replica by %s", async (transport) => {
  const quorate = { read: ["near/a", "near/c"], write: ["near/c"] };
  const token = await key.sign({ sub: "app", aud: "quorate", exp: secondsFromNow(600), quorate });
  await using store = client({ transport, token });
  const headers = { authorization: `Bearer ${SECRET}` };
  const servedBy = async () =>
    (await edge.fetch("/kv/near/a", { headers })).headers.get("x-quorate-served-by");
  await expect.poll(servedBy, PATIENCE).toMatch(/^replica/);
  await edge.platform.clear();
  for (let count = 0; count < 5; count += 1)
    expect((await store.get("near/a"))?.value).toBe("first");
  const calls = Object.entries((await edge.platform.report()).attempts);
  // A socket's reads share one link to the replica.
  expect(calls.filter(([call]) => call.startsWith("replica:")).map(([, count]) => count)).toEqual([
    transport === "socket" ? 1 : 5,
  ]);
  for (const value of ["1", "2", "3"]) {
    await store.put("near/c", value);
    expect((await store.getMany(["near/c", "near/a"]))[0]?.value).toBe(value);
    expect((await store.get("near/c", { consistency: "session" }))?.value).toBe(value);
  }
  await expect(store.get("near/b")).rejects.toThrow("permission denied");
  await expect(store.get("near/a", { revision: 1e9 })).rejects.toMatchObject({ code: "futureRev" });
});

test("a socket's reads go on while its replica restarts", async () => {
  await using store = client({ transport: "socket" });
  await edge.platform.clear();
  await store.get("near/a");
  const calls = Object.keys((await edge.platform.report()).attempts);
  const name = calls.find((call) => call.startsWith("replica:"))?.replace(/ \w+$/, "") ?? "";
  const replicas = await edge.runtime.getDurableObjectNamespace("REPLICA");
  const replica = replicas.getByName(name) as unknown as { restart(): Promise<void> };
  await expect(async () => replica.restart()).rejects.toThrow("restarted");
  for (const value of ["1", "2"]) {
    await store.put("near/d", value);
    expect((await store.get("near/d"))?.value).toBe(value);
  }
});
