/** Runs etcd's API suites of permissions, health, writes and streams with every neutral option on. */
import { readFileSync } from "node:fs";
import { afterAll, expect, test } from "vitest";
import { clusterTarget } from "../../api/all-suites.ts";
import { runApiSuites, type Target } from "../../api/api-suite.ts";
import { authentication, permissions, usersAndRoles } from "../../api/suites/auth.ts";
import { rangeStream } from "../../api/suites/range.ts";
import { health } from "../../api/suites/service.ts";
import { txnEffects } from "../../api/suites/txn.ts";
import { watchEvents } from "../../api/suites/watch.ts";
import { compact, deleteRange, put } from "../../api/suites/write.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { startWithEveryOption } from "../../support/processes/neutral-options.ts";
import { trustedAuthority } from "../../support/processes/secured-cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { startTraceCollector } from "../../support/processes/trace-collector.ts";

const folder = makeTempDir("options");
const collector = await startTraceCollector();

afterAll(() => {
  collector.close();
  removeTempDir(folder);
});

async function start(): Promise<Target> {
  // The suites call anonymously until they enable users, and don't retry at a change of the leader.
  const flags = ["--require-secret=false", "--leader-follows-writes=false"];
  const cluster = await startWithEveryOption({
    members: 3,
    folder,
    collector: collector.address,
    flags,
  });
  const ca = readFileSync((await trustedAuthority()).caFile);
  return clusterTarget(
    cluster,
    (address) => new GrpcChannel(address.replace("127.0.0.1", "localhost"), { ca }),
  );
}

runApiSuites({ label: "quorate", protocol: "tls", members: 3, start }, [
  health,
  rangeStream,
  put,
  deleteRange,
  compact,
  txnEffects,
  watchEvents,
  usersAndRoles,
  authentication,
  permissions,
]);

test("the members have traced, audited and logged those calls", () => {
  const written = (extension: string): string =>
    ["m1", "m2", "m3"]
      .map((name) => readFileSync(`${folder}/${name}.${extension}`, "utf8"))
      .join("");
  expect(collector.spans.map(({ name }) => name)).toContain("put");
  expect(written("audit")).toContain("root");
  expect(written("log")).toContain("request stats");
});
