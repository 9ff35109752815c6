/**
 * The interface between the Raft core and its host. `README.md` in this folder lists the host's
 * duties. Names follow the Raft thesis (Ongaro 2014) and etcd-io/raft.
 *
 * Node ids are decimal strings of unsigned 64-bit numbers, so that they are cheap to compare and to
 * use as map keys. "0" never occurs; absence is `undefined`. Terms and indexes are safe integers;
 * index 0 precedes the first entry.
 */
import type { Bytes } from "../base/bytes.ts";
import type { LeaderLeaseConfig } from "./leader-lease.ts";

export type NodeId = string;

/**
 * `normal` entries carry a command of the state machine (empty data: a new leader's first entry);
 * `membership` ones a `ConfChange`.
 */
export type EntryKind = "normal" | "membership";

export interface Entry {
  readonly term: number;
  readonly index: number;
  readonly kind: EntryKind;
  readonly data: Bytes;
}

/** What a node must never forget. `commit` may lag in storage without harm. */
export interface HardState {
  readonly term: number;
  readonly vote: NodeId | undefined;
  readonly commit: number;
}

/** The members as of a log position. Joint consensus fills `votersOutgoing` and `learnersNext`. */
export interface Membership {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** The old voters during a joint change; empty otherwise. */
  readonly votersOutgoing: readonly NodeId[];
  /** Outgoing voters that turn into learners when the joint change ends. */
  readonly learnersNext: readonly NodeId[];
  /** Joint consensus is left automatically once the change is committed. */
  readonly autoLeave: boolean;
}

/** A snapshot's metadata: it contains all entries up to `index`. The host transfers the data itself. */
export interface SnapshotMark {
  readonly index: number;
  readonly term: number;
  readonly membership: Membership;
}

export type Role = "follower" | "preCandidate" | "candidate" | "leader";

interface Envelope {
  readonly from: NodeId;
  readonly to: NodeId;
  /** The sender's term; for pre-votes the term that the sender would campaign in. */
  readonly term: number;
}

/** The messages between nodes. */
export type Message = Envelope &
  (
    | {
        readonly type: "append";
        readonly previousIndex: number;
        readonly previousTerm: number;
        readonly entries: readonly Entry[];
        readonly commit: number;
        /** The host got these entries from a follower, so they don't show that the leader is alive. */
        readonly isRelayed?: true;
      }
    | {
        readonly type: "appendReply";
        /**
         * Accepted: the last index that is durable here and matches. Rejected: the `previousIndex`
         * that did not match; 0, where every log matches, asks for a snapshot (a node that joins
         * and knows no members).
         */
        readonly index: number;
        readonly reject: boolean;
        /**
         * Rejected only: where this log may match (index and its term), so that the leader skips
         * whole terms.
         */
        readonly hintIndex: number;
        readonly hintTerm: number;
      }
    | {
        readonly type: "heartbeat";
        readonly commit: number;
        /**
         * Names the leader's newest confirmation round when this was sent; 0 when there was none.
         */
        readonly round: number;
        /** Requests a lease promise. The value is the send time, or earlier, on the leader's clock. */
        readonly sentAt?: number | undefined;
      }
    | {
        readonly type: "heartbeatReply";
        readonly round: number;
        /** Echoes the heartbeat's `sentAt`, with the promise that it requested (`leader-lease.ts`). */
        readonly sentAt?: number | undefined;
        /** Milliseconds for which the sender grants nobody a vote; absent: it promises nothing. */
        readonly promisedMilliseconds?: number | undefined;
      }
    | {
        readonly type: "vote" | "preVote";
        readonly lastIndex: number;
        readonly lastTerm: number;
        /** True in a leadership transfer, which overrides the current leader's lease. */
        readonly transfer: boolean;
      }
    | {
        readonly type: "voteReply" | "preVoteReply";
        readonly reject: boolean;
        /**
         * What the voter knows to be committed, and that entry's term (0: unknown). A candidate
         * that has this entry learns that its log is committed up to there.
         */
        readonly commit: number;
        readonly commitTerm: number;
      }
    | { readonly type: "snapshot"; readonly snapshot: SnapshotMark }
    | {
        /** The leader's log is durable up to `index` (`early-commits.ts`). */
        readonly type: "durable";
        readonly index: number;
        /** Names a forwarded read for which `index` is a read point. */
        readonly context?: number | undefined;
      }
    | { readonly type: "durableQuery"; readonly round: number }
    | {
        readonly type: "durableReply";
        readonly round: number;
        /** The follower's log is durable and matches up to here, or is committed up to here. */
        readonly index: number;
      }
    | { readonly type: "timeoutNow" }
    | { readonly type: "propose"; readonly entries: readonly ProposedEntry[] }
    | { readonly type: "readIndex"; readonly context: number }
    | { readonly type: "readIndexReply"; readonly context: number; readonly index: number }
    | { readonly type: "transferLeader"; readonly transferee: NodeId }
  );

export type MessageType = Message["type"];

export interface ProposedEntry {
  readonly kind: EntryKind;
  readonly data: Bytes;
}

/**
 * A confirmed read: once the state machine has applied `index`, the read named `context` is
 * linearizable.
 */
export interface ReadState {
  /** The number that `readIndex` was called with. */
  readonly context: number;
  readonly index: number;
}

export interface SoftState {
  readonly role: Role;
  readonly leader: NodeId | undefined;
}

/**
 * One batch of work for the host. `raft.ready()` hands each piece of work out exactly once. Further
 * batches may be taken before earlier ones are durable, but their writes must become durable in
 * order.
 */
export interface Ready {
  /**
   * Counts up by one a batch. `raft.persisted(sequence)` tells that this batch's writes and all
   * earlier ones are durable.
   */
  readonly sequence: number;
  /** Set when it changed. For the host's information: it needs no storing. */
  readonly softState: SoftState | undefined;
  /** Set when it changed. To be written, durable before `messagesAfterDurable` leave. */
  readonly hardState: HardState | undefined;
  /**
   * To be written after the hard state; they replace whatever the log holds from the first one's
   * index on.
   */
  readonly entries: readonly Entry[];
  /**
   * To be installed; state machine and log restart after it. `entries` are then all above its
   * index.
   */
  readonly snapshot: SnapshotMark | undefined;
  /**
   * True when the write must be flushed before it counts. A changed `commit` alone needs no flush, unless it
   * covers a change of the members.
   */
  readonly mustSync: boolean;
  /** May leave at once, before anything of this batch is durable (thesis section 10.2.1). */
  readonly messages: readonly Message[];
  /**
   * May leave only once this batch's writes and all earlier ones are durable: votes and
   * acknowledgements, and all but snapshots while `isSyncingMembership`.
   */
  readonly messagesAfterDurable: readonly Message[];
  /**
   * Committed entries to apply, in order, each handed out once. They are durable on a quorum,
   * perhaps not yet here.
   */
  readonly committed: readonly Entry[];
  /** Reads that are confirmed by now. */
  readonly readStates: readonly ReadState[];
}

/**
 * What the core reads of the log. The core itself keeps entries that were handed out in a `Ready`
 * and aren't persisted yet; the log must serve all others in [firstIndex, lastIndex].
 */
export interface LogReader {
  readonly firstIndex: number;
  /** `firstIndex - 1` for an empty log. */
  readonly lastIndex: number;
  /**
   * The term of an entry; also for `firstIndex - 1`, where the last compaction or snapshot ended.
   * `undefined` outside.
   */
  termOf(index: number): number | undefined;
  /**
   * Entries of [low, high), cut after `bytesMax` bytes of data but never empty unless low = high.
   * Asserts the bounds.
   */
  slice(low: number, high: number, bytesMax: number): readonly Entry[];
  /**
   * Says whether `slice` can return the entry at `index` without waiting for a disk, and starts to load it if not.
   * A log provides this if it can read in the background.
   */
  readonly fetch?: ((index: number) => Fetch) | undefined;
  /** Whether [low, high) has a membership entry. A log provides this if it can tell without reading them. */
  readonly hasMembership?: ((low: number, high: number) => boolean) | undefined;
  /**
   * A snapshot that the host can send now, at or after `firstIndex - 1`; `undefined`: not now, ask
   * again later.
   */
  snapshot(): SnapshotMark | undefined;
}

export type Fetch =
  /** The entries up to `lastIndex` are in memory. */
  | { readonly kind: "ready"; readonly lastIndex: number }
  /** The host will call `RaftNode.entriesFetched`. */
  | { readonly kind: "loading" }
  | { readonly kind: "unreadable" };

export interface RaftConfig {
  readonly id: NodeId;
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /**
   * Seeds the generator that draws election timeouts: different on every node and at every start.
   */
  readonly seed: number;
  /** The stored hard state; term 0 for a new node. */
  readonly hardState: HardState;
  /** The membership as of `applied`. */
  readonly membership: Membership;
  /**
   * The last index whose effects the state machine holds; entries above it will be handed out in
   * `committed`.
   */
  readonly applied: number;
  readonly preVote: boolean;
  readonly checkQuorum: boolean;
  /** Enables the leader lease, and the promises that it relies on. */
  readonly leaderLease?: LeaderLeaseConfig | undefined;
  readonly appendBytesMax: number;
  readonly appendsInFlightMax: number;
  readonly appendBytesInFlightMax: number;
  readonly uncommittedBytesMax: number;
  readonly committedBytesMax: number;
  /**
   * Piggybacks commit index updates on the next append, or sends them when the host calls
   * `releaseCommits`. A member that has forwarded requests lately (`LIMITS.commitNewsTicks`) is
   * told at once. Without this option, all are.
   */
  readonly holdsCommits?: boolean | undefined;
  /**
   * The host stops ticking while it is idle, so silence says nothing about a leader. The node then
   * reacts to messages where it would otherwise wait for a timeout: see `quiescence.ts`.
   */
  readonly quiesces?: boolean | undefined;
  /**
   * With `quiesces`: a node that is the whole cluster goes on leading its last term after a restart,
   * and so writes nothing. Its host must send no entry before it is durable.
   */
  readonly resumesAlone?: boolean | undefined;
}

/** Proposals that the node `from` forwarded to its leader of `term`. */
export type Forwarded = Pick<Extract<Message, { type: "propose" }>, "from" | "term" | "entries">;

/** Why a proposal or another request was rejected; nothing was changed. */
export type Refusal =
  | "noLeader"
  | "transferring"
  | "tooMuchUncommitted"
  | "membershipChangePending"
  | "notMember";

export interface FollowerProgress {
  readonly match: number;
  readonly next: number;
  readonly state: "probe" | "replicate" | "snapshot";
  readonly recentlyActive: boolean;
  readonly learner: boolean;
}

export interface RaftStatus {
  readonly id: NodeId;
  readonly role: Role;
  readonly term: number;
  readonly leader: NodeId | undefined;
  readonly commit: number;
  readonly applied: number;
  readonly lastIndex: number;
  readonly membership: Membership;
  readonly transferee: NodeId | undefined;
  /** True if it was removed from the voters while leading, and the new voters have taken over. */
  readonly hasRetired: boolean;
  /** Reads served under the leader lease since the start, including forwarded ones. */
  readonly leaseReads: number;
  /** How often this node has committed ahead of its leader since the start. */
  readonly earlyCommits: number;
  /** The leader's view of each member; empty elsewhere. */
  readonly progress: ReadonlyMap<NodeId, FollowerProgress>;
}

/**
 * The Raft core. Every method is synchronous; `hasReady` signals work for the host. `now` is the
 * host's monotonic clock in milliseconds, read at that moment. With it and `leaderLease`, a leader
 * serves reads under its lease.
 */
export interface RaftNode {
  /** One tick of the host's clock (`LIMITS.tickMilliseconds`). */
  tick(now?: number): void;
  /**
   * Handles a message from another node. One from an unknown node or an older term is dropped or
   * rejected, as the protocol says.
   */
  step(message: Message, now?: number): void;
  /** Term and role as of now, which may be ahead of the last `Ready`. */
  readonly term: number;
  readonly role: Role;
  readonly leader: NodeId | undefined;
  readonly lastIndex: number;
  readonly commit: number;
  /** The last term that this node has led until a leadership transfer ended it; 0 if none. */
  readonly transferredTerm: number;
  /**
   * A follower forgets its leader, and so grants votes again. A candidate gives up. Neither term
   * nor vote changes, and a leader is unaffected.
   */
  forgetLeader(): void;
  /** A node that abstains replicates as usual, but it neither votes nor campaigns. */
  setAbstaining(isAbstaining: boolean): void;
  /** Lets this node take part in early commits. That is off at first, and may change at any time. */
  allowEarlyCommits(isAllowed: boolean): void;
  /** With `quiesces`: makes `to` show itself if it leads, or seek a leader if it knows none. */
  probe(to: NodeId): void;
  /**
   * Appends (leader) or forwards (follower). An accepted proposal enters the log in this term or
   * never: once an entry of a later term is committed, no more of this term can follow. A leader accepts
   * an urgent one beyond `uncommittedBytesMax`, so its caller must bound those.
   */
  propose(entries: readonly ProposedEntry[], isUrgent?: boolean): Refusal | undefined;
  /**
   * Appends what the node `from` forwarded in `term`, as `step` would, but reports a rejection. It
   * is rejected unless this node leads that term.
   */
  takeForwarded(forwarded: Forwarded): Refusal | undefined;
  /**
   * Requests a linearizable read point. The result is a `ReadState` with this context, confirmed by
   * a round that began after this call. It may never come, as after a leader change; then retry
   * with a new context. `context` is positive, and unique per node and start. A leader without a
   * committed entry of its term postpones the round; one with a lease needs none.
   */
  readIndex(context: number, now?: number): Refusal | undefined;
  /** Starts an election at once, ignoring the timeout (a single-member cluster at start; tests). */
  campaign(): void;
  /** The commit index while a member has not been told of it (`holdsCommits`); else 0. */
  readonly heldCommit: number;
  /** Sends the held commits up to `index`. Returns false if all members know them already. */
  releaseCommits(index: number): boolean;
  /**
   * True until the commit of a membership change is durable here. A crash would undo the change, so
   * a removed member must not be sent away yet.
   */
  readonly isSyncingMembership: boolean;
  /** Tells the voters the commit index. A removed member calls this before it exits. */
  tellCommit(): void;
  /**
   * Transfers leadership to a voter (leader), or asks the leader to (follower). The transfer is
   * aborted after an election timeout.
   */
  transferLeader(transferee: NodeId): Refusal | undefined;
  /**
   * Reads committed entries from `index` on, up to `committedBytesMax`, whether or not a `Ready` has
   * had them. Returns none if the log doesn't hold that index.
   */
  committedFrom(index: number): readonly Entry[];
  /** A read that `LogReader.fetch` began has ended. */
  entriesFetched(): void;
  hasReady(): boolean;
  ready(): Ready;
  /** All writes of the batches up to `sequence` are durable. */
  persisted(sequence: number): void;
  /** The state machine holds all entries up to `index`. */
  applied(index: number): void;
  /**
   * Reports an applied membership entry, or an invalid one as `undefined`. Returns the new
   * membership.
   */
  applyMembership(change: ConfChange | undefined): Membership;
  /** Replaces the membership with that of an installed snapshot. */
  replaceMembership(membership: Membership): void;
  /** The host could not deliver to `to` just now: the leader falls back to probing it. */
  reportUnreachable(to: NodeId): void;
  /** The snapshot stream to `to` ended; on `failed` the leader probes and may start another. */
  reportSnapshot(to: NodeId, outcome: "delivered" | "failed"): void;
  status(): RaftStatus;
}

/** A change of the membership; several steps at once make a joint change. */
export interface ConfChange {
  readonly steps: readonly {
    readonly action: "addVoter" | "addLearner" | "remove";
    readonly id: NodeId;
  }[];
  /**
   * "auto": joint only when several voters change, left by itself; "explicit": joint until an empty
   * change leaves it.
   */
  readonly transition: "auto" | "explicit";
  /** Opaque to raft: the host's description of the member. */
  readonly context: Bytes;
}
