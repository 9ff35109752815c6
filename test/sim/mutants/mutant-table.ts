/** The mutants, grouped by the component they break. Each edits its source file by exact text. */
import { BACKUP_MUTANTS } from "../backup/mutants.ts";
import { MEMBER_SET_MUTANTS } from "../member-set/mutants.ts";
import type { Mutant } from "./mutants.ts";
import { READ_LEASE_MUTANTS } from "./read-lease-mutants.ts";
import { SERVERLESS_MUTANTS } from "../serverless/protocol-mutants.ts";
import { SHRINK_MUTANTS } from "./shrink-mutants.ts";
import { SLEEP_MUTANTS } from "../sleep/mutants.ts";
import { STALL_MUTANTS } from "./stall-mutants.ts";
import { STEP_MUTANTS } from "./step-mutants.ts";
import { WATCH_AND_LEASE_MUTANTS } from "./watch-and-lease-mutants.ts";
import { DIVERGENCE, STALE_READ, TWO_LEADERS, UNEXPLAINED_WRITE } from "./violations.ts";
import { DAMAGE_MUTANTS } from "./damage-mutants.ts";
import { EARLY_COMMIT_MUTANTS } from "./early-commit-mutants.ts";
import { REPAIR_MUTANTS } from "./repair-mutants.ts";

export const MUTANTS: readonly Mutant[] = [
  // The log and the disk.
  {
    name: "skipFlush",
    breaks: "records of the log are written, and never flushed",
    failsWith: /write-ahead log damaged|has lost a part of its data/,
    edits: [
      {
        file: "node-runner/storage/wal/write-ahead-log.ts",
        find: "file.writeDurable(position, sealed, done);",
        replace: "file.write(position, sealed); this.#schedule(() => this.#endGroup(undefined));",
      },
    ],
    seedsMax: 40,
  },
  {
    name: "durableBeforeFlush",
    breaks: "the log reports a record as durable while its write is in flight",
    failsWith: /write-ahead log damaged|has lost a part of its data/,
    edits: [
      {
        file: "node-runner/storage/wal/write-ahead-log.ts",
        find: "file.writeDurable(position, sealed, done);",
        replace:
          "file.writeDurable(position, sealed, (fault) => fault && this.#fail(fault)); this.#schedule(() => this.#endGroup(undefined));",
      },
    ],
    seedsFrom: 3,
    seedsMax: 60,
  },
  {
    name: "failedFlushIgnored",
    breaks: "the log goes on after a flush has failed",
    failsWith: /goes on after a flush has failed/,
    edits: [
      {
        file: "node-runner/storage/wal/write-ahead-log.ts",
        find: "if (fault !== undefined) return this.#fail(fault);",
        replace: "",
      },
    ],
    seedsFrom: 2,
    seedsMax: 40,
  },
  {
    name: "rotTakenForTheEnd",
    breaks: "an unreadable record ends the log, although later ones show that it was durable",
    failsWith: /rot in .* was taken for/,
    edits: [
      {
        file: "node-runner/storage/wal/replay.ts",
        find: "if (found === undefined) return;",
        replace: "if (found === undefined || true) return;",
      },
      {
        file: "node-runner/storage/wal/replay.ts",
        find: "if (rest.length > 1) throw this.#damage",
        replace: "if (rest.length > 1_000) throw this.#damage",
      },
    ],
    seedsMax: 60,
  },
  {
    name: "logCutBeforeBackendFlushed",
    breaks: "the log is compacted up to the applied index, not the backend's durable index",
    failsWith: /the log begins at \d+, \d+ is applied/,
    edits: [
      {
        file: "shared/peer/consensus/log-keeper.ts",
        find: "const target = Math.min(backend.durableIndex, wanted);",
        replace: "const target = wanted;",
      },
    ],
    race: "crashAfterTruncation",
    seedsMax: 50,
  },
  {
    name: "appliedIndexApart",
    breaks: "the applied index isn't written with the effects: entries are applied twice",
    failsWith: DIVERGENCE,
    edits: [
      {
        file: "shared/backend/memory-backend.ts",
        find: "this.#durable = { tables: new Tables(this.#tables), index: this.#visibleIndex };",
        replace:
          "this.#durable = { tables: new Tables(this.#tables), index: Math.max(this.#durable.index, this.#visibleIndex - 3) };",
      },
    ],
    seedsMax: 60,
  },

  // Consensus.
  {
    name: "ackBeforeDurable",
    breaks: "acknowledgements and votes are sent before their state is durable",
    failsWith: DIVERGENCE,
    edits: [
      {
        file: "shared/peer/consensus/durable-queue.ts",
        find: "if (batch.writtenSequence > this.#durable) break;",
        replace: "",
      },
    ],
    seedsFrom: 4,
    seedsMax: 60,
  },
  {
    name: "termAndVoteForgotten",
    breaks: "a restart begins with the log's term, without the term and vote that were stored",
    failsWith: TWO_LEADERS,
    edits: [
      {
        file: "shared/peer/consensus/open-raft.ts",
        find: "const stored = log.hardState ?? { term: 0, vote: undefined, commit: 0 };",
        replace:
          "const stored = { term: log.termOf(log.lastIndex) ?? 0, vote: undefined, commit: log.hardState?.commit ?? 0 };",
      },
    ],
    elections: true,
    seedsMax: 20,
  },
  {
    name: "voteTwice",
    breaks: "a member votes for everyone who asks in a term",
    failsWith: /both lead term|only a candidate is elected/,
    edits: [
      {
        file: "shared/raft/election.ts",
        find: "const free = core.vote === undefined && core.leader === undefined;",
        replace: "const free = true;",
      },
    ],
    seedsFrom: 5,
    seedsMax: 100,
  },
  {
    name: "voteForShorterLog",
    breaks: "a vote doesn't ask whether the candidate's log is complete",
    failsWith: /has committed entries up to \d+, but this member was elected with a log that ends/,
    edits: [
      {
        file: "shared/raft/election.ts",
        find: "const granted = mayVote && core.log.isUpToDate(request.lastIndex, request.lastTerm);",
        replace: "const granted = mayVote;",
      },
    ],
    seedsFrom: 5,
    seedsMax: 60,
  },
  {
    name: "termNotChecked",
    breaks: "messages of older terms count like those of the current one",
    failsWith: TWO_LEADERS,
    edits: [
      {
        file: "shared/raft/raft.ts",
        find: `    if (message.term < core.term) this.#respondToStale(message);
    else if (message.term === core.term || this.#enterTermOf(message)) this.#dispatch(message);`,
        replace:
          "    if (message.term <= core.term || this.#enterTermOf(message)) this.#dispatch(message);",
      },
    ],
    seedsFrom: 3,
    seedsMax: 60,
  },
  {
    name: "commitByMinority",
    breaks: "an entry is committed by one member too few",
    failsWith: DIVERGENCE,
    edits: [
      {
        file: "shared/raft/quorum.ts",
        find: "return values[count - majority] as number;",
        replace: "return values[Math.min(count - 1, count - majority + 1)] as number;",
      },
    ],
    seedsFrom: 3,
    seedsMax: 40,
  },
  {
    name: "logNotMatched",
    breaks: "a follower appends entries without the log matching check",
    failsWith: DIVERGENCE,
    edits: [
      {
        file: "shared/raft/follower.ts",
        find: "if (!log.matches(append.previousIndex, append.previousTerm)) {",
        replace: "if (append.previousIndex > log.lastIndex) {",
      },
    ],
    race: "divergentLog",
    seedsMax: 50,
  },
  {
    name: "proposalForwardedTwice",
    breaks: "a forwarded proposal enters the log twice",
    failsWith: UNEXPLAINED_WRITE,
    edits: [
      {
        file: "shared/raft/raft.ts",
        find: "    const refusal = proposeAsLeader(core, forwarded.entries);",
        replace: `    if (core.log.lastIndex % 16 === 0) proposeAsLeader(core, forwarded.entries);
    const refusal = proposeAsLeader(core, forwarded.entries);`,
      },
    ],
    seedsMax: 20,
  },

  // Reads.
  {
    name: "forwardedInAnyTerm",
    breaks: "a forwarded proposal is taken or passed on in a later term than its own",
    failsWith: UNEXPLAINED_WRITE,
    edits: [
      {
        file: "shared/raft/raft.ts",
        find: `    if (core.role !== "leader" || forwarded.term !== core.term) return "noLeader";`,
        replace: "",
      },
      {
        file: "shared/raft/raft.ts",
        find: "    const refusal = proposeAsLeader(core, forwarded.entries);",
        replace: "    const refusal = propose(core, forwarded.entries);",
      },
    ],
    race: "lateProposal",
    seedsMax: 50,
  },
  {
    name: "copiesTaken",
    breaks: "a leader takes a forwarded proposal again when it is sent again",
    failsWith: UNEXPLAINED_WRITE,
    edits: [
      {
        file: "shared/peer/consensus/forwarded-proposals.ts",
        find: "return sequence === undefined || !taken.has(sequence);",
        replace: "return true;",
      },
      {
        file: "shared/peer/consensus/forwarded-proposals.ts",
        find: "if (sequence !== undefined) taken.add(sequence);",
        replace: "",
      },
    ],
    seedsFrom: 6,
    seedsMax: 60,
  },
  {
    name: "proposedAgainTooSoon",
    breaks: "what an old leader took is proposed again before the new one's first entry is applied",
    failsWith: UNEXPLAINED_WRITE,
    edits: [
      {
        file: "shared/peer/consensus/proposals.ts",
        find: `  leaderFound(): void {
    this.#due = true;`,
        replace: `  leaderFound(): void {
    this.#due = true;
    for (const each of this.#pending.values()) {
      if (each.takenIn !== undefined) this.#queue.push(each);
      each.takenIn = undefined;
    }`,
      },
    ],
    seedsMax: 20,
  },
  {
    name: "proposedAgainAfterSnapshot",
    breaks: "what a snapshot may have brought is proposed again",
    failsWith: UNEXPLAINED_WRITE,
    edits: [
      {
        file: "shared/peer/consensus/proposals.ts",
        find: "if (proposal.takenIn !== undefined) proposal.mayBeApplied = true;",
        replace: "",
      },
    ],
    seedsFrom: 11,
    seedsMax: 60,
  },
  {
    name: "anyAskerMakesAQuorum",
    breaks: "a leader answers a follower's read at once, although the two are no quorum",
    failsWith: STALE_READ,
    edits: [
      { file: "shared/raft/reading.ts", find: " && core.tracker.isQuorumWith(from)", replace: "" },
    ],
    race: "minorityRead",
    seedsMax: 50,
  },
  {
    name: "readWithoutQuorum",
    breaks: "a leader answers reads without asking whether it still leads",
    failsWith: STALE_READ,
    edits: [
      {
        file: "shared/raft/reading.ts",
        find: "if (!hasLease(core, now)) return core.reads.add(read);",
        replace: "",
      },
    ],
    seedsFrom: 13,
    seedsMax: 100,
  },
  {
    name: "readJoinsOlderRound",
    breaks: "a read joins a confirmation that began before it arrived",
    failsWith: STALE_READ,
    edits: [
      {
        file: "shared/peer/consensus/read-index.ts",
        find: "    this.#joining.push({ owner, deadline });",
        replace: `    const [inFlight] = this.#rounds.values();
    if (inFlight === undefined) this.#joining.push({ owner, deadline });
    else inFlight.waiters = [...inFlight.waiters, { owner, deadline }];`,
      },
    ],
    race: "overlappingReads",
    seedsMax: 50,
  },
  {
    name: "readBeforeApplied",
    breaks: "a confirmed read doesn't wait until its index is applied",
    failsWith: STALE_READ,
    edits: [
      {
        file: "shared/peer/consensus/read-index.ts",
        find: "if (state.index <= applied) this.#tell(confirmed);",
        replace: "if (state.index >= 0) this.#tell(confirmed);",
      },
    ],
    seedsMax: 20,
  },

  // Reads under the leader lease.
  {
    name: "leaseFromTheAnswer",
    breaks:
      "a lease is counted from the heartbeat responses, not from when the heartbeats were sent",
    failsWith: STALE_READ,
    edits: [
      {
        file: "shared/raft/leader-lease.ts",
        find: "return sentAt + milliseconds * (1 - this.#config.driftMax);",
        replace: "return (this.#tickedAt ?? 0) + milliseconds * (1 - this.#config.driftMax);",
      },
    ],
    race: "lateHeartbeatResponses",
    seedsMax: 50,
  },
  {
    name: "leaseKeptInTransfer",
    breaks: "a leader keeps reading under its lease during a leadership transfer",
    failsWith: STALE_READ,
    edits: [
      {
        file: "shared/raft/transfer.ts",
        find: "core.lease.forfeit();",
        replace: "",
      },
    ],
    leaderLease: true,
    seedsFrom: 6,
    seedsMax: 100,
  },

  // Apply and snapshots.
  {
    name: "applyAsksTheClock",
    breaks: "what apply does depends on the member's own clock",
    failsWith: DIVERGENCE,
    edits: [
      {
        file: "shared/peer/state/state-machine.ts",
        find: "return this.#write(batch, (context) => applyPut(put, context));",
        replace: `return this.#write(batch, (context) => {
          const value = Math.floor(batch.now) % 40 === 0 ? put.value.slice(1) : put.value;
          return applyPut({ ...put, value }, context);
        });`,
      },
    ],
    seedsMax: 20,
  },
  {
    name: "snapshotWithoutItsEnd",
    breaks: "a snapshot is installed without the last row of each of its parts",
    failsWith: DIVERGENCE,
    edits: [
      {
        file: "shared/peer/consensus/snapshot-intake.ts",
        find: "for (const [key, value] of chunk.rows) writer.put(chunk.table, key, value);",
        replace:
          "for (const [key, value] of chunk.rows.slice(0, -1)) writer.put(chunk.table, key, value);",
      },
    ],
    seedsFrom: 2,
    seedsMax: 60,
  },
  {
    name: "snapshotWithoutMembers",
    breaks: "Raft ignores the membership in a snapshot",
    failsWith: /no progress after everything had healed/,
    edits: [
      {
        file: "shared/raft/follower.ts",
        find: "core.tracker.setMembership(snapshot.membership, log.lastIndex);",
        replace: "",
      },
    ],
    seedsFrom: 11,
    seedsMax: 150,
  },
  {
    name: "jointChangeStays",
    breaks: "a joint change of the members never ends",
    failsWith: /no progress after everything had healed: the members differ/,
    edits: [
      {
        file: "shared/raft/proposals.ts",
        find: "appendEntries(core, LEAVE_JOINT);",
        replace: "if (core.id === '') appendEntries(core, LEAVE_JOINT);",
      },
    ],
    jointChanges: true,
    seedsFrom: 2,
    seedsMax: 60,
  },
  // Members that come back without their data.
  {
    name: "blankDiskTakesPart",
    breaks: "a member takes part at once from an empty disk, whatever it was before",
    failsWith: /takes part although it has lost its disk/,
    edits: [
      {
        file: "shared/peer/admission/admission.ts",
        find: "takesPart: options.hasData || config.forceNewCluster,",
        replace: "takesPart: true,",
      },
    ],
    lostDisks: true,
    seedsFrom: 3,
    seedsMax: 20,
  },
  {
    name: "otherDiskIgnored",
    breaks: "a member known with another disk id is admitted",
    failsWith: /takes part although it has lost its disk/,
    edits: [
      {
        file: "shared/peer/admission/evidence.ts",
        find: 'return { kind: "lost", by };',
        replace: "continue;",
      },
      {
        file: "shared/peer/admission/admission.ts",
        find: "return isLost ? this.#lose(from) : undefined;",
        replace: "return;",
      },
    ],
    lostDisks: true,
    seedsFrom: 3,
    seedsMax: 20,
  },
  {
    name: "retriedWriteAppliedAgain",
    breaks: "a write that was sent again is applied again",
    failsWith: UNEXPLAINED_WRITE,
    edits: [
      {
        file: "shared/peer/state/state-machine.ts",
        find: 'if (memory.kind === "known") return decodeOutcome(memory.outcome);',
        replace: "",
      },
    ],
    seedsMax: 60,
  },
  {
    name: "compactedStillRead",
    breaks: "revisions are answered although they were compacted",
    failsWith: /was answered after its compaction/,
    edits: [
      {
        file: "shared/mvcc/mvcc-store.ts",
        find: 'if (revision < this.#compactRevision) return { code: "compacted" };',
        replace: "",
      },
    ],
    seedsMax: 60,
  },
  {
    name: "compactionDropsLiveRows",
    breaks: "a compaction removes the newest row of a key when it is older than its target",
    failsWith: DIVERGENCE,
    edits: [
      {
        file: "shared/mvcc/backend-compaction.ts",
        find: "if (isDeletedBy(newest, target - 1))",
        replace: "if (mainOfKeyRow(newest) < target)",
      },
    ],
    seedsMax: 60,
  },
  {
    name: "deletedKeyRemembered",
    breaks: "a put after a delete counts versions on, on members that have not restarted since",
    failsWith: /a page is a part of its range|, elsewhere |not linearizable/,
    edits: [
      {
        file: "shared/mvcc/backend-transaction.ts",
        find: "else this.#owner.recent.delete(kv.key);",
        replace: "",
      },
    ],
    seedsMax: 60,
  },

  ...WATCH_AND_LEASE_MUTANTS,
  ...READ_LEASE_MUTANTS,
  ...SHRINK_MUTANTS,
  ...DAMAGE_MUTANTS,
  ...EARLY_COMMIT_MUTANTS,
  ...REPAIR_MUTANTS,
  ...SERVERLESS_MUTANTS,
  ...MEMBER_SET_MUTANTS,
  ...SLEEP_MUTANTS,
  ...STALL_MUTANTS,
  ...STEP_MUTANTS,
  ...BACKUP_MUTANTS,
];
