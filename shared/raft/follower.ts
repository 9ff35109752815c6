/**
 * The follower's side of replication (thesis section 3.5 and chapter 5). An acknowledgement leaves
 * only once what it acknowledges is durable.
 */
import { assert } from "../base/assert.ts";
import type { Core } from "./core.ts";
import { followerLostLog, leaderLostEntry } from "./log-lost-error.ts";
import type { Message } from "./types.ts";

type Append = Extract<Message, { type: "append" }>;
type Heartbeat = Extract<Message, { type: "heartbeat" }>;
type Snapshot = Extract<Message, { type: "snapshot" }>;

export function takeAppend(core: Core, append: Append): void {
  const { log } = core;
  // A node that has lost only its state machine knows no members either, but its log goes on.
  if (core.tracker.progress.size === 0 && log.lastIndex === 0) {
    rejectAll(core, append);
    return;
  }
  checkCommitted(core, append);
  if (append.previousIndex < log.commit) {
    // The append is stale: the logs certainly match up to the commit index.
    acknowledge(core, append, log.commit);
    return;
  }
  if (!log.matches(append.previousIndex, append.previousTerm)) {
    reject(core, append);
    return;
  }
  assertWellFormed(append);
  log.merge(append.entries);
  const lastNew = append.previousIndex + append.entries.length;
  const committed = log.commitTo(Math.min(append.commit, lastNew));
  // A commit index update alone needs no response; a probing leader asks again after a heartbeat.
  if (append.entries.length > 0 || !committed) acknowledge(core, append, lastNew);
}

export function takeHeartbeat(core: Core, heartbeat: Heartbeat): void {
  const { lastIndex } = core.log;
  if (heartbeat.commit > lastIndex) throw followerLostLog(core.id, heartbeat.commit, lastIndex);
  core.log.commitTo(heartbeat.commit);
  const { from, round, sentAt } = heartbeat;
  const promise =
    sentAt === undefined
      ? undefined
      : { sentAt, promisedMilliseconds: core.lease.promisedMilliseconds };
  core.outbox.send({
    type: "heartbeatReply",
    from: core.id,
    to: from,
    term: core.term,
    round,
    ...promise,
  });
}

/** Handles a snapshot. The host passes this message on only once its data has arrived. */
export function takeSnapshot(core: Core, message: Snapshot): void {
  const { log } = core;
  const { snapshot } = message;
  if (snapshot.index > log.commit) {
    if (log.matches(snapshot.index, snapshot.term)) {
      // The log already contains the whole snapshot, and continues after it.
      log.commitTo(snapshot.index);
    } else {
      log.restore(snapshot);
      core.tracker.setMembership(snapshot.membership, log.lastIndex);
    }
  }
  acknowledge(core, message, log.commit);
}

/** Every leader has all committed entries, unless a voter has forgotten one without noticing. */
function checkCommitted({ log }: Core, append: Append): void {
  const { previousIndex, previousTerm, entries } = append;
  if (previousIndex > log.commit) return;
  const index = Math.min(log.commit, previousIndex + entries.length);
  const term = index === previousIndex ? previousTerm : entries[index - previousIndex - 1]?.term;
  const own = log.termOf(index);
  if (own !== undefined && own !== term) throw leaderLostEntry(append.from, index);
}

function acknowledge(core: Core, message: Message, index: number): void {
  core.outbox.acknowledge({ from: core.id, to: message.from, term: core.term, index });
}

/** The hint lets the leader skip whole terms, rather than probe entry by entry (section 3.5). */
function reject(core: Core, append: Append): void {
  const { log } = core;
  const hintIndex = log.lastAtOrBelowTerm(append.previousIndex, append.previousTerm);
  core.outbox.sendAfterDurable({
    type: "appendReply",
    from: core.id,
    to: append.from,
    term: core.term,
    index: append.previousIndex,
    reject: true,
    hintIndex,
    hintTerm: log.termOf(hintIndex) ?? 0,
  });
}

/**
 * A joining node knows no members. The log alone can't tell it, because the initial members aren't
 * in it; from the changes alone it could conclude that it is alone, and elect itself. So it accepts
 * no entries, and asks for a snapshot, which has the membership. Every log matches at index 0, so a
 * rejection there signals this.
 */
function rejectAll(core: Core, append: Append): void {
  core.outbox.sendAfterDurable({
    type: "appendReply",
    from: core.id,
    to: append.from,
    term: core.term,
    index: 0,
    reject: true,
    hintIndex: 0,
    hintTerm: 0,
  });
}

function assertWellFormed(append: Append): void {
  let { previousIndex: index, previousTerm: term } = append;
  for (const entry of append.entries) {
    index += 1;
    assert(
      entry.index === index,
      "append from {}: entry {} at {}",
      append.from,
      entry.index,
      index,
    );
    assert(entry.term >= term && entry.term <= append.term, "append from {}: terms", append.from);
    ({ term } = entry);
  }
}
