/**
 * Early commits: a follower commits the entries that it has forwarded without waiting for the leader's commit
 * index, so that a write there takes one round trip instead of two.
 *
 *   follower   propose ---->                        flush, commit, respond to the client
 *   leader                   append, flush, `durable` ---->         ... acknowledgement ----> commit
 *
 * **The commit rule.** The leader of term T announces an index that is durable in its log, and only among three
 * voters. A follower that is still in T commits up to the lower of that index and its own durable one, if its
 * entry there is of T. Only that leader writes entries of T, so the logs match up to there. A majority has then
 * stored an entry of T during T, which is Raft's own rule (thesis section 3.6.2): the leader would commit the same
 * entry when the acknowledgement arrives. So every later leader has it, whether or not this one finds out.
 *
 * **The read rule.** A client may now know of a commit before the leader does. So while an announcement is *open*,
 * which means above the leader's commit index, that index is no read point. A confirmed read round also waits until
 *
 * 1. the leader has committed all that it had announced when the round began, or
 * 2. each follower with an open announcement has replied to a `durableQuery` of this round or a later one. The
 *    leader applies the commit rule to the reply, and so commits all that this follower can have committed.
 *
 * A reply waits for no flush, so reads go on while disks hang. It names the durable index, because a crash can
 * undo the commit index. A member that has lost its log doesn't reply, and never returns to term T
 * (`peer/repair/refill.ts`). A leader with a leader lease announces nothing, because its reads have no round.
 *
 * The round would cost a follower's read a second trip. So the leader also offers it the highest announced index
 * as a read point, which the follower takes if it commits that index before the round's response arrives.
 *
 * The other conditions only keep reads from waiting, and membership changes simple. README.md shows why the rest
 * of a member is unaffected.
 */
import type { MessageOutbox } from "./outbox.ts";
import type { Progress } from "./progress.ts";
import type { RaftLog } from "./raft-log.ts";
import type { ReadRounds } from "./read-rounds.ts";
import type { Tracker } from "./tracker.ts";
import type { Message, NodeId, RaftConfig } from "./types.ts";

/** Announcements stop if a follower hasn't replied for this many ticks. It is queried at each of them. */
const SILENT_TICKS_MAX = 5;
/** They also stop if a follower hasn't acknowledged an entry within two election timeouts of at least this length. */
const LAG_TICKS_MIN = 10;
/** The offered read points that a follower keeps. Further reads wait for their round. */
const OFFERS_MAX = 256;

type MessageOf<Type> = Extract<Message, { type: Type }>;

/** What early commits use of `Core`, which owns both of their sides. */
interface CoreView {
  readonly config: RaftConfig;
  readonly id: NodeId;
  readonly term: number;
  readonly leader: NodeId | undefined;
  readonly log: RaftLog;
  readonly tracker: Tracker;
  readonly outbox: MessageOutbox;
  readonly reads: ReadRounds;
  readonly pendingMembershipIndex: number;
  readonly committedInTerm: boolean;
  readonly isAbstaining: boolean;
  readonly allowsEarlyCommits: boolean;
  earlyCommitter: EarlyCommitter | undefined;
  earlyCommits: number;
  finishForwardedRead(number: number, index: number): void;
}

/** The leader's record of a follower that supports early commits. */
interface Partner {
  /** The last entry that it has forwarded. */
  forwardedIndex: number;
  announcedIndex: number;
  /** The newest read round for which it has reported its durable index. */
  round: number;
  repliedAtTick: number;
}

/** The leader's side. It exists from a term's first query until the leadership ends. */
export class Announcer {
  /** The highest index that was announced to anybody. */
  index = 0;
  readonly #core: CoreView;
  readonly #partners = new Map<NodeId, Partner>();
  #ticks = 0;
  /** The followers must have acknowledged `due`. `next` takes its place after an election timeout. */
  #marks = { due: 0, next: 0 };

  constructor(core: CoreView) {
    this.#core = core;
  }

  get isOpen(): boolean {
    return this.index > this.#core.log.commit;
  }

  /** The newest read round for which all followers with an open announcement have replied. */
  get reportedRound(): number {
    let round = Infinity;
    for (const partner of this.#partners.values()) {
      if (partner.announcedIndex > this.#core.log.commit) round = Math.min(round, partner.round);
    }
    return round;
  }

  /** Queries the voters, whose replies show that they take part. Call it after the tick's heartbeats. */
  ticked(): void {
    const core = this.#core;
    this.#ticks += 1;
    if (this.#ticks % Math.max(core.config.electionTicks, LAG_TICKS_MIN) === 0) {
      this.#marks = { due: this.#marks.next, next: core.log.lastIndex };
    }
    if (!mayAnnounce(core)) return this.queryOpen();
    for (const { id, learner } of core.tracker.peers) if (!learner) this.#query(id);
  }

  /** Queries the followers whose replies the newest read round needs. */
  queryOpen(): void {
    for (const [id, { announcedIndex }] of this.#partners) {
      if (announcedIndex > this.#core.log.commit) this.#query(id);
    }
  }

  /** Returns the index up to which the reply proves the log to be committed. */
  takeReply({ from, round, index }: MessageOf<"durableReply">): number {
    let partner = this.#partners.get(from);
    if (partner === undefined) {
      partner = { forwardedIndex: 0, announcedIndex: 0, round: 0, repliedAtTick: 0 };
      this.#partners.set(from, partner);
    }
    partner.round = Math.max(partner.round, round);
    partner.repliedAtTick = this.#ticks;
    return Math.min(index, partner.announcedIndex);
  }

  /** Notes that this member waits for the log's last entry. */
  forwardedBy(id: NodeId): void {
    const partner = this.#partners.get(id);
    if (partner !== undefined) partner.forwardedIndex = this.#core.log.lastIndex;
  }

  /** Announces the forwarded entries that have become durable. */
  flushed(): void {
    const { log } = this.#core;
    for (const [id, partner] of this.#partners) {
      const index = Math.min(partner.forwardedIndex, log.durableIndex);
      if (index > Math.max(partner.announcedIndex, log.commit)) this.#announce(id, index);
    }
  }

  /** Offers a read point for a follower's read. The caller has confirmed the leadership. */
  offer({ from, context }: MessageOf<"readIndex">): void {
    this.#announce(from, this.index, context);
  }

  #announce(to: NodeId, index: number, context?: number): void {
    const core = this.#core;
    const partner = this.#partners.get(to);
    if (partner === undefined || !mayAnnounce(core) || !core.tracker.isVoter(to)) return;
    if (!core.tracker.peers.every((each) => each.learner || this.#keepsUp(each))) return;
    partner.announcedIndex = index;
    this.index = Math.max(this.index, index);
    core.outbox.send({ type: "durable", from: core.id, to, term: core.term, index, context });
  }

  /** If one follower fails while an announcement is open, reads wait for the other one's acknowledgement. */
  #keepsUp({ id, state, match }: Progress): boolean {
    const silentTicks = this.#ticks - (this.#partners.get(id)?.repliedAtTick ?? -Infinity);
    if (silentTicks > SILENT_TICKS_MAX) return false;
    return state === "replicate" && match >= this.#marks.due;
  }

  #query(to: NodeId): void {
    const { id: from, term, reads, outbox } = this.#core;
    outbox.send({ type: "durableQuery", from, to, term, round: reads.newest });
  }
}

/** Returns whether this leader's settings and membership allow announcements. */
export function mayAnnounce(core: CoreView): boolean {
  if (!core.allowsEarlyCommits || core.config.leaderLease !== undefined) return false;
  const { voters, votersOutgoing } = core.tracker.membership;
  const isStable = votersOutgoing.length === 0 && core.pendingMembershipIndex <= core.log.applied;
  return isStable && voters.length === 3 && voters.includes(core.id) && core.committedInTerm;
}

/** The follower's side. It exists from a term's first announcement until the term or the role changes. */
export class EarlyCommitter {
  readonly #core: CoreView;
  #announcedIndex = 0;
  #offers: { readonly context: number; readonly index: number }[] = [];

  constructor(core: CoreView) {
    this.#core = core;
  }

  takeAnnouncement({ index, context }: MessageOf<"durable">): void {
    this.#announcedIndex = Math.max(this.#announcedIndex, index);
    if (context !== undefined && this.#offers.length < OFFERS_MAX) {
      this.#offers.push({ context, index });
    }
    this.advance();
  }

  /** Applies the commit rule, and takes the offered read points that are committed. */
  advance(): void {
    const core = this.#core;
    const { log } = core;
    const held = Math.min(this.#announcedIndex, log.durableIndex);
    if (log.matches(held, core.term) && log.commitTo(held)) core.earlyCommits += 1;
    if (this.#offers.length === 0) return;
    for (const { context, index } of this.#offers) {
      if (index <= log.commit) core.finishForwardedRead(context, index);
    }
    this.#offers = this.#offers.filter(({ index }) => index > log.commit);
  }
}

/** Handles an announcement or a query of the current term's leader. */
export function takeFromAnnouncer(
  core: CoreView,
  message: MessageOf<"durable" | "durableQuery">,
): void {
  if (!core.allowsEarlyCommits || core.isAbstaining || message.from !== core.leader) return;
  if (message.type === "durable") {
    core.earlyCommitter ??= new EarlyCommitter(core);
    core.earlyCommitter.takeAnnouncement(message);
    return;
  }
  const { id: from, term, log } = core;
  const index = log.matches(log.durableIndex, term) ? log.durableIndex : log.commit;
  const { from: to, round } = message;
  core.outbox.send({ type: "durableReply", from, to, term, round, index });
}
