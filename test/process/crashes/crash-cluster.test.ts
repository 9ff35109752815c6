/**
 * A crash test of three members under load. They suffer power failures (unsynced writes are lost or
 * torn) at failpoints and at random, pauses, one-way partitions, and a crash of all at once.
 * Afterwards every member must serve, no acknowledged write may be lost, the history must be
 * linearizable, and all hashes must agree.
 *
 * @module-tag long
 */
import { readdirSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { sequenceOfName } from "../../../node-runner/storage/wal/layout.ts";
import { Maintenance } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { Prng } from "../../../shared/base/prng.ts";
import { checkLinearizable } from "../../../node-runner/cli/commands/diagnostics/consistency/linearizability.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster, Member } from "../../support/processes/cluster.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { RecordedClients, watchedHistory } from "../../support/clients/recorded-clients.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { TcpProxy } from "../../support/processes/tcp-proxy.ts";
import { CRASHABLE, crashEnv, expectKilled, readyOrKilled, runToDeath } from "./crash-plan.ts";
import type { Failpoint } from "./failpoints.ts";
import { RECEIVER_POINTS, WRITE_POINTS } from "./failpoints.ts";
import { freshSeed } from "../../support/fresh-seed.ts";

const CLIENTS = 6;
const STEPS_MAX = 5_000_000;
/** A member that hasn't hit its failpoint is killed after this time and this many responses. */
const STRIKE_MILLISECONDS = 3000;
const STRIKE_ANSWERS = 400;
const PROGRESS_MILLISECONDS = 90_000;
/** The entries between two log truncations, and those retained for lagging members. */
const CUT_EVERY = 100;
const CATCH_UP = 20;

const seed = freshSeed();
const prng = new Prng(seed);
const clients = new RecordedClients();
const channels = new Map<Member, EtcdClient>();
const proxies: TcpProxy[] = [];
const struck = new Map<Failpoint, number>();
const over = new AbortController();
/** The number of crashes so far. */
let crashes = 0;
let cluster: Cluster;
let load: Promise<void>;

beforeAll(async () => {
  console.log(`seed ${seed}; replay: SEED=${seed} npx vitest run --project process crash-cluster`);
  cluster = await startQuorate({
    members: 3,
    program: CRASHABLE,
    flags: [`--snapshot-count=${CUT_EVERY}`, `--snapshot-catchup-entries=${CATCH_UP}`],
    env: crashEnv({ disk: "unsynced", seed }),
    advertised: async (peerPort) => {
      const proxy = await TcpProxy.start(`127.0.0.1:${peerPort}`);
      proxies.push(proxy);
      return proxy.port;
    },
  });
  load = clients.run({
    count: CLIENTS,
    prng: prng.fork(),
    signal: over.signal,
    pick: () => {
      const running = cluster.members.filter(({ child }) => child.running);
      return running.length === 0 ? undefined : clientOf(prng.pick(running));
    },
  });
});

afterAll(async () => {
  over.abort();
  for (const client of channels.values()) client.close();
  await Promise.all(proxies.map((proxy) => proxy.stop()));
  await cluster.stop();
});

function clientOf(member: Member): EtcdClient {
  let client = channels.get(member);
  if (client === undefined) {
    client = new EtcdClient(new GrpcChannel(member.address));
    channels.set(member, client);
  }
  return client;
}

/** Drops a dead member's channel, which would keep failing during its reconnect backoff. */
function forget(member: Member): void {
  channels.get(member)?.close();
  channels.delete(member);
}

async function kill(member: Member): Promise<void> {
  await member.kill();
  crashes += 1;
  forget(member);
}

function sleep(milliseconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}

/** Describes each member's status, for failure messages. */
async function states(): Promise<string> {
  const texts = await Promise.all(
    cluster.members.map(async (member) => {
      if (!member.child.running) return `${member.name}: not running`;
      const client = new EtcdClient(new GrpcChannel(member.address));
      try {
        const { header, leader, raftTerm, raftIndex, raftAppliedIndex } = await client.status();
        return (
          `${member.name} (${header?.memberId}): leader ${leader}, term ${raftTerm}, index ${raftIndex}, ` +
          `applied ${raftAppliedIndex}`
        );
      } catch (error) {
        return `${member.name}: ${String(error)}`;
      } finally {
        client.close();
      }
    }),
  );
  return texts.join("\n");
}

/** Starts a member; a failure shows the whole cluster. */
async function start(member: Member, env?: Record<string, string>): Promise<void> {
  await member.launch(env);
  await member.ready().catch(async (cause: unknown) => {
    throw new Error(`${member.name} didn't start:\n${await states()}`, { cause });
  });
}

/** Waits until the clients have received `answers` more responses. */
async function progress(answers: number): Promise<void> {
  const goal = clients.answered + answers;
  await expect
    .poll(() => clients.answered, { timeout: PROGRESS_MILLISECONDS, interval: 20 })
    .toBeGreaterThan(goal);
}

/**
 * Starts a stopped member with a failpoint, and kills it if it doesn't hit it. The member ends up
 * stopped.
 */
async function crashAt(
  member: Member,
  { name, passing, answers }: { name: Failpoint; passing: number; answers: number },
): Promise<void> {
  await member.launch(armed(name, passing));
  let bySelf = true;
  if ((await readyOrKilled(member)) === "ready") {
    const goal = clients.answered + answers;
    const isDue = (): boolean => clients.answered >= goal;
    bySelf = await runToDeath(member, { milliseconds: STRIKE_MILLISECONDS, isDue });
  }
  crashes += 1;
  if (bySelf) struck.set(name, (struck.get(name) ?? 0) + 1);
  forget(member);
}

function armed(name: Failpoint, passing: number): Record<string, string> {
  return crashEnv({ disk: "unsynced", seed: prng.uint32(), failpoint: { name, passing } });
}

test("crashes at failpoints", async () => {
  // Each member gets a third of the failpoints, one per start.
  const first = prng.below(WRITE_POINTS.length);
  const places = [...WRITE_POINTS.slice(first), ...WRITE_POINTS.slice(0, first)];
  const size = Math.ceil(places.length / cluster.members.length);
  for (const [turn, member] of cluster.members.entries()) {
    await kill(member);
    for (const name of places.slice(turn * size, (turn + 1) * size)) {
      const rare = /^(segment|log|commit)/.test(name);
      const passing = rare ? prng.between(1, 2) : prng.between(1, 60);
      await crashAt(member, { name, passing, answers: STRIKE_ANSWERS });
    }
    await start(member);
    await progress(20);
  }
}, 600_000);

/** This many responses, mostly to writes, cause several log truncations. */
const FAR_BEHIND = 4 * (CUT_EVERY + CATCH_UP);

/** Returns the first index of a member's log on disk, which ends the first segment's name. */
function firstOnDisk(member: Member): number {
  const names = readdirSync(`${member.dataDir}/member/wal`);
  const [oldest] = names.filter((name) => sequenceOfName(name) !== undefined).toSorted();
  return Number.parseInt(oldest?.split("-")[1] ?? "0", 16);
}

/**
 * Kills a member and waits until it needs a snapshot. No fixed number of writes guarantees that,
 * because a leader retains its log for a member that it has just sent a snapshot (`log-keeper.ts`).
 */
async function leaveBehind(member: Member): Promise<void> {
  await kill(member);
  await progress(FAR_BEHIND);
  const others = cluster.members.filter((other) => other !== member);
  const statuses = await Promise.all(others.map((other) => clientOf(other).status()));
  const lacking = Math.max(...statuses.map(({ raftIndex }) => Number(raftIndex)));
  await expect
    .poll(() => Math.min(...others.map(firstOnDisk)), { timeout: PROGRESS_MILLISECONDS })
    .toBeGreaterThan(lacking);
}

test("crashes while a snapshot is received and installed", async () => {
  const member = prng.pick(cluster.members);
  await leaveBehind(member);
  for (const name of RECEIVER_POINTS) {
    await crashAt(member, { name, passing: 1, answers: 10 * FAR_BEHIND });
    await progress(FAR_BEHIND);
  }
  await start(member);
  await progress(20);
  expect(RECEIVER_POINTS.filter((name) => !struck.has(name))).toEqual([]);
}, 400_000);

test("the leader crashes while it sends a snapshot", async () => {
  const [lagging, ...others] = cluster.members as [Member, Member, Member];
  await leaveBehind(lagging);
  await Promise.all(others.map((member) => kill(member)));
  await Promise.all(others.map((member) => start(member, armed("snapshot-sent-chunk", 1))));
  await lagging.launch();
  const dead = (): readonly Member[] => others.filter(({ child }) => !child.running);
  await expect.poll(() => dead().length, { timeout: PROGRESS_MILLISECONDS }).toBeGreaterThan(0);
  for (const member of dead()) expectKilled(member);
  struck.set("snapshot-sent-chunk", 1);
  // The other member could become the leader and send a snapshot, so its failpoint is removed too.
  for (const member of others) if (member.child.running) await member.kill();
  crashes += others.length;
  for (const member of others) forget(member);
  await Promise.all(others.map((member) => start(member)));
  await lagging.ready();
  await progress(20);
}, 400_000);

test("pauses, one-way partitions, random kills, and all at once", async () => {
  for (let round = 0; round < 3; round += 1) {
    const paused = prng.pick(cluster.members);
    paused.child.kill("SIGSTOP");
    await sleep(prng.between(200, 1500));
    paused.child.kill("SIGCONT");
    await progress(20);

    const deaf = prng.pick(proxies);
    deaf.silence();
    await sleep(prng.between(500, 2000));
    deaf.heal();
    await progress(20);

    const victim = prng.pick(cluster.members);
    await kill(victim);
    await sleep(prng.between(0, 300));
    await start(victim);
    await progress(20);

    await Promise.all(cluster.members.map((member) => kill(member)));
    await Promise.all(cluster.members.map((member) => start(member)));
    await progress(20);
  }
}, 400_000);

test("in the end nothing is lost, and all members have the same state", async () => {
  over.abort();
  await load;
  const [first] = cluster.members as [Member];
  const all = { key: "a", end: "z", serializable: false, atRevision: 0 };
  for (const member of cluster.members) {
    forget(member);
    await expect
      .poll(() => clients.ask(clientOf(member), { kind: "range", ...all }), { timeout: 60_000 })
      .toBeDefined();
  }
  const events = await watchedHistory(clientOf(first));
  const revisions = [...events.keys()];
  expect(revisions).toEqual(revisions.map((_, place) => place + 2));
  const verdict = checkLinearizable(clients.operations, { events, stepsMax: STEPS_MAX });
  expect(verdict).toMatchObject({ ok: true });
  const revision = BigInt(revisions.at(-1) ?? 1);
  const hashes = await Promise.all(
    cluster.members.map(async (member) => {
      const { channel } = clientOf(member);
      return (await channel.unary(Maintenance.method.hashKV, { revision })).hash;
    }),
  );
  expect(new Set(hashes).size).toBe(1);
  console.log(
    `${crashes} crashes, ${clients.answered} answers of ${clients.operations.length}, ${revisions.length} revisions; ` +
      `struck: ${[...struck].map(([name, count]) => `${name} ${count}`).join(", ")}`,
  );
  expect(crashes).toBeGreaterThanOrEqual(35);
  expect(struck.size).toBeGreaterThan(WRITE_POINTS.length / 2);
});
