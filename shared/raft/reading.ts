/**
 * ReadIndex (thesis section 6.4): how a leader confirms reads, and how a follower forwards them.
 * Under a leader lease (`leader-lease.ts`), the leader confirms at once.
 *
 * It also does if it forms a quorum with the requesting follower, as with three voters. A request
 * in the leader's term proves what a heartbeat response would: its sender was still in this term
 * after the read arrived. So no later leader was elected before the read, which takes one round
 * trip instead of two.
 *
 * A follower may have committed more than the leader. `early-commits.ts` has the rule for reads then.
 */
import { assert } from "../base/assert.ts";
import type { Core } from "./core.ts";
import type { PendingRead } from "./read-rounds.ts";
import { sendHeartbeat } from "./replication.ts";
import { isRetirement, retireWhenConfirmed } from "./retirement.ts";
import type { Message, Refusal } from "./types.ts";

/**
 * ReadIndex rounds in flight. A second may start while the first is in flight; later reads share
 * the next one.
 */
const READ_ROUNDS_IN_FLIGHT_MAX = 2;

type Question = Extract<Message, { type: "readIndex" }>;

/** Handles a read from this node's host. */
export function askRead(core: Core, context: number, now: number | undefined): Refusal | undefined {
  assert(Number.isSafeInteger(context) && context > 0, "read context {}", context);
  if (core.role === "leader") {
    takeRead(core, { from: core.id, context }, now);
    return undefined;
  }
  const { leader } = core;
  if (leader === undefined) return "noLeader";
  core.outbox.send({
    type: "readIndex",
    from: core.id,
    to: leader,
    term: core.term,
    context: core.forwardedReads.add(context),
  });
  return undefined;
}

/** Handles a follower's read. One that reaches no leader is lost, and its host retries. */
export function askReadFor(core: Core, read: Question, now: number | undefined): void {
  if (core.role !== "leader") return;
  if (hasLease(core, now) || !confirmsItself(core, read)) return takeRead(core, read, now);
  const { announcer } = core;
  if (announcer?.isOpen !== true) return respond(core, read, core.log.commit);
  announcer.offer(read);
  core.reads.addFallback(read);
}

function confirmsItself(core: Core, { from, term }: Question): boolean {
  return term === core.term && isEstablished(core) && core.tracker.isQuorumWith(from);
}

/** Returns whether this leader knows all committed entries, and isn't retiring. */
function isEstablished(core: Core): boolean {
  return core.committedInTerm && core.retirement === "none";
}

/** Confirms at once under a leader lease; otherwise the read waits for a round. */
function takeRead(core: Core, read: PendingRead, now: number | undefined): void {
  if (!hasLease(core, now)) return core.reads.add(read);
  core.leaseReads += 1;
  respond(core, read, core.log.commit);
}

/** True while nobody else can have been elected, and this leader knows all that is committed. */
function hasLease(core: Core, now: number | undefined): boolean {
  return isEstablished(core) && core.lease.covers(now, core.tracker.leasedUntil());
}

/** True when the reads that wait can begin a round now. */
export function readRoundDue(core: Core): boolean {
  // Until an entry of its term is committed, a leader may not know the newest commit index.
  if (!core.reads.hasWaiting || !core.committedInTerm) return false;
  return core.reads.roundsAhead < READ_ROUNDS_IN_FLIGHT_MAX;
}

/**
 * Begins a round for all reads that wait; a leader that is alone confirms it at once.
 *
 * In a quiescent group every message is billed. If one follower completes a quorum, the round asks
 * only the one that responded first last time. Should it stay silent, the next tick asks them all.
 */
export function beginReadRound(core: Core): void {
  nameRound(core);
  const quickest = core.config.quiesces === true ? core.quickestFollower : undefined;
  const partner = core.tracker.progress.get(quickest ?? "");
  if (partner !== undefined && core.tracker.isQuorumWith(partner.id)) {
    return sendHeartbeat(core, partner);
  }
  for (const progress of core.tracker.peers) {
    if (!progress.learner) sendHeartbeat(core, progress);
  }
  core.announcer?.queryOpen();
}

/**
 * Sends a tick's heartbeats. Waiting reads start a round however many are in flight: earlier
 * heartbeats may be lost, and a response to this one confirms them all.
 */
export function broadcastHeartbeat(core: Core): void {
  if (core.reads.hasWaiting && core.committedInTerm) nameRound(core);
  for (const progress of core.tracker.peers) sendHeartbeat(core, progress);
}

/** Starts a new round, which heartbeats carry from here on. */
function nameRound(core: Core): void {
  assert(core.role === "leader" && core.committedInTerm, "only an established leader confirms");
  const round = core.reads.begin(Math.max(core.log.commit, core.announcer?.index ?? 0));
  const { self } = core.tracker;
  if (self !== undefined) self.round = round;
  confirmReads(core);
}

/** Completes the reads of all rounds that a quorum has confirmed. */
export function confirmReads(core: Core): void {
  const { announcer, log, reads } = core;
  let round = core.tracker.confirmedRound();
  if (announcer !== undefined) {
    round = Math.min(round, Math.max(reads.newestCoveredBy(log.commit), announcer.reportedRound));
  }
  reads.confirm(round, (read, index) => respond(core, read, Math.min(index, log.commit)));
  retireWhenConfirmed(core);
}

function respond(core: Core, read: PendingRead, index: number): void {
  if (isRetirement(read)) {
    core.retirement = "done";
  } else if (read.from === core.id) {
    core.readStates.push({ context: read.context, index });
  } else {
    core.tracker.progress.get(read.from)?.asked();
    core.replicationDue = true;
    core.outbox.send({
      type: "readIndexReply",
      from: core.id,
      to: read.from,
      term: core.term,
      context: read.context,
      index,
    });
  }
}
