/**
 * Applies committed entries to the state machine in bounded batches, and then notifies Raft, the
 * proposers and waiting readers. It pauses while the backend is congested or a snapshot is
 * installed. A membership entry ends its batch, because Raft must know of the change before any
 * later entry is applied. An entry that takes several steps gets one per event-loop iteration.
 *
 * A batch that meets damage is undone, and its entries are applied one by one, up to the one that fails.
 */
import type { RpcError } from "../../api/errors.ts";
import { assert } from "../../base/assert.ts";
import { EMPTY } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import { damageOrThrow, type StorageDamage } from "../../base/storage-damage.ts";
import { isJoint } from "../../raft/membership.ts";
import type { ConfChange, Entry, RaftNode } from "../../raft/types.ts";
import { CommandError, assertSpoken, commandOf } from "../../wire/command-codec.ts";
import type { Command, MemberCommand } from "../../wire/command.ts";
import type { ApplyResult, CommandOutcome, StateMachine } from "../state/state-machine.ts";
import { LeasesAhead } from "./unapplied-leases.ts";
import type { ReadIndexRounds } from "./read-index.ts";
import { raftChangeOf, type MemberChanges } from "./member-changes.ts";
import type { Proposals } from "./proposals.ts";

/** Backend batches that one turn applies, before it yields to the event loop. */
const APPLY_BATCHES_PER_TURN_MAX = 4;
/**
 * An event-loop iteration that has applied entries for this long leaves the rest to the next one.
 * It stops between entries: a hundred deletes of 1000 keys each take a second.
 */
export const APPLY_MILLISECONDS = 20;

/** The meaning of a membership entry without a command. */
const LEAVE_JOINT: ConfChange = { steps: [], transition: "auto", context: EMPTY };

/** An entry whose steps take this long is a large write, which requests may wait behind. */
const LARGE_WRITE_MILLISECONDS = 1000;
/** How long after a step they keep waiting: for the next step, or for the entries behind the last. */
const STEP_PATIENCE_MILLISECONDS = 2000;

export interface DamageListener {
  /** The backend has undone a batch, so everything in memory must be loaded from it again. */
  batchUndone(): void;
  /** An entry can't be applied. Either it halts the member, or it returns the error that refuses the entry. */
  entryFailed(
    entry: Entry,
    command: Command | undefined,
    damage: StorageDamage,
  ): RpcError | undefined;
}

export interface ApplierParts {
  readonly damageListener: DamageListener;
  /** The newest version that this member can read. */
  readonly version: number;
  readonly state: StateMachine;
  readonly raft: RaftNode;
  readonly proposals: Proposals;
  readonly changes: MemberChanges;
  readonly confirmations: ReadIndexRounds;
  now(): number;
  /** Called after a batch or a step is applied, before its waiters are notified. */
  applied(): void;
  /** Called after the membership has changed. */
  membersChanged(): void;
}

export class Applier {
  /** True while nothing may be applied to a damaged database. */
  isHalted = false;
  readonly #parts: ApplierParts;
  /** Committed, not yet applied. */
  #queue: Entry[] = [];
  /** The index of the last queued membership entry; batches search for one up to it. */
  #lastChange = 0;
  #paused = false;
  /**
   * The applied index that Raft knows. It lags the state's while Raft hasn't seen an installed
   * snapshot.
   */
  #raftApplied: number;
  /** When this event-loop iteration's budget ends; undefined until it has applied something. */
  #turnEnd: number | undefined;
  /** The state's `rowsWorked` at which it ends too, since the clock may stand still. */
  #turnEndRows = Infinity;
  /** The command of the queue's first entry while that is between two steps. */
  #begun: { readonly entry: Entry; readonly command: Command; readonly at: number } | undefined;
  /** When a large write last made a step. */
  #steppedAt = Number.NEGATIVE_INFINITY;
  /** Undefined unless `readAhead` has seen entries that are still unapplied. */
  #leasesAhead: LeasesAhead | undefined;
  /** The read leases' `endedCount` when held-back proposals were last offered. */
  #endedCount = 0;
  /** The last entry of the latest batch that has met damage. */
  #suspectIndex = 0;
  /** A refused entry. Later ones wait until that is durable, because a restart could not refuse it again. */
  #refused: { readonly entry: Entry; readonly error: RpcError } | undefined;

  constructor(parts: ApplierParts) {
    this.#parts = parts;
    this.#raftApplied = parts.state.appliedIndex;
  }

  get waitingCount(): number {
    return this.#queue.length;
  }

  get raftApplied(): number {
    return this.#raftApplied;
  }

  get congested(): boolean {
    if (this.isHalted) return false;
    if (this.#refused !== undefined) return true;
    return this.#queue.length > 0 && this.#parts.state.backend.congested;
  }

  /** True if `run` has something to do. */
  get canRun(): boolean {
    return this.#queue.length > 0 && !this.#paused && !this.isHalted && !this.congested;
  }

  /** True while a large write that is making progress explains why requests wait. */
  isBehindLargeWrite(now: number): boolean {
    return now - this.#steppedAt < STEP_PATIENCE_MILLISECONDS;
  }

  push(entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (entry.kind === "membership") this.#lastChange = entry.index;
      this.#queue.push(entry);
    }
  }

  /** Pauses applying while a snapshot replaces the state. */
  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
  }

  /** Called when Raft's log restarts after a snapshot that is already installed. */
  snapshotTaken(index: number): void {
    const { appliedIndex } = this.#parts.state;
    assert(index <= appliedIndex, "a snapshot is installed before raft hears of it");
    this.#settleChanges();
    this.#tellRaft(index);
  }

  /** Applies as much as this event-loop iteration allows. */
  run(): void {
    this.#skipInstalled();
    if (this.#refused !== undefined) this.#endRefusal(this.#refused.entry, this.#refused.error);
    for (let batches = 0; batches < APPLY_BATCHES_PER_TURN_MAX && this.canRun; batches += 1) {
      if (this.#isLate()) return;
      if (this.#turnEnd === undefined) {
        this.#turnEnd = this.#parts.now() + APPLY_MILLISECONDS;
        this.#turnEndRows = this.#parts.state.rowsWorked + LIMITS.stepRowsMax;
      }
      this.#apply(this.#nextBatch());
    }
  }

  endTurn(): void {
    this.#turnEnd = undefined;
  }

  /**
   * Reads some more of the entries that wait behind a large one, and returns what is known of them.
   * They come from the log, because the queue holds only the first few megabytes.
   */
  readAhead(): LeasesAhead {
    const { state, raft } = this.#parts;
    const ahead = (this.#leasesAhead ??= new LeasesAhead(state));
    const unfinished = state.unfinishedEntry;
    ahead.unfinished = unfinished && this.#commandIn(unfinished);
    for (const entry of raft.committedFrom(ahead.knownIndex + 1)) {
      ahead.add(entry, this.#commandIn(entry));
    }
    return ahead;
  }

  readonly #isLate = (): boolean =>
    this.#turnEnd !== undefined &&
    (this.#parts.now() >= this.#turnEnd || this.#parts.state.rowsWorked >= this.#turnEndRows);

  #nextBatch(): readonly Entry[] {
    const queue = this.#queue;
    const isSuspect = (queue[0] as Entry).index <= this.#suspectIndex;
    const countMax =
      this.#parts.state.isMidEntry || isSuspect
        ? 1
        : Math.min(queue.length, LIMITS.applyEntriesMax);
    let count = 0;
    for (let bytes = 0; count < countMax && bytes < LIMITS.applyBytesMax; count += 1) {
      bytes += (queue[count] as Entry).data.length;
    }
    if ((queue[0] as Entry).index <= this.#lastChange) {
      const change = queue.findIndex((entry) => entry.kind === "membership");
      if (change >= 0) count = Math.min(count, change + 1);
    }
    this.#queue = count === queue.length ? [] : queue.slice(count);
    return count === queue.length ? queue : queue.slice(0, count);
  }

  /** A snapshot may have brought entries that raft hands out afterwards. */
  #skipInstalled(): void {
    const first = this.#queue[0];
    const applied = this.#parts.state.appliedIndex;
    if (this.#paused || first === undefined || first.index > applied) return;
    const known = this.#queue.filter((entry) => entry.index <= applied);
    this.#queue = this.#queue.slice(known.length);
    if (known.some((entry) => entry.kind === "membership")) this.#takeMembersOver();
    this.#tellRaft((known[known.length - 1] as Entry).index);
  }

  /** Gives Raft the resulting membership of changes that came with a snapshot. */
  #takeMembersOver(): void {
    const { raft, state } = this.#parts;
    raft.replaceMembership(state.members.membership);
    this.#settleChanges();
  }

  #settleChanges(): void {
    if (!this.#parts.state.members.isJoint) this.#parts.changes.settle();
  }

  #apply(batch: readonly Entry[]): void {
    const { state, proposals, confirmations } = this.#parts;
    const commands: (Command | undefined)[] = [];
    const sequences: number[] = [];
    for (const entry of batch) {
      sequences.push(entry.kind === "normal" ? proposals.sequenceOf(entry) : 0);
      // Own commands are decoded too, since the entry's bytes are their only copy.
      commands.push(this.#commandIn(entry));
    }
    const now = this.#parts.now();
    let results: readonly ApplyResult[];
    try {
      results = state.apply(batch, commands, now, {
        isLate: this.#isLate,
        isAwaited: (position) => sequences[position] !== 0,
      });
    } catch (error) {
      return this.#batchFailed(batch, commands[0], damageOrThrow(error));
    }
    const count = results.length;
    if (count < batch.length) this.#queue = [...batch.slice(count), ...this.#queue];
    const begun = this.#begun;
    this.#begun = undefined;
    if (state.isMidEntry) {
      const entry = batch[count] as Entry;
      const at = begun?.entry === entry ? begun.at : now;
      if (now - at >= LARGE_WRITE_MILLISECONDS) this.#steppedAt = now;
      this.#begun = { entry, command: commands[count] as Command, at };
      this.#turnEnd = Number.NEGATIVE_INFINITY;
      proposals.beingApplied(sequences[count] as number);
    }
    if (count === 0) return this.#parts.applied();
    const last = batch[count - 1] as Entry;
    const lastResult = results[count - 1] as CommandOutcome;
    if (last.kind === "membership") {
      this.#tellOfChange(commands[count - 1] as MemberCommand | undefined, lastResult);
    }
    this.#tellRaft(last.index);
    if (this.#leasesAhead?.knownIndex === last.index) this.#leasesAhead = undefined;
    // This comes first: leases must be promoted before a confirmed keepalive looks at them.
    this.#parts.applied();
    for (let position = 0; position < results.length; position += 1) {
      const sequence = sequences[position] as number;
      const result = results[position];
      if (sequence > 0 && result !== undefined) proposals.settle(sequence, result);
    }
    const { endedCount } = state.readLeases;
    if (endedCount !== this.#endedCount) proposals.offerFreed();
    this.#endedCount = endedCount;
    proposals.appliedIn(last.term);
    if (last.kind === "membership") {
      if (lastResult.kind === "applied") this.#parts.membersChanged();
      this.#parts.changes.applied(last, lastResult);
      this.#settleChanges();
    }
    confirmations.appliedTo(last.index);
  }

  #batchFailed(batch: readonly Entry[], command: Command | undefined, damage: StorageDamage): void {
    const { state, damageListener } = this.#parts;
    const entry = batch[0] as Entry;
    const isUndone = damage.extent !== "structure" && state.appliedIndex < entry.index;
    if (!isUndone) throw damage;
    this.#queue = [...batch, ...this.#queue];
    this.#begun = undefined;
    this.#suspectIndex = Math.max(this.#suspectIndex, entry.index + batch.length - 1);
    damageListener.batchUndone();
    if (batch.length > 1) return;
    const error = damageListener.entryFailed(entry, command, damage);
    if (error === undefined)
      return assert(this.isHalted, "an entry is refused, or halts the member");
    this.#queue.shift();
    state.apply([entry], [undefined], this.#parts.now());
    state.backend.flush();
    this.#refused = { entry, error };
  }

  #endRefusal(entry: Entry, error: RpcError): void {
    const { state, proposals, confirmations } = this.#parts;
    if (state.backend.durableIndex < entry.index) return;
    this.#refused = undefined;
    this.#tellRaft(entry.index);
    this.#parts.applied();
    proposals.refuse(proposals.sequenceOf(entry), error);
    confirmations.appliedTo(entry.index);
  }

  /** Tells Raft of an applied change or, without a command, of the end of a joint one. */
  #tellOfChange(command: MemberCommand | undefined, result: CommandOutcome): void {
    const { raft, state } = this.#parts;
    const leaves = command === undefined && isJoint(raft.status().membership);
    const ended = leaves ? LEAVE_JOINT : undefined;
    const change = command === undefined ? ended : raftChangeOf(command, result);
    const membership = raft.applyMembership(change);
    assert(isJoint(membership) === state.members.isJoint, "raft and the table agree");
  }

  #commandIn(entry: Entry): Command | undefined {
    if (entry.index === this.#begun?.entry.index) return this.#begun.command;
    return entry.data.length === 0 ? undefined : this.#read(entry);
  }

  /** Decodes an entry. One from a newer version can't be skipped, so it throws and stops the member. */
  #read(entry: Entry): Command {
    try {
      const command = commandOf(entry.data);
      assertSpoken(entry.data, command, this.#parts.version);
      return command;
    } catch (cause) {
      if (!(cause instanceof CommandError)) throw cause;
      throw new CommandError(`entry ${entry.index}: ${cause.message}`, { cause });
    }
  }

  #tellRaft(index: number): void {
    this.#raftApplied = Math.max(this.#raftApplied, index);
    this.#parts.raft.applied(index);
  }
}
