/**
 * Drives Raft on demand, for a member that may sleep. Raft is ticked only while it has work, so an
 * idle leader sends no heartbeats and an idle follower never times out. A leader stays leader for
 * as long as it is in memory. That is safe because every read and write needs a quorum.
 *
 * A member that has work and no leader campaigns at once, with pre-vote. `quiescence.ts` has the
 * reactions of the others.
 *
 * Where slow storage holds back heartbeats and votes (`Host.outputDelay`), each term would end before it
 * commits a write. So a member scales Raft's tick interval and its election timeout in proportion to its own delay.
 */
import type { Message, NodeId, RaftNode } from "../../raft/types.ts";
import type { Host } from "../host.ts";
import { electionMillisecondsOf, type PeerConfig } from "../peer.ts";
import type { ConfirmationOwner } from "./read-index.ts";

/** `stuck`: work is left that nobody waits for, and it has made no progress for a while. */
export type Activity = "idle" | "busy" | "stuck";

export interface OnDemandParts {
  readonly host: Pick<Host, "now" | "randomBytes" | "outputDelay">;
  readonly raft: RaftNode;
  readonly config: Pick<PeerConfig, "tickMilliseconds" | "electionTicks">;
  /** True while proposals or reads wait. Each of them has a deadline. */
  hasRequests(): boolean;
  /** False until the member is admitted. None of its messages leave until then. */
  takesPart(): boolean;
  confirm(owner: ConfirmationOwner, timeoutMilliseconds: number): void;
}

/**
 * Election timeouts without progress after which a member is stuck. A leader waits long enough to
 * notice a lost quorum, any other member long enough to end the streams that require a leader.
 */
const LEADER_PATIENCE = 3;
const FOLLOWER_PATIENCE = 5;
/**
 * The least backoff, in ticks, once votes are requested. A vote takes two durable writes in a row, the
 * candidate's and the voter's, and a new campaign would discard it.
 */
const VOTE_TICKS = 5;
/** The largest factor by which slow storage multiplies the timeouts, so that a dead leader is still replaced. */
const TIMEOUT_SCALE_MAX = 8;

export class OnDemandTicks {
  readonly #parts: OnDemandParts;
  /** The host's ticks for each tick of Raft: `1 <= timeoutScale <= TIMEOUT_SCALE_MAX`. */
  #timeoutScale = 1;
  #skippedTicks = 0;
  /** The election timeout, multiplied by `#timeoutScale`. */
  #electionMilliseconds: number;
  #progressAt: number;
  #leaderHeardAt = Number.NEGATIVE_INFINITY;
  /** Since when this member has been campaigning without finding a leader. */
  #soughtSince: number | undefined;
  /** Since when requests have been waiting for a known leader. */
  #waitingSince: number | undefined;
  #campaigns = 0;
  /** The last term in which this member was a candidate. */
  #candidateTerm = 0;
  #campaignAt = Number.NEGATIVE_INFINITY;
  /** A check is a linearizable read without a caller. It is repeated until one succeeds. */
  #check: "none" | "wanted" | "inFlight" = "none";

  constructor(parts: OnDemandParts) {
    this.#parts = parts;
    this.#electionMilliseconds = electionMillisecondsOf(parts.config);
    this.#progressAt = parts.host.now();
  }

  get electionMilliseconds(): number {
    return this.#electionMilliseconds;
  }

  get isCampaignDue(): boolean {
    const { raft, host } = this.#parts;
    return raft.leader === undefined && host.now() >= this.#campaignAt && this.#parts.hasRequests();
  }

  /** How long this member has been seeking a leader in vain. */
  soughtMilliseconds(now: number): number {
    return now - (this.#soughtSince ?? now);
  }

  activity(now: number): Activity {
    if (this.#parts.hasRequests() || this.#parts.raft.hasReady()) return "busy";
    if (this.#check === "none" && !this.#hasUnfinishedWork()) return "idle";
    return this.#hasPatience(now) ? "busy" : "stuck";
  }

  /** Takes a tick of the host, and returns whether one of Raft is due. */
  tick(now: number, voters: number): boolean {
    const { host, config } = this.#parts;
    const delay = voters > 1 ? (host.outputDelay?.(now) ?? 0) : 0;
    // The plain timeouts suffice for a delay of two ticks.
    const timeoutScale = Math.round(delay / config.tickMilliseconds) - 1;
    this.#timeoutScale = Math.min(Math.max(1, timeoutScale), TIMEOUT_SCALE_MAX);
    this.#electionMilliseconds = this.#timeoutScale * electionMillisecondsOf(config);
    this.#skippedTicks = this.#skippedTicks + 1 < this.#timeoutScale ? this.#skippedTicks + 1 : 0;
    if (this.#skippedTicks === 0) return true;
    this.#campaignAt += config.tickMilliseconds;
    return false;
  }

  progressed(): void {
    this.#progressAt = this.#parts.host.now();
  }

  wantCheck(): void {
    if (this.#check === "none") this.#check = "wanted";
  }

  /** Sees each message before Raft does. */
  received(message: Message): void {
    const { raft, host } = this.#parts;
    const { type, from } = message;
    const now = host.now();
    if (type === "preVote" || type === "vote") {
      // No ticks run during a sleep, so only the clock shows whether the leader has gone silent.
      const isSilent = now - this.#leaderHeardAt > this.#electionMilliseconds;
      if (raft.leader !== undefined && isSilent) raft.forgetLeader();
      if (type === "vote") this.#postponeCampaign(now, VOTE_TICKS);
      return;
    }
    const isRelayed = message.type === "append" && message.isRelayed === true;
    if (!isRelayed && (type === "append" || type === "heartbeat" || from === raft.leader)) {
      this.#leaderHeardAt = now;
    }
    // Heartbeats and votes are no progress, or two stuck members would keep each other awake.
    const isAccepted = message.type === "appendReply" && !message.reject;
    if (isAccepted || type === "append" || type === "propose" || type === "readIndex") {
      this.#progressAt = now;
    }
  }

  unreachable(to: NodeId): void {
    const { raft } = this.#parts;
    if (to === raft.leader) raft.forgetLeader();
  }

  beginTurn(): void {
    const { raft, host } = this.#parts;
    if (this.#check === "wanted" && this.#hasPatience(host.now())) this.#startCheck();
    this.#forgetSilentLeader();
    if (raft.leader !== undefined) return this.#endSearch();
    const now = host.now();
    if (raft.role === "candidate" && raft.term > this.#candidateTerm) {
      this.#candidateTerm = raft.term;
      this.#postponeCampaign(now, VOTE_TICKS);
    }
    if (!this.isCampaignDue) return;
    this.#soughtSince ??= now;
    this.#postponeCampaign(now);
    // A member's election timeout begins when it is admitted.
    if (!this.#parts.takesPart()) return raft.forgetLeader();
    if (this.#yieldsFirstElection()) return;
    this.#campaigns += 1;
    // A lone candidate only waits for its own disk.
    if (raft.role !== "candidate" || raft.status().membership.voters.length > 1) raft.campaign();
  }

  suspended(): void {
    const { raft } = this.#parts;
    // An old candidacy would keep the member from reacting to the others.
    if (raft.leader === undefined) raft.forgetLeader();
    this.#waitingSince = undefined;
    this.#endSearch();
  }

  /**
   * The voters of a new cluster all start at once, and their pre-votes wait for durable writes, so
   * they would split the vote. They leave the first election to the lowest id, which also wins ties
   * in `quiescence.ts`. If that voter is down, Raft's own timeout starts one.
   */
  #yieldsFirstElection(): boolean {
    const { raft } = this.#parts;
    if (raft.term > 0) return false;
    const { id, membership } = raft.status();
    return membership.voters.some((voter) => voter < id);
  }

  /** Raft's own timeout does this only on voters, but a learner's leader may be gone too. */
  #forgetSilentLeader(): void {
    const { raft, host } = this.#parts;
    const now = host.now();
    if (raft.role === "leader" || raft.leader === undefined || !this.#parts.hasRequests()) {
      this.#waitingSince = undefined;
      return;
    }
    this.#waitingSince ??= now;
    const since = Math.max(this.#waitingSince, this.#leaderHeardAt);
    if (now - since > this.#electionMilliseconds) raft.forgetLeader();
  }

  #endSearch(): void {
    this.#soughtSince = undefined;
    this.#campaigns = 0;
    this.#campaignAt = Number.NEGATIVE_INFINITY;
  }

  /** Exponential backoff with jitter breaks ties, and gives an election across regions its time. */
  #postponeCampaign(now: number, ticksMin = 1): void {
    const { host, config } = this.#parts;
    const ticks = Math.max(ticksMin, 2 ** this.#campaigns);
    const base = Math.min(config.tickMilliseconds * ticks, electionMillisecondsOf(config));
    this.#campaignAt = now + base * (0.5 + (host.randomBytes(1)[0] as number) / 256);
  }

  #startCheck(): void {
    this.#check = "inFlight";
    const owner: ConfirmationOwner = {
      confirmed: () => (this.#check = "none"),
      failed: () => (this.#check = "wanted"),
    };
    this.#parts.confirm(owner, this.#electionMilliseconds);
  }

  #hasPatience(now: number): boolean {
    const elections = this.#parts.raft.role === "leader" ? LEADER_PATIENCE : FOLLOWER_PATIENCE;
    return now - this.#progressAt < elections * this.#electionMilliseconds;
  }

  #hasUnfinishedWork(): boolean {
    const { role, applied, lastIndex, transferee, progress } = this.#parts.raft.status();
    if (applied < lastIndex || role === "candidate" || role === "preCandidate") return true;
    if (transferee !== undefined || this.#parts.raft.heldCommit > 0) return true;
    return [...progress.values()].some(({ match }) => match < lastIndex);
  }
}
