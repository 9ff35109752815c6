/**
 * Decides what a member does about its slow or hung disk. Every step has a price: a transfer holds writes
 * back, an election may fail, and a refusal ends watches. So **a member steps aside only for others that
 * are known to do better**, and otherwise carries on. `stall-guard.ts` gathers the facts.
 *
 * The same rule chooses the successor of a leader that has halted because of damage (`../repair`).
 */
import type { NodeId } from "../../raft/types.ts";

/**
 * A candidate flushes its vote, and then the voters flush theirs. Members of 0.5.0 give up unless both
 * flushes fit into one election timeout, so each may take this share of it.
 */
const PROMPT_ELECTIONS = 1 / 2;
/**
 * With slower flushes than this, most such elections fail, so a member doesn't volunteer. It still accepts a
 * transfer, because that may be an operator's.
 */
const HOPELESS_ELECTIONS = 0.7;
/** Disks that share a fault don't fail or recover at the same instant, so one good report isn't enough. */
const GOOD_REPORTS_MIN = 2;
/** No key expires under a halted leader. After this many election timeouts, that outweighs a slow election. */
const HALT_ELECTIONS_MAX = 8;

export interface OwnDisk {
  /** A write to the log has missed its deadline. */
  readonly isLogStalled: boolean;
  /** A commit of the database has missed its deadline. */
  readonly isDatabaseStalled: boolean;
  /** The disk has held requests up for longer than they wait. */
  readonly blocksRequests: boolean;
  /** A recent write has come close to its deadline. */
  readonly wasSlow: boolean;
  /** The duration of the log's current or latest flush. */
  readonly flushMilliseconds: number;
  /** The age of the database's commit in flight, or 0. */
  readonly commitMilliseconds: number;
}

export interface OtherVoter {
  readonly id: NodeId;
  /** How long it takes to acknowledge an entry. Infinite unless this member leads and reaches it. */
  readonly acknowledgeMilliseconds: number;
  /** It has reported that it would be no better leader. */
  readonly declines: boolean;
  /** How often in a row it has reported that it serves, and that its disk works. */
  readonly goodReports: number;
}

export interface StallFacts {
  readonly electionMilliseconds: number;
  readonly isVoter: boolean;
  readonly own: OwnDisk;
  readonly others: readonly OtherVoter[];
  /** Defined while this member leads and applies nothing, whereas the `healthier` members do. */
  readonly halt?:
    | { readonly milliseconds: number; readonly healthier: readonly NodeId[] }
    | undefined;
}

export interface StallReaction {
  /** The members to which a leader may hand over. With none, it keeps leading. */
  readonly successors: readonly NodeId[];
  /** The member refuses requests and ends its watches, so that its clients use another. */
  readonly shedsClients: boolean;
  /** The member ignores any transfer of the leadership to it. */
  readonly declinesLeadership: boolean;
  /** The member tells a stalled leader that it would do better. */
  readonly volunteers: boolean;
}

export function reactToStall(facts: StallFacts): StallReaction {
  const { own, electionMilliseconds } = facts;
  const mayLose = own.flushMilliseconds >= HOPELESS_ELECTIONS * electionMilliseconds;
  const declinesLeadership = own.wasSlow;
  // The log's deadline is the shorter one, so the leader asks before a database that hangs counts as slow.
  const mayHang = own.commitMilliseconds >= electionMilliseconds;
  return {
    successors: successorsOf(facts),
    shedsClients: own.blocksRequests && othersCanServe(facts),
    declinesLeadership,
    volunteers: !declinesLeadership && !mayLose && !mayHang,
  };
}

function successorsOf(facts: StallFacts): readonly NodeId[] {
  const { own, others, halt, electionMilliseconds } = facts;
  if (!own.isLogStalled && !own.isDatabaseStalled && halt === undefined) return [];
  const isOverdue = (halt?.milliseconds ?? 0) >= HALT_ELECTIONS_MAX * electionMilliseconds;
  const limit = isOverdue ? Infinity : PROMPT_ELECTIONS * electionMilliseconds;
  const prompt = others.filter((other) => other.acknowledgeMilliseconds < limit);
  const willing = prompt.filter((other) => !other.declines).map(({ id }) => id);
  // A stalled member may be unable to store a vote, so the others must win without it.
  if (halt === undefined) return isMajority(prompt.length, facts) ? willing : [];
  // A halted leader may have no entry to time, and then only its report shows that a voter is slow.
  const votes = willing.length + Number(limit > own.flushMilliseconds);
  return isMajority(votes, facts) ? willing.filter((id) => halt.healthier.includes(id)) : [];
}

/** Another member is better for a client only if writes can commit there. */
function othersCanServe(facts: StallFacts): boolean {
  const working = facts.others.filter((other) => other.goodReports >= GOOD_REPORTS_MIN).length;
  const ownLog = facts.isVoter && !facts.own.isLogStalled ? 1 : 0;
  return working > 0 && isMajority(working + ownLog, facts);
}

function isMajority(count: number, { others, isVoter }: StallFacts): boolean {
  return count > (others.length + Number(isVoter)) / 2;
}
