/** Real members whose logs are slow or hang. The tests share one cluster, and mostly wait. */
import { writeFileSync } from "node:fs";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { utf8 } from "../../../shared/base/bytes.ts";
import { pause } from "../../../shared/base/time/timers.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import {
  BUNDLED,
  type Cluster,
  type Member,
  startQuorate,
} from "../../support/processes/cluster.ts";

const PRELOAD = new URL("slow-log-preload.ts", import.meta.url).href;
const HUNG = 600_000;
const WAIT = { timeout: 30_000 };
const key = utf8("key");

interface Connected {
  readonly member: Member;
  readonly client: EtcdClient;
}

let cluster: Cluster;
let all: Connected[];

beforeAll(async () => {
  const program = { ...BUNDLED, args: ["--import", PRELOAD, ...BUNDLED.args] };
  cluster = await startQuorate({ members: 3, program });
  all = cluster.members.map((member) => ({
    member,
    client: new EtcdClient(new GrpcChannel(member.address)),
  }));
});
afterEach(() => setDelay(all, 0));
afterAll(async () => {
  for (const { client } of all) client.close();
  await cluster.stop();
});

function setDelay(members: readonly Connected[], milliseconds: number): void {
  for (const { member } of members) writeFileSync(`${member.dataDir}.delay`, String(milliseconds));
}

async function findLeader(): Promise<Connected> {
  for (const each of all) {
    await expect.poll(() => each.client.put({ key }), WAIT).toBeDefined();
    const { header, leader } = await each.client.status();
    if (header?.memberId === leader) return each;
  }
  throw new Error("no member leads");
}

async function livenessOf({ member }: Connected): Promise<number> {
  return (await fetch(`http://${member.address}/livez`)).status;
}

test("a leader whose disk alone hangs hands over, and sends its clients away", async () => {
  const leader = await findLeader();
  const before = await leader.client.status();
  setDelay([leader], HUNG);
  await leader.client.put({ key });
  await expect.poll(() => livenessOf(leader), WAIT).toBe(503);
  expect((await leader.client.status()).leader).not.toBe(before.leader);
});

test("a slow leader stays if the others are too slow to win an election", async () => {
  const leader = await findLeader();
  const { raftTerm } = await leader.client.status();
  setDelay(all, 1200);
  setDelay([leader], 2500);
  // A busy machine delays the ticks by which a member times its writes, so it may notice the stall late.
  const hasNoticed = (): boolean => leader.member.child.log.includes("the disk is stalled");
  for (let round = 0; round < (hasNoticed() ? 5 : 20); round += 1) {
    await Promise.all([leader.client.put({ key }), leader.client.range({ key })]);
  }
  expect(hasNoticed()).toBe(true);
  expect((await leader.client.status()).raftTerm).toBe(raftTerm);
});

test("while all disks hang, reads, watches and renewals go on, also after another lease is due", async () => {
  const { client } = await findLeader();
  const { ID } = await client.leaseGrant({ TTL: 5n });
  const abandoned = await client.leaseGrant({ TTL: 3n });
  const held = utf8("held");
  const gone = utf8("gone");
  await client.put({ key: held, lease: ID });
  await client.put({ key: gone, lease: abandoned.ID });
  const watch = client.watch();
  await watch.created({ key: gone });
  setDelay(all, HUNG);
  client.put({ key }).catch(() => {});
  for (let second = 0; second < 10; second += 1) {
    for (const each of all) {
      const body = JSON.stringify({ ID: String(ID) });
      const renewal = await fetch(`http://${each.member.address}/v3/lease/keepalive`, {
        method: "POST",
        body,
      });
      expect(await renewal.json()).toMatchObject({ result: { TTL: "5" } });
      expect((await each.client.range({ key, serializable: true })).count).toBe(1n);
      expect(await livenessOf(each)).toBe(200);
    }
    await pause(1000);
  }
  expect((await client.status()).errors.join()).toContain("stalled");
  setDelay(all, 0);
  expect((await watch.next()).events).toHaveLength(1);
  expect((await client.range({ key: held })).count).toBe(1n);
});
