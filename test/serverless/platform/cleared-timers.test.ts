/** workerd keeps memory for each cleared timer. This runs on its own free clock, not on the strict platform. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { startEdge } from "../../../node-runner/cli/dev/edge.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { RELEASES_BEFORE_PROBE } from "../../../worker/host/object-timers.ts";
import { edgeAt, jsonOf, PATIENT, untilHealthy } from "../../edge/edge.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const entry = join(import.meta.dirname, "..", "..", "worker", "runtime", "cleared-timers-app.ts");
const SOCKETS = 4;
const PUTS = 2 * RELEASES_BEFORE_PROBE;

test("a busy voter and its edge stop clearing timers", async () => {
  const dataDir = makeTempDir("cleared-timers");
  onTestFinished(() => removeTempDir(dataDir));
  const [port = 0] = await freePorts(1);
  const variables = { ...PATIENT, QUORATE_VOTERS: "1" };
  const running = await startEdge({ port, peers: "durable", dataDir, entry, variables });
  onTestFinished(() => running.stop());
  const edge = edgeAt(port);
  await untilHealthy(edge);
  const options = { edge: edge.url, transport: "socket", timeoutMilliseconds: 60_000 } as const;
  const stores = Array.from({ length: SOCKETS }, () => connect(options));
  for (const store of stores) onTestFinished(() => store.close());
  const clearedAfterPuts = async (): Promise<number> => {
    for (let count = 0; count < PUTS; count += SOCKETS) {
      await Promise.all(stores.map((store) => store.put("key", "value", { ttl: 600 })));
    }
    return jsonOf<number>(await edge.fetch("/cleared"), 200);
  };
  const whenWarm = await clearedAfterPuts();
  const cleared = (await clearedAfterPuts()) - whenWarm;
  expect(whenWarm).toBeGreaterThan(0);
  expect(cleared).toBeLessThan(PUTS / 10);
});
