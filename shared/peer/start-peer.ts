/**
 * Starts a member over a host. It opens the state machine from the backend and Raft from the log,
 * and builds the services over both. Only this file knows all parts; each part knows only what it
 * is given here.
 */
import { itemLimit } from "../api/request-items.ts";
import { damageOrThrow } from "../base/storage-damage.ts";
import { Lessor } from "../lease/lessor.ts";
import { createStore } from "../mvcc/mvcc-store.ts";
import type { Message, NodeId } from "../raft/types.ts";
import type { PeerCall, PeerReply } from "../wire/peer-call.ts";
import { memberActivity } from "./activity/member-activity.ts";
import { Admission } from "./admission/admission.ts";
import { guardHost } from "./admission/guarded-host.ts";
import { ContinuousBackup } from "./backup/continuous-backup.ts";
import { Consensus } from "./consensus/consensus.ts";
import { EarlyCommitSwitch } from "./consensus/early-commit-switch.ts";
import { openMembership, openRaft } from "./consensus/open-raft.ts";
import { IncomingSnapshots } from "./consensus/incoming-snapshots.ts";
import { OutgoingSnapshots } from "./consensus/outgoing-snapshots.ts";
import { handOver } from "./consensus/shutdown-transfer.ts";
import type { Duty } from "./duty.ts";
import type { Host, PeerInbox } from "./host.ts";
import { MemberPublisher } from "./service/cluster/member-publisher.ts";
import { DEFAULT_SIGN_IN, DEFAULT_UPKEEP, settingNamesOf } from "./peer.ts";
import { observed } from "./observer.ts";
import type { Peer, PeerConfig, PeerCounts, StartPeer } from "./peer.ts";
import { MembershipKeeper } from "./consensus/membership-keeper.ts";
import { Access } from "./service/auth/access.ts";
import { ReplicatedUsers } from "./service/auth/auth-service.ts";
import { Passwords } from "./service/auth/passwords.ts";
import { SimpleTokens } from "./service/auth/simple-tokens.ts";
import { ClusterMembers } from "./service/cluster/cluster-service.ts";
import { ChecksumUpgrade } from "./service/maintenance/checksum-upgrade.ts";
import { CompactionHashes } from "./service/maintenance/compaction-hashes.ts";
import { Compactor } from "./service/maintenance/compactor.ts";
import { openSpace } from "./service/maintenance/space.ts";
import { ServiceContext } from "./service/context.ts";
import { Corruption } from "./service/maintenance/corruption.ts";
import { ReplicatedKv } from "./service/kv/kv-service.ts";
import { LeaseClock } from "./service/lease/lease-clock.ts";
import { ReplicatedLeases } from "./service/lease/lease-service.ts";
import { Purge } from "./service/maintenance/purge.ts";
import { MemberMaintenance } from "./service/maintenance/maintenance-service.ts";
import { MemberHealth } from "./service/cluster/member-health.ts";
import { OpenStreams } from "./service/open-streams.ts";
import { QuotaCounter } from "./service/quota/quota-counter.ts";
import { VersionKeeper } from "./consensus/version-keeper.ts";
import { WatchStreams } from "./service/watch/watch-service.ts";
import type { Services } from "./services.ts";
import { sleepTraits } from "./sleep-traits.ts";
import { intercept } from "./interceptor.ts";
import { BusyMeter } from "./link/busy-meter.ts";
import { Sleeper } from "./sleeper.ts";
import { StallGuard } from "./stall/stall-guard.ts";
import { StateMachine } from "./state/state-machine.ts";
import { StorageGuard } from "./repair/storage-guard.ts";
import { appendsOf } from "./repair/entry-relay.ts";
import { guardCalls, guarding } from "./repair/guarded-services.ts";
import { explainFailedStart, resumeRepair } from "./repair/repair-start.ts";

/** Throws `RestartForRepair` or `UnrepairableError` if the storage is damaged. */
export const startPeer: StartPeer = (host, config) => {
  try {
    return new RunningPeer(host, config);
  } catch (error) {
    throw explainFailedStart(host, config, error);
  }
};

class RunningPeer implements Peer {
  readonly services: Services;
  readonly #host: Host;
  readonly #consensus: Consensus;
  readonly #state: StateMachine;
  readonly #leaseClock: LeaseClock;
  readonly #outgoing: OutgoingSnapshots;
  readonly #incoming: IncomingSnapshots;
  readonly #leases: ReplicatedLeases;
  readonly #watches: WatchStreams;
  readonly #tokens: SimpleTokens;
  readonly #corruption: Corruption;
  readonly #publisher: MemberPublisher;
  readonly #membership: MembershipKeeper;
  readonly #purge: Purge;
  readonly #versions: VersionKeeper;
  readonly #config: PeerConfig;
  readonly #cluster: ClusterMembers;
  #leaving: Promise<void> | undefined;
  readonly #admission: Admission;
  readonly #storage: StorageGuard;
  readonly #stall: StallGuard;
  #stopping: Promise<void> | undefined;
  /** Undefined unless the host lets the member sleep. */
  readonly #sleeper: Sleeper | undefined;
  readonly #backup: ContinuousBackup | undefined;
  readonly #duties: readonly Duty[];

  constructor(unguarded: Host, given: PeerConfig) {
    this.#admission = this.#openAdmission(unguarded, given);
    const { record } = this.#admission;
    const config = resumeRepair(unguarded, given, record);
    this.#config = config;
    const host = guardHost(unguarded, this.#admission, config.tickMilliseconds, (error) =>
      this.#storage.fail(error),
    );
    this.#host = host;
    const signIn = config.signIn ?? DEFAULT_SIGN_IN;
    const tokens = new SimpleTokens(host, signIn.tokenMilliseconds);
    this.#tokens = tokens;
    const state = this.#openState(host);
    this.#state = state;
    openMembership(host, config, state);
    const consensus = this.#openConsensus(host, state);
    this.#consensus = consensus;
    this.#storage = new StorageGuard({
      host,
      config,
      state,
      consensus,
      record,
      hasDueLease: () => this.#leaseClock.hasDueLease,
      isReceivingSnapshot: () => this.#incoming.isReceiving,
      endStreams: (error) => this.#watches.endAll(error),
      fatal: (error) => unguarded.fatal(error),
    });
    this.#stall = new StallGuard({
      host,
      config,
      state,
      consensus,
      healthier: () => this.#storage.healthier,
      endStreams: (error) => this.#watches.endAll(error),
    });
    const passwords = new Passwords(host, state, signIn);
    const context = new ServiceContext({
      host,
      config,
      state,
      consensus,
      access: new Access(state, { tokens, signed: signIn.signedTokens, passwords }),
      passwords,
      storage: this.#storage,
      stall: this.#stall,
    });
    const upkeep = config.upkeep ?? DEFAULT_UPKEEP;
    const compactor = new Compactor(host, state, upkeep);
    const hashes = new CompactionHashes(state, context.turns);
    const { quota, duties: spaceDuties } = openSpace(context, upkeep.autoCompaction, compactor);
    this.#corruption = new Corruption(context, upkeep);
    this.#leaseClock = new LeaseClock(context);
    this.#leases = new ReplicatedLeases(context, { clock: this.#leaseClock, quota });
    const streams = new OpenStreams(context);
    const seed = numberOf(host.randomBytes(4));
    this.#watches = new WatchStreams(context, { open: streams, seed });
    this.#publisher = new MemberPublisher(context, this.#admission);
    this.#membership = new MembershipKeeper(context);
    this.#versions = new VersionKeeper(context);
    const health = new MemberHealth(host, state, config.memberId);
    this.#cluster = new ClusterMembers(context, health);
    const { clusterId } = config;
    const checkState = (receiver?: bigint): Promise<void> =>
      this.#corruption.checkBeforeCopy(receiver);
    this.#outgoing = new OutgoingSnapshots({
      damaged: (damage) => this.#storage.snapshotFailed(damage),
      isBlocked: () => this.#storage.blocksSnapshots,
      host,
      state,
      consensus,
      clusterId,
      checkState,
    });
    this.#incoming = new IncomingSnapshots({
      host,
      state,
      consensus,
      clusterId,
      memberId: String(config.memberId),
      storage: this.#storage,
      replacing: () => compactor.pause(),
      replaced: () => this.#stateReplaced(),
    });
    this.#purge = new Purge(context, {
      compactor,
      isReceivingSnapshot: () => this.#incoming.isReceiving,
    });
    const { metering, reports } = memberActivity(context);
    const busy = new BusyMeter(host, consensus);
    const services: Services = {
      get appliedIndex() {
        return state.appliedIndex;
      },
      itemLimit: itemLimit(config.txnOpsMax, settingNamesOf(config).txnOps),
      kv: new ReplicatedKv(context, { quota, compactor }),
      lease: this.#leases,
      watch: this.#watches,
      streams,
      cluster: this.#cluster,
      maintenance: new MemberMaintenance(context, {
        quota,
        hashes,
        clock: this.#leaseClock,
        versions: this.#versions,
        purge: this.#purge,
      }),
      auth: new ReplicatedUsers(context, tokens),
      reports,
      storage: this.#storage,
      busy,
      functions: config.app?.functions,
      order: {
        isKept: true,
        isRecorded: (write) => state.isRecorded(write),
        isReadOnlyFunction: (name) => config.app?.functions?.isReadOnly(name) === true,
      },
    };
    this.services = intercept(services, [
      metering,
      busy.interceptor,
      guarding(this.#storage, this.#stall),
    ]);
    this.#backup =
      config.backup &&
      new ContinuousBackup(context, config.backup, {
        onBehind: () => this.#sleeper?.guard(),
        checkState,
      });
    // Every event goes to the duties in this order.
    this.#duties = [
      this.#admission,
      this.#storage,
      this.#stall,
      {
        start: () => host.backend.startBackground?.(host),
        stop: () => host.backend.stopBackground?.(),
      },
      this.#leaseClock,
      health,
      this.#membership,
      this.#versions,
      this.#watches,
      streams,
      // They pin the rows that they hash before the compactor removes them.
      this.#corruption,
      hashes,
      compactor,
      ...(this.#backup === undefined ? [] : [this.#backup]),
      new EarlyCommitSwitch(context),
      new QuotaCounter(context),
      // They must see that the compactor has work.
      ...spaceDuties,
      new ChecksumUpgrade(context),
      this.#purge,
      this.#publisher,
      this.#leases,
      this.#cluster,
      this.#outgoing,
      this.#incoming,
      busy,
    ];
    this.#sleeper =
      host.sleep &&
      new Sleeper({
        context,
        host: host.sleep,
        duties: this.#duties,
        isEstablished: () => this.#publisher.isEstablished && record.repair === undefined,
        hasWatchers: () => this.#watches.streamCount > 0,
      });
    this.#start();
  }

  #openAdmission(host: Host, config: PeerConfig): Admission {
    const { backend, log, transport } = host;
    // This is checked before anything is written. A member's first promise is always in its log.
    const hasData = log.hardState !== undefined || backend.visibleIndex > 0 || log.lastIndex > 0;
    return new Admission(
      {
        host,
        transport,
        config,
        members: () => this.#state.members,
        hasLeader: () => this.#consensus.leadership.leader !== undefined,
        isRaftBusy: (now) => this.#consensus.activity(now) === "busy",
        fail: (error) => {
          this.#consensus.stop();
          host.fatal(error);
        },
      },
      { hasData },
    );
  }

  #openState(host: Host): StateMachine {
    const { backend, observer } = host;
    const { steps, writeBounds } = this.#config;
    // A replayed sign-in must not revive a token. A host that stores tokens replays nothing.
    const oldEntries = this.#tokens.areStored ? 0 : host.log.lastIndex;
    return new StateMachine({
      backend,
      store: createStore(backend, steps && { rows: steps.rows, bytes: steps.fragmentBytes }),
      stepRows: steps?.rows,
      responseMax: writeBounds?.response,
      lessor: new Lessor(backend, host.now(), () => host.wallClock() - host.now()),
      observed: observer && { observer, now: () => host.now() },
      changed: (events) => this.#config.app?.changed?.(events),
      authChanged: (change, index) => {
        if (change.kind !== "signIn" || index > oldEntries) this.#tokens.follow(change);
        if (change.kind !== "signIn") this.#watches.review();
      },
    });
  }

  #openConsensus(host: Host, state: StateMachine): Consensus {
    const config = this.#config;
    const { raft, hardState, sequenceOffset } = openRaft(host, config, {
      state,
      seed: numberOf(host.randomBytes(4)),
      repair: this.#admission.record.repair,
      snapshot: () => (this.#outgoing.canSend && this.#storage.isTrusted ? state.mark : undefined),
    });
    return new Consensus({
      takesPart: () => this.#admission.takesPart,
      host,
      state,
      raft,
      own: { member: config.memberId, incarnation: numberOf(host.randomBytes(6)) },
      term: hardState.term,
      sequenceOffset,
      config,
      backedUpIndex: () => this.#backup?.uploadedIndex ?? Infinity,
      listener: {
        leadershipChanged: () => this.#tellDuties((duty) => duty.leadershipChanged?.()),
        applied: () => this.#tellDuties((duty) => duty.applied?.()),
        membersChanged: () => this.#membership.changed(),
        ticked: (now) => this.#ticked(now),
        woke: () => this.#tellDuties((duty) => duty.woke?.()),
        holdsRequests: () => this.#leaseClock.holdsRequests,
        expireLate: () => this.#expireLate(),
        batchUndone: () => this.#batchUndone(),
        entryFailed: (entry, command, damage) => this.#storage.entryFailed(entry, command, damage),
        raiseVersion: (version) => this.raiseVersion(version),
        snapshotWanted: (message) => this.#outgoing.send(message),
      },
    });
  }

  raftStatus(): ReturnType<Peer["raftStatus"]> {
    return this.#consensus.raft.status();
  }

  counts(): PeerCounts {
    const { counts, store, readLeases, users } = this.#state;
    return {
      puts: counts.puts,
      deletes: counts.deletes,
      ranges: counts.ranges,
      putBytes: counts.putBytes,
      transactions: counts.transactions,
      leaseRenewals: counts.renewals,
      leaseExpiries: counts.expiries,
      keys: store.keysAlive,
      compactRevision: store.compactRevision,
      watchers: store.watches.watcherCount,
      laggingWatchers: store.watches.laggingCount,
      watchStreams: this.#watches.streamCount,
      eventsSent: this.#watches.eventsSent,
      readLeases: readLeases.count,
      heldBack: readLeases.heldBackCount,
      readLeasesRevoked: readLeases.revokedCount,
      readLeasesUnanswered: readLeases.unansweredCount,
      authRevision: users.revision,
      clusterVersion: this.#state.members.version,
      promotions: this.#cluster.promotions,
      promotionsRefused: this.#cluster.promotionsRefused,
      backupLagSeconds: this.#backup?.lagSeconds,
      storage: this.#storage.state,
      stalledMilliseconds: this.#stall.milliseconds,
      hasChecksums: this.#state.backend.lacksChecksums !== true,
      comparisons: this.#corruption.counts,
      repairs: this.#storage.repairCount,
      ...this.#consensus.counts,
    };
  }

  ready(): Promise<void> {
    const ready = Promise.race([this.#publisher.awaitReady(), this.#storage.becameReadOnly()]);
    this.wake();
    return this.#storage.state.kind === "refilling" ? ready.then(() => this.refilled()) : ready;
  }

  refilled(): Promise<void> {
    return this.#storage.refilled();
  }

  storageFailed(fault: Error): void {
    this.#storage.fail(fault);
  }

  wake(): void {
    this.#consensus.wake();
  }

  raiseVersion(version: number): Promise<boolean> {
    return this.#versions.raise(version);
  }

  async checkInitially(): Promise<void> {
    if (this.#storage.state.kind === "refilling") return;
    try {
      await this.#corruption.checkInitially();
    } catch (error) {
      // The start goes on, because only a running member can get a copy, or serve what is intact.
      this.#storage.noticeDamage(damageOrThrow(error));
    }
  }

  leave(): Promise<void> {
    for (const duty of this.#duties) duty.leave?.();
    // The consensus of a damaged member has stopped, so it can't hand over any more.
    if (this.#storage.state.kind === "damaged") return Promise.resolve();
    this.#leaving ??= handOver(this.#consensus, this.#host, this.#config).then(
      () => this.#leaseClock.handover.sent,
    );
    return this.#leaving;
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  #start(): void {
    this.#host.transport.inbox = this.#inbox();
    this.#tellDuties((duty) => duty.start?.());
    this.#sleeper?.start();
    // A member that sleeps may apply any entry late. Any other has caught up once it is ready.
    if (sleepTraits(this.#host).expiresOnWake) return;
    void this.#publisher.done.then(() => (this.#state.lessor.isReplaying = false));
  }

  #respond(from: NodeId, call: PeerCall): Promise<PeerReply> {
    if (call.kind === "introduce") {
      // If the disk fails to store the record, the call is rejected, so the member has promised
      // nothing.
      return new Promise((resolve) => resolve(this.#admission.respond(BigInt(from), call)));
    }
    const { handover } = this.#leaseClock;
    if (call.kind === "database") return Promise.resolve(this.#offerDatabase(from, call.copyFrom));
    if (call.kind === "relay") {
      this.#consensus.receive(this.#accepted(appendsOf(this.#consensus, call)));
      return Promise.resolve(this.#offerDatabase(from, undefined));
    }
    if (call.kind === "snapshotStaged") return this.#incoming.staged(from, call);
    if (call.kind === "memberPromote" || call.kind === "learnersReady") {
      return this.#cluster.respond(call);
    }
    if (call.kind === "raiseVersion") return Promise.resolve(this.#versions.respond(call.version));
    if (call.kind === "leaseDeadlines") return Promise.resolve(handover.respond(call));
    if (call.kind === "purge") return Promise.resolve(this.#purge.respond(call));
    if (call.kind === "members") {
      return Promise.resolve({ kind: "members", members: this.#state.members.members });
    }
    if (call.kind === "diskReport") {
      return guardCalls(this.#storage, "none")(async () => this.#stall.respond())();
    }
    if (call.kind !== "hashKv" && call.kind !== "position" && call.kind !== "outvoted")
      return this.#leases.respond(call);
    return guardCalls(this.#storage, "none")(() => this.#corruption.respond(call))();
  }

  #offerDatabase(to: NodeId, copyFrom: number | undefined): PeerReply {
    const { health } = this.#storage;
    const { appliedIndex } = this.#state;
    if (copyFrom !== undefined && health === "whole") {
      if (appliedIndex >= copyFrom) this.#outgoing.sendCopy(to);
      else this.wake();
    }
    return { kind: "database", health, appliedIndex, isSending: this.#outgoing.isSendingTo(to) };
  }

  #inbox(): PeerInbox {
    return {
      messages: (_from, messages) => this.#consensus.receive(this.#accepted(messages)),
      call: (from, call) => this.#respond(from, call),
      snapshot: (from, _mark, chunks) =>
        observed(
          this.#host.observer?.snapshot("receive", from),
          this.#incoming.receive(from, chunks),
        ),
      unreachable: (to, unsent) => this.#consensus.unreachable(to, unsent),
      isRemoved: (from) => this.#membership.isRemoved(from),
      removed: (by) => this.#membership.removedBy(by),
    };
  }

  /** A member that is stopping declines a leadership transfer, so that the leader asks another. */
  #accepted(messages: readonly Message[]): readonly Message[] {
    const admitted = messages.filter(
      (message) => this.#stall.admits(message) && this.#storage.admits(message),
    );
    if (this.#leaving === undefined) return admitted;
    return admitted.filter(({ type }) => type !== "timeoutNow");
  }

  #ticked(now: number): void {
    this.#tellDuties((duty) => duty.ticked?.(now));
    this.#sleeper?.ticked(now);
  }

  /** A duty that meets damage stops neither the other duties nor the member. */
  #tellDuties(tell: (duty: Duty) => void): void {
    for (const duty of this.#duties) {
      try {
        tell(duty);
      } catch (error) {
        this.#storage.noticeDamage(damageOrThrow(error));
      }
    }
  }

  #expireLate(): number {
    try {
      return this.#leaseClock.expireLate();
    } catch (error) {
      this.#storage.noticeDamage(damageOrThrow(error));
      return 0;
    }
  }

  #batchUndone(): void {
    this.#state.reload(this.#host.now(), "undo");
    this.#tellDuties((duty) => duty.stateReplaced?.("undo"));
    this.#config.app?.stateReplaced?.();
  }

  #stateReplaced(): void {
    try {
      this.#state.reload(this.#host.now());
    } catch (error) {
      // After a failed install, the database may still be the damaged one.
      return this.#storage.noticeDamage(damageOrThrow(error).widenedTo("structure"));
    }
    // The snapshot may have removed the tokens' users.
    this.#tokens.clear();
    this.#consensus.stateReplaced();
    this.#tellDuties((duty) => duty.stateReplaced?.("snapshot"));
    this.#config.app?.stateReplaced?.();
  }

  async #stop(): Promise<void> {
    this.#config.app?.stop?.();
    await this.leave();
    const stopped = this.#duties.map(async (duty) => duty.stop?.());
    this.#consensus.stop();
    await Promise.all(stopped);
  }
}

/** Reads at most 6 bytes as a number. */
function numberOf(bytes: Uint8Array): number {
  let value = 0;
  for (const byte of bytes) value = value * 256 + byte;
  return value;
}
