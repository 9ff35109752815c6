/**
 * Tests a rolling upgrade of three members under load. No acknowledged write is lost. The cluster
 * version rises only after the last member, and never beyond the last release's. What the cluster
 * version holds back is in `unit/peer/consensus/version.test.ts`.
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
import { PEER_VERSION, PREVIOUS_RELEASE } from "../../../shared/wire/versions.ts";
import { hasLastRelease, importReleased } from "../../workerd-cluster/scripts.ts";

const CLIENTS = 4;
const PROGRESS_MILLISECONDS = 90_000;

/**
 * The leader raises the version unasked only as far as the last release's. So an upgrade from that release raises
 * nothing, and one from the version before does. `rollback.test.ts` runs the last release's own code.
 */
const UPGRADES = [
  { from: PREVIOUS_RELEASE.version, to: PEER_VERSION, rollsBack: true },
  { from: PREVIOUS_RELEASE.version - 1, to: PREVIOUS_RELEASE.version, rollsBack: false },
];

/** Counts the entries in a member's log that raise the cluster version. */
async function raisesIn(member: Member): Promise<number> {
  let text = "";
  const take = (piece: string): void => void (text += piece);
  await runCommand(["wal", "dump", member.dataDir, "--json"], { out: take, err: take });
  expect(text).toContain('"kind":"put"');
  return text.split("\n").filter((line) => line.includes('"kind":"clusterVersion"')).length;
}

test.runIf(hasLastRelease())(
  "PREVIOUS_RELEASE has the version that the last release speaks",
  async () => {
    const released = await importReleased<{ PEER_VERSION: number }>(
      "test/support/peers/core-entry.ts",
    );
    expect(PREVIOUS_RELEASE.version).toBe(released.PEER_VERSION);
  },
);

test.for(UPGRADES)("an upgrade from version $from under load", async ({ from, to, rollsBack }) => {
  const older = crashEnv({ disk: "real", seed: 1, peerVersion: from });
  const newer = crashEnv({ disk: "real", seed: 1, peerVersion: to });
  const cluster = await startQuorate({
    members: 3,
    program: CRASHABLE,
    env: older,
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
      await member.start(newer);
    }
    await progress();
    for (const member of cluster.members) {
      await expect
        .poll(async () => (await raisesIn(member)) === 0, { timeout: PROGRESS_MILLISECONDS })
        .toBe(rollsBack);
    }
    over.abort();
    await load;
    const [first] = cluster.members as [Member];
    const events = await watchedHistory(clientOf(first));
    expect(checkLinearizable(recorded.operations, { events, stepsMax: 5_000_000 })).toMatchObject({
      ok: true,
    });
    await first.stop();
    if (rollsBack) {
      await first.start(older);
      channels.get(first)?.close();
      channels.delete(first);
      expect(await watchedHistory(clientOf(first))).toEqual(events);
      return;
    }
    await first.launch(older);
    await first.child.ended();
    expect(first.child.exitCode).toBe(1);
    expect(first.child.log).toContain(
      `the cluster's version is ${to}, this member speaks ${from}: run a newer one`,
    );
  } finally {
    over.abort();
    await load;
    for (const client of channels.values()) client.close();
    await cluster.stop();
  }
});
