/**
 * The flags of `quorate`: etcd's names, defaults and meanings. One table
 * serves the command line, the environment (`ETCD_` and the name in capitals), the config file and
 * `quorate help flags`.
 */
import { DISCOVERY_FLAGS } from "./discovery-flags.ts";
import { flag, type Flag } from "./flag.ts";
import { LOG_FLAGS } from "./log-flags.ts";
import { MEMBER_SET_FLAGS } from "./member-set-flags.ts";
import { TLS_FLAGS } from "./tls-flags.ts";
import { BACKUP_FLAGS } from "./backup-flags.ts";
import { TRACING_FLAGS } from "./tracing-flags.ts";
import { MAINTENANCE_FLAGS } from "./maintenance-flags.ts";
import { LISTENER_FLAGS } from "./listener-flags.ts";
import { CLUSTER_FLAGS } from "./cluster-flags.ts";
import { RAFT_FLAGS } from "./raft-flags.ts";
import { LIMIT_FLAGS } from "./limit-flags.ts";
import { AUTH_FLAGS } from "./auth-flags.ts";
import { HTTP_FLAGS } from "./http-flags.ts";

export const FLAGS: readonly Flag[] = [
  flag("name", "text", "default", "This member's name."),
  flag("data-dir", "text", "", "Directory for this member's data (default: ./<name>.etcd)."),
  flag(
    "wal-dir",
    "text",
    "",
    "Directory for the write-ahead log (default: inside the data directory).",
  ),
  ...LISTENER_FLAGS,
  ...CLUSTER_FLAGS,
  ...DISCOVERY_FLAGS,
  ...MEMBER_SET_FLAGS,
  ...RAFT_FLAGS,
  ...LIMIT_FLAGS,
  ...MAINTENANCE_FLAGS,
  ...AUTH_FLAGS,
  ...HTTP_FLAGS,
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
    "warning-apply-duration",
    "duration",
    "100ms",
    "Log entries and reads that take longer count as slow in /metrics.",
  ),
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

/** The name of a flag's environment variable. */
export function environmentName(name: string): string {
  return `ETCD_${name.toUpperCase().replaceAll("-", "_")}`;
}

/** The flag that an environment variable sets. */
export function flagName(variable: string): string {
  return variable.slice("ETCD_".length).toLowerCase().replaceAll("_", "-");
}
