/**
 * Measures the latency of a serverless store on a workerd cluster whose bucket is slow. It needs `weed`.
 *
 *     npm run bench -- slow-bucket [--delay 200] [--voters 1] [--released]
 *
 * `--delay` is what a durable write gains, in milliseconds. `--released` runs the last release.
 */
// oxlint-disable-next-line import/no-unassigned-import -- it clears the machine's AWS variables
import "../../support/no-cloud.ts";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { connect } from "../../../shared/sdk/client/index.ts";
import { eventually } from "../../support/processes/eventually.ts";
import { startBucket } from "../../workerd-cluster/bucket.ts";
import { createCluster, SECRET } from "../../workerd-cluster/processes.ts";
import { currentScript, releasedScript } from "../../workerd-cluster/scripts.ts";

const ENTRY = "worker/edge.ts";
const PUT = { method: "PUT", body: "1" };

const { values } = parseArgs({
  options: {
    delay: { type: "string", default: "200" },
    voters: { type: "string", default: "1" },
    released: { type: "boolean", default: false },
  },
});

async function measure(
  name: string,
  { count, pauseMilliseconds = 0 }: { count: number; pauseMilliseconds?: number },
  call: (number: number) => Promise<unknown>,
): Promise<void> {
  const times: number[] = [];
  const errors: string[] = [];
  for (let number = 0; number < count; number += 1) {
    const began = performance.now();
    await call(number).catch((error: unknown) => errors.push(String(error)));
    times.push(Math.round(performance.now() - began));
    await sleep(pauseMilliseconds);
  }
  times.sort((a, b) => a - b);
  const failed = `${errors.length} of ${count} failed ${errors[0] ?? ""}`;
  console.log(`${name}: median ${times[count >> 1]} ms, worst ${times.at(-1)} ms, ${failed}`);
}

const script = await (values.released ? releasedScript(ENTRY) : currentScript(ENTRY));
const bucket = await startBucket();
const cluster = await createCluster(bucket, script, { QUORATE_VOTERS: values.voters });
const [edge] = cluster;
const socket = connect({ edge: edge.url, token: SECRET });
try {
  await Promise.all(cluster.map((each) => each.ensureReady()));
  bucket.delayWrites(Number(values.delay));
  await measure("first write", { count: 1 }, () => edge.json("/kv/key", PUT));
  const grant = { method: "POST", body: JSON.stringify({ ttl: 60 }) };
  const lease = await eventually("a grant", () => edge.json<{ id: string }>("/lease", grant));
  const renew = () => edge.json(`/lease/${lease.id}/keepalive`, { method: "POST" });
  await measure("keepalives in a row", { count: 20 }, renew);
  await measure("a keepalive each second", { count: 10, pauseMilliseconds: 1000 }, renew);
  await measure("put", { count: 20 }, () => edge.json("/kv/key", PUT));
  await measure("get by HTTP", { count: 20 }, () => edge.json("/kv/key"));
  await measure("get on a socket", { count: 20 }, () => socket.get("key"));
  await measure("first write to a named store", { count: 6 }, (number) =>
    edge.json(`/stores/new${number}/kv/key`, PUT),
  );
} finally {
  socket.close();
  await Promise.all(cluster.map((each) => each.remove()));
  await bucket.stop();
}
