/**
 * Maps the `--experimental-*` flags of etcd 3.4 to 3.6, which unit files and manifests still use.
 * Most have lost their prefix since; the others became feature gates.
 */
import { FLAGS_BY_NAME } from "./flags.ts";

export interface PresentFlag {
  readonly name: string;
  /** The feature gate that this boolean flag sets. */
  readonly gate?: string;
}

const PREFIX = "experimental-";

const GATES: ReadonlyMap<string, string> = new Map([
  ["initial-corrupt-check", "InitialCorruptCheck"],
  ["compact-hash-check-enabled", "CompactHashCheck"],
  ["enable-lease-checkpoint", "LeaseCheckpoint"],
  ["enable-lease-checkpoint-persist", "LeaseCheckpointPersist"],
  ["stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"],
  ["txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"],
]);

/** Flags of etcd 3.3 to 3.5 that the current etcd rejects too. */
export const REMOVED_FLAGS: ReadonlySet<string> = new Set(
  (
    "debug discovery discovery-proxy enable-v2 enable-v2v3 log-package-levels proxy proxy-dial-timeout " +
    "proxy-failure-wait proxy-read-timeout proxy-refresh-interval proxy-write-timeout"
  ).split(" "),
);

/** Returns a flag's name in the current etcd, with a warning if it was renamed. */
export function presentFlag(given: string, warnings: string[]): PresentFlag {
  if (!given.startsWith(PREFIX) || FLAGS_BY_NAME.has(given)) return { name: given };
  const name = given.slice(PREFIX.length);
  const gate = GATES.get(name);
  const present = gate === undefined ? `--${name}` : `--feature-gates=${gate}=true`;
  warnings.push(`--${given} is ${present} in newer versions of etcd, and is taken as that`);
  return gate === undefined ? { name } : { name: "feature-gates", gate };
}

/** Records a flag's value. Feature gates accumulate; other flags overwrite. */
export function addText(texts: Map<string, string>, flag: PresentFlag, text: string): void {
  const { name, gate } = flag;
  const own = gate === undefined ? text : `${gate}=${text}`;
  const former = name === "feature-gates" ? texts.get(name) : undefined;
  texts.set(name, former === undefined ? own : `${former},${own}`);
}
