/**
 * Raft in a group whose members stop ticking while they are idle (`RaftConfig.quiesces`).
 *
 * There is no handshake about sleeping: each member decides alone. Because no heartbeats flow, a
 * message often reaches a member that knows better than its sender. These rules let it say so at
 * once, where ordinary Raft would wait for a timeout. They only start elections, give up
 * pre-votes and send heartbeats, which is safe at any time.
 */
import type { Core } from "./core.ts";
import { startElection } from "./election.ts";
import { sendHeartbeat } from "./replication.ts";
import type { Message, NodeId } from "./types.ts";

/** The first tick may come right after a message. */
const SILENT_TICKS = 2;

/** Runs before the ordinary handling of a message. */
export function reactWhileQuiescent(core: Core, message: Message): void {
  if (core.config.quiesces !== true) return;
  if (message.type === "readIndex") resumeLeadership(core, message.term);
  if (message.type === "preVote") respondToPreCandidate(core, message);
  // A follower that only forwards reads hears nothing else from its leader.
  const isFromLeader = message.from === core.leader && message.term === core.term;
  if (message.type === "readIndexReply" && isFromLeader) core.electionElapsed = 0;
}

/** A request was forwarded here in `term`. If this node led that term before a restart, it campaigns. */
export function resumeLeadership(core: Core, term: number): void {
  if (core.config.quiesces === true && term === core.term && isLeaderlessFollower(core)) {
    startElection(core, "timeout");
  }
}

/**
 * Finds the leader, or has one elected.
 *
 * A node that has just started knows no leader, although one may be asleep. So a voter's first
 * pre-vote waits for every response: such a leader sends a heartbeat and keeps its term. A repeated
 * attempt settles for a majority.
 *
 * A node that can't campaign, such as a learner, probes the voters instead.
 */
export function seekLeader(core: Core): void {
  if (canResume(core)) return core.resumeAsLeader();
  const isFollower = core.role === "follower";
  startElection(core, "timeout");
  core.awaitsEveryPreVote = isFollower;
  if (!isFollower || core.promotable) return;
  for (const { id, learner } of core.tracker.peers) if (!learner) probe(core, id);
}

/**
 * A new term keeps a restarted leader from giving one index to two entries that others may hold, and
 * its opening entry finds the commit index. A node that is alone and has applied its whole log needs
 * neither: former members never return, and later ones get their entries from it.
 */
function canResume(core: Core): boolean {
  const { config, log, tracker } = core;
  const isAlone = core.promotable && tracker.peers.length === 0 && !tracker.membership.autoLeave;
  if (config.resumesAlone !== true || !isAlone || core.role !== "follower") return false;
  return core.vote === core.id && log.applied === log.lastIndex && log.lastTerm === core.term;
}

/** A follower is ticked only while it waits, perhaps for a commit index that was lost in transit. */
export function probeSilentLeader(core: Core): void {
  if (core.config.quiesces !== true || core.leader === undefined) return;
  if (core.electionElapsed >= SILENT_TICKS) probe(core, core.leader);
}

/**
 * A probe is a pre-vote with an empty log, which its sender doesn't count. A leader responds with a
 * heartbeat, and a voter without one starts an election.
 */
export function probe(core: Core, to: NodeId): void {
  const request = { type: "preVote", from: core.id, term: core.term + 1, transfer: false } as const;
  core.outbox.send({ ...request, to, lastIndex: 0, lastTerm: 0 });
}

function respondToPreCandidate(
  core: Core,
  { from, term, lastIndex, lastTerm }: Extract<Message, { type: "vote" | "preVote" }>,
): void {
  const progress = core.tracker.progress.get(from);
  if (core.role === "leader" && progress !== undefined) return sendHeartbeat(core, progress);
  // The leader itself asks for votes, so it has restarted.
  if (from === core.leader) core.becomeFollower(core.term);
  const isElectable = core.log.isUpToDate(lastIndex, lastTerm);
  // The sender needs a leader but can't be elected with its log.
  if (isLeaderlessFollower(core) && !isElectable) startElection(core, "timeout");
  // No random timeout separates members that wake together, so they would split the vote.
  const isRival = isElectable && term > core.term && core.tracker.isVoter(from);
  if (core.role === "preCandidate" && isRival && from < core.id) core.becomeFollower(core.term);
}

function isLeaderlessFollower(core: Core): boolean {
  return core.role === "follower" && core.leader === undefined;
}
