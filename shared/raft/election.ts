/**
 * Leader election (thesis sections 3.4, 3.6.1, 4.2.3 and 9.6): campaigning, voting and counting.
 *
 * A candidate's own vote counts, and its requests leave, only once its new term, its vote and its
 * whole log are durable. A candidate that lost them in a crash could campaign in the same term
 * again with a shorter log, and collect the first campaign's votes.
 */
import { assert } from "../base/assert.ts";
import type { Core } from "./core.ts";
import { appendOpening } from "./proposals.ts";
import type { VoteOutcome } from "./quorum.ts";
import type { Message, NodeId } from "./types.ts";

export type VoteRequest = Extract<Message, { type: "vote" | "preVote" }>;
export type VoteReply = Extract<Message, { type: "voteReply" | "preVoteReply" }>;

/** Why a node campaigns. A pre-vote comes first, except in a leadership transfer. */
export type CampaignReason = "timeout" | "transfer";

/** The election timeouts by which a slow flush may prolong an election. A longer one was a hang that is over. */
const SLOW_VOTE_ELECTIONS_MAX = 8;
/** The election timeouts that each late vote adds. */
const LATE_VOTE_ELECTIONS = 4;

/**
 * True while the votes of this term may still be in a flush. The voters' disks may be as slow as the candidate's,
 * and a vote may have to wait for another flush there. Only a late vote shows that they are slower still.
 */
export function awaitsSlowVoters(core: Core): boolean {
  // Without pre-vote, a stale candidate keeps resetting the timers of those that refuse it, so they must not back off.
  if (core.role === "preCandidate" || core.vote === undefined) return false;
  const { electionTicks } = core.config;
  const flushTicks = core.role === "candidate" ? 2 * core.voteFlushTicks : 0;
  const backoffTicks = core.lateVotes * LATE_VOTE_ELECTIONS * electionTicks;
  const extra = Math.min(flushTicks + backoffTicks, SLOW_VOTE_ELECTIONS_MAX * electionTicks);
  return core.electionElapsed < core.electionTimeout + extra;
}

/** Takes a response to a campaign that is over. A rejection causes no backoff, so a split vote is retried as usual. */
export function takeLateReply(core: Core, reply: VoteReply): void {
  learnCommit(core, reply);
  if (reply.type === "voteReply" && !reply.reject && core.leader === undefined) core.lateVotes += 1;
}

/** Starts an election, unless this node can't lead now. */
export function startElection(core: Core, reason: CampaignReason): void {
  if (core.role === "leader" || !core.promotable) return;
  if (reason === "timeout" && core.lease.refusesVotes) return;
  // Its membership may be about to change: first apply what is committed (thesis section 4.1).
  if (hasUnappliedMembership(core)) return;
  if (core.config.preVote && reason === "timeout") {
    core.becomePreCandidate();
    requestVotes(core, { type: "preVote", term: core.term + 1, transfer: false });
    count(core, core.id, true);
  } else {
    campaign(core, reason);
  }
}

/** Campaigns in a new term. */
function campaign(core: Core, reason: CampaignReason): void {
  core.becomeCandidate();
  requestVotes(core, { type: "vote", term: core.term, transfer: reason === "transfer" });
}

/**
 * Ends the campaign of a node that a membership change has made a non-voter, however many votes it
 * has.
 */
export function stopWithoutVote(core: Core): void {
  const campaigns = core.role === "candidate" || core.role === "preCandidate";
  if (campaigns && !core.tracker.isVoter(core.id)) core.becomeFollower(core.term);
}

/** The candidate's own vote is durable: it counts from now on. */
export function ownVoteDurable(core: Core, durable: { term: number; vote: NodeId | undefined }) {
  if (core.role !== "candidate") return;
  if (durable.term === core.term && durable.vote === core.id) count(core, core.id, true);
}

function requestVotes(
  core: Core,
  request: {
    readonly type: "vote" | "preVote";
    readonly term: number;
    readonly transfer: boolean;
  },
): void {
  const { lastIndex, lastTerm } = core.log;
  for (const { id, learner } of core.tracker.peers) {
    if (learner) continue;
    const message: Message = { ...request, from: core.id, to: id, lastIndex, lastTerm };
    if (request.type === "vote") core.outbox.sendAfterDurable(message);
    else core.outbox.send(message);
  }
}

/**
 * Responds to a vote request of this term, or a pre-vote for a later one. Learners vote too: a
 * request proves that another member already counts this one as a voter.
 */
export function respondToVoteRequest(core: Core, request: VoteRequest): void {
  if (core.isAbstaining) return replyToVote(core, request, { term: core.term, reject: true });
  const asksAhead = request.type === "preVote" && request.term > core.term;
  const free = core.vote === undefined && core.leader === undefined;
  const promised = core.lease.refusesVotes && !request.transfer;
  const mayVote = !promised && (core.vote === request.from || free || asksAhead);
  const granted = mayVote && core.log.isUpToDate(request.lastIndex, request.lastTerm);
  if (granted && request.type === "vote") {
    assert(request.term === core.term, "votes are given in the own term");
    core.electionElapsed = 0;
    core.vote = request.from;
  }
  // A granted pre-vote carries the term that it is for; a rejection carries ours.
  replyToVote(core, request, { term: granted ? request.term : core.term, reject: !granted });
}

export function replyToVote(
  core: Core,
  request: VoteRequest,
  reply: { readonly term: number; readonly reject: boolean },
): void {
  const { commit } = core.log;
  core.outbox.sendAfterDurable({
    ...reply,
    type: request.type === "vote" ? "voteReply" : "preVoteReply",
    from: core.id,
    to: request.from,
    commit,
    commitTerm: core.log.termOf(commit) ?? 0,
  });
}

/**
 * Sends the commit index to every voter, in an unsolicited vote response. A removed member does
 * this before it exits; otherwise voters that don't know of the removal could wait for its vote
 * forever.
 */
export function tellCommit(core: Core): void {
  const { commit } = core.log;
  const commitTerm = core.log.termOf(commit) ?? 0;
  const told = { type: "voteReply", from: core.id, term: core.term, reject: true } as const;
  for (const { id } of core.tracker.peers) {
    if (core.tracker.isVoter(id)) core.outbox.send({ ...told, to: id, commit, commitTerm });
  }
}

/** Counts a vote response, if it belongs to the current election. */
export function takeVoteReply(core: Core, reply: VoteReply): void {
  const awaited = reply.type === "voteReply" ? "candidate" : "preCandidate";
  if (core.role !== awaited) return takeLateReply(core, reply);
  learnCommit(core, reply);
  count(core, reply.from, !reply.reject);
}

/**
 * Members learn of a membership change only when it commits. One that has the entry but doesn't
 * know that may need the vote of a removed member whose log is longer, and neither could ever win.
 * So a vote response carries the commit index. A candidate whose log has that entry commits up to
 * it, applies the change, and then wins with the new quorum. The response's term doesn't matter: a
 * removed member never campaigns, so it may stay in an older one.
 */
function learnCommit(core: Core, reply: VoteReply): void {
  if (core.role === "leader") return;
  if (reply.commitTerm > 0 && core.log.matches(reply.commit, reply.commitTerm)) {
    core.log.commitTo(reply.commit);
  }
}

function count(core: Core, voter: NodeId, granted: boolean): void {
  const outcome: VoteOutcome = core.tracker.recordVote(voter, granted);
  if (outcome === "lost") {
    core.becomeFollower(core.term);
  } else if (outcome === "won" && core.role === "preCandidate") {
    if (!core.awaitsEveryPreVote || core.tracker.hasEveryVote) campaign(core, "timeout");
  } else if (outcome === "won") {
    core.becomeLeader();
    appendOpening(core);
  }
}

/**
 * Quorums of memberships that are two changes apart may not intersect, so no candidate that far
 * behind may win. A leader appends a change only after applying the previous one. So the append
 * with the second change carries a commit index that covers the first, and both are written in one
 * batch. A node with the second in its log therefore knows, even after a crash, that the first is
 * committed, and applies it before it campaigns. And once the second is committed, every quorum of
 * the oldest membership includes a node that has it, and rejects a candidate without it.
 */
function hasUnappliedMembership(core: Core): boolean {
  return core.log.hasCommittedMembershipAfter(core.log.applied);
}
