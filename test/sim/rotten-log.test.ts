/** A running leader's old log entries rot while the backup, and perhaps a follower, still need them. */
import { expect, test } from "vitest";
import { World } from "../../shared/sdk/testing/simulation/virtual-time.ts";
import { BackedUpCluster } from "./backup/backed-up-cluster.ts";
import type { SimMember } from "./world/sim-cluster.ts";

test.each([1, 3])("the leader goes on, and all catch up (%i members)", async (size) => {
  const world = new World(size);
  const run = new BackedUpCluster(world, { size });
  await run.settle();
  const leader = run.leader as SimMember;
  const { peer, log } = leader;
  const term = peer?.raftStatus().term;
  const follower = run.cluster.members.find((member) => member !== leader);
  if (follower !== undefined) run.cluster.crash(follower);
  run.bucket.state = "down";
  await run.write(300);
  const rot = leader.disk.aimAtNextRecord();
  await run.write(1500);
  await world.run(world.now + 2000);
  rot();
  let isFound = false;
  run.every(50, () => (isFound ||= (log?.unreadableIndex ?? 0) > 0));
  if (follower !== undefined) run.cluster.start(follower);
  const commit = peer?.raftStatus().commit ?? Infinity;
  await world.run(world.now + 12_000);
  expect((follower ?? leader).peer?.raftStatus().commit).toBeGreaterThanOrEqual(commit);
  run.bucket.state = "healthy";
  await run.settle();
  expect(world.failure).toBeUndefined();
  expect(isFound).toBe(true);
  expect(leader.peer).toBe(peer);
  expect(peer?.raftStatus()).toMatchObject({ role: "leader", term });
});
