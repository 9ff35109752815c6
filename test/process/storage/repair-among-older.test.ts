/**
 * A damaged member is repaired by members of 0.5.0, which know no request for a copy.
 *
 * @module-tag extended
 */
import { globSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { REPAIRED } from "../../../shared/peer/repair/storage-guard.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { folderOf } from "../../bench/against/checkout.ts";
import { BUNDLED, type Member, startQuorate } from "../../support/processes/cluster.ts";
import { hasLastRelease, LAST_RELEASE } from "../../workerd-cluster/scripts.ts";

function flipBit(path: string): void {
  writeFileSync(path, readFileSync(path, "latin1").replaceAll("balance=1", "balance=9"), "latin1");
}

function cutShort(path: string): void {
  truncateSync(path, 8192);
}

test.skipIf(!hasLastRelease())(
  "also while one of them is down, and 0.5.0 opens the result",
  { timeout: 300_000 },
  async () => {
    using checkouts = new DisposableStack();
    await using stack = new AsyncDisposableStack();
    const older = [join(folderOf(LAST_RELEASE, checkouts), "node-runner/bin/quorate.js")];
    // All members start from this object, so it decides the release of the next start.
    const program = { ...BUNDLED, args: older };
    const cluster = await startQuorate({
      members: 3,
      program,
      flags: ["--storage-check-interval=1s"],
    });
    stack.defer(() => cluster.stop());
    const [damaged, , third] = cluster.members as [Member, Member, Member];
    const store = connect({
      endpoints: [`http://${damaged.address}`],
      timeoutMilliseconds: 30_000,
    });
    stack.defer(() => store.close());
    await store.put("account", "balance=1");
    program.args = BUNDLED.args;
    for (const damage of [flipBit, flipBit, cutShort]) {
      await damaged.stop();
      for (const path of globSync(`${damaged.dataDir}/member/db/*/data.mdb`)) damage(path);
      await damaged.launch();
      await damaged.child.logged(REPAIRED, 60_000);
      await store.put("later", "write");
      await third.stop();
    }
    await damaged.stop();
    program.args = older;
    await damaged.start();
    expect((await store.get("account"))?.value).toBe("balance=1");
  },
);
