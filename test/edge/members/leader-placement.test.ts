/**
 * Tests `--leader-follows-writes` on members in three regions, with writes from an edge in one of them.
 *
 * @module-tag extended
 */
import { expect, onTestFinished, test } from "vitest";
import { PLACEMENT_WINDOW } from "../../../shared/peer/consensus/leader-placement.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import { REGIONS, RegionalCluster } from "../../support/processes/regions.ts";
import { PATIENT, jsonOf, startOnNode } from "../edge.ts";
import type { Edge } from "../edge.ts";

const REQUEST_TEXT = "asks for the leadership";

/** Starts a cluster that `us` leads, and an edge in `ap` that lists its nearest member last. */
async function start(flags: readonly string[]): Promise<{ cluster: RegionalCluster; edge: Edge }> {
  // A member that pauses must not cause an election, which could also move the leader.
  const all = ["--election-timeout=4000", ...flags];
  const cluster = await RegionalCluster.start((options) =>
    startQuorate({ ...options, flags: all }),
  );
  onTestFinished(() => cluster.stop());
  await cluster.moveLeader("us");
  return { cluster, edge: await startOnNode(cluster.urls("ap", REGIONS), PATIENT) };
}

test("the leader moves to the region of the edge that writes, only with the flag, and each write applies once", async () => {
  // The control starts first, so its window ends first.
  const control = await start([]);
  const following = await start(["--leader-follows-writes"]);
  let writes = 0;
  const write = async (): Promise<void> => {
    writes += 1;
    for (const { edge } of [control, following]) {
      await jsonOf(await edge.fetch("/increment?key=writes", { method: "POST" }));
    }
  };

  const deadline = Date.now() + 4 * PLACEMENT_WINDOW.milliseconds;
  while (Date.now() < deadline && (await following.cluster.leader()) !== "ap") await write();
  await write();

  expect(await following.cluster.leader()).toBe("ap");
  expect(following.cluster.member("ap").child.log).toContain(REQUEST_TEXT);
  expect(await (await following.edge.fetch("/kv/writes")).text()).toBe(`${writes}`);
  expect(await control.cluster.leader()).toBe("us");
});
