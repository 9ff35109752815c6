/**
 * The leader's side of log replication (thesis sections 3.5, 3.6.2 and 10.2.1): what each member is
 * sent, what its responses mean, and how far the log is committed.
 *
 * Appends are assembled when a `Ready` is taken, not for each entry. One append then carries
 * everything that was proposed since the last, and the commit index.
 */
import { assert } from "../base/assert.ts";
import type { Core } from "./core.ts";
import { votersLostLog } from "./log-lost-error.ts";
import { bytesOf } from "./memory-log.ts";
import type { Progress } from "./progress.ts";
import { confirmWhenCommitted } from "./retirement.ts";
import { handOverWhenCaughtUp } from "./transfer.ts";
import type { Entry, Message, NodeId } from "./types.ts";

export type AppendReply = Extract<Message, { type: "appendReply" }>;

const NO_ENTRIES: readonly Entry[] = [];

/** The last slice that was read: followers in step with each other share it. */
interface Shared {
  low: number;
  entries: readonly Entry[];
}

/** Sends every member the appends that are due. */
export function replicate(core: Core): void {
  assert(core.role === "leader", "only a leader replicates");
  core.replicationDue = false;
  const shared: Shared = { low: 0, entries: NO_ENTRIES };
  const { lastIndex, commit } = core.log;
  for (const progress of core.tracker.peers) {
    while (progress.wantsAppend(lastIndex, commit)) {
      if (!sendAppend(core, progress, shared)) break;
    }
  }
}

/** True when an append went out; else a snapshot did, or nothing can go now. */
function sendAppend(core: Core, progress: Progress, shared: Shared): boolean {
  const { log } = core;
  const previousIndex = progress.next - 1;
  const previousTerm = log.termOf(previousIndex);
  const compacted = previousTerm === undefined || progress.next < log.firstIndex;
  if (compacted || progress.snapshotWanted) {
    sendSnapshot(core, progress);
    return false;
  }
  const room = progress.state === "probe" || !progress.inflights.full;
  const entries = room ? entriesFrom(core, progress.next, shared) : NO_ENTRIES;
  if (typeof entries === "string") {
    if (entries === "unreadable") sendSnapshot(core, progress);
    return false;
  }
  core.outbox.send({
    type: "append",
    from: core.id,
    to: progress.id,
    term: core.term,
    previousIndex,
    previousTerm,
    entries,
    commit: log.commit,
  });
  progress.sentAppend({ count: entries.length, bytes: bytesOf(entries), commit: log.commit });
  return true;
}

function entriesFrom(
  core: Core,
  low: number,
  shared: Shared,
): readonly Entry[] | "loading" | "unreadable" {
  const { log, config } = core;
  if (low > log.lastIndex) return NO_ENTRIES;
  if (shared.low !== low) {
    const fetched = log.fetch(low);
    if (fetched?.kind === "loading") return "loading";
    // A snapshot can replace only applied entries. For any other, `slice` throws, and the host repairs its log.
    if (fetched?.kind === "unreadable" && low <= log.applied) return "unreadable";
    const last = Math.min(log.lastIndex, fetched?.kind === "ready" ? fetched.lastIndex : Infinity);
    shared.entries = log.slice(low, last + 1, config.appendBytesMax);
    shared.low = low;
  }
  return shared.entries;
}

/** The entries that this member needs next are compacted or unreadable: it gets a snapshot (chapter 5). */
function sendSnapshot(core: Core, progress: Progress): void {
  // An inactive member would only tie up the stream; a heartbeat response reactivates it.
  const snapshot = progress.recentlyActive ? core.log.snapshot() : undefined;
  if (snapshot === undefined) {
    if (progress.state === "replicate") progress.becomeProbe();
    progress.paused = true;
    return;
  }
  assert(snapshot.index >= core.log.firstIndex - 1, "a snapshot that the log continues");
  core.outbox.send({
    type: "snapshot",
    from: core.id,
    to: progress.id,
    term: core.term,
    snapshot,
  });
  progress.becomeSnapshot(snapshot.index);
}

export function takeAppendReply(core: Core, reply: AppendReply): void {
  const progress = core.tracker.progress.get(reply.from);
  if (progress === undefined) return;
  progress.recentlyActive = true;
  if (reply.reject) {
    const { hintIndex, hintTerm } = reply;
    // Term 0 means that the member has compacted that entry, so only its index is usable.
    const retryAt = hintTerm > 0 ? core.log.lastAtOrBelowTerm(hintIndex, hintTerm) : hintIndex;
    const isNews =
      reply.index === 0 ? progress.rejectedAll() : progress.rejected(reply.index, retryAt);
    if (isNews) core.replicationDue = true;
    return;
  }
  const { lastIndex } = core.log;
  if (reply.index > lastIndex) throw votersLostLog(reply.from, reply.index, lastIndex);
  const probed = progress.state === "probe" && progress.match === reply.index;
  if (!progress.accepted(reply.index) && !probed) return;
  core.replicationDue = true;
  progress.inflights.freeTo(reply.index);
  if (progress.state === "probe") progress.becomeReplicate();
  else if (progress.state === "snapshot" && progress.match + 1 >= core.log.firstIndex) {
    // The log continues what the member now has, so it needs no snapshot.
    progress.becomeReplicate();
  }
  advanceCommit(core);
  if (reply.from === core.transferee) handOverWhenCaughtUp(core, progress);
}

/** This node's own entries up to the log's durable index count for it (section 10.2.1). */
export function ownEntriesDurable(core: Core): void {
  const { self } = core.tracker;
  if (core.role !== "leader" || self === undefined) return;
  if (self.accepted(core.log.durableIndex)) advanceCommit(core);
}

/**
 * Commits what a quorum holds durably, but only up to an entry of the own term: earlier ones are
 * committed along with it, never by counting alone (section 3.6.2, figure 3.7).
 */
export function advanceCommit(core: Core, index: number = core.tracker.committed()): void {
  if (index < core.termStart) return;
  assert(index <= core.log.lastIndex, "committed {}, log up to {}", index, core.log.lastIndex);
  if (!core.log.commitTo(index)) return;
  core.replicationDue = true;
  confirmWhenCommitted(core);
}

/** Sends a heartbeat. Its commit index never exceeds what the follower has. */
export function sendHeartbeat(core: Core, progress: Progress): void {
  core.outbox.send({
    type: "heartbeat",
    from: core.id,
    to: progress.id,
    term: core.term,
    commit: Math.min(progress.match, core.log.commit),
    round: core.reads.newest,
    sentAt: core.lease.sentAt,
  });
}

/** Handles a failed delivery: the pipelined appends are probably lost. */
export function unreachable(core: Core, to: NodeId): void {
  const progress = core.tracker.progress.get(to);
  if (core.role === "leader" && progress?.state === "replicate") progress.becomeProbe();
}

/** A snapshot stream has ended. */
export function snapshotReported(core: Core, to: NodeId, outcome: "delivered" | "failed"): void {
  const progress = core.tracker.progress.get(to);
  if (core.role !== "leader" || progress?.state !== "snapshot") return;
  if (outcome === "failed") progress.pendingSnapshot = 0;
  progress.becomeProbe();
  // The member may still be installing it; its acknowledgement or next heartbeat response unpauses.
  progress.paused = true;
}
