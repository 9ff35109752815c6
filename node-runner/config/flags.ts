/**
 * The flags of `quorate`: etcd's names, defaults and meanings. One table
 * serves the command line, the environment (`ETCD_` and the name in capitals), the config file and
 * `quorate help flags`.
 */
import { LIMITS } from "../../shared/base/limits.ts";
import { CALLER_DEFAULTS } from "../../shared/peer/service/auth/named-limits.ts";
import { DISCOVERY_FLAGS } from "./discovery-flags.ts";
import { flag, type Flag } from "./flag.ts";
import { LOG_FLAGS } from "./log-flags.ts";
import { MEMBER_SET_FLAGS } from "./member-set-flags.ts";
import { TLS_FLAGS } from "./tls-flags.ts";
import { BACKUP_FLAGS } from "./backup-flags.ts";
import { TRACING_FLAGS } from "./tracing-flags.ts";
import { UPKEEP_FLAGS } from "./upkeep-flags.ts";

export const FLAGS: readonly Flag[] = [
  flag("name", "text", "default", "This member's name."),
  flag("data-dir", "text", "", "Directory for this member's data (default: ./<name>.etcd)."),
  flag(
    "wal-dir",
    "text",
    "",
    "Directory for the write-ahead log (default: inside the data directory).",
  ),
  flag(
    "listen-client-urls",
    "urls",
    "http://localhost:2379",
    "Addresses on which this member serves clients.",
  ),
  flag(
    "listen-client-http-urls",
    "urls",
    "",
    "Addresses for HTTP only; the others then serve gRPC only.",
  ),
  flag("listen-metrics-urls", "urls", "", "Additional addresses for /metrics and /health."),
  flag(
    "listen-peer-urls",
    "urls",
    "http://localhost:2380",
    "Addresses on which this member serves other members.",
  ),
  flag(
    "advertise-client-urls",
    "urls",
    "http://localhost:2379",
    "Addresses at which clients reach this member.",
  ),
  flag(
    "initial-advertise-peer-urls",
    "urls",
    "http://localhost:2380",
    "Addresses at which other members reach this one.",
  ),
  flag("initial-cluster", "urls", "", "All members of a new cluster: name=url,..."),
  ...DISCOVERY_FLAGS,
  ...MEMBER_SET_FLAGS,
  flag("initial-cluster-state", "choice", "new", "new, or existing to join a running cluster.", [
    "new",
    "existing",
  ]),
  flag(
    "initial-cluster-token",
    "text",
    "etcd-cluster",
    "Distinguishes new clusters from each other.",
  ),
  flag(
    "strict-reconfig-check",
    "boolean",
    "true",
    "Rejects membership changes that would lose quorum.",
  ),
  flag("max-learners", "integer", String(LIMITS.learnersMax), "Maximum number of learners."),
  flag(
    "force-new-cluster",
    "boolean",
    "false",
    "Forms a one-member cluster from this member's data, after quorum is lost for good.",
  ),
  flag(
    "heartbeat-interval",
    "milliseconds",
    String(LIMITS.tickMilliseconds),
    "Milliseconds between the leader's heartbeats.",
  ),
  flag(
    "election-timeout",
    "milliseconds",
    "1000",
    "Milliseconds without a leader before an election.",
  ),
  flag(
    "initial-election-tick-advance",
    "boolean",
    "true",
    "Shortens the first election after a start.",
  ),
  flag(
    "leader-follows-writes",
    "boolean",
    "false",
    "Takes the leadership when two thirds of the writes come through this member; undoes move-leader.",
  ),
  flag(
    "experimental-lease-reads",
    "boolean",
    "false",
    "Serves linearizable reads under a leader lease; needs clock rates that agree within 10%.",
  ),
  flag(
    "snapshot-count",
    "integer",
    String(LIMITS.compactLogEvery),
    "Log entries after which the log is compacted, at the latest.",
  ),
  flag(
    "snapshot-catchup-entries",
    "integer",
    String(LIMITS.catchUpEntries),
    "Log entries kept for slow members.",
  ),
  flag(
    "quota-backend-bytes",
    "integer",
    "0",
    "Database size that raises the NOSPACE alarm (0: 2 GiB).",
  ),
  flag(
    "max-request-bytes",
    "integer",
    String(LIMITS.requestBytesMax),
    "Maximum request size in bytes.",
  ),
  flag(
    "max-txn-ops",
    "integer",
    String(LIMITS.txnOpsMax),
    "Maximum number of operations in a transaction.",
  ),
  flag(
    "max-write-response-bytes",
    "integer",
    String(LIMITS.writeResponseBytesMax),
    "Maximum bytes of keys and values in the response to a write.",
  ),
  flag(
    "max-write-scanned-rows",
    "integer",
    String(LIMITS.writeScannedRowsMax),
    "Maximum rows that a write's compares and ranges scan, apart from its two longest scans.",
  ),
  flag(
    "max-watches-per-connection",
    "integer",
    String(LIMITS.watchesPerConnectionMax),
    "Maximum number of watches on one connection.",
  ),
  flag(
    "max-concurrent-streams",
    "integer",
    "4294967295",
    "Maximum number of open streams on one connection.",
  ),
  flag(
    "max-watches-per-caller",
    "integer",
    String(CALLER_DEFAULTS.watches),
    "Maximum number of watches of one user (0: any).",
  ),
  flag(
    "max-leases-per-caller",
    "integer",
    String(CALLER_DEFAULTS.leases),
    "Maximum number of leases of one user, or of one tenant of an edge (0: any).",
  ),
  flag(
    "max-write-bytes-per-caller",
    "integer",
    String(CALLER_DEFAULTS.writeBytesPerSecond),
    "Maximum bytes per second that one user writes (0: any).",
  ),
  flag(
    "socket-reuse-port",
    "boolean",
    "false",
    "Sets SO_REUSEPORT, so that other processes can listen on the same ports.",
  ),
  flag(
    "grpc-keepalive-interval",
    "duration",
    "2h0m0s",
    "Interval between pings to idle clients (0: no pings).",
  ),
  flag(
    "grpc-keepalive-timeout",
    "duration",
    "20s",
    "Timeout for a client's response to a ping (0: no pings).",
  ),
  ...UPKEEP_FLAGS,
  flag(
    "watch-progress-notify-interval",
    "duration",
    "10m0s",
    "Interval between progress notifications, for watches that request them.",
  ),
  flag(
    "warning-unary-request-duration",
    "duration",
    "300ms",
    "Requests that take longer are logged.",
  ),
  flag(
    "auth-token",
    "text",
    "simple",
    "Auth token type: simple, or jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m.",
  ),
  flag(
    "require-secret",
    "boolean",
    "false",
    "Demands QUORATE_SECRET on gRPC and the JSON gateway too, until users are enabled.",
  ),
  flag("auth-token-ttl", "integer", "300", "Seconds after which an unused simple token expires."),
  flag("bcrypt-cost", "integer", "10", "bcrypt cost for new passwords: 4 to 31."),
  flag(
    "warning-apply-duration",
    "duration",
    "100ms",
    "Log entries and reads that take longer count as slow in /metrics.",
  ),
  flag(
    "enable-pprof",
    "boolean",
    "false",
    "Serves CPU profiles and heap snapshots at /debug/pprof/.",
  ),
  flag("enable-console", "boolean", "true", "Serves the web console at /console."),
  flag("metrics", "choice", "basic", "Level of detail of /metrics.", ["basic", "extensive"]),
  flag("enable-grpc-gateway", "boolean", "true", "Serves etcd's JSON gateway."),
  flag(
    "host-whitelist",
    "text",
    "*",
    "Allowed Host headers for HTTP without TLS, comma-separated (*: all).",
  ),
  flag("cors", "text", "*", "Allowed CORS origins, comma-separated."),
  ...LOG_FLAGS,
  ...BACKUP_FLAGS,
  ...TRACING_FLAGS,
  ...TLS_FLAGS,
  flag(
    "config-file",
    "text",
    "",
    "YAML file with these settings; flags and environment are then ignored.",
  ),
];

/** The environment variables that have no flag, each with its help. */
export const MEMBER_VARIABLES: readonly (readonly [name: string, help: string])[] = [
  [
    "QUORATE_SECRET",
    "Secret of the link, and with --require-secret of every protocol. Without it, links are accepted from this machine only.",
  ],
  ["QUORATE_PEER_SECRET", "Secret with which members authenticate each other."],
  ["QUORATE_SECRET_ALSO", "A second accepted secret, during a rotation."],
  ["QUORATE_PEER_SECRET_ALSO", "The same for the peer secret."],
  ["QUORATE_BACKUP_KEY", "Encrypts the continuous backup: 32 bytes in base64 or hexadecimal."],
  ["QUORATE_BACKUP_KEY_ALSO", "The backup's earlier keys, separated by commas."],
  ["QUORATE_TUNING", "off runs the member with Node's default V8 and malloc settings (on)."],
  [
    "QUORATE_STOP_MILLISECONDS",
    "Time limit of a graceful shutdown (1400; 7000 for requests in flight).",
  ],
];

export const FLAGS_BY_NAME: ReadonlyMap<string, Flag> = new Map(
  FLAGS.map((each) => [each.name, each]),
);

/** Flags for which 0 selects the default, as in etcd. */
export const ZERO_IS_DEFAULT: ReadonlySet<string> = new Set([
  "auth-token-ttl",
  "snapshot-count",
  "snapshot-catchup-entries",
  "compaction-batch-limit",
  "compaction-sleep-interval",
  "max-concurrent-streams",
  "self-signed-cert-validity",
  "warning-unary-request-duration",
  "watch-progress-notify-interval",
]);

/** Obsolete flags that etcd silently ignores. */
export const IGNORED_FLAGS: ReadonlySet<string> = new Set(
  (
    "cluster-active-size cluster-remove-delay cluster-sync-interval config force max-result-buffer " +
    "max-retry-attempts peer-heartbeat-interval peer-election-timeout retry-interval snapshot v vv"
  ).split(" "),
);

/**
 * etcd's flags that have no effect here; docs/etcd-compatibility.md says why. The listed values
 * match what Quorate does anyway. Any other value is accepted with a warning.
 */
export const EFFECTLESS_FLAGS: ReadonlyMap<string, readonly string[]> = new Map([
  ["logger", ["zap"]],
  ["pre-vote", ["true"]],
  ["socket-reuse-address", ["true"]],
  ["unsafe-no-fsync", ["false"]],
  ["memory-mlock", ["false"]],
  ["discovery-fallback", ["exit"]],
  ...withWarning(
    "backend-bbolt-freelist-type backend-batch-interval backend-batch-limit max-snapshots max-wals",
    "v2-deprecation grpc-keepalive-min-time raft-read-timeout raft-write-timeout downgrade-check-time",
    "discovery-keepalive-time discovery-keepalive-timeout",
  ),
]);

function withWarning(...names: readonly string[]): [string, readonly string[]][] {
  return names.flatMap((line) => line.split(" ")).map((name) => [name, []]);
}

/** etcd's settings that are fixed here. Tools look for them in the startup log. */
export const FIXED_SETTINGS = { "pre-vote": true, "v2-deprecation": "write-only" } as const;

/** etcd's deprecation warnings, verbatim, because tools look for them. */
export const DEPRECATIONS: ReadonlyMap<string, string> = new Map([
  ["max-snapshots", "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."],
  [
    "v2-deprecation",
    "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, ignoring user input.",
  ],
]);

/** Obsolete settings that still appear in etcd's sample config file. etcd ignores them too. */
export const LEFTOVER_NAMES: ReadonlySet<string> = new Set(
  (
    "discovery discovery-proxy proxy proxy-failure-wait proxy-refresh-interval proxy-dial-timeout " +
    "proxy-write-timeout proxy-read-timeout"
  ).split(" "),
);

/** The name of a flag's environment variable. */
export function environmentName(name: string): string {
  return `ETCD_${name.toUpperCase().replaceAll("-", "_")}`;
}

/** The flag that an environment variable sets. */
export function flagName(variable: string): string {
  return variable.slice("ETCD_".length).toLowerCase().replaceAll("_", "-");
}
