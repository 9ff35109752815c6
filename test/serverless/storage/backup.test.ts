/**
 * Serverless stores back up through an R2 binding in local workerd, and are restored through its S3 endpoint.
 */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { parseLocation } from "../../../node-runner/storage/backup/location.ts";
import { S3Bucket } from "../../../node-runner/storage/backup/s3-bucket.ts";
import type { S3Location } from "../../../node-runner/storage/backup/s3-bucket.ts";
import type { RunningEdge } from "../../../node-runner/cli/dev/edge.ts";
import { Maintenance } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { utf8 } from "../../../shared/base/bytes.ts";
import { BoundBucket } from "../../../worker/settings/r2-bucket.ts";
import { testBucket } from "../../support/backup/bucket-conformance.ts";
import { backupLag, localBucket, quorate, r2Variables } from "../../support/backup/commands.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Member } from "../../support/processes/cluster.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { answered, FAST, PATIENT } from "../../edge/edge.ts";
import { startStrict } from "../../edge/strict-platform.ts";

const [port = 0] = await freePorts(1);
const url = `http://127.0.0.1:${port}`;
const KEY = { QUORATE_BACKUP_KEY: "5a".repeat(32) };
const variables = { ...r2Variables(url), ...KEY };
const POLL = { timeout: 60_000, interval: 300 };
const dataDir = makeTempDir("r2");
let edge: RunningEdge;

async function deploy(): Promise<void> {
  edge = await startStrict({
    port,
    peers: "durable",
    dataDir,
    variables: { ...FAST, ...PATIENT, ...KEY },
    r2Buckets: { QUORATE_BACKUP: localBucket("backups"), QUORATE_BACKUP_EU: localBucket("eu") },
  });
}

beforeAll(deploy, 120_000);
afterAll(async () => {
  await edge.stop();
  removeTempDir(dataDir);
});

async function call(path: string, method = "GET", body?: string, base = url): Promise<string> {
  const response = await answered(() => fetch(base + path, { method, body: body ?? null }));
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
  return text;
}

const backedUp = (store = ""): Promise<void> =>
  expect.poll(() => backupLag(fetch(`${url}${store}/metrics`)), POLL).toBe(0);

async function hashOf(store: string, base = url): Promise<{ hash: number; revision: number }> {
  const { hash, header } = JSON.parse(
    await call(`${store}/v3/maintenance/hashkv`, "POST", "{}", base),
  );
  return { hash, revision: Number(header.revision) };
}

describe("the R2 binding", () => {
  testBucket(async (prefix) => {
    const binding = await edge.runtime.getR2Bucket("QUORATE_BACKUP");
    return new BoundBucket(binding, `bound/${prefix}`, 3);
  });
});

describe("R2's S3 endpoint", () => {
  testBucket(
    (prefix) =>
      new S3Bucket(parseLocation(`s3://backups/s3/${prefix}`, variables) as S3Location, 3),
  );
});

test("a lone voter's writes reach the bucket although it is aborted before their upload", async () => {
  await call("/kv/first", "PUT", "1");
  await backedUp();
  await call("/kv/second", "PUT", "2");
  const voters = await edge.runtime.getDurableObjectNamespace("PEER");
  const voter = voters.getByName("quorate/0") as unknown as { restart(): Promise<void> };
  // The call fails, because the object aborts during it.
  await voter.restart().catch(() => undefined);
  const { hash, revision } = await hashOf("");
  await backedUp();
  const verified = await quorate(
    ["backup", "verify", "s3://backups/quorate", "-w", "json"],
    variables,
  );
  expect(verified).toMatchObject({ code: 0, err: "" });
  const [{ spans, ...rest }] = JSON.parse(verified.out);
  expect(rest).toMatchObject({ hash, problems: [] });
  expect(spans).toMatchObject([{ to: { revision } }]);
}, 120_000);

test("a named store has its own prefix, and is restored into a new store or in place", async () => {
  await call("/stores/acme", "PUT", JSON.stringify({ voters: 3 }));
  await call("/stores/acme/kv/first", "PUT", "x");
  await backedUp("/stores/acme");
  await call("/stores/acme/kv/app/a?ttl=3600", "PUT", "kept");
  const before = await hashOf("/stores/acme");
  await call("/stores/acme/kv/app/a", "DELETE");
  await backedUp("/stores/acme");
  const restore = [
    "backup",
    "restore",
    "s3://backups/stores/acme",
    `--revision=${before.revision}`,
  ];
  const restored = await quorate([...restore, `--edge=${url}/stores/copy`], variables);
  expect(restored).toMatchObject({ code: 0, err: "" });
  expect(await hashOf("/stores/copy")).toEqual(before);
  await backedUp("/stores/copy");
  const inPlace = [`--edge=${url}`, "--store=acme", "--prefix=app/", "--yes"];
  expect(await quorate([...restore, ...inPlace], variables)).toMatchObject({ code: 0, err: "" });
  expect(await call("/stores/acme/kv/app/a")).toContain("kept");
  // The backup ends before this time, and the running store shows that it lacks nothing.
  const byTime = [...restore.slice(0, -1), `--at=${new Date().toISOString()}`];
  expect(await quorate([...byTime, ...inPlace], variables)).toMatchObject({ code: 0 });

  const toStore = (name: string) =>
    quorate([...restore, `--edge=${url}`, `--store=${name}`], variables);
  expect(await toStore("second-copy")).toMatchObject({ code: 0, err: "" });
  expect(await hashOf("/stores/second-copy")).toEqual(before);
  const live = await hashOf("/stores/acme");
  expect(await toStore("acme")).toMatchObject({ code: 1, err: expect.stringContaining("empty") });
  expect(await hashOf("/stores/acme")).toEqual(live);
}, 120_000);

test("after the loss of an account, one command lists the named stores and one restores them", async () => {
  const [otherPort = 0] = await freePorts(1);
  const other = await startStrict({
    port: otherPort,
    peers: "durable",
    dataDir: join(dataDir, "other account"),
    variables: { ...FAST, ...PATIENT },
  });
  onTestFinished(() => other.stop());
  const otherUrl = `http://127.0.0.1:${otherPort}`;
  for (const name of ["acme", "copy", "second-copy"]) await backedUp(`/stores/${name}`);
  const listed = await quorate(["backup", "list", "s3://backups/stores", "-w", "json"], variables);
  const folders = (JSON.parse(listed.out) as { folder: string }[]).map(({ folder }) => folder);
  expect([...new Set(folders)]).toEqual(["acme", "copy", "second-copy"]);

  // A store that has data is left alone, and doesn't stop the others.
  await call("/stores/copy", "PUT", "{}", otherUrl);
  await call("/stores/copy/kv/own", "PUT", "x", otherUrl);
  const all = ["backup", "restore", "s3://backups", "--all-stores", `--edge=${otherUrl}`];
  const { code, out, err } = await quorate(all, variables);
  expect(err).toMatch(/Error: store copy: .*not empty.*Not restored: copy\n$/s);
  expect([code, out]).toEqual([1, expect.stringContaining("Restored 2 of 3 stores")]);
  for (const store of ["/stores/acme", "/stores/second-copy"]) {
    expect(await hashOf(store, otherUrl)).toEqual(await hashOf(store));
  }
}, 120_000);

test("a store's backup stays in its jurisdiction, and none is created without a bucket there", async () => {
  const create = (name: string, jurisdiction: string) =>
    call(`/stores/${name}`, "PUT", JSON.stringify({ jurisdiction }));
  await expect(create("boston", "us")).rejects.toThrow(/400 .*as QUORATE_BACKUP_US/);
  await create("paris", "eu");
  await call("/stores/paris/kv/a", "PUT", "x");
  await backedUp("/stores/paris");
  const shared = await edge.runtime.getR2Bucket("QUORATE_BACKUP");
  expect((await shared.list({ prefix: "stores/paris/" })).objects).toHaveLength(0);

  await create("lyon", "eu");
  const restore = ["backup", "restore", "s3://eu/stores/paris", `--edge=${url}`, "--store=lyon"];
  expect(await quorate(restore, variables)).toMatchObject({ code: 0, err: "" });
  expect(await hashOf("/stores/lyon")).toEqual(await hashOf("/stores/paris"));
}, 120_000);

test("a member in a Durable Object and a Node member continue each other's backup", async () => {
  const [memberPort = 0] = await freePorts(1);
  const memberUrl = `http://127.0.0.1:${memberPort}`;
  const secret = { QUORATE_PEER_SECRET: "the members' secret", ...KEY };
  const env = { ...r2Variables(memberUrl), ...secret };
  const object = await startStrict({
    port: memberPort,
    peers: [],
    environment: "member",
    dataDir: join(dataDir, "member"),
    variables: { QUORATE_MEMBERS: `edge1=${memberUrl}`, ...secret },
    r2Buckets: { QUORATE_BACKUP: localBucket("backups") },
  });
  onTestFinished(() => object.stop());
  const cluster = await startQuorate({ env, flags: ["--backup-url=s3://backups/quorate"] });
  onTestFinished(() => cluster.stop());
  const node = cluster.members[0] as Member;
  const client = new EtcdClient(new GrpcChannel(node.address));
  onTestFinished(() => client.close());
  const put = (key: string) => vi.waitFor(() => client.put({ key: utf8(key) }), POLL);
  const leader = async () => (await client.status()).leader;
  const nodeBackedUp = () =>
    expect.poll(() => backupLag(fetch(`http://${node.address}/metrics`)), POLL).toBe(0);

  await nodeBackedUp();
  await put("led by Node");
  const { member } = await client.memberAdd({ peerURLs: [memberUrl], isLearner: true });
  const targetID = member?.ID ?? 0n;
  // A request wakes the object.
  await (await fetch(`${memberUrl}/kv/any`)).arrayBuffer();
  await vi.waitFor(() => client.memberPromote(targetID), POLL);
  await vi.waitFor(async () => {
    await client.channel.unary(Maintenance.method.moveLeader, { targetID }).catch(() => undefined);
    expect(await leader()).toBe(targetID);
  }, POLL);
  const { header } = await put("led by the object");
  await nodeBackedUp();
  expect(await leader()).toBe(targetID);
  const { hash } = await client.channel.unary(Maintenance.method.hashKV, {});
  const { out } = await quorate(["backup", "verify", "s3://backups/quorate", "-w", "json"], env);
  const spans = [{ from: { revision: 1 }, to: { revision: Number(header?.revision) } }];
  expect(JSON.parse(out)).toMatchObject([{ hash, spans, problems: [] }]);
}, 120_000);
