/** Commands with `--edge` and `--token`: they print what the same commands print with `--endpoints`. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Child } from "../../support/processes/child.ts";
import { MAIN, startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { startWorkerd } from "../edge.ts";
import type { Edge } from "../edge.ts";

const SECRET = "commands-secret-of-32-characters";

let cluster: Cluster;
let edge: Edge;
beforeAll(async () => {
  cluster = await startQuorate({ env: { QUORATE_SECRET: SECRET } });
  const peers = cluster.addresses.map((address) => `http://${address}`);
  edge = await startWorkerd(peers, { QUORATE_SECRET: SECRET });
});
afterAll(async () => {
  await edge.stop();
  await cluster.stop();
});

const byEdge = () => [`--edge=${edge.url}`, `--token=${SECRET}`];
const byMember = () => [`--endpoints=${cluster.addresses[0]}`];

interface Outcome {
  readonly stdout: string;
  readonly stderr: string;
  readonly code?: number;
}

const run = (args: readonly string[]): Promise<Outcome> =>
  promisify(execFile)(process.execPath, [MAIN, ...args]).catch((error: Outcome) => error);

test("reads print the same", async () => {
  for (const line of ["a 1", "b 2", "a 3"]) {
    const { stdout } = await run(["put", ...line.split(" "), ...byEdge()]);
    expect(stdout).toBe("OK\n");
  }
  for (const line of [
    "get a -w json",
    "get a c --order=DESCEND --sort-by=MODIFY -w fields",
    "get a --rev=2 --hex",
    "get a --rev=100",
    "del nothing --prev-kv -w json",
    "lease list -w json",
    "member list -w json",
    "alarm list -w json",
    "auth status",
    "put a 1 --lease=77",
    "watch a --rev=1 --prev-kv -w json -- false",
  ]) {
    const [one, other] = [byMember(), byEdge()].map((how) => {
      const [command = "", ...rest] = line.split(" ");
      return run([command, ...how, ...rest]);
    });
    const [expected, found] = [await one, await other];
    expect([found?.stdout, found?.stderr, found?.code], line).toEqual([
      expected?.stdout,
      expected?.stderr,
      expected?.code,
    ]);
  }
});

test("a watch shows what happens later", async () => {
  const args = [MAIN, "watch", "later/", "--prefix", ...byEdge()];
  const watch = await Child.start({ command: process.execPath, args });
  try {
    // A watch prints nothing when it starts, so the test writes until it prints an event.
    await expect
      .poll(async () => {
        await run(["put", "later/a", "1", ...byMember()]);
        return watch.log;
      })
      .toContain("PUT\nlater/a\n1\n");
  } finally {
    await watch.stop();
  }
});

test("doctor reaches the member behind the edge; a wrong token is refused", async () => {
  expect((await run(["doctor", ...byEdge()])).stdout).toContain("1 of 1 members respond");
  const denied = await run(["get", "a", `--edge=${edge.url}`, "--token=wrong"]);
  expect([denied.code, denied.stdout]).toEqual([1, ""]);
  expect(denied.stderr).toMatch(/^Error: /);
});
