/**
 * Benchmark of functions that change many indexed records at one serverless voter with default
 * settings. It reports workerd's CPU time for a whole call, which bounds how long the store stalls.
 *
 *     npm run bench -- large-functions [--records 1000] [--rounds 3]
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { connect, functionsOf } from "../../../shared/sdk/client/index.ts";
import { PATIENT, startEvictable, untilHealthy } from "../../edge/edge.ts";
import type { cardFunctions } from "../../support/card-functions.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { workerdPids } from "../edge/watched-edge.ts";
import { usageOfAll } from "../process-usage.ts";

const { values } = parseArgs({
  options: {
    records: { type: "string", default: "1000" },
    rounds: { type: "string", default: "3" },
  },
});

const dataDir = makeTempDir("large-functions");
const edge = await startEvictable({
  peers: "durable",
  dataDir,
  variables: { ...PATIENT, QUORATE_VOTERS: "1" },
  entry: join(import.meta.dirname, "..", "..", "worker", "apps", "functions-app.ts"),
});
const pids = workerdPids();

async function cpuMillisecondsOf(call: () => Promise<unknown>): Promise<number> {
  const before = usageOfAll(pids).cpuSeconds;
  await call();
  return Math.round(1000 * (usageOfAll(pids).cpuSeconds - before));
}

try {
  await untilHealthy(edge);
  await using store = connect({ edge: edge.url, timeoutMilliseconds: 60_000 });
  const api = functionsOf<typeof cardFunctions>(store);
  console.log(`CPU milliseconds for ${values.records} records`);
  for (let round = 1; round <= Number(values.rounds); round += 1) {
    const add = await cpuMillisecondsOf(() => api.addCards("open", Number(values.records)));
    const move = await cpuMillisecondsOf(() => api.moveCards("open", "done"));
    const remove = await cpuMillisecondsOf(() => api.deleteCards("done"));
    console.log(`round ${round}: add ${add}, move ${move}, delete ${remove}`);
  }
} finally {
  await edge.stop();
  removeTempDir(dataDir);
}
