/** etcd's flags and settings that Quorate accepts, and that change nothing. */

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
