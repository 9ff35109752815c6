/**
 * How long kube-apiserver takes to start on a serverless store behind a slow line, and how many bytes it reads.
 * It needs `kube-apiserver` in `PATH`, and takes about three minutes.
 *
 *     npm run bench -- kubernetes [MEGABITS_PER_SECOND...]
 */
import { randomBytes } from "node:crypto";
import { startEdge } from "../../../node-runner/cli/dev/edge.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { startGrpcProxy } from "../../support/processes/grpc-proxy.ts";
import { KubeApiServer } from "../../support/processes/kube-apiserver.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { TcpProxy } from "../../support/processes/tcp-proxy.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ONE_WAY_MILLISECONDS = 10;
const OBJECTS_PER_RESOURCE = 450;
/** An object's annotation has 10 KB in base64. It is random, so that the link's compression gains little. */
const RANDOM_BYTES = 7500;
const CORE = [
  "configmaps",
  "secrets",
  "serviceaccounts",
  "endpoints",
  "limitranges",
  "resourcequotas",
];
const PATHS = [
  ...CORE.map((resource) => `/api/v1/namespaces/default/${resource}`),
  "/apis/coordination.k8s.io/v1/namespaces/default/leases",
  "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles",
];
const METRICS = ["received_bytes_total", "reconnects_total", "store_outages_total"];

const speeds = process.argv.length > 2 ? process.argv.slice(2).map(Number) : [10];
const folder = makeTempDir("bench-kubernetes");
const [port = 0] = await freePorts(1);
const variables = { QUORATE_VOTERS: "1" };
const edge = await startEdge({ port, peers: "durable", dataDir: folder, variables });
try {
  await withApiServer(Infinity, fill);
  for (const megabits of speeds) await withApiServer(megabits, printSize);
} finally {
  await edge.stop();
  removeTempDir(folder);
}

async function withApiServer(
  megabits: number,
  use: (server: KubeApiServer) => Promise<void>,
): Promise<void> {
  const line = await TcpProxy.start(`127.0.0.1:${port}`, ONE_WAY_MILLISECONDS);
  line.bitsPerSecond = megabits * 1e6;
  const { child, address } = await startGrpcProxy([`--edge=http://127.0.0.1:${line.port}`]);
  let server: KubeApiServer | undefined;
  try {
    const startedAt = performance.now();
    server = await KubeApiServer.start(folder, [address], []);
    const seconds = Math.round((performance.now() - startedAt) / 1000);
    const metrics = (await (await fetch(`http://${address}/metrics`)).text()).split("\n");
    const counts = metrics.filter((each) =>
      METRICS.some((name) => each.startsWith(`quorate_proxy_${name}`)),
    );
    console.log(`${megabits} Mbit/s: ready after ${seconds} s; ${counts.join("; ")}`);
    await use(server);
  } finally {
    await server?.stop();
    await child.stop();
    await line.stop();
  }
}

async function fill(server: KubeApiServer): Promise<void> {
  await printSize();
  const create = async (path: string, number: number): Promise<void> => {
    const annotations = { filler: randomBytes(RANDOM_BYTES).toString("base64") };
    const metadata = { name: `object-${number}`, annotations };
    const { status, body } = await server.call("POST", path, { metadata });
    if (status !== 201) throw new Error(`${path}: ${status} ${body}`);
  };
  for (let number = 0; number < OBJECTS_PER_RESOURCE; number += 1) {
    await Promise.all(PATHS.map((path) => create(path, number)));
  }
}

async function printSize(): Promise<void> {
  const store = connect({ edge: `http://127.0.0.1:${port}` });
  const { count } = await store.list({ all: true }, { countOnly: true });
  const { dbSize } = await store.status();
  store.close();
  console.log(`  ${count} keys, ${(dbSize / 1e6).toFixed(1)} MB in the store`);
}
