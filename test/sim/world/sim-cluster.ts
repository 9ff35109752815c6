/**
 * A cluster of production members (`startPeer`) on simulated hosts. It checks Raft's invariants
 * continuously: one leader per term, and committed entries that are identical everywhere and never
 * change.
 */
import { createHash } from "node:crypto";
import { crc32c } from "../../../shared/base/crc32c.ts";
import type { Host, SleepHost } from "../../../shared/peer/host.ts";
import type { Peer, PeerConfig, PeerMember } from "../../../shared/peer/peer.ts";
import { DataLostError } from "../../../shared/peer/admission/admission.ts";
import { RESUMED } from "../../../shared/peer/consensus/outgoing-snapshots.ts";
import { MemberRemovedError } from "../../../shared/peer/consensus/membership-keeper.ts";
import { startPeer } from "../../../shared/peer/start-peer.ts";
import type { Message } from "../../../shared/raft/types.ts";
import type { WriteAheadLog } from "../../../node-runner/storage/wal/write-ahead-log.ts";
import { WalDamageError } from "../../../node-runner/storage/wal/replay.ts";
import { urlOf } from "../workloads/operators.ts";
import type { BackendOrder, DiskPoint } from "./sim-backend.ts";
import { SimDisk, type LogPlace } from "./sim-disk.ts";
import { SimNetwork } from "./sim-network.ts";
import type { StepFaults } from "../workloads/steps.ts";
import { SimProcess } from "../../../shared/sdk/testing/simulation/sim-process.ts";
import type { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";
import { plainPasswords } from "../../support/peers/plain-passwords.ts";
import { RestartForRepair } from "../../../shared/peer/repair/repair-record.ts";
import { REPAIRED } from "../../../shared/peer/repair/storage-guard.ts";
import type { DamageKind } from "./damage.ts";

export const TICK_MILLISECONDS = 100;
/** The maximum clock drift in either direction. */
export const CLOCK_DRIFT = 0.02;
const RESTART_MILLISECONDS = 20;
const CLUSTER_ID = 0x51n;

export interface SimMember {
  readonly id: bigint;
  readonly name: string;
  disk: SimDisk;
  /** Its disk was replaced by an empty one. It must detect that and never participate again. */
  hasLostDisk: boolean;
  process: SimProcess | undefined;
  peer: Peer | undefined;
  log: WriteAheadLog | undefined;
  /** Committed entries up to this index were compared since the last start. */
  compared: number;
  /** It was added to a running cluster. */
  readonly joins: boolean;
  /** Its removal was requested, so it may stop for good. */
  mayLeave: boolean;
  hasLeft: boolean;
  /** When it last finished catching up after a start, or installed a snapshot. */
  recoveredAt: number;
}

export interface ClusterOptions {
  readonly size: number;
  /** A small value provokes split votes. */
  readonly electionTicks: number;
  readonly compactLogEvery: number;
  readonly catchUpEntries: number;
  /** The maximum duration of a flush on a healthy disk. */
  readonly flushMilliseconds: number;
  readonly segmentBytes: number;
  readonly backendOrder: BackendOrder;
  readonly strictReconfigCheck: boolean;
  readonly leaseReads: boolean;
  /** Members may sleep, though they are never evicted. */
  readonly onDemand: boolean;
  /** Logs keep receipts, and members repair themselves. */
  readonly hasBadDisks?: boolean;
  /** The members are far apart, at unequal distances, and allow early commits. */
  readonly isDistant?: boolean;
}

export class SimCluster {
  readonly world: World;
  readonly network: SimNetwork;
  /** Members that have not stopped for good. The first `size` of them bootstrapped the cluster. */
  readonly members: SimMember[];
  /** Called whenever a member starts. */
  started: (member: SimMember, peer: Peer) => void = () => {};
  /** Returns more settings for a member's start. */
  configure: (process: SimProcess) => Partial<PeerConfig> = () => ({});
  /** Called for each Raft message sent. */
  sent: (message: Message) => void = () => {};
  /** Called when a member's storage reaches a crash point. */
  reached: (member: SimMember, point: DiskPoint) => void = () => {};
  /** Called when a member detects that it has lost its data. */
  lost: (member: SimMember) => void = () => {};
  /** Called when a disk fault stops a member or keeps it from starting. */
  broken: (member: SimMember) => void = () => {};
  /** Set in runs whose writes are applied in small steps. */
  stepFaults: StepFaults | undefined;
  starts = 0;
  /** Starts refused because of corruption. */
  refusals = 0;
  /** Stops because the disk had failed. */
  diskFaults = 0;
  /** Snapshot streams that were resumed after an interruption. */
  resumed = 0;
  /** Members that stopped because they were removed. */
  removals = 0;
  /** Stops of members that detected their data loss. */
  losses = 0;
  /** Repairs that have ended. */
  repairs = 0;
  /** The peers whose graceful shutdown has begun. */
  readonly stoppingPeers = new WeakSet<Peer>();
  /**
   * Names that an operator has asked to add as voters. Any of them may count for the quorum before it first starts.
   * A name stays after an error, because the change may still take effect.
   */
  readonly requestedVoters = new Set<string>();
  /** Ids of members that have left. */
  readonly #former = new Set<bigint>();
  /** Reads under the leader lease, counted before members restarted. */
  #leaseReadsBefore = 0;
  #earlyCommitsBefore = 0;
  #leadersRecoveredAt = 0;
  readonly #options: ClusterOptions;
  readonly #bootstrapMembers: readonly PeerMember[];
  readonly #leaders = new Map<number, string>();
  /** Checksum of each committed entry, by index. */
  readonly #committed = new Map<number, number>();

  constructor(world: World, options: ClusterOptions) {
    this.world = world;
    this.#options = options;
    this.network = new SimNetwork(world);
    this.network.isDistant = options.isDistant === true;
    this.network.observe = (message) => this.#observe(message);
    this.members = Array.from({ length: options.size }, (_, place) =>
      this.#newMember(BigInt(place + 1), `m${place + 1}`, { joins: false }),
    );
    this.#bootstrapMembers = this.members.map(describeMember);
  }

  /**
   * Starts a newly added member on an empty disk. Idempotent, since both the response and the
   * member list may report it.
   */
  admit(id: bigint, name: string): SimMember {
    const known = this.members.find((member) => member.id === id);
    if (known !== undefined) return known;
    const member = this.#newMember(id, name, { joins: true });
    this.members.push(member);
    this.start(member);
    return member;
  }

  start(member: SimMember): void {
    if (member.process !== undefined || member.hasLeft) return;
    const { world } = this;
    this.starts += 1;
    world.note(`${member.name} starts`);
    const process = new SimProcess(world, { name: member.name, clockRate: this.#clockRate() });
    member.process = process;
    const { disk } = member;
    try {
      const { log, backend } = disk.open(process, {
        onFault: (fault) => this.#failed(member, process, fault),
        reached: (point) => {
          if (point === "switched") member.recoveredAt = Math.max(member.recoveredAt, world.now);
          this.reached(member, point);
        },
        ignored: () => world.fail(`${member.name} goes on after a flush has failed`),
      });
      member.log = log;
      member.compared = 0;
      const host = this.#host(member, process, {
        log,
        backend: this.stepFaults?.wrap(member, backend) ?? backend,
      });
      const peer = startPeer(host, { ...this.#config(member), ...this.configure(process) });
      if (!process.alive) return;
      member.peer = peer;
      this.#awaitRecovery(member);
      this.started(member, peer);
    } catch (error) {
      this.#notStarted(member, error);
    }
  }

  /** The number of reads served under the leader lease. */
  get leaseReads(): number {
    const now = this.members.map(({ peer }) => peer?.raftStatus().leaseReads ?? 0);
    return now.reduce((sum, each) => sum + each, this.#leaseReadsBefore);
  }

  get earlyCommits(): number {
    const now = this.members.map(({ peer }) => peer?.raftStatus().earlyCommits ?? 0);
    return now.reduce((sum, each) => sum + each, this.#earlyCommitsBefore);
  }

  crash(member: SimMember): void {
    if (member.process === undefined) return;
    this.#earlyCommitsBefore += member.peer?.raftStatus().earlyCommits ?? 0;
    this.#leaseReadsBefore += member.peer?.raftStatus().leaseReads ?? 0;
    this.world.note(`${member.name} crashes`);
    member.process.kill();
    member.disk.crash(this.world.prng);
    member.process = undefined;
    member.peer = undefined;
    member.log = undefined;
  }

  /**
   * Whether a new member can never be told from one that has lost its data: by the membership of
   * some member with data, too few others are left to vouch for it. That happens if members were
   * removed before it first started and nobody else learned of it. Only an operator could resolve
   * it.
   */
  get isOrphaned(): boolean {
    const left = this.members.filter(({ id }) => !this.#former.has(id));
    const here = new Set(left.map(({ id }) => id.toString()));
    const lists = this.members.flatMap(({ peer, disk }) => {
      return peer === undefined || !disk.takesPart ? [] : [peer.raftStatus().membership];
    });
    return left.some(({ id, disk, hasLostDisk }) => {
      if (disk.takesPart || hasLostDisk) return false;
      return lists.some(({ voters, learners, votersOutgoing }) => {
        const all = new Set([...voters, ...learners, ...votersOutgoing]);
        all.delete(id.toString());
        return 2 * [...all].filter((each) => here.has(each)).length <= all.size;
      });
    });
  }

  /** Whether every whole database is behind all damaged members' logs, so that no current copy exists or can arise. */
  get hasNoDonor(): boolean {
    const left = this.members.filter(({ id }) => !this.#former.has(id));
    const starts = left.filter(({ disk }) => disk.isDamaged).map(({ log }) => log?.firstIndex ?? 0);
    const ends = left
      .filter(({ disk }) => !disk.isDamaged)
      .map(({ log }) => log?.lastIndex ?? Infinity);
    return starts.length > 0 && ends.length > 0 && Math.max(...ends) + 1 < Math.min(...starts);
  }

  /** The member's next start is on an empty disk, with the same flags. */
  swapDisk(member: SimMember): void {
    this.crash(member);
    this.world.note(`${member.name} loses its disk`);
    member.disk = member.disk.replaced();
    member.hasLostDisk = true;
  }

  /** Whether this member runs, and the healthy voters are a majority without it. */
  toleratesDamageAt(member: SimMember): boolean {
    const isKnown = this.members.every(({ disk, joins }) => joins || disk.knowsOthers);
    const margin = this.#quorumMargin - (member.disk.isDamaged ? 0 : 2);
    return member.peer !== undefined && member.disk.knowsOthers && isKnown && margin > 0;
  }

  /** Whether the healthy voters stay a majority beside one more voter that never starts. */
  get toleratesAbsentVoter(): boolean {
    return this.#options.hasBadDisks !== true || this.#quorumMargin > 1;
  }

  /** A lower bound of the healthy voters minus the others. It holds for runs that remove no member. */
  get #quorumMargin(): number {
    const damaged = this.members.filter(({ disk }) => disk.isDamaged);
    const admitted = new Set(
      this.members.filter(({ disk }) => disk.takesPart).map(({ name }) => name),
    );
    const absent = [...this.requestedVoters].filter((name) => !admitted.has(name));
    return this.#options.size - 2 * damaged.length - absent.length;
  }

  /** Whether this member runs, no log is lost, and another member has a whole database and all committed entries. */
  hasDonorFor(member: SimMember): boolean {
    if (this.toleratesDamageAt(member)) return true;
    const commit = Math.max(...this.members.map(({ peer }) => peer?.raftStatus().commit ?? 0));
    const isDonor = ({ disk, peer }: SimMember): boolean =>
      disk !== member.disk && !disk.isDamaged && commit > 0 && peer?.raftStatus().commit === commit;
    const haveLogs = this.members.every(({ disk }) => !disk.lacksLog);
    return member.peer?.raftStatus().leader !== undefined && haveLogs && this.members.some(isDonor);
  }

  /** Crashes a running member, and damages its log. */
  damageLog(member: SimMember, kind: DamageKind, where: LogPlace): void {
    member.disk.damageLog(this.world.prng, { kind, where }, () => this.crash(member));
  }

  /** Compares newly committed entries across members. Call it often. */
  check(): void {
    for (const member of this.members) {
      const { peer, log } = member;
      if (peer === undefined || log === undefined) continue;
      if (member.hasLostDisk && member.disk.takesPart) {
        this.world.fail(`${member.name} takes part although it has lost its disk`);
      }
      const { applied, commit, lastIndex, role, term } = peer.raftStatus();
      if (role === "leader") this.#leads(member.id.toString(), term);
      // Raft takes a snapshot one turn before the store drops its uncommitted entries, so this waits for the next call.
      if (applied < commit && commit === lastIndex && log.lastIndex !== lastIndex) continue;
      const last = Math.min(commit, log.lastIndex);
      const first = Math.max(member.compared + 1, log.firstIndex);
      if (last < first) continue;
      for (const entry of log.slice(first, last + 1, Number.POSITIVE_INFINITY)) {
        const sum = crc32c(entry.data, { previous: entry.term + entry.index * 7919 });
        const known = this.#committed.get(entry.index);
        if (known === undefined) this.#committed.set(entry.index, sum);
        else if (known !== sum) this.world.fail(`two entries committed at ${entry.index}`);
      }
      member.compared = last;
    }
  }

  #newMember(id: bigint, name: string, options: { joins: boolean }): SimMember {
    const { flushMilliseconds, segmentBytes, backendOrder: order } = this.#options;
    const identity = { clusterId: CLUSTER_ID, memberId: id };
    return {
      ...options,
      id,
      name,
      disk: new SimDisk({
        ...identity,
        flushMilliseconds,
        segmentBytes,
        order,
        repairs: this.#options.hasBadDisks === true,
      }),
      process: undefined,
      peer: undefined,
      log: undefined,
      compared: 0,
      hasLostDisk: false,
      mayLeave: false,
      hasLeft: false,
      recoveredAt: Infinity,
    };
  }

  /** The member has learned of its removal. */
  #left(member: SimMember): void {
    // A removed member that is started again learns of its removal a second time.
    if (!member.mayLeave && !this.#former.has(member.id))
      this.world.fail(`${member.name} left although nobody removed it`);
    this.crash(member);
    member.hasLeft = true;
    this.#former.add(member.id);
    this.members.splice(this.members.indexOf(member), 1);
    this.removals += 1;
    this.world.note(`${member.name} has left`);
  }

  #host(member: SimMember, process: SimProcess, storage: Pick<Host, "log" | "backend">): Host {
    const { world } = this;
    return {
      ...storage,
      record: member.disk.record,
      transport: this.network.attach(member.id.toString(), process),
      sleep: this.#options.onDemand ? sleepHost(member, process) : undefined,
      now: () => process.now(),
      wallClock: () => process.wallClock(),
      schedule: (milliseconds, run) => process.after(milliseconds / process.clockRate, run),
      defer: (run) => {
        process.after(0, run);
      },
      randomBytes: (count) => Uint8Array.from({ length: count }, () => process.prng.below(256)),
      sha256: () => {
        const hash = createHash("sha256");
        return {
          update: (bytes) => {
            hash.update(bytes);
          },
          digest: () => new Uint8Array(hash.digest()),
        };
      },
      passwords: plainPasswords,
      report: (level, message, fields) => {
        if (message === REPAIRED) this.#repaired(member);
        // After damage a member may reload its state, and so count TTLs from their stored expiry.
        if (message.includes("damaged"))
          member.recoveredAt = Math.max(member.recoveredAt, world.now);
        if (message === RESUMED) this.resumed += 1;
        if (level !== "warn" && level !== "error") return;
        const error = fields?.["error"];
        world.note(`${member.name} ${message}: ${error instanceof Error ? error.message : ""}`);
      },
      fatal: (error) => this.#failed(member, process, error),
    };
  }

  #awaitRecovery(member: SimMember): void {
    member.recoveredAt = Infinity;
    if (this.#options.onDemand) return;
    void member.peer?.ready().then(() => (member.recoveredAt = this.world.now));
  }

  #repaired(member: SimMember): void {
    const { name, disk, log } = member;
    // A member that started read-only was ready without catching up, and does that only now.
    this.#awaitRecovery(member);
    this.repairs += 1;
    this.world.note(`${name} is repaired`);
    if (!disk.holdsLaterTerm(log))
      this.world.fail(`${name} ends its repair before that is durable`);
  }

  #restartForRepair(member: SimMember, error: Error): void {
    this.world.note(`${member.name} stopped: ${error.message}`);
    const { process } = member;
    process?.kill();
    // The damage may have been met in a callback of the log, which still uses its files afterwards.
    this.world.schedule(0, () => {
      if (member.process === process) this.crash(member);
    });
    this.world.schedule(RESTART_MILLISECONDS, () => this.start(member));
  }

  /** The process exits. That is only acceptable after a disk fault. */
  #failed(member: SimMember, process: SimProcess, error: Error): void {
    const { world } = this;
    if (!process.alive) return;
    if (error instanceof MemberRemovedError) return this.#left(member);
    // Without damage, a member that doubts its storage has diverged, or accuses itself falsely.
    if (error instanceof RestartForRepair && this.#options.hasBadDisks === true)
      return this.#restartForRepair(member, error);
    // A removed member was restarted from a stale list, and the others reject it.
    if (error instanceof DataLostError && this.#former.has(member.id)) return this.#left(member);
    if (error instanceof DataLostError && member.hasLostDisk) {
      this.losses += 1;
      this.crash(member);
      return this.lost(member);
    }
    if (!member.disk.hasFailed) {
      world.fail(`${member.name} stopped: ${error.stack ?? error.message}`);
      return;
    }
    world.note(`${member.name} stopped: ${error.message}`);
    this.diskFaults += 1;
    this.crash(member);
    this.broken(member);
  }

  #notStarted(member: SimMember, error: unknown): void {
    const { world } = this;
    const { disk, process } = member;
    if (member.peer !== undefined || process?.alive !== true) return;
    if (error instanceof MemberRemovedError) return this.#left(member);
    if (error instanceof RestartForRepair) return this.#failed(member, process, error);
    const text = error instanceof Error ? error.message : String(error);
    if (error instanceof WalDamageError && disk.isRotten) {
      this.refusals += 1;
    } else if (!(error instanceof Error && "code" in error && error.code === "ENOSPC")) {
      const stack = error instanceof Error ? error.stack : undefined;
      world.fail(`${member.name} did not start: ${stack ?? text}`);
      return;
    }
    world.note(`${member.name} did not start: ${text}`);
    this.crash(member);
    this.broken(member);
  }

  #observe(message: Message): void {
    this.world.note(`${message.from}>${message.to} ${message.type} t${message.term}`);
    if (message.type === "append" || message.type === "heartbeat") {
      this.#leads(message.from, message.term);
    }
    this.sent(message);
  }

  /** Every leader so far had applied what was sent after this time as it came, not from storage. */
  get leadersRecoveredAt(): number {
    for (const { id, peer } of this.members) {
      if (peer?.raftStatus().role === "leader") this.#noteRecovery(id.toString());
    }
    return this.#leadersRecoveredAt;
  }

  #noteRecovery(leader: string): void {
    const { recoveredAt = Infinity } = this.members.find(({ id }) => `${id}` === leader) ?? {};
    const time = Math.min(recoveredAt, this.world.now);
    this.#leadersRecoveredAt = Math.max(this.#leadersRecoveredAt, time);
  }

  #leads(id: string, term: number): void {
    this.#noteRecovery(id);
    const other = this.#leaders.get(term);
    if (other === undefined) this.#leaders.set(term, id);
    else if (other !== id) this.world.fail(`${other} and ${id} both lead term ${term}`);
  }

  #clockRate(): number {
    return 1 + (this.world.prng.below(1001) / 500 - 1) * CLOCK_DRIFT;
  }

  #config(member: SimMember): PeerConfig {
    const others = this.members.filter((other) => other !== member);
    return {
      clusterId: CLUSTER_ID,
      memberId: member.id,
      name: member.name,
      clientUrls: [`http://client.${member.name}`],
      bootstrapMembers: member.joins ? [] : this.#bootstrapMembers,
      joinThrough: member.joins ? others.map(describeMember) : [],
      forceNewCluster: false,
      strictReconfigCheck: this.#options.strictReconfigCheck,
      learnersMax: 1,
      tickMilliseconds: TICK_MILLISECONDS,
      electionTicks: this.#options.electionTicks,
      leaseReads: this.#options.leaseReads,
      earlyCommits: this.#options.isDistant,
      requestBytesMax: 1_500_000,
      txnOpsMax: 128,
      steps: this.stepFaults?.config(),
      quotaBytes: 2_000_000_000,
      compactLogEvery: this.#options.compactLogEvery,
      catchUpEntries: this.#options.catchUpEntries,
      progressNotifyMilliseconds: 10_000,
    };
  }
}

/** The alarm is lost in a crash, so a member that starts acts as if it had left work unfinished. */
function sleepHost(member: SimMember, process: SimProcess): SleepHost {
  let cancel = (): void => {};
  const setAlarm = (time: number | undefined): void => {
    cancel();
    if (time !== undefined)
      cancel = process.after(time - process.wallClock(), () => member.peer?.wake());
  };
  return { setAlarm, failures: 1, fellAsleep: () => undefined };
}

function describeMember({ id, name }: SimMember): PeerMember {
  return { id, name, peerUrls: [urlOf(name)] };
}
