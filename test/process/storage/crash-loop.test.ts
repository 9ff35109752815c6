/**
 * A member that checks its pages after repeated crashes says so, and passes /livez meanwhile.
 *
 * @module-tag extended
 */
import { writeFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../../shared/sdk/client/index.ts";
import { type Member, startQuorate } from "../../support/processes/cluster.ts";

const CHECKING = "checking the database's pages";

/** Returns Node's option that makes each synchronous read of the database slow, until the file `until` exists. */
function slowReads(until: string): string {
  const code = `
    import fs from "node:fs";
    import { syncBuiltinESMExports } from "node:module";
    const { readSync } = fs;
    fs.readSync = (descriptor, ...rest) => {
      const isSlow = fs.fstatSync(descriptor).size > 2e7 && !fs.existsSync(${JSON.stringify(until)});
      if (isSlow) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
      return readSync(descriptor, ...rest);
    };
    syncBuiltinESMExports();`;
  return `--import=data:text/javascript;base64,${btoa(code)}`;
}

test("a start after two early crashes is alive but not ready while it checks, and then serves", async () => {
  const cluster = await startQuorate();
  onTestFinished(() => cluster.stop());
  const [member] = cluster.members as [Member];
  const url = `http://${member.address}`;
  await using store = connect({ endpoints: url, timeoutMilliseconds: 30_000 });
  for (let count = 0; count < 50; count += 1) await store.put(`k${count}`, "v".repeat(1_100_000));
  await member.stop();
  for (let crashes = 0; crashes < 2; crashes += 1) {
    await member.start();
    expect(member.child.log).not.toContain(CHECKING);
    await member.kill();
  }
  const probed = `${member.dataDir}.probed`;
  await member.launch({ NODE_OPTIONS: slowReads(probed) });
  await member.child.logged(CHECKING);
  await member.child.logged("serving client traffic");
  const [live, ready] = await Promise.all([fetch(`${url}/livez`), fetch(`${url}/readyz`)]);
  expect([live.status, ready.status]).toEqual([200, 503]);
  expect(await ready.text()).toContain(CHECKING);
  writeFileSync(probed, "");
  await member.ready();
  expect(await store.get("k0")).toBeDefined();
});
