/**
 * `quorate grpc-proxy` as a process in front of local workerd: its cost, outages, and who may call it.
 *
 * @module-tag extended
 */
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { WORKER_NAME } from "../../../node-runner/cli/dev/edge.ts";
import { Auth, Lease } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import {
  HealthCheckResponse_ServingStatus as Serving,
  Health,
} from "../../../shared/api/gen/grpc/health/v1/health_pb.js";
import { utf8 } from "../../../shared/base/bytes.ts";
import { expectRefused } from "../../api/api-suite.ts";
import { PATIENT } from "../../edge/edge.ts";
import { edits, startStrict } from "../../edge/strict-platform.ts";
import type { Edit } from "../../sim/mutants/mutants.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { failureOf } from "../../support/failure-of.ts";
import { CertificateAuthority } from "../../support/processes/certificates.ts";
import { runQuorate } from "../../support/processes/command.ts";
import { startGrpcProxy } from "../../support/processes/grpc-proxy.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { TcpProxy } from "../../support/processes/tcp-proxy.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const SECRET = "the-secret-of-the-edge";
const KEY = utf8("key");
const ROOT = { name: "root", password: "root's password" };
const RESUME_MILLISECONDS = 60_000;
/** Every socket that may go to a regional relay does. */
const NO_ROOM = edits("worker/host/link/occupancy.ts", {
  "VOTER_SOCKETS_MAX = 1000": "VOTER_SOCKETS_MAX = 0",
});

const dataDir = makeTempDir("grpc-proxy");
const signer = await makeKey("HS256", "test");
const [port = 0] = await freePorts(1);
const EDGE = `http://127.0.0.1:${port}`;
let edge: Awaited<ReturnType<typeof startStrict>>;

async function deploy(without: readonly Edit[] = []): Promise<void> {
  const variables = {
    ...PATIENT,
    QUORATE_VOTERS: "1",
    QUORATE_SECRET: SECRET,
    QUORATE_JWT_KEYS: JSON.stringify({ keys: [signer.jwk] }),
    QUORATE_USER: ROOT.name,
    QUORATE_PASSWORD: ROOT.password,
  };
  edge = await startStrict({ port, peers: "durable", dataDir, variables, without });
}

beforeAll(() => deploy());
afterAll(async () => {
  await edge?.stop();
  removeTempDir(dataDir);
});

async function proxy(flags: readonly string[] = [], env: Record<string, string> = {}) {
  const all = [`--edge=${EDGE}`, "--command-timeout=30s", ...flags];
  const { child, address } = await startGrpcProxy(all, { ETCDCTL_TOKEN: SECRET, ...env });
  const channel = new GrpcChannel(address);
  onTestFinished(async () => {
    channel.close();
    await child.stop();
  });
  return { child, channel, url: `http://${address}`, client: new EtcdClient(channel) };
}

test("a put costs one object call, and the store sleeps under open watches", async () => {
  const { client } = await proxy(["--watch-progress-notify-interval=100ms"]);
  const watch = client.watch();
  await watch.created({ key: KEY });
  const puts = async (count: number): Promise<void> => {
    for (let put = 0; put < count; put += 1) {
      await client.put({ key: KEY });
      expect((await watch.next()).events).toHaveLength(1);
    }
  };
  await puts(1);
  const how = { name: "quorate/0", webSockets: "hibernate" } as const;
  await edge.runtime.unsafeEvictDurableObject(WORKER_NAME, "PeerObject", how);
  await edge.platform.clear();
  await pause(1000);
  expect(await edge.platform.report()).toMatchObject({ starts: 0, bill: { calls: 0 } });
  await puts(20);
  expect(await edge.platform.report()).toMatchObject({ starts: 1, bill: { calls: 20 } });
});

test("on a slow line, a renewal waits for no more than a second's bytes of a list or a revision", async () => {
  const line = await TcpProxy.start(`127.0.0.1:${port}`, 50);
  onTestFinished(() => line.stop());
  const [near, far] = await Promise.all([proxy(), proxy([`--edge=http://127.0.0.1:${line.port}`])]);
  const range = { key: utf8("bulk/"), rangeEnd: utf8("bulk0") };
  const keys = Array.from({ length: 60 }, (_, at) => utf8(`bulk/${at}`));
  await Promise.all(keys.map((key) => near.client.put({ key, value: randomBytes(50_000) })));
  line.bitsPerSecond = 10_000_000;
  const watch = far.client.watch();
  await watch.created({ ...range, prevKv: true });
  const renewals = far.channel.duplex(Lease.method.leaseKeepAlive);
  const { ID } = await far.client.leaseGrant({ TTL: 600n });
  const reading = { isDone: false };
  const bulk = (async (): Promise<void> => {
    expect((await far.client.range(range)).kvs).toHaveLength(keys.length);
    await near.client.deleteRange(range);
    expect((await watch.next(RESUME_MILLISECONDS)).events).toHaveLength(keys.length);
  })().finally(() => (reading.isDone = true));
  while (!reading.isDone) {
    renewals.send({ ID });
    expect((await renewals.next(RESUME_MILLISECONDS)).TTL).toBe(600n);
  }
  await bulk;
  // Bytes are counted, because a pause of any process would lengthen a renewal's time.
  expect(line.queuedBytesMax).toBeLessThan(1_500_000);
  const metrics = await (await fetch(`${far.url}/metrics`)).text();
  expect(metrics).toMatch(/^quorate_proxy_reconnects_total 0$/m);
  expect(metrics).toMatch(/^quorate_proxy_received_bytes_total 6\d{6}$/m);
});

test("a lease outlives its token, if the next one in the file has the same subject", async () => {
  const line = await TcpProxy.start(`127.0.0.1:${port}`);
  onTestFinished(() => line.stop());
  const file = join(dataDir, "token");
  const replaceToken = async (sub: string, seconds: number): Promise<void> => {
    const quorate = { read: ["k"], write: ["k"] };
    writeFileSync(file, await signer.sign({ sub, exp: secondsFromNow(seconds), quorate }));
    line.silence();
    line.heal();
  };
  await replaceToken("proxy", 600);
  const flags = [`--edge=http://127.0.0.1:${line.port}`, `--token-file=${file}`];
  const { client, child } = await proxy(flags);
  const { ID } = await client.leaseGrant({ TTL: 600n });
  await replaceToken("proxy", 700);
  await client.put({ key: utf8("k/leased"), lease: ID });
  expect(child.log).not.toContain("another subject");
  await replaceToken("other", 800);
  await expectRefused(client.put({ key: utf8("k/leased"), lease: ID }), "leaseNotFound");
  await child.logged("another subject");
});

test("proxies side by side share a named store, and each names only itself", async () => {
  const [one, other] = await Promise.all([proxy(["--store=acme"]), proxy(["--store=acme"])]);
  const watch = one.client.watch();
  await watch.created({ key: KEY });
  const put = { method: "POST", body: JSON.stringify({ key: btoa("key") }) };
  const fromPage = { ...put, headers: { origin: other.url } };
  expect((await fetch(`${other.url}/v3/kv/put`, fromPage)).status).toBe(403);
  expect((await fetch(`${other.url}/v3/kv/put`, put)).status).toBe(200);
  expect((await watch.next(RESUME_MILLISECONDS)).events).toMatchObject([
    { kv: { modRevision: 2n } },
  ]);
  expect((await one.client.memberList()).members).toMatchObject([{ clientURLs: [one.url] }]);
  await one.child.stop();
  expect([(await watch.end())?.status, one.child.exitCode]).toEqual(["unavailable", 0]);
});

test("a token that the edge refuses stops the start, with advice", async () => {
  const started = proxy([], { ETCDCTL_TOKEN: "wrong" });
  await expect(started).rejects.toThrow(
    /ended before[^]*refuses the proxy's token[^]*--token-file/,
  );
});

test("a restricted token confines the proxy to its prefix, also for a client that names a user", async () => {
  const claims = { sub: "proxy", exp: secondsFromNow(600), quorate: { read: ["k"], write: ["k"] } };
  const { client } = await proxy([], { ETCDCTL_TOKEN: await signer.sign(claims) });
  await client.put({ key: KEY });
  await client.memberList();
  await expectRefused(client.put({ key: utf8("other") }), "permissionDenied");
  const watch = client.watch();
  await watch.created({ key: KEY });
  watch.create({ key: utf8("other") });
  expect(await watch.next()).toMatchObject({ created: true, canceled: true });
  await client.put({ key: KEY });
  expect((await watch.next(RESUME_MILLISECONDS)).events).toHaveLength(1);
  const asUser = await failureOf(client.put({ key: KEY }, { metadata: { token: "any" } }));
  expect(asUser.message).toContain("a token with admin");
});

test("with a CA and a secret, a client needs its certificate and the secret", async () => {
  const authority = await CertificateAuthority.create(dataDir);
  const { cert, key } = await authority.issue("proxy", ["127.0.0.1"]);
  const tls = [`--cert-file=${cert}`, `--key-file=${key}`, `--trusted-ca-file=${authority.caFile}`];
  const { url } = await proxy(tls, { QUORATE_PROXY_SECRET: "local" });
  const target = [`--endpoints=${url.replace("http", "https")}`, `--cacert=${authority.caFile}`];
  const put = (...flags: string[]) => runQuorate(["put", "a", "1", ...target, ...flags]);
  const certificate = [`--cert=${cert}`, `--key=${key}`];
  expect((await put("--user=any:local")).code).not.toBe(0);
  expect((await put(...certificate)).err).toContain("user name is empty");
  expect(await put(...certificate, "--user=any:local")).toMatchObject({ code: 0, err: "" });
});

test("without the edge, calls are unavailable and health says so; watches resume after a deploy", async () => {
  const { client, channel, url, child } = await proxy();
  const watch = client.watch();
  await watch.created({ key: KEY });
  await expect.poll(async () => (await fetch(`${url}/health`)).status).toBe(200);
  const health = channel.serverStream(Health.method.watch, {});
  expect((await health.next()).status).toBe(Serving.SERVING);

  await edge.stop();
  const impatient = await proxy(["--command-timeout=200ms"]);
  expect((await failureOf(impatient.client.put({ key: KEY }))).status).toBe("unavailable");
  expect((await failureOf(impatient.client.authStatus())).status).toBe("unavailable");
  const probes = await Promise.all(
    ["health", "readyz", "livez"].map((path) => fetch(`${url}/${path}`)),
  );
  expect(probes.map(({ status }) => status)).toEqual([503, 503, 200]);
  expect(await probes[0]?.text()).toContain("ECONNREFUSED");
  expect((await health.next()).status).toBe(Serving.NOT_SERVING);

  await deploy();
  expect((await health.next(RESUME_MILLISECONDS)).status).toBe(Serving.SERVING);
  await child.logged("the store is available again");
  const { header } = await client.put({ key: KEY });
  expect((await watch.next(RESUME_MILLISECONDS)).events).toMatchObject([
    { kv: { modRevision: header?.revision } },
  ]);
});

test("an etcd user has its own permissions, although the edge's user is root and the voter is full", async () => {
  await edge.stop();
  await deploy(NO_ROOM);
  const { client, channel } = await proxy();
  const ann = { name: "ann", password: "ann's password" };
  for (const user of [ROOT, ann]) await channel.unary(Auth.method.userAdd, user);
  await channel.unary(Auth.method.userGrantRole, { user: ROOT.name, role: "root" });
  await channel.unary(Auth.method.authEnable, {});
  const { ID } = await client.leaseGrant({ TTL: 600n });
  await client.put({ key: KEY, lease: ID });
  const { token } = await client.authenticate(ann);
  for (const authorization of [token, `Basic ${btoa(`${ann.name}:${ann.password}`)}`]) {
    const options = { metadata: { authorization } };
    await expectRefused(client.put({ key: KEY }, options), "permissionDenied");
    await expectRefused(client.range({ key: KEY }, options), "permissionDenied");
    await expectRefused(channel.unary(Auth.method.userList, {}, options), "permissionDenied");
    expect((await client.watch(options).created({ key: KEY })).cancelReason).toContain("denied");
    const renewals = channel.duplex(Lease.method.leaseKeepAlive, options);
    renewals.send({ ID });
    await expectRefused(renewals.next(), "permissionDenied");
  }
});
