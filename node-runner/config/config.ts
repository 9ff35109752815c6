/**
 * Parses and validates a member's configuration, from the raw strings of `flag-sources.ts`. Every
 * problem is a `ConfigError` whose message names the flag and the expected value.
 */
import { ConfigError, Values } from "./values.ts";
import { FIXED_SETTINGS } from "./ignored-flags.ts";
import { givenTexts } from "./flag-sources.ts";
import { holdsMember } from "../storage/data-dir/identity.ts";
import type { StopTimes } from "../network/drain.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import { requestMillisecondsOf } from "../../shared/peer/peer.ts";
import type {
  CallerLimitsConfig,
  NamedLimit,
} from "../../shared/peer/service/auth/named-limits.ts";
import { discoveryOf } from "./discovery-config.ts";
import type { Discovery } from "./discovery-config.ts";
import { logOf } from "./log-config.ts";
import type { LogSettings } from "./log-config.ts";
import { parseMemberSet } from "./member-set-config.ts";
import type { MemberSetConfig } from "./member-set-config.ts";
import { tlsOf } from "./tls-config.ts";
import type { TlsConfig } from "./tls-config.ts";
import type { BackupSettings } from "../../shared/peer/backup/settings.ts";
import { readBackupSettings } from "./backup-config.ts";
import { tracingOf } from "./tracing-config.ts";
import type { TracingConfig } from "./tracing-config.ts";
import { maintenanceOf } from "./maintenance-config.ts";
import type { MaintenanceSettings } from "./maintenance-config.ts";
import { parseClusterMap, peerUrl } from "../network/url.ts";
import type { ListenAddress } from "../network/url.ts";

export interface Config extends TlsConfig, MaintenanceSettings, LogSettings, StopTimes {
  readonly name: string;
  readonly dataDir: string;
  readonly walDir: string | undefined;
  readonly listenClientUrls: readonly ListenAddress[];
  readonly listenClientHttpUrls: readonly ListenAddress[];
  readonly listenMetricsUrls: readonly ListenAddress[];
  readonly listenPeerUrls: readonly ListenAddress[];
  readonly advertiseClientUrls: readonly string[];
  readonly initialAdvertisePeerUrls: readonly string[];
  /** How a new member discovers the others, instead of `initialCluster`. */
  readonly discovery: Discovery | undefined;
  /** Undefined unless the members manage their membership by themselves. */
  readonly memberSet: MemberSetConfig | undefined;
  /** Maps member names to peer URLs. */
  readonly initialCluster: ReadonlyMap<string, readonly string[]>;
  readonly initialClusterState: "new" | "existing";
  readonly initialClusterToken: string;
  /** The bootstrap flags that were set explicitly. */
  readonly given: ReadonlySet<string>;
  readonly heartbeatMilliseconds: number;
  readonly electionMilliseconds: number;
  readonly initialElectionTickAdvance: boolean;
  readonly leaseReads: boolean;
  readonly earlyCommits: boolean;
  readonly followsWrites: boolean;
  readonly forceNewCluster: boolean;
  /** What a recovery from the loss of quorum adds to the revision. Any other start ignores it. */
  readonly bumpRevision: number;
  readonly strictReconfigCheck: boolean;
  readonly learnersMax: number;
  readonly snapshotCount: number;
  readonly snapshotCatchUpEntries: number;
  readonly quotaBytes: number;
  readonly requestBytesMax: number;
  readonly txnOpsMax: number;
  readonly writeResponseBytesMax: number;
  readonly writeScannedRowsMax: number;
  readonly watchesPerConnectionMax: number;
  readonly concurrentStreamsMax: number;
  readonly callerLimits: CallerLimitsConfig;
  /** Sets SO_REUSEPORT on the listeners. */
  readonly sharesPorts: boolean;
  /** Interval between pings to an idle client; 0 disables them. */
  readonly keepaliveMilliseconds: number;
  readonly keepaliveTimeoutMilliseconds: number;
  readonly progressNotifyMilliseconds: number;
  readonly slowRequestMilliseconds: number;
  readonly logsSlowKeys?: boolean;
  /** The flag's raw value, which `sign-in-config.ts` parses. */
  readonly authToken: string;
  readonly tokenMilliseconds: number;
  readonly bcryptCost: number;
  /** Log entries and reads that take longer count as slow in /metrics. */
  readonly slowApplyMilliseconds: number;
  /** Serves CPU profiles and heap snapshots. */
  readonly profiles: boolean;
  /** Serves the console at /console. */
  readonly console: boolean;
  /** Undefined if continuous backup is off. */
  readonly backup: BackupSettings | undefined;
  /** Undefined if tracing is off. */
  readonly tracing: TracingConfig | undefined;
  readonly metrics: "basic" | "extensive";
  readonly gateway: boolean;
  readonly corsOrigins: readonly string[];
  /** Allowed values of the `Host` header over plain HTTP; undefined allows all. */
  readonly hostNames: ReadonlySet<string> | undefined;
  /** The secret that edges and link clients present. Without it, the link serves loopback only. */
  readonly linkSecret: string | undefined;
  /** Every protocol demands `linkSecret`, not only the link. */
  readonly requiresSecret: boolean;
  /** The secret that members present to each other, if any. */
  readonly peerSecret: string | undefined;
  /** Second accepted secrets, for a rotation. */
  readonly linkSecretAlso: string | undefined;
  readonly peerSecretAlso: string | undefined;
  /** Warnings to log once the logger exists. */
  readonly warnings: readonly string[];
  /** Every flag and fixed setting with its value, for the log line at startup. */
  readonly shown: Readonly<Record<string, string | number | boolean>>;
}

export type ParsedArguments =
  | { readonly action: "run"; readonly config: Config }
  | { readonly action: "help" }
  | { readonly action: "version" };

/**
 * Reads the secrets. They come only from the environment, because flags appear in process lists and
 * in the log. Trailing line breaks are stripped: they come from files, and no header could carry
 * them.
 */
function secretsOf(environment: Readonly<Record<string, string | undefined>>) {
  const secret = (name: string): string | undefined =>
    environment[name]?.replace(/[\r\n]+$/, "") || undefined;
  const also = (name: string): string | undefined => {
    const other = secret(`${name}_ALSO`);
    if (other === undefined || secret(name) !== undefined) return other;
    throw new ConfigError(
      `${name}_ALSO is an alternative to ${name}, which is not set: set it too`,
    );
  };
  return {
    linkSecret: secret("QUORATE_SECRET"),
    linkSecretAlso: also("QUORATE_SECRET"),
    peerSecret: secret("QUORATE_PEER_SECRET"),
    peerSecretAlso: also("QUORATE_PEER_SECRET"),
  };
}

/** Common supervisors expect a member to exit within 1.5 s. */
const STOP_MILLISECONDS = 1400;

/**
 * An explicit timeout bounds the whole shutdown. By default, requests in flight get as long as etcd
 * gives them.
 */
function stopTimesOf(
  environment: Readonly<Record<string, string | undefined>>,
  electionMilliseconds: number,
): StopTimes {
  const text = environment["QUORATE_STOP_MILLISECONDS"] || undefined;
  if (text === undefined) {
    const stopMillisecondsMax = requestMillisecondsOf(electionMilliseconds);
    return { stopMilliseconds: STOP_MILLISECONDS, stopMillisecondsMax };
  }
  if (/^[1-9]\d{0,8}$/.test(text)) {
    return { stopMilliseconds: Number(text), stopMillisecondsMax: Number(text) };
  }
  throw new ConfigError(`QUORATE_STOP_MILLISECONDS is "${text}": it must be a positive integer`);
}

/** Parses the arguments and the environment. Throws `ConfigError`, which may suggest one of `commands`. */
export function parseArguments(
  args: readonly string[],
  environment: Readonly<Record<string, string | undefined>>,
  commands: readonly { readonly name: string }[] = [],
): ParsedArguments {
  if (args.includes("--version") || args.includes("-version")) return { action: "version" };
  if (args.some((each) => each === "--help" || each === "-help" || each === "-h")) {
    return { action: "help" };
  }
  const warnings: string[] = [];
  const texts = givenTexts(args, environment, warnings, commands);
  return { action: "run", config: check(texts, warnings, environment) };
}

/** The largest count that a flag accepts; larger numbers aren't exact in JavaScript. */
const COUNT_MAX = Number.MAX_SAFE_INTEGER;

function check(
  texts: ReadonlyMap<string, string>,
  warnings: readonly string[],
  environment: Readonly<Record<string, string | undefined>>,
): Config {
  const values = new Values(texts);
  if (values.has("listen-client-urls") && !values.has("advertise-client-urls")) {
    throw new ConfigError(
      "--advertise-client-urls is required when --listen-client-urls is set: give the URLs at which clients reach this member",
    );
  }
  const name = values.text("name");
  const heartbeatMilliseconds = values.integer("heartbeat-interval", { min: 1, max: 10_000 });
  const electionMilliseconds = values.integer("election-timeout", { min: 5, max: 50_000 });
  if (electionMilliseconds < 5 * heartbeatMilliseconds) {
    throw new ConfigError(
      `--election-timeout (${electionMilliseconds} ms) must be at least 5 times --heartbeat-interval (${heartbeatMilliseconds} ms)`,
    );
  }
  const listening = listeners(values);
  const ownWarnings: string[] = [];
  const dataDir = values.text("data-dir") || `${name}.etcd`;
  const memberSet = parseMemberSet(values, environment);
  const secrets = secretsOf(environment);
  const requiresSecret = values.boolean("require-secret");
  if (requiresSecret && secrets.linkSecret === undefined) {
    throw new ConfigError(
      "--require-secret needs the variable QUORATE_SECRET: set it, for example to the output of `openssl rand -hex 32`",
    );
  }
  return {
    name,
    ...tlsOf(values, listening, ownWarnings),
    ...maintenanceOf(values, ownWarnings),
    dataDir,
    walDir: values.text("wal-dir") || undefined,
    ...listening,
    ...clusterOf(values, { name, dataDir, warnings: ownWarnings }),
    memberSet,
    given: new Set(FIRST_START_FLAGS.filter((each) => texts.has(each))),
    heartbeatMilliseconds,
    electionMilliseconds,
    initialElectionTickAdvance: values.boolean("initial-election-tick-advance"),
    leaseReads: values.boolean("experimental-lease-reads"),
    earlyCommits: values.boolean("early-commits"),
    followsWrites: values.boolean("leader-follows-writes"),
    forceNewCluster: values.boolean("force-new-cluster"),
    bumpRevision: parseBump(values),
    strictReconfigCheck: values.boolean("strict-reconfig-check"),
    learnersMax: values.integer("max-learners", { min: 0, max: 1000 }),
    snapshotCount: values.integer("snapshot-count", { min: 1, max: COUNT_MAX }),
    snapshotCatchUpEntries: values.integer("snapshot-catchup-entries", { min: 0, max: COUNT_MAX }),
    quotaBytes: values.integer("quota-backend-bytes", { min: -COUNT_MAX, max: COUNT_MAX }),
    requestBytesMax: values.integer("max-request-bytes", {
      min: 1,
      max: LIMITS.requestBytesSettable,
    }),
    writeResponseBytesMax: values.integer("max-write-response-bytes", {
      min: 1,
      max: Number.MAX_SAFE_INTEGER,
    }),
    writeScannedRowsMax: values.integer("max-write-scanned-rows", {
      min: 1,
      max: Number.MAX_SAFE_INTEGER,
    }),
    txnOpsMax: values.integer("max-txn-ops", { min: 1, max: 1_000_000 }),
    watchesPerConnectionMax: values.integer("max-watches-per-connection", {
      min: 1,
      max: COUNT_MAX,
    }),
    concurrentStreamsMax: values.integer("max-concurrent-streams", { min: 1, max: 4294967295 }),
    callerLimits: callerLimitsOf(values),
    sharesPorts: values.boolean("socket-reuse-port"),
    ...keepaliveOf(values),
    progressNotifyMilliseconds: Math.max(100, values.duration("watch-progress-notify-interval")),
    slowRequestMilliseconds: values.duration("warning-unary-request-duration"),
    logsSlowKeys: values.boolean("log-slow-request-keys"),
    authToken: values.text("auth-token"),
    tokenMilliseconds: 1000 * values.integer("auth-token-ttl", { min: 1, max: 4294967295 }),
    bcryptCost: bcryptCostOf(values, ownWarnings),
    slowApplyMilliseconds: values.duration("warning-apply-duration"),
    profiles: values.boolean("enable-pprof"),
    console: values.boolean("enable-console"),
    backup: readBackupSettings(values, environment, ownWarnings),
    tracing: tracingOf(values),
    metrics: values.choice("metrics", ["basic", "extensive"]),
    gateway: values.boolean("enable-grpc-gateway"),
    corsOrigins: values.urls("cors"),
    hostNames: hostNamesOf(values),
    ...logOf(values, ownWarnings),
    ...secrets,
    requiresSecret,
    ...stopTimesOf(environment, electionMilliseconds),
    warnings: [...warnings, ...ownWarnings, ...values.oddities()],
    shown: { ...values.all(), ...FIXED_SETTINGS },
  };
}

function callerLimitsOf(values: Values): CallerLimitsConfig {
  const limit = (name: string): NamedLimit | undefined => {
    const max = values.integer(name, { min: 0, max: COUNT_MAX });
    return max === 0 ? undefined : { max, setting: `--${name}` };
  };
  return {
    watches: limit("max-watches-per-caller"),
    leases: limit("max-leases-per-caller"),
    writeBytesPerSecond: limit("max-write-bytes-per-caller"),
  };
}

/** A cost outside bcrypt's range falls back to the default, as in etcd. */
function bcryptCostOf(values: Values, warnings: string[]): number {
  const cost = values.integer("bcrypt-cost", { min: 0, max: COUNT_MAX });
  if (cost >= 4 && cost <= 31) return cost;
  warnings.push(`--bcrypt-cost is ${cost}: it must be from 4 to 31, and 10 is used`);
  return 10;
}

function hostNamesOf(values: Values): ReadonlySet<string> | undefined {
  const names = values.urls("host-whitelist");
  return names.length === 0 || names.includes("*") ? undefined : new Set(names);
}

/** A keepalive timeout of 0 disables pings. */
function keepaliveOf(values: Values) {
  const timeout = values.duration("grpc-keepalive-timeout");
  return {
    keepaliveMilliseconds: timeout === 0 ? 0 : values.duration("grpc-keepalive-interval"),
    keepaliveTimeoutMilliseconds: timeout,
  };
}

function listeners(values: Values) {
  const required = (name: string): ListenAddress[] => {
    const addresses = values.addresses(name);
    if (addresses.length === 0) throw new ConfigError(`--${name} needs at least one URL`);
    return addresses;
  };
  return {
    listenClientUrls: required("listen-client-urls"),
    listenClientHttpUrls: values.addresses("listen-client-http-urls"),
    listenMetricsUrls: values.addresses("listen-metrics-urls"),
    listenPeerUrls: required("listen-peer-urls"),
  };
}

const FIRST_START_FLAGS = [
  "name",
  "initial-cluster",
  "initial-cluster-token",
  "initial-advertise-peer-urls",
];

/**
 * Parses the bootstrap flags; without --initial-cluster, the member is alone. They apply only at
 * the first start, so once the data directory identifies the member, an invalid value is only a
 * warning.
 */
function clusterOf(
  values: Values,
  member: { readonly name: string; readonly dataDir: string; readonly warnings: string[] },
) {
  const { name, dataDir, warnings } = member;
  const refuse = (problem: string): void => {
    if (!holdsMember(dataDir)) throw new ConfigError(problem);
    warnings.push(
      `${problem} (it applies only at a member's first start; ${dataDir} has its data)`,
    );
  };
  // The other members take a non-empty name as the sign that a member has started.
  if (name === "") refuse("--name is empty: a member needs a name");
  values.addresses("advertise-client-urls");
  values.addresses("initial-advertise-peer-urls");
  const peerUrls = values.urls("initial-advertise-peer-urls").map(peerUrl);
  const text = values.text("initial-cluster");
  let discovery: Discovery | undefined;
  try {
    discovery = discoveryOf(values);
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    refuse(error.message);
  }
  const isEmpty = values.has("initial-cluster") && text === "" && discovery === undefined;
  // A template that leaves this variable empty turns three members into three clusters.
  if (isEmpty && !holdsMember(dataDir)) {
    warnings.push("--initial-cluster is empty: this member is a cluster of its own");
  }
  const alone = new Map([[name, peerUrls]]);
  const parsed = text === "" ? alone : parseClusterMap(text);
  if ("problem" in parsed) refuse(`--initial-cluster: ${parsed.problem}`);
  const initialCluster = "problem" in parsed ? alone : parsed;
  if (!initialCluster.has(name)) {
    refuse(
      `--initial-cluster doesn't name this member: add ${name}=${peerUrls.join(",")}, or correct --name`,
    );
  }
  const all = [...initialCluster.values()].flat();
  if (new Set(all).size !== all.length) {
    refuse("--initial-cluster names one URL twice: each member needs its own");
  }
  return {
    advertiseClientUrls: values.urls("advertise-client-urls"),
    initialAdvertisePeerUrls: peerUrls,
    discovery,
    initialCluster,
    initialClusterState: values.choice("initial-cluster-state", ["new", "existing"]),
    initialClusterToken:
      discovery !== undefined && "token" in discovery
        ? discovery.token
        : values.text("initial-cluster-token"),
  };
}

/** The two flags go together, as in a restore. */
function parseBump(values: Values): number {
  const bump = values.integer("bump-revision", { min: 0, max: 1e15 - 1 });
  const marks = values.boolean("mark-compacted");
  if (bump > 0 && !marks) throw new ConfigError("--bump-revision needs --mark-compacted too");
  if (bump === 0 && marks) throw new ConfigError("--mark-compacted needs --bump-revision too");
  return bump;
}
