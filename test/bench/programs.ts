/** The benchmarks that are programs of their own. `npm run bench -- NAME` runs one. */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { basename, join } from "node:path";

/** What each measures, by its path below this folder. Its name is that of its file. */
export const PROGRAMS: Readonly<Record<string, string>> = {
  "members/backup": "what a continuous backup costs, and how long a restore takes",
  "members/catch-up": "what a joining member costs",
  "members/crowd": "many clients that read everything at once",
  "members/local-reads": "a read from a replica in the process, beside one from a member",
  "members/save": "what a snapshot for a client costs",
  "members/stalls": "how long one large request stalls a member",
  "members/storage": "the write-ahead log and LMDB alone",
  "members/tenants": "a tenant's latency beside a careless one: a quarter of an hour",
  "edge/idle-leases": "idle leases beside others, in virtual time",
  "edge/leases": "renewals through lease hubs",
  "edge/watchers": "the memory of thousands of watchers on one replica",
  "wan/wan": "latency over 20 to 150 ms each way: three minutes",
  "wan/wan-failures": "what a silent follower and a killed leader cost clients: two minutes",
  "wan/wan-regions": "round trips from each of three regions, beside etcd: six minutes",
  "serverless/bill": "the billed calls and rows of an aged serverless store: ten minutes",
  "serverless/compaction": "rows, CPU and pauses of a compaction at a million keys",
  "serverless/grpc-proxy": "calls a second through the gRPC proxy: two minutes",
  "serverless/kubernetes": "kube-apiserver's start behind a slow line: three minutes",
  "serverless/kubernetes-price": "the bill of an idle Kubernetes control plane: five minutes",
  "serverless/large-functions": "the CPU time of a function that changes a thousand records",
  "serverless/pages": "the storage engine of a large serverless store, beside another checkout",
  "serverless/slow-bucket": "latency on a workerd cluster whose bucket is slow",
  "serverless/stores": "10, 1000 and 10 000 named stores: ten minutes",
  "serverless/viewers": "what 1000 viewers of a live function cost",
};

export const PROGRAMS_HELP = `npm run bench -- NAME [options]
Runs one of the other benchmarks. NAME --help has its method and its options.

${Object.entries(PROGRAMS)
  .map(([path, subject]) => `  ${basename(path).padEnd(22)}${subject}\n`)
  .join("")}
npm run cost counts the work of single calls.`;

/** Returns the text of the comment with which a file starts. */
function headerOf(file: string): string {
  const source = readFileSync(file, "utf8");
  return source
    .slice("/**".length, source.indexOf("*/"))
    .replaceAll(/^ \* ?/gm, "")
    .trim();
}

/** Returns the exit code. */
export function runProgram(name: string, args: readonly string[]): number {
  const path = Object.keys(PROGRAMS).find((each) => basename(each) === name);
  if (path === undefined) {
    console.error(`There is no benchmark ${name}: npm run bench -- --help lists them.`);
    return 2;
  }
  const file = join(import.meta.dirname, `${path}.ts`);
  if (args.includes("--help")) {
    console.log(headerOf(file));
    return 0;
  }
  const command = ["--expose-gc", file, ...args];
  return spawnSync(process.execPath, command, { stdio: "inherit" }).status ?? 1;
}
