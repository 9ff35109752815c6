/**
 * The API suite through the JSON gateway of a serverless store with one voter, in local workerd.
 *
 * @module-tag long
 */
import { describe } from "vitest";
import { GATEWAY_SUITES } from "../../api/all-suites.ts";
import { runApiSuites, type ApiSuite, type Target } from "../../api/api-suite.ts";
import { membershipChanges, membershipRefusals } from "../../api/suites/membership.ts";
import { watchControl, watchEvents } from "../../api/suites/watch.ts";
import { edits } from "../../edge/strict-platform.ts";
import type { Edit } from "../../sim/mutants/mutants.ts";
import { GatewayChannel } from "../../support/clients/gateway-channel.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { PATIENT, startServerless, untilHealthy } from "../../edge/edge.ts";

/** The tick of a Node member, on which the least TTL depends. */
const VARIABLES = { ...PATIENT, QUORATE_VOTERS: "1", QUORATE_TICK_MS: "100" };

/** This test needs an interval of 200 ms. A serverless store has no such setting, and uses etcd's ten minutes. */
const NEEDS_A_FLAG = "watch: progress_notify ";

const NO_ROOM = edits("worker/host/link/occupancy.ts", {
  "VOTER_SOCKETS_MAX = 1000": "VOTER_SOCKETS_MAX = 0",
});

async function start(without: readonly Edit[] = []): Promise<Target> {
  const dataDir = makeTempDir("serverless-api");
  const edge = await startServerless(dataDir, VARIABLES, { without });
  await untilHealthy(edge);
  const { host } = new URL(edge.url ?? "");
  const channel = new GatewayChannel(host);
  const members = [new GatewayChannel(host, { "x-quorate-member": "quorate/0" })];
  return {
    channel,
    members,
    addresses: [],
    async stop() {
      for (const each of [channel, ...members]) each.close();
      await edge.stop();
      removeTempDir(dataDir);
    },
  };
}

const TARGET = { label: "serverless", protocol: "gateway", members: 1 } as const;

const withoutFlags =
  (suite: ApiSuite): ApiSuite =>
  (test, options) =>
    suite((name, ...rest) => {
      if (!name.startsWith(NEEDS_A_FLAG)) test(name, ...rest);
    }, options);

describe("API on a serverless store", () => {
  // A serverless store changes its voters through /voters, not through etcd's member calls.
  const suites = GATEWAY_SUITES.filter(
    (suite) => suite !== membershipChanges && suite !== membershipRefusals,
  );
  runApiSuites({ ...TARGET, start }, suites.map(withoutFlags));
});

describe("watches at a regional relay", () => {
  const suites = [watchEvents, watchControl].map(withoutFlags);
  runApiSuites({ ...TARGET, start: () => start(NO_ROOM) }, suites);
});
