/**
 * The calls a second that a serverless store of one voter serves through the gRPC proxy, beside
 * its HTTP API. It needs etcd's `benchmark` and `h2load` in `PATH`, and takes about two minutes.
 *
 *     npm run bench -- grpc-proxy
 */
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { startEdge } from "../../../node-runner/cli/dev/edge.ts";
import { startGrpcProxy } from "../../support/processes/grpc-proxy.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { readReport } from "../comparison/etcd-tool.ts";
import { VALUE_BYTES } from "../load/messages.ts";

const CALLS = 2000;
const CLIENTS = [1, 50];
const RUN_MILLISECONDS_MAX = 120_000;

type Workload = "put" | "range";

await using running = new AsyncDisposableStack();
const dataDir = running.adopt(makeTempDir("bench-grpc-proxy"), removeTempDir);
const [port = 0] = await freePorts(1);
const url = `http://127.0.0.1:${port}`;
const variables = { QUORATE_VOTERS: "1" };
const edge = await startEdge({ port, peers: "durable", dataDir, variables });
running.defer(() => edge.stop());
const proxy = await startGrpcProxy([`--edge=${url}`]);
running.defer(() => proxy.child.stop());
const valueFile = join(dataDir, "value");
writeFileSync(valueFile, "v".repeat(VALUE_BYTES));
// The key that all gets read.
await throughHttp("put", 1);

console.log(`| Load | ${CLIENTS.map((count) => `put, ${count} at once | get`).join(" | ")} |`);
console.log(`|---|${"--:|--:|".repeat(CLIENTS.length)}`);
await printRow("etcd's `benchmark` through the proxy", throughProxy);
await printRow("`h2load --h1`, to the HTTP API", throughHttp);

async function printRow(name: string, measure: typeof throughProxy): Promise<void> {
  const rates: number[] = [];
  for (const clients of CLIENTS) {
    for (const workload of ["put", "range"] as const) {
      // The first run warms up.
      await measure(workload, clients);
      rates.push(Number((await measure(workload, clients)).toPrecision(2)));
    }
  }
  console.log(`| ${name} | ${rates.join(" | ")} |`);
}

async function throughProxy(workload: Workload, clients: number): Promise<number> {
  const load = workload === "put" ? ["put", `--val-size=${VALUE_BYTES}`] : ["range", "key"];
  const flags = [`--endpoints=${proxy.address}`, `--clients=${clients}`, `--total=${CALLS}`];
  const report = await outputOf("benchmark", [...load, ...flags]);
  if (report.includes("Error distribution")) throw new Error(`calls have failed:\n${report}`);
  return readReport(report, workload).callsPerSecond;
}

async function throughHttp(workload: Workload, clients: number): Promise<number> {
  const load = workload === "put" ? ["--header=:method: PUT", `--data=${valueFile}`] : [];
  const flags = ["--h1", `--clients=${clients}`, `--requests=${CALLS}`];
  const report = await outputOf("h2load", [...load, ...flags, `${url}/kv?key=key`]);
  if (!report.includes(`${CALLS} 2xx`)) throw new Error(`calls have failed:\n${report}`);
  return Number(/([\d.]+) req\/s/.exec(report)?.[1]);
}

async function outputOf(program: string, args: readonly string[]): Promise<string> {
  const options = { timeout: RUN_MILLISECONDS_MAX };
  const { stdout, stderr } = await promisify(execFile)(program, args, options);
  return stdout + stderr;
}
