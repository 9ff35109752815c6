/** Three members of etcd for comparison. They have no TLS, users, backup or faults, and clients call them directly. */
import { startEtcd, type Member } from "../../../support/processes/cluster.ts";
import type { Gauges } from "../record.ts";
import { retentionOf, type Deployment, type Setting } from "./deployment.ts";
import { fetchText, metricOf, processGauges, storeGauges } from "./gauges.ts";

async function gaugesOf({ address, child }: Member): Promise<Gauges> {
  await fetchText(`http://${address}/debug/pprof/heap?gc=1`);
  const metrics = await fetchText(`http://${address}/metrics`);
  const heapBytes = metricOf(metrics, "go_memstats_heap_alloc_bytes");
  return { heapBytes, ...processGauges(child.pid), ...storeGauges(metrics) };
}

export async function deploy({ etcd, size, stack }: Setting): Promise<Deployment> {
  const flags = ["--enable-pprof", `--auto-compaction-retention=${retentionOf(size)}`];
  const cluster = await startEtcd({ command: etcd, members: 3, flags });
  stack.defer(() => cluster.stop());
  return {
    target: { api: "etcd", addresses: cluster.addresses },
    probes: Object.fromEntries(
      cluster.members.map((member) => [member.name, () => gaugesOf(member)]),
    ),
    faults: [],
  };
}
