/**
 * Starts a voter over a Durable Object's storage and stubs, without the platform's classes.
 * `PeerObject` runs it in workerd. Tests run it on Node, even as two instances of one member.
 */
import { readableNames } from "../../shared/api/stores.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import { OBJECT_BUDGETS } from "../../shared/peer/budgets.ts";
import { DEFAULT_PEER_CONFIG } from "../../shared/peer/peer.ts";
import type { Peer, PeerConfig } from "../../shared/peer/peer.ts";
import type { Host } from "../../shared/peer/host.ts";
import { startPeer } from "../../shared/peer/start-peer.ts";
import { SERVERLESS_BASE_VERSION } from "../../shared/wire/versions.ts";
import type { CallDepth } from "./peer-transport/call-depth.ts";
import { createDurableHost } from "./durable-host.ts";
import { ObjectTimers } from "./object-timers.ts";
import { OutputGate, type SyncedStorage } from "./output-gate.ts";
import { CapacitySql } from "../sql/capacity-sql.ts";
import { ClosableSql } from "../sql/closable-sql.ts";
import { Fence } from "../sql/fence.ts";
import { type RowCounts, RowMeter } from "../sql/row-meter.ts";
import type { MemberLimits } from "./member-limits.ts";
import type { SqlBackend } from "../sql/sql-backend.ts";
import type { Sql } from "../sql/sql.ts";
import { DEFAULT_STORAGE, type StorageSettings, voterStorageConfig } from "./storage-config.ts";
import { StubTransport } from "./peer-transport/stub-transport.ts";
import type { PeerStub } from "./peer-transport/stub-transport.ts";
import type { Voters } from "../cluster/voter-ids.ts";
import { dropDamagedAfterRefill } from "../sql/set-aside.ts";

export interface PeerNodeOptions {
  /** Takes the store beyond the version from which it can roll back. */
  readonly versions?: Pick<PeerConfig, "baseVersion" | "bootstrapVersion">;
  readonly sql: Sql;
  readonly voters: Voters;
  /** The object's clock and timers. Without them the member has its own, which suffices on Node. */
  readonly timers?: ObjectTimers;
  /** This voter's name in `voters`. */
  readonly name: string;
  stubOf(name: string): PeerStub;
  readonly tickMilliseconds: number;
  /** The default limits, and none per caller, if absent. */
  readonly limits?: Partial<MemberLimits>;
  /** The default quota and no retention, if absent. */
  readonly storage?: StorageSettings | undefined;
  readonly backup?: PeerConfig["backup"];
  readonly app?: PeerConfig["app"];
  /** Without it the voter never stops ticking. */
  readonly sleep?: Host["sleep"];
  /** Without it the voter takes its own slow storage for the silence of the others. */
  readonly objectStorage?: SyncedStorage;
  /** Without it the depth of the voter's calls is not bounded. */
  readonly depth?: CallDepth;
  readonly report: Host["report"];
  /** Called when the object must restart. */
  readonly onFatal: (error: Error) => void;
}

/** A running member, as the object's routes see it. */
export interface ServedPeer {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly peer: Peer;
  readonly fence: Fence;
  /** Only the voters of a serverless store have them. */
  readonly rows?: RowCounts;
}

export interface PeerNode extends ServedPeer {
  /** Receives the other members' calls. */
  readonly receiver: PeerStub;
  /** A restore replaces the backend's content while the member is stopped. */
  readonly backend: SqlBackend;
  readonly app?: PeerConfig["app"];
  /** Makes all later statements of the stopped member fail, so that its storage can be erased. */
  closeStorage(): void;
}

/**
 * Entries between log truncations, and entries kept for lagging voters. Both are lower than on
 * Node, because rows are billed.
 */
const COMPACT_LOG_EVERY = 2000;
const CATCH_UP_ENTRIES = 1000;

/** The config that all members in Durable Objects share. */
export const DURABLE_CONFIG = {
  ...DEFAULT_PEER_CONFIG,
  budgets: OBJECT_BUDGETS,
  writeBounds: LIMITS.durableWriteBounds,
  compactLogEvery: COMPACT_LOG_EVERY,
  catchUpEntries: CATCH_UP_ENTRIES,
} as const satisfies Partial<PeerConfig>;

export function startPeerNode(options: PeerNodeOptions): PeerNode {
  const { voters, name, storage = DEFAULT_STORAGE } = options;
  const own = voters.members.find((member) => member.name === name);
  if (own === undefined) throw new Error(`${name} is none of the cluster's voters`);
  const object = `${voters.clusterId} ${name}`;
  const closable = new ClosableSql(options.sql);
  const meter = new RowMeter(closable, object);
  const sql = new CapacitySql(meter, { object, quotaBytes: storage.quotaBytes });
  const fence = new Fence(sql, options.onFatal);
  const { timers = new ObjectTimers() } = options;
  const transport = new StubTransport({
    memberId: own.id,
    fence,
    depth: options.depth,
    timers,
    stubOf: (id) => {
      const to = voters.nameOf(BigInt(id));
      return to === undefined ? undefined : options.stubOf(to);
    },
  });
  const { sleep, report, onFatal } = options;
  const { capacityBytes } = sql;
  const host = createDurableHost({
    sql,
    plainSql: options.sql,
    capacityBytes,
    fence,
    transport,
    timers,
    sleep,
    outputDelay:
      options.objectStorage && new OutputGate(options.objectStorage, fence, timers.now).delay,
    report,
    onFatal,
  });
  const peer = startPeer(host, {
    ...DURABLE_CONFIG,
    ...voterStorageConfig(sql, storage, capacityBytes),
    clusterId: voters.clusterId,
    memberId: own.id,
    name: readableNames(name),
    clientUrls: own.peerUrls.map(readableNames),
    ...voters.config,
    baseVersion: SERVERLESS_BASE_VERSION,
    ...options.versions,
    followsWrites: true,
    backup: options.backup,
    app: options.app,
    tickMilliseconds: options.tickMilliseconds,
    ...options.limits,
  });
  dropDamagedAfterRefill(sql, peer).catch(onFatal);
  return {
    clusterId: voters.clusterId,
    memberId: own.id,
    peer,
    fence,
    rows: meter.counts,
    receiver: transport.receiver,
    backend: host.backend,
    app: options.app,
    closeStorage: () => closable.close(),
  };
}
