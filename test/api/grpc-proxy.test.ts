/**
 * The API suite through `quorate grpc-proxy`, on a serverless store with a secret in local workerd.
 *
 * @module-tag long
 */
import { describe } from "vitest";
import { PATIENT, startServerless } from "../edge/edge.ts";
import { GrpcChannel } from "../support/clients/rpc-channel.ts";
import { startGrpcProxy } from "../support/processes/grpc-proxy.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { ALL_SUITES } from "./all-suites.ts";
import { PROGRESS_NOTIFY, runApiSuites, type Target } from "./api-suite.ts";

const SECRET = "the-secret-of-the-edge";
/** The least TTL depends on the tick, so it is a Node member's. */
const VARIABLES = {
  ...PATIENT,
  QUORATE_VOTERS: "1",
  QUORATE_TICK_MS: "100",
  QUORATE_SECRET: SECRET,
};

async function start(): Promise<Target> {
  const dataDir = makeTempDir("grpc-proxy-api");
  const edge = await startServerless(dataDir, VARIABLES);
  const { child, address } = await startGrpcProxy([
    `--edge=${edge.url}`,
    `--token=${SECRET}`,
    "--command-timeout=30s",
    `--watch-progress-notify-interval=${PROGRESS_NOTIFY}`,
  ]);
  const channel = new GrpcChannel(address);
  return {
    channel,
    members: [channel],
    addresses: [address],
    async stop() {
      channel.close();
      await child.stop();
      await edge.stop();
      removeTempDir(dataDir);
    },
  };
}

describe("API through the gRPC proxy", () => {
  runApiSuites({ label: "grpc-proxy", members: 1, start }, ALL_SUITES);
});
