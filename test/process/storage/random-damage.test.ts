/**
 * Damages the files of one member of three at random, under load, while it runs or while it is down.
 * No client may get a wrong value, no acknowledged write may be lost, and the member must return with
 * no more help than a supervisor's restart. `DAMAGES` sets the count, and `SEED` the choices.
 */
import { expect, onTestFailed, onTestFinished, test } from "vitest";
import { checkLinearizable } from "../../../node-runner/cli/commands/diagnostics/consistency/linearizability.ts";
import { Maintenance } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { Prng } from "../../../shared/base/prng.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { RecordedClients, watchedHistory } from "../../support/clients/recorded-clients.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { damageAtRandom } from "../../support/disks/file-damage.ts";
import { freshSeed } from "../../support/fresh-seed.ts";
import { type Member, startQuorate } from "../../support/processes/cluster.ts";

const DAMAGES = Number(process.env["DAMAGES"] ?? 3);
const SEED = freshSeed();
/** The checker needs a short history, so a long run uses several clusters. */
const DAMAGES_PER_CLUSTER = 10;
const PATIENCE = { timeout: 60_000, interval: 100 };
const CALL = { timeoutMilliseconds: 3000 };
/** These keys are written before the load, and lie outside its range, so only the disk has them. */
const COLD_GROUPS = Array.from({ length: 8 }, (_, group) => ({
  keys: Array.from({ length: 25 }, (_, at) => `COLD/${at}/${group}`),
  value: `group ${group}`.padEnd(group === 0 ? 3000 : 40 * group, "."),
}));

/** Keeps a connection to each member, and replaces it after a failure. */
class Connections {
  readonly #clients = new Map<Member, EtcdClient>();

  to(member: Member): EtcdClient {
    const client = this.#clients.get(member) ?? new EtcdClient(new GrpcChannel(member.address));
    this.#clients.set(member, client);
    return client;
  }

  drop(member: Member): void {
    this.#clients.get(member)?.close();
    this.#clients.delete(member);
  }
}

/** Reads each cold key alone, since a search can miss what a listing finds. Rejects if the member refuses. */
async function readCold(client: EtcdClient, wrong: string[]): Promise<void> {
  for (const { keys, value } of COLD_GROUPS) {
    const reads = keys.map(async (key) => {
      const { kvs } = await client.range({ key: utf8(key) }, CALL);
      const found = kvs.map((kv) => `${textOf(kv.key)} ${kv.version} ${textOf(kv.value)}`).join();
      if (found !== `${key} 2 ${value}`) wrong.push(`${key} is "${found}"`);
    });
    await Promise.all(reads);
  }
}

async function repairsOf({ address }: Member): Promise<string | undefined> {
  const metrics = await (await fetch(`http://${address}/metrics`)).text();
  return /^quorate_storage_repairs_total (\d+)/m.exec(metrics)?.[1];
}

async function damageOneCluster(seed: number, count: number): Promise<void> {
  const prng = new Prng(seed);
  const cluster = await startQuorate({ members: 3 });
  const { members } = cluster;
  const [first] = members as [Member];
  const connections = new Connections();
  const recorded = new RecordedClients();
  const over = new AbortController();
  const story: string[] = [];
  const wrong: string[] = [];
  onTestFailed(() => console.log(members.map(({ child }) => child.log.slice(-2500)).join("\n\n")));
  onTestFinished(async () => {
    console.log(`SEED=${seed} DAMAGES=${count} npm test -- random-damage\n${story.join("\n")}`);
    over.abort();
    for (const member of members) connections.drop(member);
    await cluster.stop();
  });

  /** Passes if the member can read all its rows, and all members have one hash. */
  const examine = async (member: Member): Promise<number> => {
    if (!member.child.running) {
      story.push(`  it ended with ${member.child.signal ?? member.child.exitCode}`);
      await member.launch();
    }
    try {
      const client = connections.to(member);
      await readCold(client, wrong);
      const { header } = await client.channel.unary(Maintenance.method.hash, {}, CALL);
      const request = { revision: header?.revision ?? 0n };
      const hashes = members.map(async (each) => {
        await connections.to(each).range({ key: utf8("a") }, CALL);
        return (await connections.to(each).channel.unary(Maintenance.method.hashKV, request, CALL))
          .hash;
      });
      return new Set(await Promise.all(hashes)).size;
    } catch (error) {
      connections.drop(member);
      throw error;
    }
  };
  const returned = (member: Member) => expect.poll(() => examine(member), PATIENCE).toBe(1);

  for (const { keys, value } of COLD_GROUPS) {
    for (const each of [`outdated ${keys[0]}`, value]) {
      const request = { kind: "putAll", keys, value: each } as const;
      expect(await recorded.ask(connections.to(first), request)).toBeDefined();
    }
  }
  const picks = prng.fork();
  // A client without a member pauses, which keeps the history short enough to check.
  const pick = () => (picks.chance(0.5) ? connections.to(picks.pick(members)) : undefined);
  const load = recorded.run({ count: 3, prng: prng.fork(), signal: over.signal, pick });
  await expect.poll(() => recorded.answered, PATIENCE).toBeGreaterThan(200);

  for (let round = 0; round < count; round += 1) {
    const victim = members[round % members.length] as Member;
    const state = prng.pick(["running", "killed", "stopped"] as const);
    if (state === "killed") await victim.kill();
    if (state === "stopped") await victim.stop();
    story.push(`${victim.name}, ${state}: ${damageAtRandom(victim.dataDir, prng.fork())}`);
    if (state === "running") {
      await returned(victim);
      // Only a start reads the whole log, and the next damage must not meet an undiscovered one.
      await victim.kill();
    }
    await victim.launch();
    await returned(victim);
    story.push(`  its repairs so far: ${await repairsOf(victim)}`);
    expect(wrong).toEqual([]);
  }

  over.abort();
  await load;
  const events = await watchedHistory(connections.to(first));
  const verdict = checkLinearizable(recorded.operations, { events, stepsMax: 5_000_000 });
  expect(verdict).toMatchObject({ ok: true });
}

const clusters = Array.from({ length: Math.ceil(DAMAGES / DAMAGES_PER_CLUSTER) }, (_, at) => ({
  seed: SEED + at,
  count: Math.min(DAMAGES_PER_CLUSTER, DAMAGES - at * DAMAGES_PER_CLUSTER),
}));

test.each(clusters)(
  "$count random damages harm nobody (cluster %#)",
  { timeout: 400_000 },
  ({ seed, count }) => damageOneCluster(seed, count),
);
