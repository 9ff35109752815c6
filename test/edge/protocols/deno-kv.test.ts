/** KV Connect with its real clients, Deno and `@deno/kv`, against a serverless store and a member. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { deserialize, serialize } from "node:v8";
import { openKv } from "@deno/kv";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { serveProxy } from "../../../node-runner/proxy/index.ts";
import { serveHttp2Front } from "../../../node-runner/cli/dev/http2-front.ts";
import { Quotas, bytes, connect, put } from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { createApp } from "../../../worker/app.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import type { TokenKey } from "../../support/clients/tokens.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { FAST, PATIENT, startServerless } from "../edge.ts";
import type { Edge } from "../edge.ts";
import { freshSeed } from "../../support/fresh-seed.ts";

const SEED = String(freshSeed());
const SECRET = "the-deno-kv-tests-secret-of-32-chars";
const DENO = join(
  import.meta.dirname,
  "..",
  "..",
  "..",
  "node_modules",
  "deno",
  process.platform === "win32" ? "deno.exe" : "deno",
);
const folder = makeTempDir("deno-kv");
let edge: Edge;
let key: TokenKey;

beforeAll(async () => {
  key = await makeKey("ES256", "k1");
  edge = await startServerless(join(folder, "store"), {
    ...FAST,
    ...PATIENT,
    QUORATE_VOTERS: "1",
    QUORATE_SECRET: SECRET,
    QUORATE_JWT_KEYS: JSON.stringify({ keys: [key.jwk] }),
    QUORATE_JWT_AUDIENCE: "quorate",
  });
});
afterAll(async () => {
  await edge?.stop();
  removeTempDir(folder);
});

const open = (url: string, accessToken = SECRET, more: object = {}) =>
  openKv(url, { accessToken, encodeV8: serialize, decodeV8: deserialize, ...more });

/** Each starts what Deno connects to, and returns its port. */
const TARGETS = {
  async "a serverless store"(): Promise<number> {
    const [port = 0] = await freePorts(1);
    const front = await serveHttp2Front(port, Number(new URL(edge.url as string).port));
    onTestFinished(() => front.close());
    return port;
  },
  async "the edge on Node"(): Promise<number> {
    const cluster = await startQuorate({ members: 1 });
    onTestFinished(() => cluster.stop());
    const peers = `http://${cluster.addresses[0]}`;
    const settings = { ...PATIENT, QUORATE_PEERS: peers, QUORATE_SECRET: SECRET };
    const proxy = await serveProxy(settings, { port: 0 });
    onTestFinished(() => proxy.stop());
    return proxy.port;
  },
};

test.for(Object.entries(TARGETS))(
  "Deno gets the same results from %s as from its local KV, and watches, expires and counts",
  { timeout: 120_000 },
  async ([, start]) => {
    console.log(`SEED=${SEED} npm test -- test/edge/protocols/deno-kv.test.ts`);
    const port = await start();
    const flags = ["run", "--no-lock", "--unstable-kv", "--allow-net=127.0.0.1", "--allow-env"];
    const program = [
      join(import.meta.dirname, "deno-kv-program.ts"),
      `http://127.0.0.1:${port}/deno-kv`,
      SEED,
    ];
    const env = {
      DENO_KV_ACCESS_TOKEN: SECRET,
      DENO_NO_UPDATE_CHECK: "1",
      DENO_DIR: join(folder, "deno"),
      NO_COLOR: "1",
    };
    const { stdout } = await promisify(execFile)(DENO, [...flags, ...program], {
      env,
      timeout: 100_000,
    });
    const { compared, ...rest } = JSON.parse(stdout) as { compared: [string, string][] };
    expect(compared).toHaveLength(120);
    for (const [step, [local, remote]] of compared.entries())
      expect(remote, `step ${step}`).toBe(local);
    expect(rest).toEqual({
      watched: [
        [null, null],
        ["x", "y"],
        ["x", "expires"],
        ["x", null],
      ],
      hits: "12",
      atOneRevision: 1000,
      enqueue: expect.stringContaining("not supported"),
    });
  },
);

test("@deno/kv reads, writes and watches; databases and named stores are apart", async () => {
  const paths = [
    "/deno-kv/one",
    "/deno-kv/two/",
    "/stores/acme/deno-kv/one",
    "/stores/acme/deno-kv/",
  ];
  for (const path of paths) {
    const kv = await open(`${edge.url}${path}`);
    const absent = await kv.get(["where"]);
    expect(absent.versionstamp).toBeNull();
    expect(await kv.atomic().check(absent).set(["where"], { path }).commit()).toMatchObject({
      ok: true,
    });
    expect(await kv.atomic().check(absent).delete(["where"]).commit()).toEqual({ ok: false });
    const watcher = kv.watch([["where"]]).getReader();
    expect((await watcher.read()).value).toMatchObject([{ value: { path } }]);
    await kv.delete(["where"]);
    expect((await watcher.read()).value).toMatchObject([{ value: null }]);
    const unchanged = [kv.atomic(), kv.atomic().delete(["where"]), kv.atomic()];
    const stamps = new Set<unknown>();
    for (const each of unchanged) stamps.add(JSON.stringify(await each.commit()));
    expect(stamps.size).toBe(3);
    await kv.set(["where"], path);
    await watcher.cancel();
    kv.close();
  }
});

test("permissions, queues and a full prefix are refused once, with the reason", async () => {
  const quorate = { read: ["deno-kv/app/"], write: ["deno-kv/app/"] };
  const token = await key.sign({ sub: "app", aud: "quorate", exp: secondsFromNow(600), quorate });
  await expect(open(`${edge.url}/deno-kv/app`, "wrong")).rejects.toThrow("401");
  const other = await open(`${edge.url}/deno-kv/one`, token);
  await expect(other.get(["where"])).rejects.toThrow(/403 .*permission denied/);
  await expect(
    other
      .watch([["where"]], { raw: true })
      .getReader()
      .read(),
  ).rejects.toThrow("403");
  const kv = await open(`${edge.url}/deno-kv/app`, token);
  await using operator = connect({ edge: edge.url, token: SECRET });
  await new Quotas(operator).set("deno-kv/app/", { keysMax: 1 });
  await kv.set(["a"], 1);
  await expect(kv.set(["a"], new Uint8Array(65_537))).rejects.toThrow("a value 65536");
  await expect(kv.set(["b"], 1)).rejects.toThrow(/400 the quota of a key prefix is exceeded/);
  await expect(kv.atomic().set(["a"], 2).enqueue("job").commit()).rejects.toThrow(/400 .*JobQueue/);
  await expect(kv.atomic().set(["a"], 3).sum(["a"], 1n).commit()).rejects.toThrow("non-U64 value");
  await kv.delete(["missing"]);
  expect((await kv.get(["a"])).value).toBe(1);
  const headers = { authorization: `Bearer ${token}` };
  for (const body of [Uint8Array.of(0x12, 0x7f), Buffer.alloc(100_000, Uint8Array.of(0x12, 0))]) {
    const response = await edge.fetch("/deno-kv/app/atomic_write", {
      method: "POST",
      body,
      headers,
    });
    expect([response.status, await response.text()]).toEqual([
      400,
      expect.stringMatching(/valid|items/),
    ]);
  }
});

test("a write whose outcome is unknown is not repeated by the client", async () => {
  const cluster = await startQuorate({ members: 1 });
  const env = { QUORATE_PEERS: `http://${cluster.addresses[0]}`, QUORATE_TIMEOUT_MS: "1500" };
  const app = createApp();
  const statuses: number[] = [];
  const fetcher = async (url: string, init: RequestInit): Promise<Response> => {
    const response = await app.fetch(new Request(url, init), env);
    if (url.endsWith("atomic_write")) statuses.push(response.status);
    return Object.defineProperty(response, "url", { value: url });
  };
  try {
    const kv = await open("http://localhost/deno-kv", "any", { fetcher });
    await expect.poll(() => kv.set(["a"], 1), { timeout: 30_000 }).toMatchObject({ ok: true });
    cluster.members[0]?.child.kill("SIGSTOP");
    statuses.length = 0;
    await expect(kv.set(["a"], 2)).rejects.toThrow("may or may not have been applied");
    expect(statuses).toEqual([409]);
  } finally {
    cluster.members[0]?.child.kill("SIGCONT");
    await cluster.stop();
  }
});

test("one transaction's keys with one TTL expire at one revision, for every client", async () => {
  await using store = connect({ edge: edge.url, token: SECRET });
  await using cluster = await startTestCluster();
  const embedded = cluster.connect();
  const kv = await open(`${edge.url}/deno-kv/expiry`);
  // With more keys than a shared lease takes, puts that chose their leases one by one would be split.
  const names = Array.from({ length: 110 }, (_, at) => `k${at}`);
  const puts = (prefix: string) => names.map((name) => put(prefix + name, "", { ttl: 2 }));
  const overHttp = names.map((name) => ({ put: { key: `http/${name}`, value: "", ttl: 2 } }));
  const atomic = kv.atomic();
  for (const name of names) atomic.set([name], "", { expireIn: 2000 });
  const headers = { authorization: `Bearer ${SECRET}`, "content-type": "application/json" };
  const body = JSON.stringify({ do: overHttp });
  const clients = [
    [store, "deno-kv/expiry/", () => atomic.commit()],
    [store, "http/", () => edge.fetch("/txn", { method: "POST", headers, body })],
    [store, "sdk/", () => store.txn({ do: puts("sdk/") })],
    [embedded, "embedded/", () => embedded.txn({ do: puts("embedded/") })],
  ] as const;
  const revisions = clients.map(async ([watcher, prefix, write]) => {
    const { revision } = await watcher.list({ prefix });
    await write();
    const deletes: number[] = [];
    for await (const event of watcher.as(bytes).watch({ prefix }, { fromRevision: revision + 1 })) {
      if (event.type === "delete" && deletes.push(event.revision) === names.length) break;
    }
    return new Set(deletes).size;
  });
  expect(await Promise.all(revisions)).toEqual([1, 1, 1, 1]);
});
