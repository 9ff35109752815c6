/**
 * The member's Ready loop. It feeds inputs (messages, proposals, reads, ticks, log durability) into
 * Raft and handles each Ready in the order given in `shared/raft/README.md`. Everything that
 * arrives in one event-loop turn is handled in one bounded pass; the rest waits for the next turn.
 *
 * An entry may be applied once a quorum has it, before this member's own log is durable. If the
 * backend is ahead of the log after a crash, `openRaft` restarts the log after the applied index,
 * as after a snapshot. `shared/backend/backend.ts` has the storage contract.
 */
import { type RpcError, rpcError } from "../../api/errors.ts";
import type { Message, NodeId, RaftNode, Ready } from "../../raft/types.ts";
import { encodeCommand, versionNeeded, versionOfOptions } from "../../wire/command-codec.ts";
import type { Author, Command, MemberCommand } from "../../wire/command.ts";
import { PEER_VERSION } from "../../wire/versions.ts";
import { budgetsOf } from "../budgets.ts";
import type { Host } from "../host.ts";
import { electionMillisecondsOf, requestMillisecondsOf } from "../peer.ts";
import type { PeerConfig, PeerCounts } from "../peer.ts";
import type { StateMachine } from "../state/state-machine.ts";
import { Applier, type DamageListener } from "./applier.ts";
import { ReadIndexRounds } from "./read-index.ts";
import type { ConfirmationOwner, ReadIndex } from "./read-index.ts";
import { DurableQueue } from "./durable-queue.ts";
import { ForwardedProposals } from "./forwarded-proposals.ts";
import { LeaderPlacement } from "./leader-placement.ts";
import { LeaderView } from "./leader-view.ts";
import type { Leadership } from "./leader-view.ts";
import { LogKeeper } from "./log-keeper.ts";
import { MemberChanges } from "./member-changes.ts";
import { OnDemandTicks } from "./on-demand-ticks.ts";
import type { Activity } from "./on-demand-ticks.ts";
import { PostponedReads } from "./postponed-reads.ts";
import { Proposals } from "./proposals.ts";
import type { ProposalOptions, ProposalOwner } from "./proposals.ts";
import type { WriteQueueCounts } from "./write-queue.ts";

/** Raft's batches that one turn handles, before it yields to the event loop. */
const READIES_PER_TURN_MAX = 32;
/**
 * How long a leader delays sending a new commit index to members whose clients are idle. The next
 * append usually carries it: with one writer, that saves a sixth of the members' CPU time.
 */
const COMMIT_NEWS_MILLISECONDS = 2;
/**
 * Ticks after which a follower resends an unacknowledged proposal to its leader. The delay then
 * doubles.
 */
const FORWARD_AGAIN_TICKS = 5;

/** How a member responds while it applies nothing, because its database is damaged. Raft runs as usual. */
export interface Halt {
  readonly errorFor: (outcome: RpcError["outcome"]) => RpcError;
  /** True if nobody can have seen a later state, and no key is due to expire. Reads are then linearizable. */
  readonly isStateCurrent: () => boolean;
}

export interface ConsensusListener extends DamageListener {
  leadershipChanged(leadership: Leadership): void;
  /** The state machine holds all entries up to its applied index. */
  applied(): void;
  /** An applied entry changed the membership or a member's URLs. */
  membersChanged(): void;
  ticked(now: number): void;
  /** The member ticks again after `suspend`. Called before the input that woke it is handled. */
  woke(): void;
  /** Asked while this member leads: true if writes and linearizable reads must wait. */
  holdsRequests(): boolean;
  /**
   * Called before requests are ordered. A leader proposes the expiries that are late, and returns the
   * log index that a linearizable read must see.
   */
  expireLate(): number;
  /** A command needs more than the base version. Resolves to whether the cluster has reached that. */
  raiseVersion(version: number): Promise<boolean>;
  /** Raft asks to send a snapshot to a follower that is behind the compacted log. */
  snapshotWanted(message: Message & { readonly type: "snapshot" }): void;
}

export interface ConsensusOptions {
  /** False until the member is admitted (`admission.ts`). */
  readonly takesPart: () => boolean;
  readonly host: Host;
  readonly state: StateMachine;
  readonly raft: RaftNode;
  readonly own: { readonly member: bigint; readonly incarnation: number };
  readonly term: number;
  /** Offset from Raft's Ready sequence numbers to the log's. */
  readonly sequenceOffset: number;
  readonly config: Pick<
    PeerConfig,
    | "version"
    | "baseVersion"
    | "tickMilliseconds"
    | "electionTicks"
    | "leaseReads"
    | "followsWrites"
    | "compactLogEvery"
    | "catchUpEntries"
    | "catchUpBytes"
    | "budgets"
  >;
  /** The last entry that a continuous backup no longer needs; infinity without one. */
  backedUpIndex(): number;
  readonly listener: ConsensusListener;
}

type ConsensusCounts = Pick<
  PeerCounts,
  | "leaderChanges"
  | "proposalsPending"
  | "proposalsFailed"
  | "readRoundsSlow"
  | "readRoundsFailed"
  | "lateHeartbeats"
  | keyof WriteQueueCounts
>;

/** Retry interval for a congested backend. */
const CONGESTION_MILLISECONDS = 5;
/** Forwarded requests that a leader keeps while it holds requests back. Their senders repeat the rest. */
const HELD_MESSAGES_MAX = 256;

export class Consensus {
  readonly #options: ConsensusOptions;
  readonly #host: Host;
  readonly #raft: RaftNode;
  readonly #state: StateMachine;
  readonly #proposals: Proposals;
  readonly #forwarded = new ForwardedProposals();
  readonly #changes: MemberChanges;
  readonly #confirmations = new ReadIndexRounds();
  readonly #applier: Applier;
  readonly #logKeeper: LogKeeper;
  readonly #view: LeaderView;
  readonly #placement = new LeaderPlacement();
  readonly #durable = new DurableQueue();
  readonly #postponed = new PostponedReads();
  readonly #readIndex: ReadIndex = (context, isExempt) => {
    const ask = () => this.#raft.readIndex(context, this.#leaseNow());
    if (isExempt) return ask();
    return this.#holds() ? "noLeader" : this.#afterLateExpiries(ask);
  };
  /** Undefined unless the host lets the member sleep. */
  readonly #onDemand: OnDemandTicks | undefined;
  /** Forwarded requests that wait; undefined if the leader has held nothing back. */
  #held: Message[] | undefined;
  #isSuspended = false;
  #turnPending = false;
  #turnEndsEvent = false;
  #inTurn = false;
  #stopped = false;
  #hasFailed = false;
  #halt: Halt | undefined;
  #awaitsBackend = false;
  #holdsCommits = false;
  #tickedAt = Number.POSITIVE_INFINITY;
  #lateHeartbeats = 0;
  #cancelTick: () => void;

  constructor(options: ConsensusOptions) {
    this.#options = options;
    this.#host = options.host;
    this.#raft = options.raft;
    this.#state = options.state;
    const { tickMilliseconds } = options.config;
    this.#proposals = new Proposals(options.own, {
      forwardAgainMilliseconds: FORWARD_AGAIN_TICKS * tickMilliseconds,
      inFlightMax: budgetsOf(options.config).proposalsInFlight,
      state: options.state,
    });
    this.#changes = new MemberChanges(options.own);
    this.#applier = new Applier({
      damageListener: options.listener,
      version: options.config.version ?? PEER_VERSION,
      state: options.state,
      raft: options.raft,
      proposals: this.#proposals,
      changes: this.#changes,
      confirmations: this.#confirmations,
      now: () => options.host.now(),
      applied: () => options.listener.applied(),
      membersChanged: () => options.listener.membersChanged(),
    });
    this.#logKeeper = new LogKeeper(options);
    this.#view = new LeaderView(options.term, options.host.now());
    this.#onDemand =
      options.host.sleep &&
      new OnDemandTicks({
        ...options,
        hasRequests: () => this.hasRequests,
        confirm: (owner, milliseconds) =>
          this.#confirmations.join(owner, options.host.now() + milliseconds),
      });
    options.host.log.onFetched = () => this.with((raft) => raft.entriesFetched());
    options.host.log.onDurable = (sequence) => {
      this.#durable.durable(sequence - options.sequenceOffset);
      if (!this.#inTurn) this.#turn();
    };
    this.#cancelTick = options.host.schedule(options.config.tickMilliseconds, this.#tick);
  }

  get leadership(): Leadership {
    return this.#view.current;
  }

  get counts(): ConsensusCounts {
    return {
      readRoundsSlow: this.#confirmations.slowCount,
      readRoundsFailed: this.#confirmations.failedCount,
      lateHeartbeats: this.#lateHeartbeats,
      leaderChanges: this.#view.changeCount,
      proposalsPending: this.#proposals.pendingCount,
      proposalsFailed: this.#proposals.failedCount,
      ...this.#proposals.queueCounts,
    };
  }

  /** Milliseconds without a known leader; 0 if there is one. */
  leaderlessMilliseconds(now: number): number {
    const sought = this.#onDemand?.soughtMilliseconds(now) ?? Infinity;
    return Math.min(this.#view.leaderlessMilliseconds(now), sought);
  }

  /** True if no leader is known. A member that sleeps must first have sought one for a while. */
  get isLeaderless(): boolean {
    if (this.#onDemand === undefined) return this.leadership.leader === undefined;
    const election = electionMillisecondsOf(this.#options.config);
    return this.leaderlessMilliseconds(this.#host.now()) > election;
  }

  /** Whether Raft still needs ticks. */
  activity(now: number): Activity {
    if (this.#onDemand === undefined || this.#state.isMidEntry) return "busy";
    return this.#onDemand.activity(now);
  }

  /** Stops the ticks until the next input. Called from the listener's `ticked`. */
  suspend(): void {
    this.#isSuspended = true;
    this.#cancelTick();
    this.#onDemand?.suspended();
  }

  /** Makes a member that may sleep find a leader and catch up with it. */
  wake(): void {
    if (this.#stopped || this.#onDemand === undefined) return;
    this.#requested();
    this.#onDemand.wantCheck();
    this.#turnSoon();
  }

  /** Upper bound on the staleness of this member's state, by its own clock. Undefined if unknown. */
  ageMilliseconds(): number | undefined {
    const { freshAt } = this.#confirmations;
    return freshAt === undefined ? undefined : this.#host.now() - freshAt;
  }

  /** True while a large write that is making progress explains why requests wait. */
  get isBehindLargeWrite(): boolean {
    return this.#applier.isBehindLargeWrite(this.#host.now());
  }

  /** True while committed entries wait for a large one, or for the disk. Lease renewals pass them. */
  get isApplyHeldUp(): boolean {
    return this.#state.isMidEntry || this.#applier.congested;
  }

  /** True while committed entries wait for nothing but their turn of the apply loop. */
  get hasApplyBacklog(): boolean {
    return this.#applier.canRun;
  }

  get raft(): RaftNode {
    return this.#raft;
  }

  get appliedIndex(): number {
    return this.#state.appliedIndex;
  }

  /** Slow storage lengthens this with the election timeout, or every retry of a write would time out too. */
  get requestMilliseconds(): number {
    return requestMillisecondsOf(
      this.#onDemand?.electionMilliseconds ?? electionMillisecondsOf(this.#options.config),
    );
  }

  /** Proposes a command. The owner is notified exactly once. After a timeout the outcome is unknown. */
  propose(
    command: Command,
    owner: ProposalOwner,
    options: Pick<ProposalOptions, "identity" | "call" | "caller"> & {
      readonly timeoutMilliseconds?: number | undefined;
    } = {},
    author?: Author,
  ): void {
    if (this.#stopped) return owner.failed(rpcError("stopped"));
    if (this.#halt !== undefined) return owner.failed(this.#halt.errorFor("none"));
    if (this.#proposals.pendingBytes >= budgetsOf(this.#options.config).proposalBytes) {
      return owner.failed(rpcError("requestTooManyRequests"));
    }
    const neededByKind = versionNeeded(command.kind, options.identity !== undefined);
    const needed = Math.max(neededByKind, versionOfOptions(command));
    if (needed > this.#state.members.version) {
      return this.#afterRaise(needed, owner, options.timeoutMilliseconds, (timeoutMilliseconds) =>
        this.propose(command, owner, { ...options, timeoutMilliseconds }, author),
      );
    }
    this.#requested();
    const now = this.#host.now();
    this.#proposals.submit(command, owner, {
      now,
      deadline: this.#deadline(now, options.timeoutMilliseconds),
      callerDeadline: now + (options.timeoutMilliseconds ?? Infinity),
      identity: options.identity,
      author,
      call: options.call,
      caller: options.caller,
    });
    this.#turnSoon();
  }

  /** Like `propose`, for a membership change. Changes are proposed one at a time. */
  changeMembers(
    command: MemberCommand,
    owner: ProposalOwner,
    options: {
      timeoutMilliseconds?: number | undefined;
      author?: Author | undefined;
    },
  ): void {
    if (this.#stopped) return owner.failed(rpcError("stopped"));
    if (this.#halt !== undefined) return owner.failed(this.#halt.errorFor("none"));
    const needed = versionNeeded(command.kind, false);
    if (needed > this.#state.members.version) {
      return this.#afterRaise(needed, owner, options.timeoutMilliseconds, (timeoutMilliseconds) =>
        this.changeMembers(command, owner, { ...options, timeoutMilliseconds }),
      );
    }
    this.#requested();
    const now = this.#host.now();
    const deadline = this.#deadline(now, options.timeoutMilliseconds);
    this.#changes.submit(command, owner, { now, deadline, author: options.author });
    this.#turnSoon();
  }

  /**
   * Handles a command that the cluster version doesn't support yet. Up to the base version it fails,
   * since the leader raises that as soon as it can. Beyond it, the command causes the raise.
   */
  #afterRaise(
    version: number,
    owner: ProposalOwner,
    timeoutMilliseconds: number | undefined,
    propose: (millisecondsLeft: number) => void,
  ): void {
    const { config, listener } = this.#options;
    if (version <= (config.baseVersion ?? Infinity)) return owner.failed(rpcError("notCapable"));
    const deadline = this.#deadline(this.#host.now(), timeoutMilliseconds);
    void listener.raiseVersion(version).then((isRaised) => {
      const millisecondsLeft = deadline - this.#host.now();
      if (this.#stopped) owner.failed(rpcError("stopped"));
      else if (!isRaised) owner.failed(rpcError("notCapable"));
      else if (millisecondsLeft <= 0) owner.failed(rpcError("timeout"));
      else propose(millisecondsLeft);
    });
  }

  /**
   * Proposes a command only if this member leads in `term`; it is never forwarded. Returns whether
   * Raft accepted it.
   */
  proposeAsLeader(command: Command, term: number): boolean {
    const { leads, term: current } = this.leadership;
    if (this.#stopped || !leads || current !== term || this.#raft.role !== "leader") return false;
    if (this.#halt !== undefined) return false;
    this.#requested();
    const data = encodeCommand({ request: undefined, identity: undefined, command });
    // Clients' writes must not crowd out an expiry. The rate of expiry bounds those entries.
    const refusal = this.#raft.propose([{ kind: "normal", data }], command.kind === "leaseRevoke");
    this.#turnSoon();
    return refusal === undefined;
  }

  /**
   * ReadIndex: notifies the owner once this member has applied everything that was committed at the
   * time of the call.
   */
  confirm(owner: ConfirmationOwner, timeoutMilliseconds?: number): void {
    if (this.#stopped) return owner.failed(rpcError("stopped"));
    if (this.#halt !== undefined) {
      const { isStateCurrent, errorFor } = this.#halt;
      return isStateCurrent() ? owner.confirmed() : owner.failed(errorFor("none"));
    }
    this.#requested();
    this.#confirmations.join(owner, this.#deadline(this.#host.now(), timeoutMilliseconds));
    // Reads wait for each other only if others are in flight already.
    if (this.#confirmations.roundCount === 0 && !this.#turnPending) this.#turnAtOnce();
    else this.#turnSoon();
  }

  /**
   * Steps messages from other members. A snapshot message is stepped through `with`, after its data
   * is installed.
   */
  receive(messages: readonly Message[]): void {
    if (this.#feed(() => this.#step(messages))) this.#turnAtOnce();
  }

  #step(messages: readonly Message[]): void {
    const now = this.#leaseNow();
    for (const message of messages) {
      this.#onDemand?.received(message);
      const isRequest = message.type === "propose" || message.type === "readIndex";
      if (isRequest && this.#holds()) this.#hold(message);
      else if (message.type === "propose") {
        this.#options.listener.expireLate();
        this.#forwarded.take(this.#raft, message);
      } else if (message.type === "readIndex") {
        this.#afterLateExpiries(() => this.#raft.step(message, this.#leaseNow()));
      } else if (message.type !== "snapshot") this.#raft.step(message, now);
    }
  }

  /** Requests a read point now, or once the late expiries are committed. */
  #afterLateExpiries<Result>(ask: () => Result): Result | "postponed" {
    const index = this.#options.listener.expireLate();
    if (index <= this.#raft.commit) return ask();
    this.#postponed.add(index, ask);
    return "postponed";
  }

  /** Reports lost messages to a member. Proposals that were never sent are proposed again. */
  unreachable(to: NodeId, unsent: readonly Message[]): void {
    this.with((raft) => {
      raft.reportUnreachable(to);
      this.#onDemand?.unreachable(to);
      for (const message of unsent) {
        if (message.type === "propose") this.#proposals.unsent(message.entries, message.term);
      }
    });
  }

  /** Drops the applied entries now, and keeps none for a follower that may fall behind later. */
  compactLog(): void {
    this.#guard(() => this.#logKeeper.cutAll(this.#applier.raftApplied));
  }

  /** Runs an action on the Raft node, then schedules a pass for its Ready. */
  with(action: (raft: RaftNode) => void): void {
    if (this.#feed(() => action(this.#raft))) this.#turnSoon();
  }

  /** Gives Raft an input. Returns false if the member had stopped before. */
  #feed(input: () => void): boolean {
    if (this.#stopped) return false;
    this.#resume();
    this.#guard(input);
    return true;
  }

  /**
   * Pauses the apply loop while a snapshot is installed. `resumeApplying` continues after the new
   * applied index.
   */
  pauseApplying(): void {
    this.#applier.pause();
  }

  /** Reports that a snapshot has replaced the state. Call it while the apply loop is paused. */
  stateReplaced(): void {
    this.#changes.stateReplaced();
    this.#proposals.stateReplaced();
    this.#proposals.offerFreed();
    this.#proposals.appliedIn(this.#state.appliedTerm);
  }

  resumeApplying(): void {
    this.#applier.resume();
    // A snapshot advances the applied index without applying an entry, and reads may be waiting for
    // that index.
    this.#guard(() => this.#confirmations.appliedTo(this.#state.appliedIndex));
    this.#turnSoon();
  }

  /** Stops applying entries, and fails the requests that wait for that. Without a halt, it applies them again. */
  setHalt(halt: Halt | undefined): void {
    const wasHalted = this.#applier.isHalted;
    this.#halt = halt;
    this.#applier.isHalted = halt !== undefined;
    if (halt === undefined) this.#turnSoon();
    else if (!wasHalted) this.#failRequests(halt.errorFor);
  }

  get isHalted(): boolean {
    return this.#halt !== undefined;
  }

  /** True if an exception has stopped the loop. */
  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  /** Fails all pending requests and accepts no more input. */
  stop(): void {
    this.#stopped = true;
    this.#cancelTick();
    this.#failRequests((outcome) => rpcError("stopped", { outcome }));
  }

  #failRequests(errorFor: Halt["errorFor"]): void {
    this.#proposals.failAll(errorFor);
    this.#changes.failAll("stopped");
    this.#confirmations.failAll("stopped");
  }

  /** The time for the leader lease, or undefined if that is off. */
  #leaseNow(): number | undefined {
    return this.#options.config.leaseReads === true ? this.#host.now() : undefined;
  }

  #deadline(now: number, timeoutMilliseconds: number | undefined): number {
    const own = this.requestMilliseconds;
    return now + (timeoutMilliseconds === undefined ? own : Math.min(own, timeoutMilliseconds));
  }

  /** True while proposals or reads wait. */
  get hasRequests(): boolean {
    const reads = this.#confirmations.roundCount > 0 || this.#confirmations.hasJoining;
    return reads || this.#proposals.pendingCount > 0 || this.#changes.hasWaiting;
  }

  #requested(): void {
    this.#resume();
    this.#onDemand?.progressed();
  }

  #resume(): void {
    if (!this.#isSuspended) return;
    this.#isSuspended = false;
    this.#tickedAt = Number.POSITIVE_INFINITY;
    this.#cancelTick = this.#host.schedule(this.#options.config.tickMilliseconds, this.#tick);
    this.#guard(() => this.#options.listener.woke());
  }

  /** True while this member leads and requests must wait. The first turn after that releases them. */
  #holds(): boolean {
    if (this.#raft.role !== "leader" || !this.#options.listener.holdsRequests()) return false;
    this.#held ??= [];
    return true;
  }

  #hold(message: Message): void {
    if (this.#held !== undefined && this.#held.length < HELD_MESSAGES_MAX) this.#held.push(message);
  }

  /** Hands the queued requests to Raft. */
  #offerRequests(): void {
    const held = this.#held;
    this.#held = undefined;
    if (held !== undefined) {
      this.#step(held);
      this.#confirmations.askAgain(this.#readIndex, this.#host.now(), "refused");
    }
    if (this.#proposals.pendingCount > 0) this.#options.listener.expireLate();
    this.#proposals.flush(this.#raft, this.#host.now());
  }

  #turnSoon(): void {
    if (this.#turnPending || this.#inTurn) return;
    this.#turnPending = true;
    this.#host.defer(() => {
      this.#turnPending = false;
      this.#turn();
    });
  }

  /** Like `#turnSoon`, but doesn't wait for more input if the host makes that costly. */
  #turnAtOnce(): void {
    if (this.#host.endOfEvent === undefined) return this.#turnSoon();
    if (this.#turnEndsEvent || this.#inTurn) return;
    this.#turnEndsEvent = true;
    this.#host.endOfEvent(() => {
      this.#turnEndsEvent = false;
      this.#turn();
    });
  }

  readonly #tick = (): void => {
    if (this.#stopped) return;
    this.#cancelTick = this.#host.schedule(this.#options.config.tickMilliseconds, this.#tick);
    this.#guard(() => {
      const now = this.#host.now();
      if (
        this.leadership.leads &&
        now - this.#tickedAt > 2 * this.#options.config.tickMilliseconds
      ) {
        this.#lateHeartbeats += 1;
      }
      this.#tickedAt = now;
      const isDue = this.#onDemand?.tick(now, this.#state.members.membership.voters.length) ?? true;
      if (isDue && this.activity(now) === "busy") this.#raft.tick(this.#leaseNow());
      this.#proposals.offerUnsent();
      this.#proposals.forwardAgain(this.#raft, now);
      const isBehind = this.#applier.isBehindLargeWrite(now);
      this.#proposals.sweep(now, (startedAt) => this.#timeoutReason(startedAt), isBehind);
      if (this.isLeaderless) this.#proposals.failEmptyWrites();
      this.#changes.sweep(now, (startedAt) => this.#timeoutReason(startedAt));
      this.#confirmations.sweep(this.#readIndex, now, isBehind);
      this.#logKeeper.cut(this.#applier.raftApplied);
      if (this.#options.config.followsWrites === true) this.#followWrites(now);
      this.#options.listener.ticked(now);
    });
    if (!this.#isSuspended) this.#turnSoon();
  };

  #followWrites(now: number): void {
    const { leads, leader, term } = this.leadership;
    if (leads) this.#placement.led();
    const own = String(this.#options.own.member);
    const { appliedIndex, members } = this.#state;
    const isFollower = !leads && leader !== undefined && members.membership.voters.includes(own);
    const view = { isFollower, term, appliedIndex, ownWrites: this.#proposals.appliedCount };
    if (!this.#placement.isDue(now, view)) return;
    this.#host.report("info", "asks for the leadership, because most writes come through it");
    this.#raft.transferLeader(own);
  }

  /** One pass: feeds input to Raft, then handles Readies up to the per-turn limit. */
  #turn(): void {
    if (this.#stopped || this.#inTurn) return;
    this.#inTurn = true;
    this.#guard(() => {
      this.#takeDurable();
      this.#postponed.release(this.#raft);
      this.#onDemand?.beginTurn();
      if (!this.#holds()) this.#offerRequests();
      if (this.#changes.hasWaiting) this.#changes.flush(this.#raft, this.#host.now());
      this.#confirmations.flush(this.#readIndex, this.#host.now());
      const holdsForDisk = this.#held !== undefined && this.#host.log.writeInFlight !== undefined;
      if (holdsForDisk || this.#confirmations.hasPostponed) {
        this.#confirmations.exemptEarly(this.#readIndex, this.#host.now());
      }
      let batches = 0;
      while (this.#raft.hasReady() && batches < READIES_PER_TURN_MAX) {
        batches += 1;
        this.#process(this.#raft.ready());
        this.#takeDurable();
        this.#postponed.release(this.#raft);
        this.#applier.run();
      }
      this.#applier.run();
      if (this.isApplyHeldUp) this.#confirmEarly();
    });
    this.#applier.endTurn();
    this.#inTurn = false;
    if (this.#stopped) return;
    this.#proposals.turnEnded(this.#applier.waitingCount > 0, this.#host);
    if (this.#applier.congested) this.#retryApplying();
    if (!this.#holdsCommits) this.#releaseCommitsLater();
    if (this.#hasWork()) this.#turnSoon();
  }

  /** Serves those that needn't wait for the entries that are held up. */
  #confirmEarly(): void {
    if (this.#held !== undefined)
      this.#confirmations.exemptEarly(this.#readIndex, this.#host.now());
    this.#confirmations.offerEarly(() => this.#applier.readAhead());
  }

  /** Proposals that Raft refused stay queued until a leader is found or the next tick. */
  #hasWork(): boolean {
    const isDue = this.#proposals.due || this.#held !== undefined;
    if ((isDue && !this.#holds()) || this.#confirmations.hasJoining) return true;
    if (this.#onDemand?.isCampaignDue === true) return true;
    return this.#raft.hasReady() || this.#applier.canRun;
  }

  #process(ready: Ready): void {
    this.#observe(ready);
    this.#send(ready.messages);
    const { snapshot, hardState, entries, sequence, mustSync } = ready;
    const writes = snapshot !== undefined || hardState !== undefined || entries.length > 0;
    this.#durable.push(ready, writes);
    if (writes) {
      const logSequence = sequence + this.#options.sequenceOffset;
      this.#host.log.append({ sequence: logSequence, snapshot, hardState, entries, mustSync });
    }
    if (this.#raft.role !== "leader") this.#proposals.appended(entries);
    if (snapshot !== undefined) this.#applier.snapshotTaken(snapshot.index);
    this.#applier.push(ready.committed);
    this.#logKeeper.add(ready.committed);
    for (const state of ready.readStates) {
      this.#confirmations.answered(state, this.#state.appliedIndex);
    }
  }

  #observe(ready: Ready): void {
    const now = this.#host.now();
    const change = this.#view.observe(ready, now);
    if (change === "none") return;
    if (change === "newLeader") {
      this.#proposals.leaderFound();
      // In a store that sleeps, an election follows every wake-up and must not fail reads.
      if (this.#onDemand === undefined) this.#confirmations.leaderChanged(this.#readIndex, now);
      else this.#confirmations.askAgain(this.#readIndex, now, "all");
    }
    this.#options.listener.leadershipChanged(this.leadership);
  }

  #takeDurable(): void {
    const batch = this.#durable.take();
    if (batch === undefined) return;
    this.#send(batch.messages);
    this.#raft.persisted(batch.sequence);
  }

  #send(messages: readonly Message[]): void {
    if (messages.length === 0) return;
    const byMember = new Map<NodeId, Message[]>();
    for (const message of messages) {
      if (message.type === "snapshot") {
        this.#logKeeper.snapshotSent(message.to, message.snapshot.index);
        this.#options.listener.snapshotWanted(message);
        continue;
      }
      const list = byMember.get(message.to);
      if (list === undefined) byMember.set(message.to, [message]);
      else list.push(message);
    }
    for (const [to, list] of byMember) this.#host.transport.send(to, list);
  }

  #retryApplying(): void {
    if (this.#awaitsBackend) return;
    this.#awaitsBackend = true;
    this.#host.schedule(CONGESTION_MILLISECONDS, () => {
      this.#awaitsBackend = false;
      this.#turnSoon();
    });
  }

  /** Sends the commit index in a message of its own if no append has carried it by then. */
  #releaseCommitsLater(): void {
    const { heldCommit } = this.#raft;
    if (heldCommit === 0) return;
    this.#holdsCommits = true;
    this.#host.schedule(COMMIT_NEWS_MILLISECONDS, () => {
      this.#holdsCommits = false;
      if (this.#stopped) return;
      if (this.#raft.releaseCommits(heldCommit)) this.#turnSoon();
      else this.#releaseCommitsLater();
    });
  }

  #timeoutReason(startedAt: number): ReturnType<LeaderView["timeoutReason"]> {
    return this.#view.timeoutReason(startedAt, {
      now: this.#host.now(),
      electionMilliseconds: electionMillisecondsOf(this.#options.config),
      voters: this.#state.members.membership.voters,
      transport: this.#host.transport,
    });
  }

  /** A bug or a storage fault stops the member for good. */
  #guard(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.#hasFailed = true;
      this.stop();
      this.#host.fatal(error instanceof Error ? error : new Error(String(error)));
    }
  }
}
