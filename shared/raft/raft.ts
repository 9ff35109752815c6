/**
 * The `RaftNode` that hosts use. It dispatches input by term and role, and assembles each `Ready`.
 * README.md lists the host's duties; the other files in this folder implement the roles.
 */
import { assert } from "../base/assert.ts";
import { Core } from "./core.ts";
import { Announcer, mayAnnounce, takeFromAnnouncer } from "./early-commits.ts";
import {
  awaitsSlowVoters,
  respondToVoteRequest,
  takeLateReply,
  ownVoteDurable,
  replyToVote,
  startElection,
  stopWithoutVote,
  takeVoteReply,
  type VoteRequest,
  tellCommit,
} from "./election.ts";
import { takeAppend, takeHeartbeat, takeSnapshot } from "./follower.ts";
import { changeMembership } from "./membership.ts";
import { leaveJointWhenApplied, propose, proposeAsLeader } from "./proposals.ts";
import {
  probe,
  probeSilentLeader,
  reactWhileQuiescent,
  resumeLeadership,
  seekLeader,
} from "./quiescence.ts";
import {
  askRead,
  askReadFor,
  beginReadRound,
  broadcastHeartbeat,
  confirmReads,
  readRoundDue,
} from "./reading.ts";
import {
  advanceCommit,
  ownEntriesDurable,
  replicate,
  snapshotReported,
  takeAppendReply,
  unreachable,
} from "./replication.ts";
import { startRetirement } from "./retirement.ts";
import { abortTransferToNonVoter, transferLeader } from "./transfer.ts";
import type {
  ConfChange,
  Entry,
  FollowerProgress,
  Forwarded,
  HardState,
  LogReader,
  Membership,
  Message,
  NodeId,
  ProposedEntry,
  RaftConfig,
  RaftNode,
  RaftStatus,
  ReadState,
  Ready,
  Refusal,
  Role,
  SnapshotMark,
  SoftState,
} from "./types.ts";

/** Restores a node from what its host stored; it starts as a follower. */
export function createRaft(config: RaftConfig, log: LogReader): RaftNode {
  return new Raft(config, log);
}

type HeartbeatReply = Extract<Message, { type: "heartbeatReply" }>;
type LeaderMessage = Extract<Message, { type: "append" | "heartbeat" | "snapshot" }>;
/** Requests between members that are exempt from the term checks. */
type Request = Extract<
  Message,
  { type: "propose" | "readIndex" | "readIndexReply" | "transferLeader" }
>;

const NO_READ_STATES: readonly ReadState[] = [];

class Raft implements RaftNode {
  readonly #core: Core;
  #sequence = 0;
  /** The last batch whose commit index covers a membership change; 0 once it is durable. */
  #changeSequence = 0;
  /** The last batch that holds a new vote; 0 once it is durable. */
  #voteSequence = 0;
  /** The states as they were last handed out. */
  #hardState: HardState;
  #softState: SoftState;

  constructor(config: RaftConfig, log: LogReader) {
    this.#core = new Core(config, log);
    // What the core corrected at the start (a commit index ahead of the log) is handed out again.
    this.#hardState = config.hardState;
    this.#softState = { role: "follower", leader: undefined };
  }

  tick(now?: number): void {
    this.#core.lease.ticked(now);
    if (this.#core.role === "leader") this.#tickLeader();
    else this.#tickFollower();
  }

  step(message: Message, now?: number): void {
    const core = this.#core;
    if (message.to !== core.id || message.from === core.id) return;
    reactWhileQuiescent(core, message);
    switch (message.type) {
      case "propose":
      case "readIndex":
      case "readIndexReply":
      case "transferLeader":
        this.#takeRequest(message, now);
        return;
      default:
    }
    if (message.term < core.term) this.#respondToStale(message);
    else if (message.term === core.term || this.#enterTermOf(message)) this.#dispatch(message);
  }

  get term(): number {
    return this.#core.term;
  }

  get role(): Role {
    return this.#core.role;
  }

  get leader(): NodeId | undefined {
    return this.#core.leader;
  }

  get transferredTerm(): number {
    return this.#core.transferredTerm;
  }

  get commit(): number {
    return this.#core.log.commit;
  }

  get lastIndex(): number {
    return this.#core.log.lastIndex;
  }

  committedFrom(index: number): readonly Entry[] {
    const { log, config } = this.#core;
    if (index < log.firstIndex || index > log.commit) return [];
    return log.slice(index, log.commit + 1, config.committedBytesMax);
  }

  entriesFetched(): void {
    if (this.#core.role === "leader") this.#core.replicationDue = true;
  }

  forgetLeader(): void {
    if (this.#core.role !== "leader") this.#core.becomeFollower(this.#core.term);
  }

  setAbstaining(isAbstaining: boolean): void {
    assert(!isAbstaining || this.#core.role === "follower", "only a follower abstains");
    this.#core.isAbstaining = isAbstaining;
  }

  allowEarlyCommits(isAllowed: boolean): void {
    this.#core.allowsEarlyCommits = isAllowed;
  }

  probe(to: NodeId): void {
    probe(this.#core, to);
  }

  propose(entries: readonly ProposedEntry[], isUrgent = false): Refusal | undefined {
    return propose(this.#core, entries, isUrgent);
  }

  /**
   * A forwarded proposal enters the log in the term in which it was forwarded, or never, however
   * long it was delayed. So its proposer can tell when it is lost (host duty 9), which is worth
   * more than passing the few late ones on.
   */
  takeForwarded(forwarded: Forwarded): Refusal | undefined {
    const core = this.#core;
    resumeLeadership(core, forwarded.term);
    if (core.role !== "leader" || forwarded.term !== core.term) return "noLeader";
    core.tracker.progress.get(forwarded.from)?.asked();
    const refusal = proposeAsLeader(core, forwarded.entries);
    if (refusal === undefined) core.announcer?.forwardedBy(forwarded.from);
    return refusal;
  }

  readIndex(context: number, now?: number): Refusal | undefined {
    return askRead(this.#core, context, now);
  }

  campaign(): void {
    if (this.#core.config.quiesces === true) seekLeader(this.#core);
    else startElection(this.#core, "timeout");
  }

  get heldCommit(): number {
    const { role, log, tracker } = this.#core;
    if (role !== "leader") return 0;
    return tracker.peers.some((each) => each.lacksCommit(log.commit)) ? log.commit : 0;
  }

  releaseCommits(index: number): boolean {
    const core = this.#core;
    if (core.role !== "leader") return false;
    const lacking = core.tracker.peers.filter((each) => each.lacksCommit(index));
    for (const each of lacking) each.awaitCommit(index);
    if (lacking.length > 0) core.replicationDue = true;
    return lacking.length > 0;
  }

  get isSyncingMembership(): boolean {
    return this.#changeSequence > 0;
  }

  tellCommit(): void {
    tellCommit(this.#core);
  }

  transferLeader(transferee: NodeId): Refusal | undefined {
    return transferLeader(this.#core, transferee);
  }

  hasReady(): boolean {
    const core = this.#core;
    if (core.log.hasWrites || core.log.hasCommitted) return true;
    if (core.outbox.hasMessages || core.readStates.length > 0) return true;
    if (readRoundDue(core)) return true;
    if (core.replicationDue) {
      const { lastIndex, commit } = core.log;
      if (core.tracker.peers.some((each) => each.wantsAppend(lastIndex, commit))) return true;
    }
    return this.#softStateChanged || this.#hardStateChanged;
  }

  ready(): Ready {
    const core = this.#core;
    if (readRoundDue(core)) beginReadRound(core);
    if (core.replicationDue) replicate(core);
    this.#sequence += 1;
    const termOrVoteChanged = this.#termOrVoteChanged;
    if (termOrVoteChanged && core.vote !== undefined) this.#voteSequence = this.#sequence;
    const commitBefore = this.#hardState.commit;
    const hardState = this.#takeHardState();
    const entries = core.log.takeEntries();
    const snapshot = core.log.takeSnapshot();
    if (termOrVoteChanged || entries.length > 0 || snapshot !== undefined) {
      core.log.handedOut(this.#sequence, {
        lastIndex: entries.at(-1)?.index ?? 0,
        snapshotIndex: snapshot?.index ?? 0,
        term: termOrVoteChanged ? core.term : 0,
        vote: termOrVoteChanged ? core.vote : undefined,
      });
    }
    assertAfterSnapshot(entries, snapshot);
    const committed = this.#takeCommitted();
    // A removed member may be gone for good when this one recovers from a crash, so this one must
    // not need its vote to learn the commit index again. That index is therefore synced, and before
    // any message leaves that could tell the removed member to go.
    const changesMembers =
      committed.some(isMembership) || core.log.hasMembershipInBacklog(commitBefore);
    if (changesMembers) this.#changeSequence = this.#sequence;
    if (this.isSyncingMembership) core.outbox.holdUntilDurable();
    return {
      sequence: this.#sequence,
      softState: this.#takeSoftState(),
      hardState: hardState ?? (changesMembers ? this.#hardState : undefined),
      entries,
      snapshot,
      mustSync: termOrVoteChanged || entries.length > 0 || snapshot !== undefined || changesMembers,
      messages: core.outbox.take(),
      messagesAfterDurable: core.outbox.takeAfterDurable(),
      committed,
      readStates: this.#takeReadStates(),
    };
  }

  persisted(sequence: number): void {
    assert(sequence <= this.#sequence, "persisted {}, handed out {}", sequence, this.#sequence);
    if (sequence >= this.#changeSequence) this.#changeSequence = 0;
    if (sequence >= this.#voteSequence) this.#voteSequence = 0;
    const claim = this.#core.log.persisted(sequence);
    if (claim === undefined) return;
    ownVoteDurable(this.#core, claim);
    ownEntriesDurable(this.#core);
    this.#core.announcer?.flushed();
    this.#core.earlyCommitter?.advance();
  }

  applied(index: number): void {
    this.#core.log.appliedTo(index);
    leaveJointWhenApplied(this.#core);
  }

  applyMembership(change: ConfChange | undefined): Membership {
    const core = this.#core;
    if (change === undefined) return core.tracker.membership;
    const membership = changeMembership(core.tracker.membership, change);
    assert(membership !== undefined, "the host applies only changes that are valid");
    this.replaceMembership(membership);
    return membership;
  }

  replaceMembership(membership: Membership): void {
    const core = this.#core;
    core.tracker.setMembership(membership, core.log.lastIndex);
    if (core.role !== "leader") return stopWithoutVote(core);
    abortTransferToNonVoter(core);
    core.replicationDue = true;
    if (!core.tracker.isVoter(core.id)) startRetirement(core);
    // The quorum may have shrunk: what waited for it may be reached now.
    advanceCommit(core);
    confirmReads(core);
  }

  reportUnreachable(to: NodeId): void {
    if (to === this.#core.quickestFollower) this.#core.quickestFollower = undefined;
    unreachable(this.#core, to);
  }

  reportSnapshot(to: NodeId, outcome: "delivered" | "failed"): void {
    snapshotReported(this.#core, to, outcome);
  }

  status(): RaftStatus {
    const { id, role, term, leader, transferee, retirement, leaseReads, log, tracker } = this.#core;
    const progress = new Map<NodeId, FollowerProgress>();
    for (const each of role === "leader" ? tracker.progress.values() : []) {
      const { match, next, state, recentlyActive, learner } = each;
      progress.set(each.id, { match, next, state, recentlyActive, learner });
    }
    const { commit, applied, lastIndex } = log;
    const { membership } = tracker;
    return {
      id,
      role,
      term,
      leader,
      commit,
      applied,
      lastIndex,
      membership,
      transferee,
      hasRetired: retirement === "done",
      leaseReads,
      earlyCommits: this.#core.earlyCommits,
      progress,
    };
  }

  #tickFollower(): void {
    const core = this.#core;
    // Nobody hears of a vote until it is durable, so a timeout before that would only waste the term.
    if (this.#voteSequence > 0 && core.leader === undefined) {
      core.voteFlushTicks += 1;
      return;
    }
    if (core.leader !== undefined) core.lateVotes = 0;
    core.electionElapsed += 1;
    probeSilentLeader(core);
    // Other voters forget a silent leader when they campaign.
    if (core.isAbstaining && core.electionElapsed >= core.electionTimeout) core.leader = undefined;
    if (core.electionElapsed < core.electionTimeout || !core.promotable) return;
    if (awaitsSlowVoters(core)) return;
    core.electionElapsed = 0;
    startElection(core, "timeout");
  }

  #tickLeader(): void {
    const core = this.#core;
    if (core.committedInTerm) core.lateVotes = 0;
    core.heartbeatElapsed += 1;
    core.electionElapsed += 1;
    if (core.electionElapsed >= core.config.electionTicks) {
      core.electionElapsed = 0;
      core.transferee = undefined;
      if (core.config.checkQuorum && !core.tracker.quorumActive()) {
        core.becomeFollower(core.term);
        return;
      }
      core.tracker.clearActivity();
      // An aborted transfer may have held this back.
      leaveJointWhenApplied(core);
    }
    if (core.heartbeatElapsed < core.config.heartbeatTicks) return;
    core.heartbeatElapsed = 0;
    for (const progress of core.tracker.peers) progress.heartbeatTicked();
    broadcastHeartbeat(core);
    if (mayAnnounce(core)) core.announcer ??= new Announcer(core);
    core.announcer?.ticked();
  }

  /**
   * Adopts a higher term (section 3.3), or returns false if the message is to be ignored. A node
   * with a live leader ignores vote requests (4.2.3), and pre-votes change no term (9.6).
   */
  #enterTermOf(message: Message): boolean {
    const core = this.#core;
    const { type } = message;
    if (type === "vote" || type === "preVote") {
      if (core.refusesVotes && !message.transfer) return false;
    }
    if (type === "preVote") return true;
    // A granted pre-vote names the term that this node asked about, not one that exists.
    if (type === "preVoteReply" && !message.reject) return message.term === core.term + 1;
    core.becomeFollower(message.term);
    return true;
  }

  /**
   * A message of an older term is dropped. But a stale leader or pre-candidate, for example after a
   * partition, must learn of the newer term. With check-quorum nobody else asks for votes, so
   * nothing else would tell it.
   */
  #respondToStale(message: Message): void {
    const core = this.#core;
    const envelope = { from: core.id, to: message.from, term: core.term };
    if (message.type === "preVote") {
      replyToVote(core, message, { term: core.term, reject: true });
    } else if (message.type === "voteReply" || message.type === "preVoteReply") {
      takeLateReply(core, message);
    } else if (message.type === "heartbeat") {
      core.outbox.send({ ...envelope, type: "heartbeatReply", round: 0 });
    } else if (message.type === "append") {
      core.outbox.sendAfterDurable({
        ...envelope,
        type: "appendReply",
        index: message.previousIndex,
        reject: true,
        hintIndex: core.log.lastIndex,
        hintTerm: core.log.lastTerm,
      });
    }
  }

  #takeRequest(request: Request, now: number | undefined): void {
    const core = this.#core;
    switch (request.type) {
      case "propose":
        this.takeForwarded(request);
        return;
      case "readIndex":
        askReadFor(core, request, now);
        return;
      case "readIndexReply":
        core.finishForwardedRead(request.context, request.index);
        return;
      case "transferLeader":
        // One hop only: a member that isn't the leader doesn't pass it on.
        if (core.role === "leader") transferLeader(core, request.transferee);
        return;
      default:
    }
  }

  #dispatch(message: Message): void {
    const core = this.#core;
    switch (message.type) {
      case "append":
      case "heartbeat":
      case "snapshot":
        this.#takeFromLeader(message);
        return;
      case "vote":
      case "preVote":
        respondToVoteRequest(core, message satisfies VoteRequest);
        return;
      case "voteReply":
      case "preVoteReply":
        takeVoteReply(core, message);
        return;
      case "appendReply":
        if (core.role === "leader") takeAppendReply(core, message);
        // A confirmed read round may have waited for this commit.
        if (core.announcer !== undefined) confirmReads(core);
        return;
      case "durable":
      case "durableQuery":
        takeFromAnnouncer(core, message);
        return;
      case "durableReply":
        if (core.announcer === undefined) return;
        advanceCommit(core, core.announcer.takeReply(message));
        confirmReads(core);
        return;
      case "heartbeatReply":
        if (core.role === "leader") this.#takeHeartbeatReply(message);
        return;
      case "timeoutNow":
        if (message.from === core.leader) startElection(core, "transfer");
        return;
      default:
    }
  }

  #takeFromLeader(message: LeaderMessage): void {
    const core = this.#core;
    assert(core.role !== "leader", "{} and {} both lead term {}", message.from, core.id, core.term);
    if (core.role !== "follower") core.becomeFollower(core.term);
    assert(core.leader === undefined || core.leader === message.from, "one leader a term");
    if (message.type === "append" && message.isRelayed) return takeAppend(core, message);
    core.leader = message.from;
    core.electionElapsed = 0;
    core.lease.leaderHeard();
    if (message.type === "append") takeAppend(core, message);
    else if (message.type === "heartbeat") takeHeartbeat(core, message);
    else takeSnapshot(core, message);
    // The leader's commit index may have reached an offered read point before this node's flush.
    core.earlyCommitter?.advance();
  }

  #takeHeartbeatReply(reply: HeartbeatReply): void {
    const core = this.#core;
    const progress = core.tracker.progress.get(reply.from);
    if (progress === undefined) return;
    progress.heartbeatAnswered();
    core.replicationDue = true;
    const { sentAt, promisedMilliseconds: milliseconds } = reply;
    if (sentAt !== undefined && milliseconds !== undefined) {
      progress.leasedUntil = core.lease.endOf({ sentAt, milliseconds });
    }
    if (reply.round <= progress.round || reply.round > core.reads.newest) return;
    const isFirst = reply.round > core.tracker.confirmedRound();
    if (isFirst && !progress.learner) core.quickestFollower = reply.from;
    progress.round = reply.round;
    confirmReads(core);
  }

  #takeCommitted(): readonly Entry[] {
    const core = this.#core;
    const committed = core.log.takeCommitted();
    if (core.uncommittedBytes === 0) return committed;
    for (const { index, data } of committed) {
      if (index >= core.termStart) core.uncommittedBytes -= data.length;
    }
    assert(core.uncommittedBytes >= 0, "no more committed than proposed");
    return committed;
  }

  #takeReadStates(): readonly ReadState[] {
    const { readStates } = this.#core;
    if (readStates.length === 0) return NO_READ_STATES;
    this.#core.readStates = [];
    return readStates;
  }

  get #termOrVoteChanged(): boolean {
    return this.#core.term !== this.#hardState.term || this.#core.vote !== this.#hardState.vote;
  }

  get #hardStateChanged(): boolean {
    return this.#termOrVoteChanged || this.#core.log.commit !== this.#hardState.commit;
  }

  get #softStateChanged(): boolean {
    const { role, leader } = this.#softState;
    return this.#core.role !== role || this.#core.leader !== leader;
  }

  #takeHardState(): HardState | undefined {
    if (!this.#hardStateChanged) return undefined;
    const { term, vote, log } = this.#core;
    this.#hardState = { term, vote, commit: log.commit };
    return this.#hardState;
  }

  #takeSoftState(): SoftState | undefined {
    if (!this.#softStateChanged) return undefined;
    const { role, leader } = this.#core;
    this.#softState = { role, leader };
    return this.#softState;
  }
}

function isMembership({ kind }: Entry): boolean {
  return kind === "membership";
}

function assertAfterSnapshot(entries: readonly Entry[], snapshot: SnapshotMark | undefined): void {
  const first = entries[0];
  if (snapshot === undefined || first === undefined) return;
  assert(first.index === snapshot.index + 1, "entries go on behind the snapshot");
}
