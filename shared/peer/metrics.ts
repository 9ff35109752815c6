/**
 * The metrics that every member has, on any runtime, under etcd's names where etcd has them. They are
 * read from the member at scrape time. Node adds those of its process, disk and network.
 */
import type { PeerCounts } from "./peer.ts";
import type { PeerStatus } from "./services.ts";

export interface Metric<Source> {
  readonly type: "gauge" | "counter";
  readonly name: string;
  readonly help: string;
  readonly read: (source: Source) => number;
}

function metricOf(type: Metric<unknown>["type"]) {
  return <Source>(
    name: string,
    help: string,
    read: (source: Source) => number,
  ): Metric<Source> => ({ type, name, help, read });
}

const gauge = metricOf("gauge");
const counter = metricOf("counter");

export const STATUS_METRICS: readonly Metric<PeerStatus>[] = [
  gauge("etcd_server_has_leader", "Whether a leader is known.", ({ leader }) =>
    leader === 0n ? 0 : 1,
  ),
  gauge("etcd_server_is_leader", "Whether this member leads.", ({ header, leader }) =>
    header.memberId === leader ? 1 : 0,
  ),
  gauge("etcd_server_is_learner", "Whether it is a learner.", ({ isLearner }) =>
    isLearner ? 1 : 0,
  ),
  gauge("etcd_server_proposals_committed_total", "The commit index.", ({ raftIndex }) => raftIndex),
  gauge(
    "etcd_server_proposals_applied_total",
    "The applied index.",
    ({ raftAppliedIndex }) => raftAppliedIndex,
  ),
  gauge("etcd_server_quota_backend_bytes", "The quota.", ({ dbSizeQuota }) => dbSizeQuota),
  gauge("etcd_mvcc_db_total_size_in_bytes", "The database's size.", ({ dbSize }) => dbSize),
  gauge(
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "Bytes of the database that are in use.",
    ({ dbSizeInUse }) => dbSizeInUse,
  ),
  gauge(
    "etcd_debugging_mvcc_current_revision",
    "The store's revision.",
    ({ header }) => header.revision,
  ),
];

export const COUNT_METRICS: readonly Metric<PeerCounts>[] = [
  counter(
    "etcd_server_learner_promote_successes",
    "Learners that this member promoted as the leader.",
    ({ promotions }) => promotions,
  ),
  counter(
    "etcd_server_heartbeat_send_failures_total",
    "Heartbeats that were late because this member was busy.",
    ({ lateHeartbeats }) => lateHeartbeats,
  ),
  counter(
    "etcd_server_slow_read_indexes_total",
    "ReadIndex rounds that timed out.",
    ({ readRoundsSlow }) => readRoundsSlow,
  ),
  counter(
    "etcd_server_read_indexes_failed_total",
    "ReadIndex rounds that a leader change aborted.",
    ({ readRoundsFailed }) => readRoundsFailed,
  ),
  counter(
    "etcd_debugging_lease_renewed_total",
    "Leases renewed by this member as the leader.",
    ({ leaseRenewals }) => leaseRenewals,
  ),
  counter(
    "etcd_debugging_server_lease_expired_total",
    "Leases whose expiry this member decided as the leader.",
    ({ leaseExpiries }) => leaseExpiries,
  ),
  gauge(
    "etcd_debugging_mvcc_total_put_size_in_bytes",
    "Bytes of keys and values that were put.",
    ({ putBytes }) => putBytes,
  ),
  gauge(
    "etcd_debugging_auth_revision",
    "The revision of users and roles.",
    ({ authRevision }) => authRevision,
  ),
  gauge(
    "quorate_cluster_version",
    "The protocol version that a release must speak to read the data.",
    ({ clusterVersion }) => clusterVersion,
  ),
  gauge(
    "etcd_debugging_mvcc_watch_stream_total",
    "Open watch streams.",
    ({ watchStreams }) => watchStreams,
  ),
  counter(
    "etcd_debugging_mvcc_events_total",
    "Events sent to watchers.",
    ({ eventsSent }) => eventsSent,
  ),
  counter("etcd_mvcc_put_total", "Puts applied.", ({ puts }) => puts),
  counter("etcd_mvcc_delete_total", "Deletes applied.", ({ deletes }) => deletes),
  counter("etcd_mvcc_range_total", "Ranges served.", ({ ranges }) => ranges),
  counter(
    "etcd_mvcc_txn_total",
    "Transactions of several operations.",
    ({ transactions }) => transactions,
  ),
  gauge("etcd_debugging_mvcc_keys_total", "Keys that exist.", ({ keys }) => keys),
  gauge(
    "quorate_read_leases",
    "Ranges that replicas read under a lease.",
    ({ readLeases }) => readLeases,
  ),
  counter(
    "quorate_writes_held_back_total",
    "Writes that waited for the holders of read leases.",
    ({ heldBack }) => heldBack,
  ),
  counter(
    "quorate_read_leases_revoked_total",
    "Read leases that were revoked for a write.",
    ({ readLeasesRevoked }) => readLeasesRevoked,
  ),
  counter(
    "quorate_read_leases_unanswered_total",
    "Revoked read leases whose holders didn't respond, so that writes waited for their expiry.",
    ({ readLeasesUnanswered }) => readLeasesUnanswered,
  ),
  gauge("etcd_debugging_mvcc_watcher_total", "Watchers.", ({ watchers }) => watchers),
  gauge(
    "etcd_debugging_mvcc_slow_watcher_total",
    "Watchers that lag.",
    ({ laggingWatchers }) => laggingWatchers,
  ),
  gauge(
    "etcd_debugging_mvcc_compact_revision",
    "The last compaction's revision.",
    ({ compactRevision }) => Math.max(0, compactRevision),
  ),
  counter(
    "etcd_server_leader_changes_seen_total",
    "Leader changes seen.",
    ({ leaderChanges }) => leaderChanges,
  ),
  gauge(
    "etcd_server_proposals_pending",
    "Proposals in flight.",
    ({ proposalsPending }) => proposalsPending,
  ),
  counter(
    "etcd_server_proposals_failed_total",
    "Proposals that failed.",
    ({ proposalsFailed }) => proposalsFailed,
  ),
  gauge(
    "quorate_write_queue_length",
    "Clients' writes that wait to be proposed.",
    ({ writesQueued }) => writesQueued,
  ),
  gauge(
    "quorate_write_queue_delay_seconds",
    "How long writes now wait to be proposed.",
    ({ writeQueueMilliseconds }) => writeQueueMilliseconds / 1000,
  ),
  counter(
    "quorate_write_queue_refused_total",
    "Writes that were refused because they could not finish in time.",
    ({ writesRefused }) => writesRefused,
  ),
  gauge(
    "quorate_storage_refilling",
    "1 while this member refills its damaged storage from the others.",
    ({ storage }) => Number(storage.kind === "refilling"),
  ),
  gauge(
    "quorate_storage_unrepairable",
    "1 if this member has found damage, and serves what is intact until it can get a copy.",
    ({ storage }) => Number(storage.kind === "unrepairable"),
  ),
  gauge(
    "quorate_storage_stalled_seconds",
    "The age of a disk write that has missed its deadline, or 0.",
    ({ stalledMilliseconds }) => stalledMilliseconds / 1000,
  ),
  gauge(
    "quorate_storage_checksums",
    "1 if all rows of this member have checksums.",
    ({ hasChecksums }) => Number(hasChecksums),
  ),
  gauge(
    "quorate_hash_comparison_age_seconds",
    "The time since this member compared its data with all others, or else since its start. 0 for a sole member.",
    ({ comparisons }) => comparisons.ageMilliseconds / 1000,
  ),
  counter(
    "quorate_hash_comparisons_total",
    "Comparisons of this member's data with all others.",
    ({ comparisons }) => comparisons.complete,
  ),
  gauge(
    "quorate_hash_comparisons_incomplete",
    "Comparisons in a row that lacked another member's hash.",
    ({ comparisons }) => comparisons.incompleteInRow,
  ),
  counter(
    "quorate_storage_repairs_total",
    "Repairs of this member's disk, across restarts.",
    ({ repairs }) => repairs,
  ),
];

/** Returns the metrics of continuous backup, which a member without one doesn't export. */
export function backupMetrics(counts: PeerCounts): readonly Metric<PeerCounts>[] {
  if (counts.backupLagSeconds === undefined) return [];
  const help = "The age of the oldest write that can't be restored from the backup yet.";
  return [
    gauge("quorate_backup_lag_seconds", help, ({ backupLagSeconds = 0 }) => backupLagSeconds),
  ];
}
