/** Creates the Raft core from a host's storage, both when bootstrapping a cluster and at a restart. */
import { assert } from "../../base/assert.ts";
import { LIMITS } from "../../base/limits.ts";
import type { LogStore } from "../../raft/log-store.ts";
import { createRaft } from "../../raft/raft.ts";
import type { HardState, LogReader, RaftNode, SnapshotMark } from "../../raft/types.ts";
import type { Repair } from "../admission/disk-record.ts";
import { budgetsOf } from "../budgets.ts";
import type { Host } from "../host.ts";
import { assertVersion, baseVersionOf } from "./version-keeper.ts";
import { MemberRemovedError } from "./membership-keeper.ts";
import type { PeerConfig } from "../peer.ts";
import { sleepTraits } from "../sleep-traits.ts";
import { forcedLog, REVISIONS_REUSED } from "./force-new-cluster.ts";
import { clusterIdOf } from "../state/member-table.ts";
import type { StateMachine } from "../state/state-machine.ts";

export interface OpenedRaft {
  readonly raft: RaftNode;
  readonly hardState: HardState;
  /** The log writes made during startup, by which the log's sequence numbers exceed Raft's. */
  readonly sequenceOffset: number;
}

/** Checks that the store belongs to this cluster and member, or initializes a new one. */
export function openMembership(host: Host, config: PeerConfig, state: StateMachine): void {
  const stored = clusterIdOf(host.backend);
  if (stored === undefined) {
    const members = config.bootstrapMembers.map((member) => ({
      ...member,
      clientUrls: [],
      isLearner: false,
      // As in etcd, members have no name until they have started.
      name: "",
    }));
    const version = config.bootstrapVersion ?? baseVersionOf(config);
    state.members.bootstrap(config.clusterId, members, { backend: host.backend, version });
  } else if (stored !== config.clusterId) {
    throw new Error(
      `the data belong to cluster ${stored.toString(16)}, not to ${config.clusterId.toString(16)}`,
    );
  }
  assertVersion(state, config);
  const { members } = state;
  if (members.isRemoved(config.memberId)) {
    if (config.forceNewCluster) throw new MemberRemovedError();
    // It starts, because the others may still need its vote (`membership-keeper.ts`).
    return;
  }
  // A joining member knows no members until its first snapshot.
  if (members.members.length > 0 && members.member(config.memberId) === undefined) {
    throw new Error(`member ${config.memberId.toString(16)} is not in this cluster`);
  }
}

export function openRaft(
  host: Host,
  config: PeerConfig,
  options: {
    readonly state: StateMachine;
    readonly seed: number;
    /** The unfinished repair, if any. It has the term and vote that a new log lacks. */
    readonly repair?: Repair | undefined;
    snapshot(): SnapshotMark | undefined;
  },
): OpenedRaft {
  const { log } = host;
  const { state } = options;
  const { hardState, writes } = joinLogAndState(host, config, state, options.repair);
  const reader: LogReader = {
    get firstIndex() {
      return log.firstIndex;
    },
    get lastIndex() {
      return log.lastIndex;
    },
    termOf: (index) => log.termOf(index),
    slice: (low, high, bytesMax) => log.slice(low, high, bytesMax),
    fetch: log.fetch?.bind(log),
    hasMembership: log.hasMembership?.bind(log),
    snapshot: () => options.snapshot(),
  };
  const raft = createRaft(
    {
      id: String(config.memberId),
      electionTicks: config.electionTicks,
      heartbeatTicks: LIMITS.heartbeatTicks,
      seed: options.seed,
      hardState,
      membership: state.members.membership,
      // A member that has set its database aside applies nothing until it has a copy that the log continues.
      applied: Math.max(state.appliedIndex, log.firstIndex - 1),
      preVote: true,
      checkQuorum: true,
      leaderLease:
        config.leaseReads === true
          ? { tickMilliseconds: config.tickMilliseconds, driftMax: LIMITS.clockDriftMax }
          : undefined,
      appendBytesMax: LIMITS.appendBytesMax,
      appendsInFlightMax: LIMITS.appendsInFlightMax,
      appendBytesInFlightMax: LIMITS.appendBytesInFlightMax,
      uncommittedBytesMax: budgetsOf(config).uncommittedBytes,
      committedBytesMax: LIMITS.committedBytesMax,
      holdsCommits: true,
      quiesces: sleepTraits(host).electsOnDemand,
      resumesAlone: log.setAlone !== undefined,
    },
    reader,
  );
  return { raft, hardState, sequenceOffset: writes };
}

/** Makes the log continue where the state ends, and counts the `writes` that this takes. */
function joinLogAndState(
  host: Host,
  config: PeerConfig,
  state: StateMachine,
  repair: Repair | undefined,
): { readonly hardState: HardState; readonly writes: number } {
  const { log } = host;
  const applied = state.appliedIndex;
  let hardState = lastHardState(log, state);
  const kept = repair?.lost === "database" ? undefined : repair;
  if (kept !== undefined && kept.term >= hardState.term) {
    hardState = { ...hardState, term: kept.term, vote: kept.vote };
  }
  let writes = 0;
  const logged = log.termOf(applied);
  if (log.lastIndex < applied || (logged !== undefined && logged !== state.appliedTerm)) {
    // The state is ahead of the log: committed entries were applied before this log was flushed, or
    // a snapshot was installed. Everything applied is committed, so conflicting entries are not.
    // The log restarts after the state.
    writes = 1;
    log.append({
      sequence: 1,
      snapshot: { index: applied, term: state.appliedTerm },
      hardState,
      entries: [],
      mustSync: true,
    });
  }
  const unfinished = state.unfinishedEntry;
  if (unfinished !== undefined) {
    // It is committed, and nothing else may take its place: the backend holds a part of it.
    const { index, term } = unfinished;
    const entries = log.termOf(index) === term ? [] : [unfinished];
    const own = hardState.term >= term ? hardState : { term, vote: undefined };
    hardState = { ...own, commit: Math.max(hardState.commit, index) };
    writes += 1;
    log.append({ sequence: writes, snapshot: undefined, hardState, entries, mustSync: true });
  }
  const forced = config.forceNewCluster ? forcedLog(log, config, { state, hardState }) : undefined;
  if (forced !== undefined) {
    writes += 1;
    ({ hardState } = forced);
    const { entries } = forced;
    log.append({ sequence: writes, snapshot: undefined, hardState, entries, mustSync: true });
    host.report("warn", "made this member a cluster of its own: the others are removed", {
      others: forced.removed,
    });
    if ((config.bumpRevision ?? 0) === 0) host.report("warn", REVISIONS_REUSED);
  }
  assert(
    log.firstIndex <= applied + 1 || repair?.lost === "database",
    `the log begins at ${log.firstIndex}, ${applied} is applied`,
  );
  return { hardState, writes };
}

/** Returns the log's hard state, raised to what the state proves. */
function lastHardState(log: LogStore, state: StateMachine): HardState {
  const stored = log.hardState ?? { term: 0, vote: undefined, commit: 0 };
  // The state may hold entries of a term that the log never saw, so no vote was cast in it here.
  const term = Math.max(stored.term, state.appliedTerm);
  return {
    term,
    vote: term === stored.term ? stored.vote : undefined,
    commit: Math.max(stored.commit, state.appliedIndex),
  };
}
