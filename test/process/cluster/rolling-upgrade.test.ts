/**
 * Tests a rolling upgrade of three members under load. No acknowledged write is lost. The cluster
 * version is raised only after the last member, and then a downgrade is refused. What the cluster
 * version holds back is in `unit/peer/version.test.ts`.
 */
import { expect, test } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { Prng } from "../../../shared/base/prng.ts";
import { checkLinearizable } from "../../../node-runner/cli/commands/diagnostics/consistency/linearizability.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Member } from "../../support/processes/cluster.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { RecordedClients, watchedHistory } from "../../support/clients/recorded-clients.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { CRASHABLE, crashEnv } from "../crashes/crash-plan.ts";
import { PEER_VERSION_MIN, PREVIOUS_RELEASE } from "../../../shared/wire/versions.ts";

const CLIENTS = 4;
const PROGRESS_MILLISECONDS = 90_000;

/** The leader raises the version this far unasked. `rollback.test.ts` goes beyond it. */
const NEW_VERSION = PREVIOUS_RELEASE.version;
const NEW = crashEnv({ disk: "real", seed: 1, peerVersion: NEW_VERSION });
const OLD = crashEnv({ disk: "real", seed: 1, peerVersion: PEER_VERSION_MIN });

/** Counts the entries in a member's log that raise the cluster version. */
async function raisesIn(member: Member): Promise<number> {
  let text = "";
  const take = (piece: string): void => void (text += piece);
  await runCommand(["wal", "dump", member.dataDir, "--json"], { out: take, err: take });
  expect(text).toContain('"kind":"put"');
  return text.split("\n").filter((line) => line.includes('"kind":"clusterVersion"')).length;
}

test("an upgrade under load, member by member", async () => {
  const cluster = await startQuorate({
    members: 3,
    program: CRASHABLE,
    env: OLD,
  });
  const recorded = new RecordedClients();
  const over = new AbortController();
  const channels = new Map<Member, EtcdClient>();
  const clientOf = (member: Member): EtcdClient => {
    const known = channels.get(member) ?? new EtcdClient(new GrpcChannel(member.address));
    channels.set(member, known);
    return known;
  };
  const prng = new Prng(5);
  const load = recorded.run({
    count: CLIENTS,
    prng,
    signal: over.signal,
    pick: () => clientOf(prng.pick(cluster.members)),
  });
  const progress = async (): Promise<void> => {
    const goal = recorded.answered + 50;
    await expect
      .poll(() => recorded.answered, { timeout: PROGRESS_MILLISECONDS })
      .toBeGreaterThan(goal);
  };
  try {
    for (const member of cluster.members) {
      await progress();
      expect(await raisesIn(member)).toBe(0);
      await member.stop();
      channels.get(member)?.close();
      channels.delete(member);
      await member.start(NEW);
    }
    await progress();
    for (const member of cluster.members) {
      await expect
        .poll(() => raisesIn(member), { timeout: PROGRESS_MILLISECONDS })
        .toBeGreaterThan(0);
    }
    over.abort();
    await load;
    const [first] = cluster.members as [Member];
    const events = await watchedHistory(clientOf(first));
    expect(checkLinearizable(recorded.operations, { events, stepsMax: 5_000_000 })).toMatchObject({
      ok: true,
    });
    await first.stop();
    await first.launch(OLD);
    await first.child.ended();
    expect(first.child.exitCode).toBe(1);
    expect(first.child.log).toContain(
      `the cluster's version is ${NEW_VERSION}, this member speaks ${PEER_VERSION_MIN}: run a newer one`,
    );
  } finally {
    over.abort();
    await load;
    for (const client of channels.values()) client.close();
    await cluster.stop();
  }
});
