/**
 * Snapshots move between Node members, etcd and serverless stores in local workerd. The referee is the
 * cluster that a snapshot came from: the copy must show the same history, leases and users.
 */
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { openSnapshot } from "../../../node-runner/storage/snapshot/open-snapshot.ts";
import {
  uploadSnapshot,
  type UploadOptions,
} from "../../../node-runner/storage/snapshot/upload.ts";
import { Auth, Maintenance } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { utf8 } from "../../../shared/base/bytes.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GatewayChannel } from "../../support/clients/gateway-channel.ts";
import { Cluster, MAIN, startQuorate } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { testWithTools } from "../../support/processes/tools.ts";
import { answered, jsonOf } from "../../edge/edge.ts";
import { OperatedStore } from "../operated-store.ts";
import { fileOfBytes } from "../../support/disks/file-of-bytes.ts";

const EVERYTHING = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
const LEASE = 77n;
const COMPACTED = 3n;
const VOTERS = [0, 1, 2].map((number) => `quorate/${number}`);
const RESTORE_FLAGS =
  /^--(name|data-dir|initial-cluster|initial-cluster-token|initial-advertise-peer-urls)=/;

const store = new OperatedStore();
const directory = makeTempDir("restore");
const clusters: Cluster[] = [];
let snapshot: Uint8Array;
let original: Awaited<ReturnType<typeof viewOf>>;

const clientOf = ({ addresses }: Cluster): EtcdClient =>
  new EtcdClient(new GatewayChannel(addresses[0] ?? ""));

beforeAll(async () => {
  const cluster = await startQuorate();
  clusters.push(cluster);
  const client = clientOf(cluster);
  await client.leaseGrant({ ID: LEASE, TTL: 3600n });
  for (const value of ["1", "2", "3"])
    await client.put({ key: utf8("changed"), value: utf8(value) });
  await client.put({ key: utf8("leased"), value: utf8("x"), lease: LEASE });
  // Enough for several pieces.
  for (const fill of [1, 2, 3])
    await client.put({ key: utf8(`large/${fill}`), value: new Uint8Array(700_000).fill(fill) });
  await client.deleteRange({ key: utf8("large/2") });
  await client.compact({ revision: COMPACTED, physical: true });
  await client.channel.unary(Auth.method.userAdd, { name: "ann", password: "a password" });
  original = await viewOf(client);
  snapshot = await save(`http://${cluster.addresses[0]}`);
});

afterAll(async () => {
  await store.stop();
  for (const cluster of clusters) await cluster.stop();
  removeTempDir(directory);
});

/** Everything that a client can see. Large values are abbreviated. */
async function viewOf(client: EtcdClient) {
  const revision = (await client.range({ ...EVERYTHING, countOnly: true })).header?.revision ?? 0n;
  const history = [];
  for (const at of [COMPACTED, revision - 1n, revision]) {
    const { kvs } = await client.range({ ...EVERYTHING, revision: at });
    history.push(
      kvs.map(({ value, ...rest }) => ({ ...rest, value: [value.length, value[0], value.at(-1)] })),
    );
  }
  await expect(client.range({ ...EVERYTHING, revision: COMPACTED - 1n })).rejects.toThrow(
    "compacted",
  );
  const { grantedTTL, keys } = await client.leaseTimeToLive({ ID: LEASE, keys: true });
  const { users } = await client.channel.unary(Auth.method.userList, {});
  return { revision, history, grantedTTL, keys, users };
}

async function save(from: string | OperatedStore): Promise<Uint8Array> {
  const path = "/v3/maintenance/snapshot";
  const response = await (typeof from === "string"
    ? fetch(from + path, { method: "POST", body: "{}" })
    : from.post(path));
  const lines = (await response.text()).trim().split("\n");
  const blobs = lines.map((line) => (JSON.parse(line) as { result: { blob: string } }).result.blob);
  return Buffer.concat(blobs.map((blob) => Buffer.from(blob, "base64")));
}

const post: UploadOptions["post"] = (path, body) => store.fetch(path, { method: "POST", body });

function upload(more: Partial<UploadOptions> = {}, bytes = snapshot) {
  const source = openSnapshot(fileOfBytes(bytes), { checkHash: "always" });
  return uploadSnapshot({ source, bumpRevision: 0, post, ...more });
}

/** Waits until the store serves a linearizable read at this voter, and returns its revision. */
async function revisionAt(member: string): Promise<number> {
  const response = await answered(() =>
    store.post(`/v3/kv/range?member=${member}`, { key: "AA==" }),
  );
  return Number((await jsonOf<{ header: { revision: string } }>(response)).header.revision);
}

async function expectEmpty(members: readonly string[]): Promise<void> {
  for (const member of members) expect(await revisionAt(member)).toBe(1);
}

/** Restores a file with another program's own command, and starts its member. */
async function startRestored(bytes: Uint8Array, program: "quorate" | "etcd"): Promise<Cluster> {
  const file = join(directory, `${program}.db`);
  writeFileSync(file, bytes);
  const [command, args] = program === "etcd" ? ["etcd", []] : [process.execPath, [MAIN]];
  const cluster = new Cluster({ label: program, command, args }, {});
  clusters.push(cluster);
  await cluster.found(1);
  for (const member of cluster.members) {
    const flags = member.flags.filter((flag) => RESTORE_FLAGS.test(flag));
    execFileSync(
      program === "etcd" ? "etcdctl" : command,
      [...args, "snapshot", "restore", file, ...flags],
      { stdio: "pipe" },
    );
    await member.start();
  }
  return cluster;
}

describe("three voters, each test on the store that the last one left", () => {
  beforeAll(async () => {
    await store.deploy({ QUORATE_VOTERS: "3" });
    await expectEmpty(VOTERS);
  });

  test("a cancelled upload leaves the store empty", async () => {
    const aborter = new AbortController();
    await expect(
      upload({ signal: aborter.signal, progress: () => aborter.abort() }),
    ).rejects.toThrow("cancelled");
    await expectEmpty(VOTERS);
  });

  test("a damaged piece is refused", async () => {
    const damaging: UploadOptions["post"] = (path, body) =>
      post(
        path,
        body.map((byte, at) => (at === 9 ? byte ^ 1 : byte)),
      );
    await expect(upload({ post: damaging })).rejects.toThrow("checksum");
  });

  test("a restart during the upload leaves the store empty", async () => {
    const restarting: UploadOptions["post"] = async (path, body) => {
      if (path.endsWith("piece=1")) await store.deploy();
      return post(path, body);
    };
    await expect(upload({ post: restarting })).rejects.toThrow("interrupted");
    await expectEmpty(VOTERS);
  });

  test("a voter that has switched goes back if another can't, also across a restart", async () => {
    await store.fetch("/refuse", { method: "POST", body: 'quorate/2 .*"prepare"|"outcome"' });
    await expect(upload()).rejects.toThrow("interrupted");
    // Until it learns the outcome, it serves neither state.
    await jsonOf(
      await store.post("/v3/kv/range?member=quorate/1", { key: "AA==", serializable: true }),
      503,
    );
    await store.deploy();
    await expectEmpty(VOTERS);
  });

  test("a committed restore completes after all voters restart before they hear of it", async () => {
    await store.fetch("/refuse", { method: "POST", body: '"outcome"' });
    let hasRestarted = false;
    const restarting: UploadOptions["post"] = async (path, body) => {
      const response = await post(path, body);
      if (response.status !== 202 || hasRestarted) return response;
      hasRestarted = true;
      await store.deploy();
      return post(path, body);
    };
    expect(await upload({ post: restarting })).toMatchObject({
      revision: Number(original.revision),
      isAuthEnabled: false,
    });
    expect(hasRestarted).toBe(true);
    const hashes = new Set<number>();
    for (const member of VOTERS) {
      await revisionAt(member);
      expect(await viewOf(store.client(member))).toEqual(original);
      hashes.add((await store.client(member).channel.unary(Maintenance.method.hashKV, {})).hash);
    }
    expect(hashes.size).toBe(1);
    expect(await (await store.fetch("/metrics")).text()).toContain(
      "etcd_debugging_mvcc_keys_total 4\n",
    );
  });

  test("a store that is not empty refuses, and keeps its data", async () => {
    await expect(upload()).rejects.toThrow("the store is not empty");
    expect(await viewOf(store.client())).toEqual(original);
  });

  test("its snapshot restores a Node member", async () => {
    expect(await viewOf(clientOf(await startRestored(await save(store), "quorate")))).toEqual(
      original,
    );
  });

  test("it accepts writes at the next revision, and a revoked lease takes its restored key", async () => {
    const client = store.client();
    expect((await client.put({ key: utf8("next") })).header?.revision).toBe(original.revision + 1n);
    await client.leaseRevoke(LEASE);
    expect((await client.range({ key: utf8("leased") })).count).toBe(0n);
  });
});

describe("one voter", () => {
  test("a write during the upload is kept, and the restore is refused", async () => {
    await store.deploy({ QUORATE_VOTERS: "1", QUORATE_CLUSTER: "raced" });
    const writing: UploadOptions["post"] = async (path, body) => {
      if (path.includes("step=commit")) await store.client().put({ key: utf8("early") });
      return post(path, body);
    };
    await expect(upload({ post: writing })).rejects.toThrow("the store is not empty");
    expect((await store.client().range(EVERYTHING)).count).toBe(1n);
  });

  test("a snapshot beyond the quota is refused, and a bumped one continues at its revision", async () => {
    await store.deploy({
      QUORATE_VOTERS: "1",
      QUORATE_CLUSTER: "one",
      QUORATE_QUOTA_BYTES: "2000000",
    });
    await expect(upload()).rejects.toThrow("raise QUORATE_QUOTA_BYTES");
    await store.deploy({ QUORATE_VOTERS: "1", QUORATE_CLUSTER: "one" });
    const revision = Number(original.revision) + 1000;
    expect(await upload({ bumpRevision: 1000 })).toMatchObject({
      revision,
      compactRevision: revision,
    });
    expect(await (await store.fetch("/kv/changed")).text()).toBe("3");
  });

  testWithTools(["etcd", "etcdctl"], "data moves to etcd and back", async () => {
    await store.deploy({ QUORATE_VOTERS: "1", QUORATE_CLUSTER: "to-etcd" });
    await upload();
    const etcd = await startRestored(await save(store), "etcd");
    expect(await viewOf(clientOf(etcd))).toEqual(original);
    await store.deploy({ QUORATE_VOTERS: "1", QUORATE_CLUSTER: "from-etcd" });
    await upload({}, await save(`http://${etcd.addresses[0]}`));
    expect(await viewOf(store.client())).toEqual(original);
  });
});
