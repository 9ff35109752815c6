/**
 * The options that must change no call's result, each with a value other than its default.
 * `test/unit/option-coverage.test.ts` demands that every flag and setting is here, or says why not.
 */
import { trustedAuthority } from "./secured-cluster.ts";
import type { CertificateFiles } from "./certificates.ts";
import { startQuorate, type Cluster } from "./cluster.ts";
import { freePorts } from "./ports.ts";

export const SECRET = "the-secret-of-every-option-of-32-chars";

export const NEUTRAL_VARIABLES = {
  QUORATE_SECRET: SECRET,
  QUORATE_SECRET_ALSO: `${SECRET}-next`,
  QUORATE_PEER_SECRET: `peer-${SECRET}`,
  QUORATE_PEER_SECRET_ALSO: `peer-${SECRET}-next`,
  QUORATE_BACKUP_KEY: "ab".repeat(32),
  QUORATE_BACKUP_KEY_ALSO: "cd".repeat(32),
  // Other tests turn it off.
  QUORATE_TUNING: "on",
} as const;

export const NEUTRAL_SETTINGS = {
  QUORATE_SECRET: SECRET,
  QUORATE_SECRET_ALSO: NEUTRAL_VARIABLES.QUORATE_SECRET_ALSO,
  QUORATE_HEDGE_MS: "1",
  QUORATE_CONSOLE: "off",
} as const;

export const NEUTRAL_SERVERLESS_SETTINGS = {
  ...NEUTRAL_SETTINGS,
  QUORATE_CLUSTER: "another",
  QUORATE_VOTERS: "3",
  QUORATE_VOTER_REGIONS: "weur,eeur,enam",
  QUORATE_TICK_MS: "300",
  QUORATE_CHECKSUMS: "on",
  QUORATE_RELAYS: "off",
  QUORATE_HUB_SHARDS: "2",
  QUORATE_REPLICAS: "cart/",
  QUORATE_READ_LEASES: "cart/",
  QUORATE_REPLICA_SHARDS: "2",
  QUORATE_REPLICA_WAIT_MS: "2000",
} as const;

/** What one member's flags refer to. */
export interface Surroundings extends Pick<CertificateFiles, "cert" | "key"> {
  /** A directory that the cluster's members share. */
  readonly folder: string;
  readonly name: string;
  readonly ca: string;
  readonly crl: string;
  readonly collector: string;
  readonly metricsPort: number;
}

export function neutralFlags(around: Surroundings): Record<string, string | number | boolean> {
  const { folder, name, cert, key, ca, crl } = around;
  return {
    "enable-distributed-tracing": true,
    "distributed-tracing-address": around.collector,
    "distributed-tracing-service-name": "store",
    "distributed-tracing-instance-id": name,
    "distributed-tracing-sampling-rate": 500_000,

    "log-level": "debug",
    "log-format": "console",
    "log-outputs": `stderr,${folder}/${name}.log`,
    "enable-log-rotation": true,
    "log-rotation-config-json": '{"maxsize":1}',
    "audit-log-outputs": `${folder}/${name}.audit`,
    "log-slow-request-keys": true,
    "warning-unary-request-duration": "1ms",
    "warning-apply-duration": "1ms",
    metrics: "extensive",
    "listen-metrics-urls": `http://127.0.0.1:${around.metricsPort}`,
    "enable-pprof": true,
    "enable-console": false,

    "cert-file": cert,
    "key-file": key,
    "client-cert-file": cert,
    "client-key-file": key,
    "peer-cert-file": cert,
    "peer-key-file": key,
    "peer-client-cert-file": cert,
    "peer-client-key-file": key,
    "peer-client-cert-auth": true,
    "peer-trusted-ca-file": ca,
    "peer-crl-file": crl,
    "peer-cert-allowed-cn": "member",
    "peer-skip-client-san-verification": true,
    "tls-min-version": "TLS1.3",
    "tls-max-version": "TLS1.3",
    "require-secret": true,
    "bcrypt-cost": 4,

    "wal-dir": `${folder}/${name}.wal`,
    "backup-url": `file://${folder}/backup`,
    "backup-retention": "1d",
    "snapshot-count": 50,
    "snapshot-catchup-entries": 20,
    "compaction-batch-limit": 10,
    "compaction-sleep-interval": "1ms",
    "bootstrap-defrag-threshold-megabytes": 1,
    "storage-check-interval": "5s",
    "corrupt-check-time": "5s",
    "compact-hash-check-time": "5s",

    "heartbeat-interval": 150,
    "election-timeout": 1500,
    "initial-election-tick-advance": false,
    "early-commits": true,
    "leader-follows-writes": true,
    "experimental-lease-reads": true,
    "grpc-keepalive-interval": "1s",
    "grpc-keepalive-timeout": "60s",
  };
}

/** Starts members with all those options, and then `flags`. From then on, this process trusts their CA. */
export async function startWithEveryOption(
  options: Pick<Surroundings, "folder" | "collector"> & {
    readonly members: number;
    readonly flags: readonly string[];
  },
): Promise<Cluster> {
  const { members } = options;
  const authority = await trustedAuthority();
  const files = await authority.issue("member", ["127.0.0.1", "localhost"]);
  const crl = await authority.revoke([await authority.issue("former member")]);
  const ports = await freePorts(members);
  const flags = (index: number): string[] => {
    const own = { name: `m${index + 1}`, metricsPort: ports[index] as number };
    const values = neutralFlags({ ...options, ...files, ...own, ca: authority.caFile, crl });
    return [
      ...Object.entries(values).map(([name, value]) => `--${name}=${value}`),
      ...options.flags,
    ];
  };
  return startQuorate({ members, tls: ["client", "peer"], env: NEUTRAL_VARIABLES, flags });
}
