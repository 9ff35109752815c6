/** The metrics of a member in a Durable Object, in Prometheus' text format (version 0.0.4). */
import { ETCD_CLUSTER_VERSION, ETCD_VERSION } from "../../../shared/api/versions.ts";
import { backupMetrics, COUNT_METRICS, STATUS_METRICS } from "../../../shared/peer/metrics.ts";
import type { Metric } from "../../../shared/peer/metrics.ts";
import type { Peer } from "../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { gaugeText, headOf } from "../../http/metrics-text.ts";
import type { GaugeSample } from "../../http/metrics-text.ts";
import type { RowCounts } from "../../sql/row-meter.ts";

const ROW_METRICS: readonly Metric<RowCounts>[] = [
  {
    type: "counter",
    name: "quorate_sql_rows_read_total",
    help: "Billed rows read.",
    read: ({ read }) => read,
  },
  {
    type: "counter",
    name: "quorate_sql_rows_written_total",
    help: "Billed rows written.",
    read: ({ written }) => written,
  },
  {
    type: "gauge",
    name: "quorate_sql_rows_counted_seconds",
    help: "For how long the rows have been counted.",
    read: ({ since }) => Math.max(Date.now() - since, 0) / 1000,
  },
];

const CLOCK_METRIC: Metric<boolean> = {
  type: "gauge",
  name: "quorate_sql_clock_held",
  help: "Whether a pending timer holds SQLite's clock back.",
  read: Number,
};

export async function metricsText(
  peer: Peer,
  rows?: RowCounts,
  isClockHeld?: boolean,
): Promise<string> {
  const status = await peer.services.maintenance.status(OWN_CALL);
  const counts = peer.counts();
  const clusterVersion = ETCD_CLUSTER_VERSION.replace(/\.0$/, "");
  const alarms = status.alarms.map(({ alarm, member }) => ({
    alarm_type: alarm.toUpperCase(),
    server_id: member.toString(16),
  }));
  return [
    labelled("etcd_server_version", "The etcd API's version.", [{ server_version: ETCD_VERSION }]),
    labelled("etcd_cluster_version", "The cluster's version.", [
      { cluster_version: clusterVersion },
    ]),
    labelled("etcd_server_id", "This member.", [
      { server_id: status.header.memberId.toString(16) },
    ]),
    labelled("etcd_debugging_server_alarms", "Alarms that are raised.", alarms),
    ...STATUS_METRICS.map((metric) => sampled(metric, status)),
    ...[...COUNT_METRICS, ...backupMetrics(counts)].map((metric) => sampled(metric, counts)),
    ...(rows === undefined ? [] : ROW_METRICS.map((metric) => sampled(metric, rows))),
    ...(isClockHeld === undefined ? [] : [sampled(CLOCK_METRIC, isClockHeld)]),
  ].join("");
}

function sampled<Source>(metric: Metric<Source>, source: Source): string {
  const value = String(metric.read(source)).replace("Infinity", "+Inf");
  return `${headOf(metric)}${metric.name} ${value}\n`;
}

/** A gauge that is 1 for each set of labels. */
function labelled(name: string, help: string, labelSets: readonly GaugeSample["labels"][]): string {
  return gaugeText(
    name,
    help,
    labelSets.map((labels) => ({ labels, value: 1 })),
  );
}
