/**
 * The interface of a member's core: consensus, state machine and services over a `Host`.
 * `startPeer` in `start-peer.ts` creates one. All callbacks of the host run on one thread, and
 * nothing here blocks.
 */
import { LIMITS } from "../base/limits.ts";
import type { RecordStore } from "./admission/disk-record.ts";
import type { BackupSettings } from "./backup/settings.ts";
import type { Budgets } from "./budgets.ts";
import type { Host } from "./host.ts";
import type { CallerLimitsConfig } from "./service/auth/named-limits.ts";
import type { WatchLimits } from "./service/watch/watch-budget.ts";
import type { FunctionService, NameAndPassword, Services } from "./services.ts";
import type { RaftStatus } from "../raft/types.ts";
import type { RevisionEvents } from "../mvcc/types.ts";
import type { Author } from "../wire/command.ts";
import type { StorageState } from "./repair/storage-state.ts";

export interface PeerMember {
  readonly id: bigint;
  readonly name: string;
  readonly peerUrls: readonly string[];
  /** If absent, it is taken to be a voter. */
  readonly isLearner?: boolean | undefined;
}

export interface PeerConfig {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** The protocol version for messages and the log. Only tests set it. */
  readonly version?: number | undefined;
  /** The cluster goes beyond this version only for a command that needs it. The default is the newest. */
  readonly baseVersion?: number | undefined;
  /** The version of a new cluster, if it is beyond `baseVersion`. */
  readonly bootstrapVersion?: number | undefined;
  readonly name: string;
  readonly clientUrls: readonly string[];
  /**
   * The members of a new cluster, including this one; ignored if the backend already has a
   * membership. If empty, this member joins a running cluster and gets the membership with a
   * snapshot.
   */
  readonly bootstrapMembers: readonly PeerMember[];
  /** The members that a joining member contacts until then. */
  readonly joinThrough: readonly PeerMember[];
  /**
   * Starts as the only member, with the existing data, after a permanent loss of quorum. The other
   * members must be stopped.
   */
  readonly forceNewCluster: boolean;
  /** With `forceNewCluster`: advances the revision by this, and marks all earlier ones as compacted. */
  readonly bumpRevision?: number | undefined;
  /** Rejects membership changes that would endanger the quorum. */
  readonly strictReconfigCheck: boolean;
  /** If the host manages the members, clients' changes are refused with this text. Only `OWN_CALL` may make them. */
  readonly memberChangeRefusal?: string | undefined;
  /** The maximum number of learners, checked when this member proposes one. */
  readonly learnersMax: number;
  readonly tickMilliseconds: number;
  readonly electionTicks: number;
  /**
   * Serves linearizable reads under the leader lease where possible, without a heartbeat round, and
   * honours other leaders' leases. Reads are then only linearizable if the members' clock rates
   * differ by less than `LIMITS.clockDriftMax` and no clock freezes. Off by default.
   */
  readonly leaseReads?: boolean | undefined;
  /** Asks for the leadership while most writes come through this member (`leader-placement.ts`). Off by default. */
  readonly followsWrites?: boolean | undefined;
  /** Lets a distant follower commit its writes in one round trip (`early-commit-switch.ts`). Off by default. */
  readonly earlyCommits?: boolean | undefined;
  readonly requestBytesMax: number;
  readonly txnOpsMax: number;
  /** Calls that take this long are logged. Without it, none is. */
  readonly slowRequestMilliseconds?: number | undefined;
  /** Whether those lines have the call's key. */
  readonly logsSlowKeys?: boolean | undefined;
  /** The default suits a heap of 128 MB. */
  readonly watchLimits?: WatchLimits | undefined;
  /** All are off by default. */
  readonly callerLimits?: CallerLimitsConfig | undefined;
  /** Unlimited by default. */
  readonly writeBounds?: WriteBounds | undefined;
  /** Defaults to `NODE_BUDGETS`. */
  readonly budgets?: Budgets | undefined;
  /** Tests use a few rows for each step of a large write, and small watch fragments. */
  readonly steps?: { readonly rows: number; readonly fragmentBytes: number } | undefined;
  /** The space quota. 0 means `LIMITS.quotaBytes`; a negative value disables it. */
  readonly quotaBytes: number;
  /** The settings' names in error messages. Defaults to the flags of a Node member. */
  readonly settingNames?: SettingNames | undefined;
  readonly compactLogEvery: number;
  readonly catchUpEntries: number;
  /** Defaults to `LIMITS.catchUpBytes`; tests use less. */
  readonly catchUpBytes?: number | undefined;
  readonly progressNotifyMilliseconds: number;
  /** Defaults to `DEFAULT_UPKEEP`. */
  readonly upkeep?: UpkeepConfig | undefined;
  /** Defaults to `DEFAULT_SIGN_IN`. */
  readonly signIn?: SignInConfig | undefined;
  /** Turns continuous backup on. All members of a cluster should agree. */
  readonly backup?: BackupSettings | undefined;
  /** The app's code that runs beside this member. */
  readonly app?: HostedApp | undefined;
}

/** What a member offers the app's own code: it calls its functions, and reports changes of keys. */
export interface HostedApp {
  readonly functions: FunctionService;
  /** Called in the turn of each apply, so what it stores commits with the events. It must not throw. */
  changed?(events: readonly RevisionEvents[]): void;
  /** A snapshot has replaced the state, without events. */
  stateReplaced?(): void;
  /** Describes the app's work that can't proceed, for the store's health. */
  problems?(): readonly string[];
  /** The member stops for good. */
  stop?(): void;
}

/** What a write may read. What it deletes is unlimited, because that takes no memory. */
export interface WriteBounds {
  /** The key-values in its response, and the bytes of their keys and values. */
  readonly response: { readonly keys: number; readonly bytes: number };
  /** The rows that its compares and ranges scan, apart from the two longest scans. */
  readonly scannedRows: number;
}

/** Settings for authenticating users. */
export interface SignInConfig {
  /** How long a simple token lives after its last use. */
  readonly tokenMilliseconds: number;
  /** Used for new passwords. */
  readonly bcryptCost: number;
  /** JWTs, in place of simple tokens. */
  readonly signedTokens?: SignedTokens | undefined;
  /** Whether bcrypt runs on the member's only thread, and so needs a budget (`bcrypt-budget.ts`). */
  readonly blocksEventLoop?: boolean | undefined;
  /**
   * The user of the Worker that hosts this member. These credentials need no comparison in a call without
   * `from`. So the host must set `from` wherever a caller chooses the credentials: in calls of the JSON
   * gateway (`forwarded-headers.ts`), and on the links of etcd's users (`hibernating-links.ts`).
   */
  readonly ownUser?: NameAndPassword | undefined;
}

export interface SignedTokens {
  /** Resolves to undefined if this member has no signing key, so that others issue the tokens. */
  sign(author: Author): Promise<string | undefined>;
  /** Resolves to whether the token's signature is valid. */
  verify(token: string): Promise<boolean>;
  /**
   * Returns whom the token names, or undefined if it is malformed, expired or known to be invalid.
   * It doesn't check the signature: never grant access without `verify`.
   */
  decode(token: string): Author | undefined;
}

/** The minimum election timeout. */
export function electionMillisecondsOf(
  config: Pick<PeerConfig, "electionTicks" | "tickMilliseconds">,
): number {
  return config.electionTicks * config.tickMilliseconds;
}

/** The part of the request timeout that is for queuing, computation and the disk, as in etcd. */
const REQUEST_WORK_MILLISECONDS = 5000;

/** A member's request timeout. It leaves time for two elections. */
export function requestMillisecondsOf(electionMilliseconds: number): number {
  return REQUEST_WORK_MILLISECONDS + 2 * electionMilliseconds;
}

/** etcd's defaults. */
export const DEFAULT_SIGN_IN: SignInConfig = { tokenMilliseconds: 300_000, bcryptCost: 10 };

/** A member's counters and gauges for metrics. Counters run from its start. */
export interface PeerCounts {
  readonly puts: number;
  readonly deletes: number;
  readonly ranges: number;
  /** Bytes of the keys and values put. */
  readonly putBytes: number;
  /** As leader: renewals handled, and expiries proposed. */
  readonly leaseRenewals: number;
  readonly leaseExpiries: number;
  /** Current read leases, and writes that had to wait for one. */
  readonly readLeases: number;
  readonly heldBack: number;
  /** Read leases revoked by writes, and those among them whose holders didn't respond. */
  readonly readLeasesRevoked: number;
  readonly readLeasesUnanswered: number;
  /** Transactions with more than one operation. */
  readonly transactions: number;
  /** Keys that exist now. */
  readonly keys: number;
  /** -1 before the first compaction. */
  readonly compactRevision: number;
  /** Open watchers, and the unsynced ones among them. */
  readonly watchers: number;
  readonly laggingWatchers: number;
  /** Grows with each change of users and roles. */
  readonly authRevision: number;
  readonly clusterVersion: number;
  /** Open watch streams, and events sent on all of them. */
  readonly watchStreams: number;
  readonly eventsSent: number;
  readonly leaderChanges: number;
  /** Proposals pending now. */
  readonly proposalsPending: number;
  readonly proposalsFailed: number;
  /** Clients' writes that wait for the window of proposals, and those that were refused there. */
  readonly writesQueued: number;
  readonly writesRefused: number;
  /** How long the last write to leave that queue has waited; 0 while the queue is empty. */
  readonly writeQueueMilliseconds: number;
  /** ReadIndex rounds that timed out, and those ended by a leader change. */
  readonly readRoundsSlow: number;
  readonly readRoundsFailed: number;
  /** As leader: heartbeats sent at least one interval late because the process was busy. */
  readonly lateHeartbeats: number;
  /** As leader: learners promoted, and rejected promotions by reason. */
  readonly promotions: number;
  readonly promotionsRefused: ReadonlyMap<string, number>;
  /** The age of the oldest write that the backup lacks; undefined if there is no backup. */
  readonly backupLagSeconds: number | undefined;
  readonly storage: StorageState;
  /** The age of a disk write that has missed its deadline, and otherwise 0. */
  readonly stalledMilliseconds: number;
  readonly hasChecksums: boolean;
  /** The comparisons of hashes since this member's start. One is complete if every member had a say. */
  readonly comparisons: {
    readonly complete: number;
    readonly incompleteInRow: number;
    /** The time since the last complete one, or else since the start. It is 0 for a sole member. */
    readonly ageMilliseconds: number;
  };
  /** The repairs that have begun on this disk, also before this start. */
  readonly repairs: number;
}

export interface SettingNames {
  readonly quota: string;
  readonly requestBytes: string;
  /** Absent if the host can't change the limit of operations per transaction. */
  readonly txnOps?: string;
  /** Absent if the host can't change the `WriteBounds`. */
  readonly writeResponseBytes?: string;
  readonly writeScannedRows?: string;
}

const FLAG_NAMES: SettingNames = {
  quota: "--quota-backend-bytes",
  requestBytes: "--max-request-bytes",
  txnOps: "--max-txn-ops",
  writeResponseBytes: "--max-write-response-bytes",
  writeScannedRows: "--max-write-scanned-rows",
};

export function settingNamesOf({ settingNames }: Pick<PeerConfig, "settingNames">): SettingNames {
  return settingNames ?? FLAG_NAMES;
}

export type AutoCompaction = ScheduledCompaction | ManagedCompaction;

/** The member compacts to stay within its quota, and clears the NOSPACE alarm itself. */
export interface ManagedCompaction {
  readonly mode: "managed";
  /** History older than this is compacted too. */
  readonly retentionMilliseconds?: number | undefined;
  /** Local storage that must commit together with the backend's writes of the same turn. */
  readonly record: RecordStore;
}

/** etcd's `--auto-compaction-mode`. */
export type ScheduledCompaction =
  | { readonly mode: "off" }
  /** Compacts history older than this. */
  | { readonly mode: "periodic"; readonly milliseconds: number }
  /** Keeps only the newest `keep` revisions. */
  | { readonly mode: "revision"; readonly keep: number };

/** Background maintenance: compaction and corruption checks. */
export interface UpkeepConfig {
  readonly autoCompaction: AutoCompaction;
  /** Rows per compaction step, and the pause after each. */
  readonly compactionRowsPerStep: number;
  readonly compactionPauseMilliseconds: number;
  /** The least pause between two background checks of this member's rows and hash; 0: never. */
  readonly storageCheckMilliseconds: number;
  /** How often a member also compares its hash, whatever that costs; 0: never. */
  readonly corruptCheckMilliseconds: number;
  /** How often it checks for a compaction hash to compare; 0: never. */
  readonly compactHashCheckMilliseconds: number;
  /** Whether a snapshot's download fails once the database's file has outgrown the quota. */
  readonly abortsSlowDownloads: boolean;
}

/** etcd's defaults. */
export const DEFAULT_UPKEEP: UpkeepConfig = {
  autoCompaction: { mode: "off" },
  compactionRowsPerStep: LIMITS.compactionRowsPerStep,
  compactionPauseMilliseconds: 10,
  storageCheckMilliseconds: 60_000,
  corruptCheckMilliseconds: 0,
  compactHashCheckMilliseconds: 0,
  abortsSlowDownloads: false,
};

/** etcd's defaults. The member's identity and initial members have none. */
export const DEFAULT_PEER_CONFIG = {
  joinThrough: [],
  forceNewCluster: false,
  strictReconfigCheck: true,
  learnersMax: LIMITS.learnersMax,
  tickMilliseconds: LIMITS.tickMilliseconds,
  electionTicks: LIMITS.electionTicks,
  requestBytesMax: LIMITS.requestBytesMax,
  txnOpsMax: LIMITS.txnOpsMax,
  quotaBytes: 0,
  compactLogEvery: LIMITS.compactLogEvery,
  catchUpEntries: LIMITS.catchUpEntries,
  progressNotifyMilliseconds: 600_000,
} as const satisfies Partial<PeerConfig>;

export interface Peer {
  readonly services: Services;
  raftStatus(): RaftStatus;
  counts(): PeerCounts;
  /**
   * Resolves when this member knows a leader and has applied enough to serve: etcd's "ready to
   * serve". While damage leaves the member with serving reads, it can't catch up, and counts as ready.
   */
  ready(): Promise<void>;
  /** Makes a sleeping member find a leader, catch up and do what is due. Otherwise it does nothing. */
  wake(): void;
  /** Takes a fault of the storage's background work. The member reports its end to `Host.fatal`. */
  storageFailed(fault: Error): void;
  /** Resolves once the member is not refilling its storage. */
  refilled(): Promise<void>;
  /** Raises the cluster version beyond `baseVersion`. Resolves to whether it has reached this one. */
  raiseVersion(version: number): Promise<boolean>;
  /**
   * The initial corruption check: compares this member's hash with the members that respond in
   * time, and begins a repair if it is outvoted. It rejects if hashes differ without a majority. The host
   * calls it before it serves clients.
   */
  checkInitially(): Promise<void>;
  /**
   * Transfers leadership if it leads, and ends long-lived streams. Calls are still served, so that
   * the host can drain its clients before `stop`.
   */
  leave(): Promise<void>;
  /** Calls `leave`, fails pending requests with "server stopped", and stops using the host. */
  stop(): Promise<void>;
}

export type StartPeer = (host: Host, config: PeerConfig) => Peer;
