/** A recovery from the loss of quorum reuses revisions and warns, or skips them if it is asked to. */
import { expect, test } from "vitest";
import { REVISIONS_REUSED } from "../../../shared/peer/consensus/force-new-cluster.ts";
import { get, put, startDriven, valueOf } from "./driven-cluster.ts";

test.each([0, 1000])(
  "the survivor of an older cluster version bumps its revision by %i",
  async (bumpRevision) => {
    const { cluster, settled } = await startDriven({ members: 3, config: { baseVersion: 8 } });
    const survivor = cluster.member(0);
    const before = await settled(put(survivor, "key", "kept"));
    for (const member of cluster.members) member.crash();
    survivor.config = { forceNewCluster: true, bumpRevision };
    survivor.start();
    await settled(survivor.peer.ready());
    const after = await settled(put(survivor, "other", "new"));
    expect(after.header.revision).toBe(before.header.revision + bumpRevision + 1);
    expect(valueOf(await settled(get(survivor, "key")))).toBe("kept");
    const hasWarned = survivor.reports.some(({ message }) => message === REVISIONS_REUSED);
    expect(hasWarned).toBe(bumpRevision === 0);
  },
);
