/**
 * Real members of release 0.4.0 exchange snapshots with today's, roll back, and gain checksums only at the end.
 *
 * @module-tag extended
 */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { utf8 } from "../../../shared/base/bytes.ts";
import { folderOf } from "../../bench/against/checkout.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { BUNDLED, type Member, startQuorate } from "../../support/processes/cluster.ts";
import { hasLastRelease } from "../../workerd-cluster/scripts.ts";

const WITHOUT_CHECKSUMS = "3d876e5";
const UPGRADED = "all stored rows have checksums now";
const PATIENCE = { timeout: 60_000, interval: 200 };

async function at<Result>(
  member: Member,
  call: (client: EtcdClient) => Promise<Result>,
): Promise<Result> {
  const client = new EtcdClient(new GrpcChannel(member.address));
  return call(client).finally(() => client.close());
}

test("an upgrade from 0.4.0", { timeout: 400_000 }, async ({ skip }) => {
  skip(!hasLastRelease(), 'the last release is not in this clone: run "git fetch --unshallow"');
  const stack = new DisposableStack();
  onTestFinished(() => stack.dispose());
  const old = [join(folderOf(WITHOUT_CHECKSUMS, stack), "node-runner/main.ts")];
  const program = { ...BUNDLED, args: old };
  const cluster = await startQuorate({ program, flags: ["--max-learners=2"] });
  onTestFinished(() => cluster.stop());
  const restart = async (member: Member, args: string[]): Promise<void> => {
    await member.stop();
    program.args = args;
    await member.start();
  };
  /** A new member gets its data as a snapshot from the only voter. */
  const addLearner = async (): Promise<Member> => {
    const member = await cluster.prepare([...cluster.members]);
    const request = { peerURLs: [member.peerUrl], isLearner: true };
    await expect
      .poll(() => at(voter, (client) => client.memberAdd(request)), PATIENCE)
      .toBeDefined();
    return member;
  };
  const [voter] = cluster.members as [Member];
  const key = utf8("key");
  await at(voter, (client) => client.put({ key, value: new Uint8Array(5000) }));

  await restart(await addLearner(), BUNDLED.args);
  await voter.child.logged("sent a snapshot");
  // A member that was added, and has not started, holds the cluster version back as an old one does.
  const last = await addLearner();
  await restart(voter, BUNDLED.args);
  await restart(last, old);
  await voter.child.logged("sent a snapshot");
  await restart(voter, old);

  for (const member of [voter, last]) await restart(member, BUNDLED.args);
  for (const member of [voter, last]) await member.child.logged(UPGRADED);
  for (const member of cluster.members) {
    const { kvs } = await at(member, (client) => client.range({ key, serializable: true }));
    expect(kvs[0]?.value).toHaveLength(5000);
  }
});

test("checksums wait for room in the quota", { timeout: 200_000 }, async ({ skip }) => {
  skip(!hasLastRelease(), 'the last release is not in this clone: run "git fetch --unshallow"');
  using stack = new DisposableStack();
  const old = [join(folderOf(WITHOUT_CHECKSUMS, stack), "node-runner/main.ts")];
  const program = { ...BUNDLED, args: old };
  const cluster = await startQuorate({ program, flags: ["--quota-backend-bytes=6000000"] });
  onTestFinished(() => cluster.stop());
  const [member] = cluster.members as [Member];
  await at(member, async (client) => {
    // Each value just fits one page, and needs a second one with its checksum.
    const value = new Uint8Array(4067);
    for (let each = 0; each < 800; each += 1) await client.put({ key: utf8(`k${each}`), value });
  });
  await member.stop();
  program.args = BUNDLED.args;
  await member.start();
  await member.child.logged("checksums");
  await at(member, (client) => client.put({ key: utf8("still writable") }));
  await member.child.logged("raise --quota-backend-bytes");

  await member.stop();
  await member.launch({}, ["--quota-backend-bytes=12000000"]);
  await member.child.logged(UPGRADED);
});
