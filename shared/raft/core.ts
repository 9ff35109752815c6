/**
 * The state of one Raft node, and its role transitions (thesis figure 3.1 and section 3.3). The
 * other files in this folder implement the roles, and all work on this object. Hosts see only
 * `RaftNode`.
 */
import { assert, assertCount } from "../base/assert.ts";
import { Prng } from "../base/prng.ts";
import type { Announcer, EarlyCommitter } from "./early-commits.ts";
import { ForwardedReads } from "./forwarded-reads.ts";
import { LeaderLease } from "./leader-lease.ts";
import { MessageOutbox } from "./outbox.ts";
import { RaftLog } from "./raft-log.ts";
import { ReadRounds } from "./read-rounds.ts";
import { Tracker } from "./tracker.ts";
import type { LogReader, NodeId, RaftConfig, ReadState, Role } from "./types.ts";

/**
 * Pending reads of one Raft node. Hosts batch their clients' reads into few, so this only stops a
 * follower that has lost count.
 */
const READS_PENDING_MAX = 65_536;

export class Core {
  readonly config: RaftConfig;
  readonly id: NodeId;
  readonly log: RaftLog;
  readonly tracker: Tracker;
  readonly outbox = new MessageOutbox();

  /** Never decreases; `vote` belongs to it. */
  term: number;
  vote: NodeId | undefined;
  role: Role = "follower";
  leader: NodeId | undefined = undefined;

  /**
   * Ticks since the last message from the leader, or the start of the election; on a leader, since
   * the last quorum check.
   */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  /** Drawn again for each term from [electionTicks, 2 * electionTicks). */
  electionTimeout = 0;
  /** The ticks for which this node has waited for the flush of its vote in this election. */
  voteFlushTicks = 0;
  /** The votes that have arrived after this node's candidacy had ended, since a leader last worked. */
  lateVotes = 0;

  /** Leader: reads that wait for a confirmation. */
  readonly reads = new ReadRounds(READS_PENDING_MAX);
  /** Follower: reads that were forwarded to the leader. */
  readonly forwardedReads: ForwardedReads;
  /** The leader lease: a follower's promise, or what a leader may conclude from the promises. */
  readonly lease: LeaderLease;
  /** The number of reads served under the leader lease. */
  leaseReads = 0;
  /** Confirmed reads that wait for the next `Ready`. */
  readStates: ReadState[] = [];

  /** Leader: the index of the empty entry that opened its term; all from there on are its own. */
  termStart = 0;
  /** Leader: no membership change may be proposed before this index is applied. */
  pendingMembershipIndex = 0;
  /** Leader: bytes of its entries that were not yet handed out as committed. */
  uncommittedBytes = 0;
  /** Leader: the target of a leadership transfer. */
  transferee: NodeId | undefined = undefined;
  /** The last term that this node has led until a transfer ended it; 0 if none. */
  transferredTerm = 0;
  /**
   * `inFlight`: it leads without a vote until the new voters can continue without it. `done`: they
   * can, and it has stepped down.
   */
  retirement: "none" | "inFlight" | "done" = "none";
  /** Leader: appends may be due; they are put together when the next `Ready` is taken. */
  replicationDue = false;

  /** The node may have forgotten entries that it acknowledged, so it neither votes nor campaigns. */
  isAbstaining = false;

  /** Pre-candidate: a majority isn't enough, because the missing voter may be a sleeping leader. */
  awaitsEveryPreVote = false;
  /** Leader: the voter that was the first to confirm the latest read round. */
  quickestFollower: NodeId | undefined = undefined;

  /** The host lets this node take part in early commits (`early-commits.ts`). */
  allowsEarlyCommits = false;
  announcer: Announcer | undefined = undefined;
  earlyCommitter: EarlyCommitter | undefined = undefined;
  /** How often an announcement has advanced the commit index. */
  earlyCommits = 0;

  readonly #prng: Prng;

  constructor(config: RaftConfig, reader: LogReader) {
    assert(config.electionTicks > config.heartbeatTicks, "an election outlasts a heartbeat");
    assert(config.heartbeatTicks >= 1, "a heartbeat takes a tick");
    assert(config.appendBytesMax >= 1 && config.committedBytesMax >= 1, "room for an entry");
    const { hardState } = config;
    this.config = config;
    this.id = config.id;
    this.log = new RaftLog(reader, {
      commit: hardState.commit,
      applied: config.applied,
      committedBytesMax: config.committedBytesMax,
    });
    this.tracker = new Tracker(config, config.membership, this.log.lastIndex);
    this.term = assertCount(hardState.term, "term");
    this.vote = hardState.vote;
    assert(
      config.leaderLease === undefined || (config.preVote && config.checkQuorum),
      "a lease rests on pre-votes and quorum checks",
    );
    this.lease = new LeaderLease(config.leaderLease, config.electionTicks);
    this.#prng = new Prng(config.seed);
    this.forwardedReads = new ForwardedReads({
      salt: this.#prng.uint32(),
      pendingMax: READS_PENDING_MAX,
    });
    assert(this.log.lastTerm <= this.term, "the log is not ahead of the term");
    this.#drawTimeout();
  }

  /** True if the node may campaign: it is a voter that doesn't abstain, and no snapshot is pending. */
  get promotable(): boolean {
    return this.tracker.isVoter(this.id) && !this.log.snapshotPending && !this.isAbstaining;
  }

  /** Leader: it has committed an entry of its own term, so its commit index is up to date. */
  get committedInTerm(): boolean {
    return this.log.commit >= this.termStart;
  }

  /** True if the leader was heard from within the last election timeout (thesis section 4.2.3). */
  get hearsLeader(): boolean {
    return this.leader !== undefined && this.electionElapsed < this.config.electionTicks;
  }

  /** True while vote requests are ignored, because of a live leader or a lease promise. */
  get refusesVotes(): boolean {
    return (this.config.checkQuorum && this.hearsLeader) || this.lease.refusesVotes;
  }

  /** Gives the read that was forwarded under `number` its read point, unless it has one already. */
  finishForwardedRead(number: number, index: number): void {
    const context = this.forwardedReads.take(number);
    if (context !== undefined) this.readStates.push({ context, index });
  }

  becomeFollower(term: number): void {
    this.#enter(term, "follower");
  }

  /** Starts a pre-vote, which changes neither term nor vote (section 9.6). */
  becomePreCandidate(): void {
    this.awaitsEveryPreVote = false;
    assert(this.role !== "leader", "a leader doesn't campaign");
    this.role = "preCandidate";
    this.voteFlushTicks = 0;
    this.leader = undefined;
    this.tracker.resetVotes();
  }

  becomeCandidate(): void {
    assert(this.role !== "leader", "a leader doesn't campaign");
    this.#enter(this.term + 1, "candidate");
    this.vote = this.id;
  }

  /** The caller then appends the entry that opens the term, at `termStart`. */
  becomeLeader(): void {
    assert(this.role === "candidate" && this.vote === this.id, "only a candidate is elected");
    this.#enter(this.term, "leader");
    this.leader = this.id;
    this.termStart = this.log.lastIndex + 1;
    // Entries that earlier leaders left may change the membership: wait until all are applied.
    this.pendingMembershipIndex = this.log.lastIndex;
    this.retirement = "none";
    this.tracker.self?.becomeReplicate();
  }

  /** Leads the current term again. The log must end with an entry of that term, and be applied. */
  resumeAsLeader(): void {
    this.role = "candidate";
    this.becomeLeader();
    this.termStart = this.log.lastIndex;
  }

  #enter(term: number, role: Role): void {
    assert(term >= this.term, "term {} after {}", term, this.term);
    if (term > this.term) {
      if (this.transferee !== undefined) this.transferredTerm = this.term;
      this.term = term;
      this.vote = undefined;
      this.outbox.withdrawAcknowledgements();
    }
    this.role = role;
    this.leader = undefined;
    this.electionElapsed = 0;
    this.voteFlushTicks = 0;
    this.#drawTimeout();
    this.transferee = undefined;
    this.lease.reset();
    this.uncommittedBytes = 0;
    this.replicationDue = false;
    this.tracker.resetVotes();
    this.tracker.resetProgress(this.log.lastIndex, { durableIndex: this.log.durableIndex });
    this.announcer = undefined;
    this.earlyCommitter = undefined;
    this.reads.reset();
  }

  #drawTimeout(): void {
    const { electionTicks } = this.config;
    this.electionTimeout = this.#prng.between(electionTicks, 2 * electionTicks - 1);
  }
}
