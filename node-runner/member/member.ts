/**
 * Assembles a member from its configuration (storage, peer transport, replication core and
 * listeners), and shuts it down in order.
 */
import { randomBytes } from "node:crypto";
import nodeModule from "node:module";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Registry } from "prom-client";
import { CleanupStack } from "../system/cleanup-stack.ts";
import type { Backend } from "../../shared/backend/backend.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import type { Auditor } from "../../shared/peer/auditor.ts";
import type { Host } from "../../shared/peer/host.ts";
import { intercept } from "../../shared/peer/interceptor.ts";
import { protoServices } from "../../shared/peer/proto/methods.ts";
import type { Peer, PeerConfig } from "../../shared/peer/peer.ts";
import { startPeer } from "../../shared/peer/start-peer.ts";
import { MemberRemovedError } from "../../shared/peer/consensus/membership-keeper.ts";
import { appliedTermOf, MemberTable } from "../../shared/peer/state/member-table.ts";
import type { RaftStatus } from "../../shared/raft/types.ts";
import { openClientListeners } from "./listeners/client-listener.ts";
import type { Config } from "../config/config.ts";
import type { ListenAddress } from "../network/url.ts";
import { engineQuotaMax } from "../storage/data-dir/engine.ts";
import type { DirectoryIdentity } from "../storage/data-dir/identity.ts";
import { identityOf, openStorage, retire } from "../storage/data-dir/storage.ts";
import type { Storage, StorageOptions } from "../storage/data-dir/storage.ts";
import { forcesCluster, noteForced, wasForced } from "../storage/data-dir/forced-cluster.ts";
import { NodeFiles } from "../system/files/node-files.ts";
import { differencesFromData } from "./discovery/first-start-flags.ts";
import { Origin } from "./discovery/origin.ts";
import { createAuditLog } from "./logging/audit-log.ts";
import { openLogOutputs } from "./logging/log-outputs.ts";
import { clusterProgress } from "./http/progress.ts";
import { inFlightTimeout, STOP_RESPONSE_SHARE } from "../network/drain.ts";
import type { Logger } from "../system/logging/logger.ts";
import { createSetHost } from "./member-set/node-set-host.ts";
import type { SetKeeper } from "./member-set/set-keeper.ts";
import { SetOrigin } from "./member-set/set-origin.ts";
import { setRoutes } from "./member-set/set-protocol.ts";
import { addCertificateMetrics } from "./metrics/certificate-metrics.ts";
import { addDiskSpaceMetrics, addStorageMetrics, diskMetrics } from "../storage/disk-metrics.ts";
import { addNodeMetrics } from "../system/metrics/event-loop-metrics.ts";
import { addMemberMetrics, createTrafficMetrics } from "./peer-transport/network-metrics.ts";
import { createPeerMetrics } from "./metrics/peer-metrics.ts";
import { addProcessMetrics } from "../system/metrics/process-metrics.ts";
import { readMetrics } from "../system/metrics/read-metrics.ts";
import { addFeatureMetrics, addServerMetrics } from "./metrics/register-metrics.ts";
import { createNodeHost } from "./node-host.ts";
import type { RunningMember } from "./running-member.ts";
import { openPeerListener } from "./listeners/peer-listener.ts";
import { awaitsDataDir } from "./awaits-data-dir.ts";
import { bindFirstPorts } from "./listeners/first-ports.ts";
import { allListeners, closeListeners, type BoundPorts, type Listener } from "./listeners/port.ts";
import { serveProbes } from "./listeners/probe-listeners.ts";
import { secretsOf } from "../network/same-secret.ts";
import { PasswordThreads } from "./auth/password-threads.ts";
import { olderMemberCheck } from "./auth/compat/older-members.ts";
import { signInConfig } from "./auth/sign-in-config.ts";
import { isSecretUnenforced, UNENFORCED_SECRET } from "./auth/unenforced-secret.ts";
import { OpenTelemetryTracer } from "./tracing/open-telemetry.ts";
import { tracedMethods } from "./tracing/traced-methods.ts";
import { tracing } from "./tracing/traced-services.ts";
import { askPeer } from "./peer-transport/peer-request.ts";
import { WsPeerTransport } from "./peer-transport/ws-peer-transport.ts";
import { TlsIdentity } from "../network/tls/tls-identity.ts";
import type { TlsSettings } from "../network/tls/tls-settings.ts";
import { PEER_VERSION, PREVIOUS_RELEASE } from "../../shared/wire/versions.ts";
import { findDamage } from "../../shared/base/storage-damage.ts";
import { isUnderRepair } from "../../shared/peer/repair/repair-record.ts";
import {
  RestartingMember,
  type MemberEvents,
  type Open,
  type OpenMember,
} from "./restarting-member.ts";
import { budgetsFor, memoryShare, nominalHeapBytes } from "./memory-budgets.ts";

/** JS heap per key that a write reads: about twice what it takes. Its value is outside the heap. */
const READ_KEY_HEAP_BYTES = 768;
/** JS heap per watch that a member admits. One takes up to 1.5 KiB. */
const WATCH_HEAP_BYTES = 4 * 1024;

export interface MemberOptions extends MemberEvents {
  readonly config: Config;
  readonly logger: Logger;
  /** Speaks this protocol version to other members; for upgrade tests. */
  readonly peerVersion?: number | undefined;
  /** Overrides the log's file system and segment size. */
  readonly disk?: Pick<StorageOptions, "files" | "walSegmentBytes">;
  /** Wraps the host before the member starts. */
  readonly around?: (host: Host) => Host;
}

type StartOptions = MemberOptions & Parameters<Open>[0] & { readonly passwords: PasswordThreads };

const REMOVED =
  "this member's data directory was removed while in use: it keeps running, but loses everything when it exits. Save " +
  "its data now (quorate snapshot save FILE)";

const LOWERED_QUOTA =
  "the space quota is lowered to fit this process's address space: raise that limit (ulimit -v, or LimitAS in " +
  "systemd), or lower --quota-backend-bytes";

const FORCED_BEFORE =
  "--force-new-cluster was applied at an earlier start, and removes nobody now: leave it out. Only if most members " +
  "are lost again, start once without it, then with it";

/**
 * Resolves once the member serves clients and knows a leader. If it can't start, rejects and leaves
 * nothing open, so that the process may retry. Never resolves if the member is stopped before it is
 * ready.
 */
export async function startMember(options: MemberOptions): Promise<RunningMember> {
  const passwords = new PasswordThreads();
  const open: Open = (start) => openOrCleanUp({ ...options, ...start, passwords });
  const member = new RestartingMember(open, options, options.logger);
  await member.start();
  return member;
}

async function openOrCleanUp(options: StartOptions): Promise<OpenMember> {
  const opened = new CleanupStack();
  try {
    return await openMember(options, opened);
  } catch (error) {
    await Promise.race([opened.run(), sleep(options.config.stopMilliseconds)]);
    throw error;
  }
}

/** `opened` collects what to close, in reverse order, if the start fails. */
async function openMember(options: StartOptions, opened: CleanupStack): Promise<OpenMember> {
  const { config, logger } = options;
  const signIn = signInConfig(config, logger);
  const tracer = config.tracing && new OpenTelemetryTracer(config.tracing);
  const { memberSet } = config;
  // A member of a set listens while it waits, and its identity doesn't depend on its flags.
  const isNew = memberSet === undefined && identityOf(config.dataDir) === undefined;
  const bind = async (): Promise<BoundPorts | undefined> =>
    isNew ? bindFirstPorts(config, logger, opened) : undefined;
  // Discovery may register the member with a service, and self-signed certificates are stored.
  // Otherwise wrong flags are reported first.
  const bindsFirst = config.discovery !== undefined || config.clientTls.auto || config.peerTls.auto;
  let bound = bindsFirst ? await bind() : undefined;
  const { clientTls, peerTls } = await loadTls(config, logger, opened);
  const setParts = { config, logger, clientTls, peerTls };
  const setOrigin =
    memberSet && new SetOrigin(memberSet, createSetHost(memberSet, setParts), options.peerVersion);
  const origin = setOrigin ?? new Origin(config, { logger, tls: () => peerTls.dialOptions() });
  const identity = await origin.identity();
  bound ??= await bind();
  const earlyAuditor = auditLogAwaitsDataDir(config) ? undefined : auditorOf(config);
  const metrics = new Registry();
  const files = new NodeFiles();
  const isForceAsked = config.forceNewCluster || memberSet?.recoverFrom === identity.memberId;
  // Until the member runs, damage is left to the next read, which throws it.
  let onStorageFault = (fault: Error): void => {
    if (findDamage(fault) === undefined) options.onFatal(fault);
  };
  const storage = await openStorage({
    dataDir: config.dataDir,
    walDir: config.walDir,
    identity,
    onFault: (fault) => onStorageFault(fault),
    report: (level, message, fields) => logger.report(level, message, fields),
    serveProbes: (reason) => serveProbes(setParts, reason),
    isAttended: options.isAttended,
    forcesCluster: isForceAsked && !wasForced(files, config.dataDir),
    onRemoval: (directory) => logger.report("error", REMOVED, { directory }),
    appliedTerm: appliedTermOf,
    times: diskMetrics(metrics),
    memoryShare: memoryShare(),
    ...options.disk,
  });
  opened.defer(() => storage.close());
  const known = await storage.checked(() => new MemberTable(storage.backend));
  const isRefilling = isUnderRepair(storage.record);
  const members =
    known.members.length === 0 && !isRefilling ? await origin.firstMembers(identity) : {};
  for (const each of differencesFromData(config, known, identity)) logger.report("warn", each);
  const forceNewCluster = forcesCluster(files, config.dataDir, isForceAsked);
  if (isForceAsked && !forceNewCluster) logger.report("warn", FORCED_BEFORE);
  await storage.checked(() =>
    defragmentAtStart(storage.backend, config.defragmentFromBytes, logger),
  );
  const peerListeners: Listener[] = [];
  opened.defer(() => closeListeners(peerListeners, 0));
  const transport = openLinks(options, { identity, peerTls, metrics });
  // The transport closes before the peer listeners, as in `stopInOrder`.
  opened.defer(() => transport.close());
  const { passwords } = options;
  let setKeeper: SetKeeper | undefined;
  const onFatal = (error: Error): void => {
    if (error instanceof MemberRemovedError) retire(config.dataDir);
    setKeeper?.stop();
    options.onFatal(error);
  };
  const host = createNodeHost({
    log: storage.log,
    backend: storage.backend,
    record: storage.record,
    transport,
    passwords,
    observer: createPeerMetrics({
      registry: metrics,
      slowApplyMilliseconds: config.slowApplyMilliseconds,
    }),
    auditor: earlyAuditor ?? auditorOf(config),
    onTimer: addNodeMetrics(metrics),
    logger,
    onFatal,
  });
  const peer = startPeer(options.around?.(host) ?? host, {
    ...peerConfig(config, identity),
    quotaBytes: quotaWithinAddressSpace(config, logger),
    ...members,
    forceNewCluster,
    bumpRevision: config.bumpRevision,
    signIn,
    version: options.peerVersion,
  });
  opened.defer(() => peer.stop());
  onStorageFault = (fault) => peer.storageFailed(fault);
  if (setOrigin !== undefined) {
    const { backend } = storage;
    setKeeper = setOrigin.keeper({ identity, peer, transport, backend, forceNewCluster, onFatal });
    opened.defer(() => setKeeper?.stop());
  }
  if (peer.services.auth.isEnabled) passwords.prepare();
  readMetrics(metrics, () => options.peerVersion ?? PEER_VERSION).gauge(
    "quorate_protocol_version",
    "The newest version of the protocol between members that this member speaks.",
    (version) => version,
  );
  const isExposed = (): boolean =>
    isSecretUnenforced(config, {
      hasUsers: peer.services.auth.isEnabled,
      needsCertificates: clientTls.knowsCallers,
    });
  readMetrics(metrics, isExposed).gauge(
    "quorate_secret_unenforced",
    "1 if QUORATE_SECRET is set, but gRPC and the JSON gateway serve callers without it.",
    Number,
  );
  addMetrics(metrics, { config, identity, storage, transport, peer, clientTls, peerTls });
  const progress = { raft: () => peer.raftStatus(), counts: () => peer.counts() };
  const askMember = (url: string, path: string) =>
    askPeer(url, path, { secret: config.peerSecret, tls: () => peerTls.dialOptions() });
  const secrets = secretsOf(config.peerSecret, config.peerSecretAlso);
  const openingPeerListeners = config.listenPeerUrls.map((address) =>
    openPeerListener(address, {
      transport,
      services: peer.services,
      tls: peerTls,
      logger,
      isShared: config.sharesPorts,
      secrets,
      progress,
      bound,
      setRoutes: setKeeper && setRoutes(setKeeper, secrets),
    }),
  );
  peerListeners.push(...(await allListeners(openingPeerListeners)));
  if (config.initialCorruptCheck) await peer.checkInitially();
  const services =
    tracer === undefined ? peer.services : intercept(peer.services, [tracing(tracer)]);
  const methods = protoServices(services);
  const listeners = await openClientListeners({
    config,
    logger,
    metrics,
    identity,
    services,
    raft: progress.raft,
    progress: () => clusterProgress(progress, peer.services, askMember),
    hasOlderMember: olderMemberCheck(peer.services.cluster, askMember),
    methods: tracer === undefined ? methods : tracedMethods(methods, tracer),
    tls: clientTls,
    bound,
    ...greeting(peer.ready(), { joins: isRefilling || members.joinThrough !== undefined, config }),
  });
  let stopped: Promise<void> | undefined;
  const parts = {
    config,
    listeners,
    peer,
    peerListeners,
    transport,
    clientTls,
    peerTls,
    storage,
    tracer,
  };
  const member: RunningMember = {
    leaveSet: async () => setKeeper?.leaveIfSurplus(),
    stop() {
      setKeeper?.stop();
      return (stopped ??= stopInOrder(parts));
    },
  };
  // Everything is open; from here on, `stop` closes it.
  opened.clear();
  const announceReady = async (): Promise<void> => {
    await peer.ready();
    if (forceNewCluster) noteForced(files, config.dataDir);
    if (isExposed()) logger.report("warn", UNENFORCED_SECRET);
    logger.report("info", "ready to serve client requests", { member: identity.memberId });
    // Node writes its compile cache only on a clean exit. Without this flush, a member that is always
    // killed would take twice as long for every start.
    (nodeModule as Partial<typeof nodeModule>).flushCompileCache?.();
  };
  return { ...member, ready: announceReady() };
}

/** Opens the transport to the other members. */
function openLinks(
  { config, logger, onFatal, peerVersion }: MemberOptions,
  {
    identity,
    peerTls,
    metrics,
  }: {
    readonly identity: DirectoryIdentity;
    readonly peerTls: TlsIdentity;
    readonly metrics: Registry;
  },
): WsPeerTransport {
  return new WsPeerTransport({
    identity: {
      ...identity,
      incarnation: randomBytes(6).readUIntBE(0, 6),
      secret: config.peerSecret ?? "",
      secretAlso: config.peerSecretAlso,
      version: peerVersion,
    },
    tls: () => peerTls.dialOptions(),
    traffic: createTrafficMetrics(metrics, identity.memberId),
    report: (level, message, fields) => logger.report(level, message, fields),
    onTwin: onFatal,
  });
}

/** Registers the metrics that are read at scrape time; the others are updated as events occur. */
function addMetrics(
  metrics: Registry,
  {
    config,
    identity: { memberId },
    storage: { log, backend },
    transport,
    peer,
    clientTls,
    peerTls,
  }: Omit<MemberParts, "listeners" | "peerListeners" | "tracer"> & {
    readonly identity: DirectoryIdentity;
  },
): void {
  addStorageMetrics(metrics, { facts: () => log.facts, pinCount: () => backend.pinCount });
  addDiskSpaceMetrics(metrics, config);
  addFeatureMetrics(metrics, config.featureGates);
  addProcessMetrics(metrics);
  addCertificateMetrics(metrics, { client: clientTls, peer: peerTls });
  addServerMetrics(metrics, { peer, memberId });
  addMemberMetrics(metrics, { self: memberId, cluster: peer.services.cluster, transport });
}

interface MemberParts {
  readonly config: Config;
  /** The client listeners. */
  readonly listeners: readonly Listener[];
  readonly peer: Peer;
  readonly peerListeners: readonly Listener[];
  readonly transport: WsPeerTransport;
  readonly clientTls: TlsIdentity;
  readonly peerTls: TlsIdentity;
  readonly storage: Storage;
  readonly tracer: OpenTelemetryTracer | undefined;
}

async function stopInOrder({ config, peer, transport, ...parts }: MemberParts): Promise<void> {
  const lastMilliseconds = ((1 - STOP_RESPONSE_SHARE) * config.stopMilliseconds) / 3;
  const start = performance.now();
  const grace = { milliseconds: Infinity };
  // Close the listeners first, so that a client whose watch ends opens the next one elsewhere.
  const left = parts.listeners.map((listener) => listener.close(grace));
  let isOver = false;
  const canRespond = (): boolean =>
    !isOver &&
    peer.services.storage?.state.kind !== "damaged" &&
    isConnectedToLeader(peer.raftStatus(), transport);
  const late = inFlightTimeout(config, canRespond);
  await Promise.race([Promise.all([...left, peer.leave()]), late]);
  isOver = true;
  grace.milliseconds = performance.now() - start + lastMilliseconds;
  // Requests still in flight fail with "server stopped".
  await peer.stop();
  await Promise.all(left);
  // Exiting on time matters more than the last spans.
  const spansLate = sleep(lastMilliseconds, undefined, { ref: false });
  const spansSent = Promise.race([parts.tracer?.stop(), spansLate]);
  // The transport goes first: a server closes only after the connections that it accepted.
  transport.close();
  await closeListeners(parts.peerListeners, lastMilliseconds);
  parts.clientTls.close();
  parts.peerTls.close();
  await parts.storage.close();
  await spansSent;
}

/**
 * Decides when the member starts serving clients. A restarted member has stale data, so it waits
 * until it has caught up, as etcd does; if it finds no leader, stale data is better than none. A
 * joining member has no data, and its gateway says so at once.
 */
function greeting(
  ready: Promise<void>,
  { joins, config }: { joins: boolean; config: Config },
): { handshakesFrom: Promise<void>; servesFrom: Promise<void> } {
  if (joins) return { handshakesFrom: ready, servesFrom: Promise.resolve() };
  const late = sleep(2 * config.electionMilliseconds, undefined, { ref: false });
  const servesFrom = Promise.race([ready, late]);
  return { handshakesFrom: servesFrom, servesFrom };
}

/** Whether this member leads, or is connected to the leader. */
function isConnectedToLeader({ id, leader }: RaftStatus, transport: WsPeerTransport): boolean {
  return (
    leader !== undefined && (leader === id || transport.idleMilliseconds(leader) !== undefined)
  );
}

function auditLogAwaitsDataDir(config: Config): boolean {
  return config.auditTargets.some(
    (each) => each.kind === "file" && awaitsDataDir(each.path, config),
  );
}

/** Throws `ConfigError` when a file can't be written. */
function auditorOf({ auditTargets, logRotation }: Config): Auditor | undefined {
  if (auditTargets.length === 0) return undefined;
  const settings = { logTargets: auditTargets, logRotation };
  const write = openLogOutputs(settings, { flag: "--audit-log-outputs", mode: 0o600 });
  return createAuditLog((line) => write(line, "info"));
}

/** Defragments if the free space reaches `--bootstrap-defrag-threshold-megabytes`. */
async function defragmentAtStart(
  backend: Backend,
  fromBytes: number,
  logger: Logger,
): Promise<void> {
  if (fromBytes === 0) return;
  const { totalBytes, inUseBytes } = backend.sizes();
  const sizes = {
    "current-db-size-bytes": totalBytes,
    "current-db-size-in-use-bytes": inUseBytes,
    "threshold-bytes": fromBytes,
  };
  if (totalBytes - inUseBytes < fromBytes) {
    return logger.report("info", "Skipping defragmentation", sizes);
  }
  logger.report("info", "defragmentation begins", sizes);
  await backend.defragment();
}

/** Self-signed certificates are kept where etcd keeps them: `fixtures` in the data directory. */
async function loadTls(config: Config, logger: Logger, opened: CleanupStack) {
  const load = async (
    settings: TlsSettings,
    name: string,
    addresses: readonly ListenAddress[],
  ): Promise<TlsIdentity> => {
    const identity = await TlsIdentity.load(settings, {
      autoFolder: join(config.dataDir, "fixtures", name),
      hosts: addresses.flatMap((each) => (each.kind === "tcp" ? [each.host] : [])),
      now: Date.now(),
      report: (level, message, fields) => logger.report(level, message, fields),
    });
    opened.defer(() => identity.close());
    return identity;
  };
  return {
    clientTls: await load(config.clientTls, "client", config.listenClientUrls),
    peerTls: await load(config.peerTls, "peer", config.listenPeerUrls),
  };
}

/** Lowers the quota to what the engine can keep, so that a full store raises NOSPACE and stays up. */
function quotaWithinAddressSpace({ quotaBytes }: Config, logger: Logger): number {
  const wanted = quotaBytes < 0 ? Infinity : quotaBytes || LIMITS.quotaBytes;
  const most = engineQuotaMax();
  if (wanted <= most) return quotaBytes;
  logger.report("warn", LOWERED_QUOTA, { "quota-size-bytes": most });
  return most;
}

function peerConfig(
  config: Config,
  identity: DirectoryIdentity,
): Omit<PeerConfig, "forceNewCluster" | "quotaBytes"> {
  const share = memoryShare();
  const heapBytes = nominalHeapBytes(share);
  return {
    clusterId: identity.clusterId,
    memberId: identity.memberId,
    name: config.name,
    clientUrls: config.advertiseClientUrls,
    baseVersion: PREVIOUS_RELEASE.version,
    bootstrapMembers: [],
    joinThrough: [],
    strictReconfigCheck: config.strictReconfigCheck,
    learnersMax: config.learnersMax,
    tickMilliseconds: config.heartbeatMilliseconds,
    electionTicks: Math.ceil(config.electionMilliseconds / config.heartbeatMilliseconds),
    leaseReads: config.leaseReads,
    earlyCommits: config.earlyCommits,
    followsWrites: config.followsWrites,
    requestBytesMax: config.requestBytesMax,
    txnOpsMax: config.txnOpsMax,
    slowRequestMilliseconds: config.slowRequestMilliseconds,
    logsSlowKeys: config.logsSlowKeys,
    budgets: budgetsFor(share),
    writeBounds: {
      response: {
        keys: Math.floor(heapBytes / READ_KEY_HEAP_BYTES),
        bytes: config.writeResponseBytesMax,
      },
      scannedRows: config.writeScannedRowsMax,
    },
    watchLimits: {
      total: Math.floor(heapBytes / WATCH_HEAP_BYTES),
      totalSetting: "Node's --max-old-space-size",
      perConnection: config.watchesPerConnectionMax,
      setting: "--max-watches-per-connection",
    },
    callerLimits: config.callerLimits,
    compactLogEvery: config.snapshotCount,
    catchUpEntries: config.snapshotCatchUpEntries,
    progressNotifyMilliseconds: config.progressNotifyMilliseconds,
    upkeep: config.upkeep,
    backup: config.backup,
  };
}
