/**
 * What Cloudflare would bill a month for an idle Kubernetes control plane on one voter, scaled from
 * two minutes in local workerd. It needs `kube-apiserver`, `kube-scheduler` and
 * `kube-controller-manager` in `PATH`, and takes about five minutes.
 *
 *     npm run bench -- kubernetes-price
 */
import { setTimeout as sleep } from "node:timers/promises";
import { startServerless } from "../../edge/edge.ts";
import { Child } from "../../support/processes/child.ts";
import { startGrpcProxy } from "../../support/processes/grpc-proxy.ts";
import { KubeApiServer } from "../../support/processes/kube-apiserver.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { dollarsPerMillion } from "./metered-store.ts";

/** The controllers create their first objects within this time. */
const SETTLE_SECONDS = 30;
const METERED_SECONDS = 120;
const MONTH_SECONDS = 30 * 86_400;
/** The period in seconds of each probe that kubeadm gives the API server. Both read from etcd. */
const KUBEADM_PROBES = { "/readyz": 1, "/livez": 10 };

await using running = new AsyncDisposableStack();
const folder = running.adopt(makeTempDir("bench-kubernetes-price"), removeTempDir);
const edge = await startServerless(folder, { QUORATE_VOTERS: "1" });
running.defer(() => edge.stop());
const proxy = await startGrpcProxy([`--edge=${edge.url}`]);
running.defer(() => proxy.child.stop());
const server = await KubeApiServer.start(folder, [proxy.address], []);
running.defer(() => server.stop());
await startLeader("kube-scheduler");
await startLeader("kube-controller-manager", `--flex-volume-plugin-dir=${folder}`);
await sleep(1000 * SETTLE_SECONDS);

console.log("| A month | Million rows written | Million calls | Awake | At list prices |");
console.log("|---|--:|--:|--:|--:|");
await meter("without probes", {});
await meter("with kubeadm's probes", KUBEADM_PROBES);

/** Starts a component without a listener, and waits until it holds its leader lease. */
async function startLeader(command: string, ...flags: string[]): Promise<void> {
  const args = [`--kubeconfig=${server.kubeconfig}`, "--secure-port=0", ...flags];
  const child = await Child.start({ command, args, readyText: "uccessfully acquired lease" });
  running.defer(() => child.stop());
}

async function meter(name: string, probes: Readonly<Record<string, number>>): Promise<void> {
  await edge.platform.clear();
  const startedAt = performance.now();
  for (let second = 1; second <= METERED_SECONDS; second += 1) {
    for (const [path, period] of Object.entries(probes)) {
      if (second % period !== 0) continue;
      const { status, body } = await server.call("GET", path);
      if (status !== 200) throw new Error(`${path}: ${status} ${body}`);
    }
    await sleep(startedAt + 1000 * second - performance.now());
  }
  const { bill } = await edge.platform.report();
  const millions = (count: number): number => (count * MONTH_SECONDS) / METERED_SECONDS / 1e6;
  const cells = [
    millions(bill.rowsWritten).toFixed(1),
    millions(bill.calls).toFixed(1),
    `${Math.round(bill.awakeMilliseconds / 10 / METERED_SECONDS)} %`,
    `$${millions(dollarsPerMillion(bill)).toFixed(2)}`,
  ];
  console.log(`| ${name} | ${cells.join(" | ")} |`);
}
