/**
 * Continuous backup with real members and commands: to a directory, and to SeaweedFS over S3.
 *
 * @module-tag long
 */
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync } from "node:fs";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { parseLocation } from "../../../node-runner/storage/backup/location.ts";
import { S3Bucket } from "../../../node-runner/storage/backup/s3-bucket.ts";
import type { S3Location } from "../../../node-runner/storage/backup/s3-bucket.ts";
import { Auth, Maintenance } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { backupLag, quorate } from "../../support/backup/commands.ts";
import { testBucket } from "../../support/backup/bucket-conformance.ts";
import { startSeaweed } from "../../support/backup/seaweed.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { Cluster, MAIN, startQuorate } from "../../support/processes/cluster.ts";
import type { ClusterOptions, Member } from "../../support/processes/cluster.ts";
import { runQuorate } from "../../support/processes/command.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { describeWithTools } from "../../support/processes/tools.ts";

const KEY = { QUORATE_BACKUP_KEY: Buffer.alloc(32, 1).toString("base64") };
const PATIENT = { timeout: 40_000, interval: 200 };
/** Runs a command on a pseudo-terminal, and types the first argument when it asks. */
const TERMINAL = `
import os, pty, sys
def read(terminal):
    text = os.read(terminal, 4096)
    if b"[y/N]" in text: os.write(terminal, sys.argv[1].encode())
    return text
sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[2:], read)))
`;
const work = makeTempDir("backup");
const clusters: Cluster[] = [];
const clients: EtcdClient[] = [];

afterAll(async () => {
  for (const client of clients) client.close();
  await Promise.all(clusters.map((cluster) => cluster.stop()));
  removeTempDir(work);
});

function connect({ address }: Member): EtcdClient {
  const client = new EtcdClient(new GrpcChannel(address));
  clients.push(client);
  return client;
}

async function start(options: ClusterOptions): Promise<{ member: Member; client: EtcdClient }> {
  const cluster = await startQuorate(options);
  clusters.push(cluster);
  const member = cluster.members[0] as Member;
  return { member, client: connect(member) };
}

const put = async (client: EtcdClient, key: string, value: string, lease = 0n): Promise<number> =>
  Number((await client.put({ key: utf8(key), value: utf8(value), lease })).header?.revision);

async function valuesOf(client: EtcdClient): Promise<Record<string, string>> {
  const { kvs } = await client.range({ key: utf8("\0"), rangeEnd: utf8("\0") });
  return Object.fromEntries(kvs.map(({ key, value }) => [textOf(key), textOf(value)]));
}

/** What a restore must bring back. */
async function viewOf(client: EtcdClient) {
  const { hash, header } = await client.channel.unary(Maintenance.method.hashKV, {});
  const { users } = await client.channel.unary(Auth.method.userList, {});
  const { grantedTTL, keys } = await client.leaseTimeToLive({ ID: 77n, keys: true });
  return { hash, revision: header?.revision, users, grantedTTL, keys: keys.map(textOf) };
}

const backedUp = (member: Member): Promise<void> =>
  vi.waitFor(
    async () => expect(await backupLag(fetch(`http://${member.address}/metrics`))).toBe(0),
    PATIENT,
  );

describe("an encrypted backup in a directory", () => {
  const directory = join(work, "bucket");
  const url = pathToFileURL(directory).href;
  const backup = (...args: string[]) => quorate(["backup", ...args], KEY);
  let [member, client] = [] as unknown as [Member, EtcdClient];
  let before: Awaited<ReturnType<typeof viewOf>>;
  let at = "";

  beforeAll(async () => {
    ({ member, client } = await start({ flags: [`--backup-url=${url}`], env: KEY }));
    await backedUp(member);
    await client.leaseGrant({ ID: 77n, TTL: 3600n });
    await client.leaseGrant({ ID: 78n, TTL: 3600n });
    await client.channel.unary(Auth.method.userAdd, { name: "ann", password: "a password" });
    for (const key of ["app/a", "app/b", "app/c", "other"]) await put(client, key, "confidential");
    await put(client, "app/held", "x", 77n);
    await put(client, "app/released", "x", 78n);
    await client.compact({ revision: 3n, physical: true });
    before = await viewOf(client);
    await sleep(250);
    at = new Date().toISOString();
    await sleep(250);
    await client.leaseRevoke(78n);
    await client.deleteRange({ key: utf8("app/"), rangeEnd: utf8("app/i") });
    for (const key of ["app/b", "app/new", "other"]) await put(client, key, "later");
    await client.channel.unary(Auth.method.userDelete, { name: "ann" });
    await backedUp(member);
  }, 120_000);

  test("list and verify report the store's newest revision and hash, and no value is readable", async () => {
    const { hash, revision } = await viewOf(client);
    const [listed] = JSON.parse((await backup("list", url, "-w", "json")).out);
    expect(listed.spans).toMatchObject([
      { from: { revision: 1 }, to: { revision: Number(revision) } },
    ]);
    const verified = await backup("verify", url);
    expect(verified).toMatchObject({ code: 0, err: "" });
    expect(verified.out).toContain(`hash ${hash} at revision ${revision}`);
    for (const path of objectsIn(directory))
      expect(readFileSync(path, "latin1")).not.toContain("confid");
    expect((await quorate(["doctor", `--endpoints=${member.address}`])).out).toContain(
      "the backup lags by",
    );
  });

  test("a restore by time has the keys, leases, users and hash of that moment", async () => {
    const program = { label: "quorate", command: process.execPath, args: [MAIN] };
    const cluster = new Cluster(program, { flags: [`--backup-url=${url}`], env: KEY });
    clusters.push(cluster);
    await cluster.found(1);
    const restored = cluster.members[0] as Member;
    const flags = restored.flags.filter((flag) =>
      /^--(name|data-dir|initial-(?!cluster-state))/.test(flag),
    );
    const copy = `${directory}-shared`;
    cpSync(directory, copy, { recursive: true });
    const copyUrl = pathToFileURL(copy).href;
    expect(await backup("restore", url, `--at=${at}`, ...flags)).toMatchObject({
      code: 0,
      err: "",
    });
    await restored.launch({}, [`--backup-url=${copyUrl}`]);
    await restored.ready();
    const restoredClient = connect(restored);
    expect(await viewOf(restoredClient)).toEqual(before);

    // It backs up beside the old cluster, and uploads its last write when it stops.
    await backedUp(restored);
    const revision = await put(restoredClient, "after the restore", "x");
    await restored.stop();
    const [old, own] = JSON.parse((await backup("list", copyUrl, "-w", "json")).out);
    expect(old).toEqual(JSON.parse((await backup("list", url, "-w", "json")).out)[0]);
    expect(own.spans.at(-1).to.revision).toBe(revision);
    const ambiguous = await backup(
      "restore",
      copyUrl,
      `--revision=${revision}`,
      `--output=${work}/x`,
    );
    expect(ambiguous.err).toContain("several timelines have that moment");
    expect(own.origin.parent).toMatchObject({
      timeline: old.timeline,
      revision: Number(before.revision),
    });
    const newest = await backup("restore", copyUrl, `--output=${work}/x`);
    expect([newest.code, newest.err]).toEqual([
      1,
      expect.stringContaining(`cluster ${own.origin.cluster}`),
    ]);
  }, 120_000);

  test("a restore by revision writes a snapshot file, and overwrites none", async () => {
    const args = ["restore", url, "--revision=5", `--output=${join(work, "at-5.snapshot")}`];
    expect((await backup(...args)).code).toBe(0);
    const status = await quorate(["snapshot", "status", join(work, "at-5.snapshot"), "-w", "json"]);
    expect(JSON.parse(status.out)).toMatchObject({ revision: 5, totalKey: 4 });
    expect(await backup(...args)).toMatchObject({
      code: 1,
      err: expect.stringContaining("exists"),
    });
  });

  test("a wrong key or a damaged object is named, and nothing is restored", async () => {
    const target = join(work, "never");
    const restore = (from: string, env: Record<string, string>) =>
      quorate(["backup", "restore", from, `--data-dir=${target}`], env);
    expect((await restore(url, {})).err).toContain("is encrypted: set QUORATE_BACKUP_KEY");
    const wrong = await restore(url, { QUORATE_BACKUP_KEY: "ab".repeat(32) });
    expect(wrong).toMatchObject({ code: 1, err: expect.stringContaining("with another key") });
    const copy = `${directory}-damaged`;
    cpSync(directory, copy, { recursive: true });
    const last = objectsIn(copy).findLast((path) => path.includes("/log/")) ?? "";
    writeFileSync(last, readFileSync(last).subarray(0, -1));
    const { code, err } = await restore(pathToFileURL(copy).href, KEY);
    expect([code, existsSync(target)]).toEqual([1, false]);
    expect(err).toContain(`${last.slice(copy.length + 1)} is truncated`);
    expect((await backup("verify", pathToFileURL(copy).href)).code).toBe(1);
    const [advice = ""] = /--at=\S+/.exec(err) ?? [];
    const again = await backup("restore", pathToFileURL(copy).href, advice, `--data-dir=${target}`);
    expect(again.code).toBe(0);
    rmSync(target, { recursive: true });
  });

  test("--prefix shows the changes, and applies them only with --yes", async () => {
    const args = ["restore", url, `--at=${at}`, "--prefix=app/", `--endpoints=${member.address}`];
    const untouched = await valuesOf(client);
    const asked = await backup(...args);
    expect(asked).toMatchObject({ code: 1, err: expect.stringContaining("pass --yes") });
    expect(asked.out).toContain(
      'create  "app/a"\nrevert  "app/b"\ncreate  "app/c"\ncreate  "app/held"\nexpired "app/released"\n',
    );
    expect((await backup(...args, "--dry-run", "--yes")).code).toBe(0);
    expect(await valuesOf(client)).toEqual(untouched);
    expect((await backup(...args, "--yes")).out).toContain("Changed 4 keys");
    const old = { "app/a": "confidential", "app/b": "confidential", "app/c": "confidential" };
    const expected = { ...old, "app/held": "x", other: "later" };
    expect(await valuesOf(client)).toEqual({ ...expected, "app/new": "later" });
    expect((await viewOf(client)).keys).toEqual(["app/held"]);
    expect((await backup(...args, "--yes", "--delete-newer")).out).toContain("Changed 1 key");
    expect(await valuesOf(client)).toEqual(expected);
  });

  describeWithTools(["python3"], "on a terminal", () => {
    test.each([
      { reply: "\r", code: 1, value: "later" },
      { reply: "\u0003", code: 1, value: "later" },
      { reply: "y\r", code: 0, value: "confidential" },
    ])("--prefix asks, and the reply $reply leaves $value", async ({ reply, code, value }) => {
      const scratch = mkdtempSync(join(work, "scratch-"));
      const target = [
        "--prefix=other",
        `--endpoints=${member.address}`,
        `--scratch-dir=${scratch}`,
      ];
      const program = ["python3", "-c", TERMINAL, reply, process.execPath, MAIN];
      const args = ["backup", "restore", url, `--at=${at}`, ...target];
      const outcome = await runQuorate(args, { program, env: KEY });
      expect(outcome.out.toString()).toMatch(/revert {2}"other".*Change 1 key\? \[y\/N]/s);
      expect(outcome.code).toBe(code);
      expect(await valuesOf(client)).toMatchObject({ other: value });
      expect(readdirSync(scratch)).toEqual([]);
    });
  });
});

describe("--prefix", () => {
  const directory = join(work, "put-back");
  const url = pathToFileURL(directory).href;
  let [member, client] = [] as unknown as [Member, EtcdClient];
  const putBack = (from: string, ...flags: string[]) =>
    quorate(["backup", "restore", from, `--endpoints=${member.address}`, "--yes", ...flags]);

  beforeAll(async () => {
    const limits = ["--max-request-bytes=10000", "--max-txn-ops=2"];
    ({ member, client } = await start({ flags: [`--backup-url=${url}`, ...limits] }));
    await backedUp(member);
  }, 120_000);

  test("puts back full quotas and a value as large as a request", async () => {
    const quota = (prefix: string, limits: object) =>
      put(client, `\0quorate/quotas/${prefix}`, JSON.stringify(limits));
    await put(client, `large/${"k".repeat(2000)}`, "v".repeat(7900));
    for (const key of ["full/a", "full/b", "over/a", "over/b"]) await put(client, key, "x");
    await quota("full/", { keysMax: 2 });
    const revision = await quota("over/", { keysMax: 1 });
    const earlier = await valuesOf(client);
    await client.deleteRange({ key: utf8("\0quorate/quotas/over/"), rangeEnd: utf8("\0") });
    for (const key of ["full/y", "full/z"]) await put(client, key, "x");
    await backedUp(member);
    const flags = [`--revision=${revision}`, "--prefix="];
    expect((await putBack(url, ...flags)).err).toContain("Raise the quota or pass --delete-newer");
    expect(await putBack(url, ...flags, "--delete-newer")).toMatchObject({ code: 0, err: "" });
    expect(await valuesOf(client)).toEqual(earlier);
  }, 60_000);

  test("takes a time after the backup's end only if the store has no later write", async () => {
    await put(client, "app/key", "old");
    await backedUp(member);
    const behind = pathToFileURL(`${directory}-behind`);
    cpSync(directory, behind, { recursive: true });
    const now = (): string[] => [`--at=${new Date().toISOString()}`, "--prefix=app/"];
    expect(await putBack(behind.href, ...now())).toMatchObject({ code: 0, err: "" });
    await put(client, "app/key", "good");
    await sleep(250);
    const [refused, waited] = await Promise.all([
      putBack(behind.href, ...now()),
      putBack(url, ...now()),
    ]);
    expect(refused).toMatchObject({
      code: 1,
      err: expect.stringContaining("the backup ends before"),
    });
    expect(waited).toMatchObject({ code: 0 });
    expect(await valuesOf(client)).toMatchObject({ "app/key": "good" });
    const told = await putBack(behind.href, ...now(), "--allow-earlier");
    expect(told).toMatchObject({
      code: 0,
      err: expect.stringContaining("Warning: the backup ends"),
    });
    expect(await valuesOf(client)).toMatchObject({ "app/key": "old" });
  }, 90_000);
});

function objectsIn(directory: string): string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .toSorted();
}

describeWithTools(["weed"], "SeaweedFS", () => {
  let seaweed: Awaited<ReturnType<typeof startSeaweed>>;
  const bucketAt = (url: string, more = {}): S3Bucket =>
    new S3Bucket(parseLocation(url, { ...seaweed.variables, ...more }) as S3Location, 3);

  beforeAll(async () => {
    seaweed = await startSeaweed("backups");
  }, 120_000);
  afterAll(() => seaweed.stop());

  testBucket((prefix) => bucketAt(`s3://backups/${prefix}`));

  test("a refusal says what to check", async () => {
    const refused = bucketAt("s3://backups/x", { AWS_SECRET_ACCESS_KEY: "wrong" });
    await expect(refused.put("a", utf8("x"))).rejects.toThrow("check AWS_ACCESS_KEY_ID");
    await expect(bucketAt("s3://absent/x").list({ folder: "" })).rejects.toThrow(
      "create the bucket",
    );
  });

  test("writes go on while the bucket refuses, and the backup catches up without a gap", async () => {
    const url = "s3://backups/cluster";
    const { member, client } = await start({
      flags: [`--backup-url=${url}`],
      env: seaweed.variables,
    });
    await backedUp(member);
    await member.stop();
    await member.start({ AWS_SECRET_ACCESS_KEY: "wrong" });
    const writer = connect(member);
    client.close();
    const revision = await put(writer, "during the outage", "x");
    await member.child.logged("SignatureDoesNotMatch", PATIENT.timeout);
    expect(await backupLag(fetch(`http://${member.address}/metrics`))).toBeGreaterThan(0);
    const { hash } = await writer.channel.unary(Maintenance.method.hashKV, {});
    await member.kill();
    await member.start();
    await backedUp(member);
    const { code, out } = await quorate(["backup", "verify", url, "-w", "json"], seaweed.variables);
    expect(code).toBe(0);
    expect(JSON.parse(out)).toMatchObject([
      { hash, spans: [{ from: { revision: 1 }, to: { revision } }] },
    ]);
  }, 120_000);
});
