/** Damages the files of real members, which must repair themselves or refuse. */
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { REPAIRED } from "../../../shared/peer/repair/storage-guard.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { BUNDLED, startQuorate, type Member } from "../../support/processes/cluster.ts";

const KEY = utf8("order");
const PAID = "paid-in-full";
const PAGE_BYTES = 4096;
const FAST = ["--heartbeat-interval=50", "--election-timeout=500"];

async function start(members: number): Promise<[Member, Member, Member]> {
  const cluster = await startQuorate({ members, flags: FAST });
  onTestFinished(() => cluster.stop());
  return cluster.members as [Member, Member, Member];
}

function clientOf({ address }: Member): EtcdClient {
  const client = new EtcdClient(new GrpcChannel(address));
  onTestFinished(() => client.close());
  return client;
}

async function read(member: Member): Promise<string | undefined> {
  const { kvs } = await clientOf(member).range({ key: KEY });
  return kvs[0] && textOf(kvs[0].value);
}

/** Changes a file at the last place that holds `PAID`. */
function damage(path: string, change: (bytes: Buffer, place: number) => void): void {
  const bytes = readFileSync(path);
  expect(bytes.includes(PAID)).toBe(true);
  change(bytes, bytes.lastIndexOf(PAID));
  writeFileSync(path, bytes, { flag: "r+" });
}

function flipBit(bytes: Buffer, place: number): void {
  bytes.writeUInt8(bytes.readUInt8(place) ^ 1, place);
}

function logOf({ dataDir }: Member): string {
  return `${dataDir}/member/wal/${readdirSync(`${dataDir}/member/wal`)[0]}`;
}

function databaseOf({ dataDir }: Member): string {
  const current = readFileSync(`${dataDir}/member/db/CURRENT`, "utf8").trim();
  return `${dataDir}/member/db/${current}/data.mdb`;
}

const NUMBERED = Array.from({ length: 300 }, (_, number) => utf8(`key/${1000 + number}`));
const SPOILED = NUMBERED[150] as Uint8Array;

/** Gives `SPOILED` a version that holds `PAID`. Returns the revision. */
async function fill(member: Member, version: "obsolete" | "current"): Promise<bigint> {
  const client = clientOf(member);
  if (version === "obsolete") await client.put({ key: SPOILED, value: utf8(PAID) });
  await Promise.all(NUMBERED.map((key) => client.put({ key, value: key })));
  if (version === "current") await client.put({ key: SPOILED, value: utf8(PAID) });
  const { header } = await client.put({ key: KEY, value: utf8("unpaid") });
  return header?.revision ?? 0n;
}

/** Free pages may hold earlier copies of the row, so all copies change. */
function flipEveryCopy(bytes: Buffer): void {
  while (bytes.includes(PAID)) flipBit(bytes, bytes.indexOf(PAID));
}

async function unreadable(member: Member): Promise<string[]> {
  const client = clientOf(member);
  const reads = await Promise.allSettled(NUMBERED.map((key) => client.range({ key })));
  return NUMBERED.filter((_, position) => reads[position]?.status === "rejected").map((key) =>
    textOf(key),
  );
}

test.each(["obsolete", "current"] as const)(
  "a sole member with a flipped bit serves all other keys, also after a crash (%s version)",
  async (version) => {
    const [member] = await start(1);
    const revision = await fill(member, version);
    await member.stop();
    damage(databaseOf(member), flipEveryCopy);
    await member.start();
    if (version === "current") {
      await expect(clientOf(member).put({ key: SPOILED })).rejects.toThrow("snapshot restore");
    }
    await clientOf(member).compact({ revision, physical: true });
    for (const value of ["first", "second"]) {
      await member.child.logged("the compaction pauses", 30_000);
      await clientOf(member).put({ key: KEY, value: utf8(value) });
      expect(await unreadable(member)).toEqual(version === "current" ? [textOf(SPOILED)] : []);
      await member.kill();
      await member.start();
      expect(await read(member)).toBe(value);
    }
  },
);

test("a member with a flipped bit keeps the quorum while another is down, and is repaired", async () => {
  const [a, b, c] = await start(3);
  const revision = await fill(b, "obsolete");
  await b.stop();
  damage(databaseOf(b), flipEveryCopy);
  await b.start();
  await c.stop();
  await expect.poll(() => read(a), { timeout: 30_000 }).toBe("unpaid");
  await clientOf(a).compact({ revision });
  await b.child.logged(REPAIRED, 30_000);
  await clientOf(b).put({ key: KEY, value: utf8("shipped") });
  expect([await read(a), await unreadable(b)]).toEqual(["shipped", []]);
  expect(readdirSync(`${b.dataDir}/member`)).not.toContain("damaged");
});

test("a member with a damaged last record waits for the one that has the write", async () => {
  const [a, b, c] = await start(3);
  await c.stop();
  await clientOf(a).put({ key: KEY, value: utf8(PAID) });
  await Promise.all([a.kill(), b.kill()]);
  damage(logOf(b), flipBit);
  await Promise.all([b.launch(), c.launch()]);
  await b.child.logged("--force-new-cluster", 60_000);
  const get = (path: string): Promise<Response> => fetch(`http://${b.address}${path}`);
  expect((await get("/livez")).status).toBe(200);
  expect(await (await get("/readyz")).text()).toContain("waiting for a leader");
  expect(await (await get("/metrics")).text()).toContain("quorate_storage_refilling 1");
  const flags = [`--endpoints=${b.address}`, "--dial-timeout=300ms"];
  const doctor = spawnSync(BUNDLED.command, [...BUNDLED.args, "doctor", ...flags]);
  expect(String(doctor.stdout)).toContain(`${b.address} has a storage problem: refilling`);
  await Promise.all([a.start(), b.ready(), c.ready()]);
  expect([await read(b), await read(c)]).toEqual([PAID, PAID]);
});

test("a member refills after a page on which LMDB would abort, and keeps one damaged copy", async () => {
  const [a, b] = await start(3);
  await clientOf(b).put({ key: KEY, value: utf8(PAID) });
  for (const number of [1, 2]) {
    await b.stop();
    damage(databaseOf(b), (bytes) => {
      for (let place = bytes.indexOf(PAID); place >= 0; place = bytes.indexOf(PAID)) {
        const page = place - (place % PAGE_BYTES);
        bytes.fill(0, page, page + PAGE_BYTES);
      }
    });
    await b.start();
    expect(b.child.log).toContain(REPAIRED);
    const kept = readdirSync(`${b.dataDir}/member/damaged`);
    expect(kept).toEqual([`${number}-db`]);
  }
  // The next leader needs its vote.
  await a.stop();
  await expect.poll(() => read(b), { timeout: 30_000 }).toBe(PAID);
});

test("the last survivor's damaged database stays in its place, and serves its intact rows", async () => {
  const members = await start(3);
  const [member] = members;
  await clientOf(member).put({ key: utf8("spoiled"), value: utf8(PAID.repeat(1000)) });
  await clientOf(member).put({ key: KEY, value: utf8("unpaid") });
  await Promise.all(members.map((each) => each.stop()));
  damage(databaseOf(member), flipBit);
  await member.launch();
  const body = JSON.stringify({ key: btoa("spoiled"), serializable: true });
  const readSpoiled = (): Promise<unknown> =>
    fetch(`http://${member.address}/v3/kv/range`, { method: "POST", body }).then(
      (response) => response.text(),
      String,
    );
  await expect.poll(readSpoiled, { timeout: 60_000 }).toMatch("snapshot restore");
  await member.stop();
  await member.launch({}, ["--force-new-cluster"]);
  await member.ready();
  expect(await readSpoiled()).toMatch("snapshot restore");
  expect(await read(member)).toBe("unpaid");
});

test("a single member refuses a damaged last record, until its operator accepts the loss", async () => {
  const [member] = await start(1);
  await clientOf(member).put({ key: KEY, value: utf8("unpaid") });
  await clientOf(member).put({ key: utf8("last"), value: utf8(PAID) });
  await member.kill();
  damage(logOf(member), flipBit);
  const { code, log } = await member.startAndEnd();
  expect(code).toBe(1);
  expect(log).toMatch(/was durable.*snapshot restore.*once with --force-new-cluster/);
  await member.launch({}, ["--force-new-cluster"]);
  await member.ready();
  expect(member.child.log).toMatch(/dropped an incomplete record.*damaged.tail-/);
  expect(await read(member)).toBe("unpaid");
});
