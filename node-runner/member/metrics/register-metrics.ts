/**
 * A member's metrics under etcd's names, read at scrape time. Metrics that Quorate doesn't count
 * are absent, since a constant zero would mislead.
 */
import { Counter, Gauge } from "prom-client";
import type { Registry } from "prom-client";
import { backupMetrics, COUNT_METRICS, STATUS_METRICS } from "../../../shared/peer/metrics.ts";
import type { Peer } from "../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { ETCD_CLUSTER_VERSION, ETCD_VERSION } from "../../../shared/api/versions.ts";
import type { CallContext } from "../../../shared/peer/services.ts";
import { readMetrics } from "../../system/metrics/read-metrics.ts";

const BETA_GATES: ReadonlySet<string> = new Set([
  "AllBeta",
  "FastLeaseKeepAlive",
  "TxnModeWriteWithSharedBuffer",
]);

const CALL: CallContext = { ...OWN_CALL, timeoutMilliseconds: 1000 };

export function addServerMetrics(
  registry: Registry,
  { peer, memberId }: { readonly peer: Peer; readonly memberId: bigint },
): void {
  const registers = [registry];
  const labelled = (name: string, help: string, label: string, value: string): void => {
    new Gauge({ name, help, labelNames: [label], registers }).set({ [label]: value }, 1);
  };
  labelled("etcd_server_version", "The etcd API's version.", "server_version", ETCD_VERSION);
  labelled(
    "etcd_cluster_version",
    "The cluster's version.",
    "cluster_version",
    ETCD_CLUSTER_VERSION.replace(/\.0$/, ""),
  );
  labelled("etcd_server_id", "This member.", "server_id", memberId.toString(16));
  const { gauge } = readMetrics(registry, () => peer.services.maintenance.status(CALL));
  for (const { name, help, read } of STATUS_METRICS) gauge(name, help, read);
  addAlarms(registry, peer);
  addCounts(registry, peer);
  addPromotions(registry, peer);
}

/** Exports the state of `--feature-gates`. */
export function addFeatureMetrics(registry: Registry, gates: ReadonlyMap<string, boolean>): void {
  const gauge = new Gauge({
    name: "etcd_server_feature_enabled",
    help: "Whether a feature gate is enabled.",
    labelNames: ["name", "stage"],
    registers: [registry],
  });
  for (const [name, isOpen] of gates) {
    gauge.set({ name, stage: BETA_GATES.has(name) ? "BETA" : "ALPHA" }, isOpen ? 1 : 0);
  }
}

function addAlarms(registry: Registry, peer: Peer): void {
  registry.registerMetric(
    new Gauge({
      name: "etcd_debugging_server_alarms",
      help: "Alarms that are raised.",
      labelNames: ["alarm_type", "server_id"],
      registers: [],
      async collect() {
        this.reset();
        const { alarms } = await peer.services.maintenance.status(CALL);
        for (const { alarm, member } of alarms) {
          this.set({ alarm_type: alarm.toUpperCase(), server_id: member.toString(16) }, 1);
        }
      },
    }),
  );
}

function addPromotions(registry: Registry, peer: Peer): void {
  registry.registerMetric(
    new Counter({
      name: "etcd_server_learner_promote_failures",
      help: "Learners that this member refused to promote as the leader.",
      labelNames: ["Reason"],
      registers: [],
      collect() {
        this.reset();
        for (const [Reason, count] of peer.counts().promotionsRefused) this.inc({ Reason }, count);
      },
    }),
  );
}

/** Exports the counters that the replication core keeps in plain numbers. */
function addCounts(registry: Registry, peer: Peer): void {
  const add = readMetrics(registry, () => peer.counts());
  const metrics = [...COUNT_METRICS, ...backupMetrics(peer.counts())];
  for (const { type, name, help, read } of metrics) add[type](name, help, read);
}
