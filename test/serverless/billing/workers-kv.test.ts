/** Workers KV's interface on the strict platform: what its calls cost, and that replicas serve its reads. */
import { randomBytes, randomUUID } from "node:crypto";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../../shared/sdk/client/index.ts";
import { PATIENT, startServerless } from "../../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const entry = join(import.meta.dirname, "..", "..", "worker", "apps", "kv-store.ts");
const TIMES = 100;
const PATIENCE = { timeout: 60_000, interval: 200 };

async function start(variables: Record<string, string> = {}) {
  const dataDir = makeTempDir("workers-kv");
  const all = { ...PATIENT, QUORATE_VOTERS: "1", ...variables };
  const edge = await startServerless(dataDir, all, { entry });
  onTestFinished(async () => {
    await edge.stop();
    removeTempDir(dataDir);
  });
  const call = async (...values: unknown[]): Promise<unknown> => {
    const response = await fetch(`${edge.url}/call`, {
      method: "POST",
      body: JSON.stringify(values),
    });
    if (!response.ok) throw new Error(await response.text());
    return response.json();
  };
  return { ...edge, call };
}

test("a replica serves metadata and bulk reads under its lease, and follows a value of 25 MiB", async () => {
  const { call, platform, url } = await start({ QUORATE_REPLICAS: "*", QUORATE_READ_LEASES: "*" });
  const large = randomBytes(25 * 1024 * 1024);
  const read = async (): Promise<unknown[]> => {
    await platform.clear();
    const one = await call("getWithMetadata", "a");
    const results = [one, await call("getWithMetadata", ["a", "b"]), await call("get", ["b", "a"])];
    const called = Object.keys((await platform.report()).attempts);
    return [...results, called.filter((name) => !name.startsWith("replica:"))];
  };
  for (const value of ["1", "2"]) {
    await call("put", "a", value, { metadata: value, expirationTtl: 3600 });
    const found = { value, metadata: value };
    const results = [{ ...found, cacheStatus: null }, [found, null], [null, value]];
    expect((await read()).slice(0, 3)).toEqual(results);
    await expect.poll(read, PATIENCE).toEqual([...results, []]);
    if (value === "2") break;
    const echo = await fetch(`${url}/large`, { method: "POST", body: large });
    expect(large.equals(Buffer.from(await echo.arrayBuffer()))).toBe(true);
  }
  expect(await call("list", { limit: 1 })).toMatchObject({
    keys: [{ name: "a", metadata: "2", expiration: expect.any(Number) }],
  });
});

test("a session costs at most 4 written rows, with its expiry and its compaction", async () => {
  const { call, platform, url } = await start();
  await using store = connect({ edge: url, transport: "post" });
  const session = "s".repeat(200);
  const put = (at: number, options = {}) => call("put", `${at}-${randomUUID()}`, session, options);
  const figures: Record<string, { calls: number; rows: number }> = {};
  const count = async (
    name: string,
    each: (at: number) => Promise<unknown>,
    end = async () => {},
  ) => {
    await platform.clear();
    for (let at = 0; at < TIMES; at += 1) await each(at);
    await end();
    const { calls, rowsWritten } = (await platform.report()).bill;
    figures[name] = { calls: calls / TIMES, rows: rowsWritten / TIMES };
  };
  const compact = async () => {
    const { revision } = await store.list({ all: true }, { limit: 1 });
    await store.compact(revision, { physical: true });
  };
  const expire = async () => {
    await expect.poll(() => store.count({ all: true }), { ...PATIENCE, interval: 1000 }).toBe(0);
    await compact();
  };
  await call("put", "first", "");
  await call("delete", "first");
  await count("session", (at) => put(at, { expirationTtl: 2 }), expire);
  await count("with metadata", (at) => put(at, { expirationTtl: 2, metadata: { at } }), expire);
  // Each of these has a lease of its own, as in a store with few sessions.
  const expiration = Math.ceil(Date.now() / 1000) + 3600;
  await count(
    "session with its own lease",
    (at) => put(at, { expiration: expiration + at }),
    async () => {
      const { entries } = await store.list({ all: true });
      for (const { lease } of entries)
        await store.scope.client.call({ method: "leaseRevoke", id: lease });
      await compact();
    },
  );
  await count("overwrite", (at) => call("put", `${at % 20}`, session), compact);
  await count("get", (at) => call("get", `${at % 20}`));
  await count("getWithMetadata", (at) => call("getWithMetadata", `${at % 20}`));
  await count("cached", () => call("get", "0", { cacheTtl: 3600 }));
  for (let at = 20; at < TIMES; at += 1) await call("put", `${at}`, session);
  await count("list", () => call("list"));
  await count("delete", (at) => call("delete", `${at}`), compact);
  console.table(figures);
  expect(figures["session"]?.rows).toBeLessThanOrEqual(4);
  expect(figures["with metadata"]?.rows).toBeLessThanOrEqual(4);
  expect(figures["session with its own lease"]?.rows).toBeLessThanOrEqual(4);
  expect(figures["cached"]).toEqual({ calls: 1 / TIMES, rows: 0 });
});
