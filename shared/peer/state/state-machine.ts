/**
 * The replicated state machine: keys, leases, members and alarms over one backend, changed only by
 * log entries and identically on every member. A batch of entries is one `Backend.apply`, which
 * also stores the applied index and term. After a crash the backend is in the state after some
 * batch, and the log is replayed from there.
 *
 * An entry that needs more than one step's budget takes several applies, between which the member
 * does its other work. Readers see the state before it until its last step, which advances the
 * revision and the applied index. Later entries wait. After a crash it continues from its stored
 * progress (`unfinished-entry.ts`).
 */
import { equalBytes } from "../../base/bytes.ts";
import { AuthTable } from "../../auth/auth-table.ts";
import { commandRefusal } from "../../auth/command-rules.ts";
import { assert } from "../../base/assert.ts";
import type { Backend, BatchWriter } from "../../backend/backend.ts";
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Lessor } from "../../lease/lessor.ts";
import { StepMeter, type Steps } from "../../mvcc/step-meter.ts";
import type { MvccStore, StepBudget, WriteTransaction } from "../../mvcc/store.ts";
import type { RevisionEvents } from "../../mvcc/types.ts";
import type { Entry, SnapshotMark } from "../../raft/types.ts";
import { callerTag } from "../../wire/caller-tag.ts";
import { authorOf, commandOf, writeIdentityOf } from "../../wire/command-codec.ts";
import type { AuthChange, Author, Command, Op, TxnOp, WriteName } from "../../wire/command.ts";
import { receiptResult } from "../../wire/receipt.ts";
import type { PeerObserver } from "../observer.ts";
import type { OpResult } from "../services.ts";
import { applyDeleteRange, applyPut, applyTxn, refused } from "./apply-operations.ts";
import type {
  ApplyResult,
  HeldBack,
  CommandOutcome,
  Refused,
  WriteContext,
} from "./apply-operations.ts";
import { BackupRow } from "./backup-row.ts";
import { applyRevoke } from "./apply-revoke.ts";
import { MemberTable } from "./member-table.ts";
import { OperationCounts } from "./operation-counts.ts";
import { decodeOutcome, encodeOutcome } from "./outcome-codec.ts";
import { PrefixQuotas } from "./prefix-quotas.ts";
import { ReadLeases } from "./read-leases.ts";
import { POOL } from "./dedup-shares.ts";
import { DedupTable } from "./dedup-table.ts";
import type { DedupTableBounds, ScopedIdentity } from "./dedup-table.ts";
import type { ResultSize } from "./results.ts";
import { RevisionTrail } from "./revision-trail.ts";
import { type SteppedParts, SteppedWrite } from "./stepped-write.ts";
import {
  readProgress,
  readUnfinishedEntry,
  removeUnfinishedEntry,
  writeProgress,
  writeUnfinishedEntry,
} from "./unfinished-entry.ts";

export type { ApplyResult, CommandOutcome } from "./apply-operations.ts";

export interface StateParts {
  readonly backend: Backend;
  readonly store: MvccStore;
  readonly lessor: Lessor;
  /** Receives each command's duration, by the host's clock. */
  readonly observed?: Observed | undefined;
  /** Smaller bounds than in production, for tests. */
  readonly writeBounds?: DedupTableBounds;
  /** Called for each change of users or roles, with its log index, once it is visible. */
  readonly authChanged?: (change: AuthChange, index: number) => void;
  /** Receives the events of each apply, in the same turn. */
  readonly changed?: ((events: readonly RevisionEvents[]) => void) | undefined;
  /** The rows of one step. Members may differ in it; tests use a few. */
  readonly stepRows?: number | undefined;
  /** The largest result that is gathered for a waiting client. Unlimited by default. */
  readonly responseMax?: ResultSize | undefined;
}

export interface ApplyOptions {
  /** Asked between entries: true ends the batch. */
  readonly isLate?: () => boolean;
  /** Whether a client waits here for the result of the entry at this position. True by default. */
  readonly isAwaited?: (position: number) => boolean;
}

/** About 5 ms of deleting on Node, and 50 ms in a Durable Object. */
const STEP_ROWS = 1000;
/** An event-loop iteration's `stepRowsMax` rows then hold at most 16 MB of results. */
const BYTES_PER_ROW = 1600;
const UNLIMITED: ResultSize = { keys: Infinity, bytes: Infinity };
/** The changes after which a user's writes may be charged to another share. */
const REGROUPING: ReadonlySet<AuthChange["kind"]> = new Set([
  "enable",
  "disable",
  "userAdd",
  "userDelete",
  "userGrant",
  "userRevoke",
  "roleDelete",
]);

const STALE_AUTHOR = encodeOutcome({ kind: "refused", code: "authOldRevision" }).slice();

/** A command between two of its steps. */
interface Running {
  readonly write: SteppedWrite;
  readonly steps: Steps<CommandOutcome>;
  /** Whether it began before a restart. */
  readonly isResumed: boolean;
}

interface Observed {
  readonly observer: Pick<PeerObserver, "applied">;
  now(): number;
}

export class StateMachine {
  readonly backend: Backend;
  readonly store: MvccStore;
  readonly lessor: Lessor;
  readonly members: MemberTable;
  readonly users: AuthTable;
  readonly counts = new OperationCounts();
  readonly writes: DedupTable;
  readonly readLeases: ReadLeases;
  readonly quotas: PrefixQuotas;
  readonly backup: BackupRow;
  readonly trail: RevisionTrail;
  readonly #authChanged: (change: AuthChange, index: number) => void;
  readonly #onChanged: StateParts["changed"];
  readonly #observed: Observed | undefined;
  readonly #meter = new StepMeter();
  readonly #stepBudget: StepBudget;
  readonly #responseMax: ResultSize;
  readonly #steppedParts: SteppedParts;
  #running: Running | undefined;
  /** The entry that the backend holds a part of. */
  #unfinished: Entry | undefined;
  /** The time that the current entry's steps have taken. */
  #entryMilliseconds = 0;
  /** The events of the current apply, for the watchers. */
  #events: RevisionEvents[] = [];
  #awaitingWhole: (() => void)[] = [];
  /** Increases when a snapshot replaces the state. Reads from before and after must not be combined. */
  replacements = 0;

  constructor(parts: StateParts) {
    this.backend = parts.backend;
    this.store = parts.store;
    this.lessor = parts.lessor;
    this.members = new MemberTable(parts.backend);
    this.users = new AuthTable(parts.backend);
    this.#authChanged = parts.authChanged ?? (() => undefined);
    this.writes = new DedupTable(parts.backend, parts.writeBounds, this.members);
    this.readLeases = new ReadLeases(parts, this.members);
    this.backup = new BackupRow(parts.backend);
    this.quotas = new PrefixQuotas(parts.backend, parts.store, this.members);
    this.trail = new RevisionTrail(parts.store, parts.backend.visibleIndex);
    parts.store.observer = this.quotas;
    this.#onChanged = parts.changed;
    this.#observed = parts.observed;
    this.#stepBudget = { rows: parts.stepRows ?? STEP_ROWS, bytes: LIMITS.stepBytesMax };
    this.#responseMax = parts.responseMax ?? UNLIMITED;
    const { store, lessor, counts, quotas } = this;
    const changed = (events: RevisionEvents): void => this.#changed(events);
    this.#steppedParts = { store, lessor, counts, quotas, meter: this.#meter, changed };
    this.#unfinished = readUnfinishedEntry(parts.backend);
  }

  /** The committed entry after the applied index, if a part of it is written. */
  get unfinishedEntry(): Entry | undefined {
    return this.#unfinished;
  }

  /** The rows that writes have read or written since the start. Large values count as several. */
  get rowsWorked(): number {
    return this.#meter.rowsSpent + Math.floor(this.#meter.bytesSpent / BYTES_PER_ROW);
  }

  /**
   * Calls `read` when the backend holds exactly the entries up to the applied index: at once, or
   * right after the last step of the current entry. Readers of a revision needn't wait for that, but
   * those of whole tables or of a lease's keys must.
   */
  onceWhole(read: () => void): void {
    this.#awaitingWhole.push(read);
    this.#releaseIfWhole();
  }

  #releaseIfWhole(): void {
    if (this.#unfinished !== undefined || this.#awaitingWhole.length === 0) return;
    for (const read of this.#awaitingWhole.splice(0)) read();
  }

  get appliedIndex(): number {
    return this.backend.visibleIndex;
  }

  get appliedTerm(): number {
    return this.members.appliedTerm;
  }

  /** The current state as a snapshot mark. */
  get mark(): SnapshotMark {
    const { appliedIndex: index, appliedTerm: term } = this;
    return { index, term, membership: this.members.membership };
  }

  /** Reloads everything from the backend, after a snapshot install or an undone batch. */
  reload(now: number, cause: ReloadCause = "snapshot"): void {
    this.replacements += 1;
    this.members.load(this.backend);
    this.users.load(this.backend);
    this.writes.load(this.backend);
    this.store.reload();
    this.trail.restart(this.appliedIndex);
    if (cause === "undo") this.lessor.batchUndone(now);
    else this.lessor.reload(now);
    this.readLeases.load();
    this.quotas.load();
    this.backup.load(this.backend);
    this.#running = undefined;
    this.#events = [];
    this.#unfinished = readUnfinishedEntry(this.backend);
    this.#releaseIfWhole();
  }

  /**
   * Applies entries that directly follow the applied index. `commands[i]` is the command of
   * `entries[i]`; it is undefined for a new leader's no-op, and for the membership entry that ends
   * a joint change. Watchers are notified once everything is visible. Returns one result per
   * entry that is applied completely, which may be none. The caller passes the others again.
   * After `StorageDamage` the backend has none of the batch, and the caller must `reload`.
   */
  apply(
    entries: readonly Entry[],
    commands: readonly (Command | undefined)[],
    now: number,
    { isLate = () => false, isAwaited = () => true }: ApplyOptions = {},
  ): ApplyResult[] {
    assert(entries.length === commands.length && entries.length > 0, "a command for each entry");
    const results: ApplyResult[] = [];
    const authChanges: BatchContext["authChanges"] = [];
    const first = this.appliedIndex + 1;
    // An entry that is continued is alone in its batch, so that `onceWhole` gets its turn.
    const count = this.#unfinished === undefined ? entries.length : 1;
    const reached = (): number => first + results.length - 1;
    this.backend.apply(reached, (writer) => {
      for (let position = 0; position < count; position += 1) {
        if (position > 0 && isLate()) break;
        // The watchers must get the events before a bump, and they get them at the end of a batch.
        if (position > 0 && commands[position]?.kind === "revisionBump") break;
        const entry = entries[position] as Entry;
        const expected = first + position;
        assert(entry.index === expected, "entry {} where {} is due", entry.index, expected);
        assert(entry.term === (this.#unfinished ?? entry).term, "the unfinished entry continues");
        // A write that continues after a restart may have deleted a quota's key that is still visible.
        if (!this.isMidEntry) this.quotas.adoptBefore(entry.index);
        const command = commands[position];
        if (command === undefined && entry.kind === "membership") this.members.leaveJoint(writer);
        const batch = { writer, now, authChanges, isAwaited: isAwaited(position) };
        const result =
          command === undefined ? this.#done() : this.#applyObserved(command, entry, batch);
        if (result === undefined) break;
        results.push(result);
        this.trail.applied(expected);
      }
      const last = entries[results.length - 1];
      if (last !== undefined) this.members.setTerm(last.term, writer);
      this.store.finishBatch(writer);
      this.readLeases.finishBatch(writer, now);
      this.quotas.finishBatch(writer);
    });
    this.lessor.batchApplied();
    for (const { change, index } of authChanges) this.#authChanged(change, index);
    const events = this.#events;
    this.#events = [];
    if (events.length > 0) this.#onChanged?.(events);
    if (events.length > 0) this.store.watches.notify(events);
    this.#releaseIfWhole();
    return results;
  }

  /** True between two steps of an entry, whether or not it has written anything. */
  get isMidEntry(): boolean {
    return this.#running !== undefined || this.#unfinished !== undefined;
  }

  #done(result?: OpResult): CommandOutcome {
    return { kind: "applied", revision: this.store.revision, result };
  }

  /** This and the following methods return undefined if the entry needs another step. */
  #applyObserved(command: Command, entry: Entry, batch: BatchContext): ApplyResult | undefined {
    const observed = this.#observed;
    if (observed === undefined) return this.#applyOnce(command, entry, batch);
    const startedAt = observed.now();
    const result = this.#applyOnce(command, entry, batch);
    const milliseconds = this.#entryMilliseconds + observed.now() - startedAt;
    this.#entryMilliseconds = result === undefined ? milliseconds : 0;
    if (result === undefined) return undefined;
    observed.observer.applied(command, milliseconds, result.kind === "applied");
    return result;
  }

  /** Applies a write with an idempotency key only the first time; a retry gets the same outcome. */
  #applyOnce(command: Command, entry: Entry, batch: BatchContext): ApplyResult | undefined {
    const identity = this.#identityOf(entry);
    if (identity === undefined) return this.#applyCommand(command, entry, batch);
    const memory = this.writes.recall(identity);
    if (memory.kind === "forgotten") return refused("writeForgotten");
    if (memory.kind === "known") return decodeOutcome(memory.outcome);
    const result = this.#applyCommand(command, entry, batch);
    if (result === undefined || result.kind === "heldBack") return result;
    if (isConflictOfRun(command, result)) return result;
    const applied = { index: entry.index, outcome: encodeOutcome(result) };
    this.writes.remember(identity, applied, batch.writer);
    return result;
  }

  /** A write that a change of roles has refused will be sent again, so its successor must not pass. */
  isRecorded(write: WriteName): boolean {
    const outcome = this.writes.outcomeOf(write);
    return outcome !== undefined && !equalBytes(outcome, STALE_AUTHOR);
  }

  /** Whether this entry would now be neither held back, nor refused as forgotten or for a change of roles. */
  wouldRecord(data: Bytes): boolean {
    const identity = this.#identityOf({ data });
    if (identity === undefined || this.writes.recall(identity).kind === "forgotten") return false;
    if (this.users.isEnabled && this.users.isStale(authorOf(data))) return false;
    return !this.readLeases.wouldHoldBack(() => commandOf(data));
  }

  #identityOf({ data }: Pick<Entry, "data">): ScopedIdentity | undefined {
    const identity = writeIdentityOf(data);
    if (identity === undefined || !this.members.supports("owners")) return identity;
    const author = authorOf(data);
    const user = author?.user ?? "";
    const scoped = user === "" ? identity : this.writes.scope(identity, user);
    if (!this.#hasShares) return scoped;
    const share = this.userTag(author) ?? (identity.isPooled === true ? POOL : identity.tenant);
    return share === undefined ? scoped : { ...scoped, share };
  }

  get #hasShares(): boolean {
    return this.members.supports("shares");
  }

  /** Returns the author's tag if it is a user without the role root, who has limits and shares. */
  userTag(author: Author | undefined): number | undefined {
    if (author === undefined || this.users.rootRefusal(author) === undefined) return undefined;
    return callerTag("user", author.user);
  }

  #applyCommand(command: Command, entry: Entry, batch: BatchContext): ApplyResult | undefined {
    // An entry that has begun was admitted by the state before it.
    if (this.isMidEntry) return this.#step(command, entry, batch);
    const refusal = this.#forbidden(command, entry) ?? this.#alarmAgainst(command);
    if (refusal !== undefined) return refusal;
    const held = this.#heldBack(command, batch);
    if (held !== undefined) return held;
    const { writer } = batch;
    switch (command.kind) {
      case "put": {
        const put = this.readLeases.grant(command, () => authorOf(entry.data));
        return this.#write(batch, (context) => applyPut(put, context));
      }
      case "deleteRange":
      case "txn":
      case "leaseRevoke":
        return this.#step(command, entry, batch);
      case "compact": {
        const refusal = this.store.compact(command.revision, writer);
        return refusal === undefined ? this.#done() : refused(refusal.code);
      }
      case "revisionBump":
        this.store.bump(command.revisions, writer);
        return this.#done();
      case "leaseGrant": {
        const { id, ttlSeconds } = command;
        const owner = this.#hasShares ? this.userTag(authorOf(entry.data)) : undefined;
        const refusal = this.lessor.grant({ id, ttlSeconds, owner }, writer, batch.now);
        if (refusal === undefined) this.counts.grants += 1;
        return refusal === undefined ? this.#done() : refused(refusal.code);
      }
      case "leaseCheckpoint":
        this.lessor.checkpoint.replace(command.expiries, writer);
        return this.#done();
      case "leaseCheckpointDrop":
        this.lessor.checkpoint.drop(command.ids, writer);
        return this.#done();
      case "backupPosition":
        this.backup.set(command.position, writer);
        return this.#done();
      case "quotaCount":
        this.quotas.counted(command);
        return this.#done();
      case "dedupTrim":
        this.writes.trim(command.bytesMax, writer);
        return this.#done();
      case "alarm": {
        const { member, alarm, action } = command;
        this.members.setAlarm({ member, alarm }, action === "activate", writer);
        return this.#done();
      }
      case "memberAttributes":
        this.members.setAttributes(command.member, command, writer);
        return this.#done();
      case "memberAdd":
      case "memberRemove":
      case "memberPromote":
      case "memberUpdate":
      case "memberChange":
        return this.members.change(command, writer) ?? this.#done();
      case "auth": {
        const { change } = command;
        const refusal = this.users.change(change, writer);
        if (refusal !== undefined) return refused(refusal);
        batch.authChanges.push({ change, index: entry.index });
        if (this.#hasShares && REGROUPING.has(change.kind)) {
          this.writes.shares.regroup(entry.index, writer);
        }
        return this.#done();
      }
      default:
        this.members.setVersion(Number(command.version), writer);
        this.quotas.adopt();
        return this.#done();
    }
  }

  #heldBack(command: Command, batch: BatchContext): HeldBack | undefined {
    const against = this.readLeases.against(command);
    if (against.length === 0) return undefined;
    const txn = this.store.begin(batch.writer);
    this.readLeases.want(command, against, txn);
    this.readLeases.heldBackCount += 1;
    this.#end(txn);
    return { kind: "heldBack", command, isFree: () => against.every((each) => each.hasEnded) };
  }

  #end(txn: WriteTransaction): void {
    const events = txn.end();
    if (events !== undefined) this.#changed(events);
  }

  #changed(events: RevisionEvents): void {
    this.readLeases.changed(events.events);
    this.#events.push(events);
  }

  /** Runs a write of one key at the next revision; a refusal must have changed nothing. */
  #write(batch: BatchContext, run: (context: WriteContext) => OpResult | Refused): CommandOutcome {
    const txn = this.store.begin(batch.writer);
    const { counts, lessor, quotas } = this;
    const { putBytes } = counts;
    const result = run({ txn, lessor, writer: batch.writer, counts, quotas, now: batch.now });
    assert(result.kind !== "refused" || !txn.changed, "a refused write has no effect");
    // A small entry may return or rewrite a large value.
    const previous = result.kind === "put" ? result.previous : undefined;
    this.#meter.spend(0, counts.putBytes - putBytes + (previous?.value.length ?? 0));
    this.#end(txn);
    return result.kind === "refused" ? result : this.#done(result);
  }

  /** Runs the first or next step of a command that may take several. */
  #step(command: Command, entry: Entry, batch: BatchContext): CommandOutcome | undefined {
    this.#running?.write.resume(batch);
    const running = this.#running ?? this.#start(command, entry, batch);
    this.#meter.refill(this.#stepBudget);
    const step = running.steps.next();
    this.#running = step.done === true ? undefined : running;
    if (step.done === true) {
      if (this.#unfinished !== undefined) removeUnfinishedEntry(batch.writer);
      this.#unfinished = undefined;
      // The read leases were loaded without the changes of the steps before the restart.
      if (running.isResumed) this.readLeases.load();
      return step.value;
    }
    const progress = running.write.suspend();
    if (progress === undefined) return undefined;
    if (this.#unfinished === undefined) writeUnfinishedEntry(entry, batch.writer);
    this.#unfinished = entry;
    writeProgress(progress, batch.writer);
    return undefined;
  }

  #start(command: Command, entry: Entry, batch: BatchContext): Running {
    const isResumed = this.#unfinished !== undefined;
    const needs = {
      response: batch.isAwaited ? this.#responseMax : undefined,
      isDeduplicated: writeIdentityOf(entry.data) !== undefined,
    };
    const earlier = isResumed ? readProgress(this.backend) : undefined;
    const write = new SteppedWrite(this.#steppedParts, batch, needs, earlier);
    return { write, steps: this.#steps(command, entry.term, write), isResumed };
  }

  *#steps(command: Command, entryTerm: number, write: SteppedWrite): Steps<CommandOutcome> {
    if (command.kind === "leaseRevoke") {
      // An expiry that was decided in another term is ignored, since the lease may have been renewed.
      const decidedIn = command.term;
      if (decidedIn !== undefined && decidedIn !== entryTerm) return this.#done();
      return (yield* applyRevoke(command, write)) ?? this.#done();
    }
    assert(command.kind === "txn" || command.kind === "deleteRange", "no other command has steps");
    const before = this.store.revision;
    const result = yield* command.kind === "txn"
      ? applyTxn(command, write)
      : applyDeleteRange(command, write);
    const { revision } = this.store;
    if (command.kind === "txn" && command.receipt !== undefined && result?.kind !== "refused") {
      // Members differ in the results that they keep, so only the branch may decide.
      const hasCommitted = write.branches?.[0] === true;
      if (hasCommitted) return this.#done(receiptResult(command.receipt, revision));
      return this.#done(result ?? { kind: "txn", succeeded: false, results: [] });
    }
    if (result === undefined) return { kind: "applied", revision, result, isResultDropped: true };
    assert(result.kind !== "refused" || revision === before, "a refused write has no effect");
    return result.kind === "refused" ? result : this.#done(result);
  }

  /** Authorizes the command's author, by the permissions at this point in the log. */
  #forbidden(command: Command, { data }: Entry): Refused | undefined {
    const { users, lessor } = this;
    if (!users.isEnabled) return undefined;
    const leaseKeyFrom = (id: bigint, from: Bytes) => lessor.attachedKeyFrom(id, from);
    const { areKept: keepsReadLeases, ownerAt: readLeaseOwner } = this.readLeases;
    const context = {
      users,
      author: authorOf(data),
      leaseKeyFrom,
      keepsReadLeases,
      readLeaseOwner,
    };
    const code = commandRefusal(command, context);
    return code === undefined ? undefined : refused(code);
  }

  #alarmAgainst(command: Command): Refused | undefined {
    if (this.members.alarms.length === 0) return undefined;
    const { kind } = command;
    const writes = kind === "put" || kind === "deleteRange" || kind === "txn";
    const leases = kind === "leaseGrant" || (kind === "leaseRevoke" && command.term === undefined);
    if (this.members.hasAlarm("corrupt") && (writes || leases || kind === "compact")) {
      return refused("corrupt");
    }
    const grows = kind === "put" || kind === "leaseGrant" || (kind === "txn" && hasPut(command));
    const { members } = this;
    // An operator can raise the alarm under any id, to stop all writes.
    const blocks = ({ alarm, member }: (typeof members.alarms)[number]): boolean =>
      alarm === "nospace" && !("usesReserve" in command && members.isOrWasMember(member));
    return grows && members.alarms.some(blocks) ? refused("noSpace") : undefined;
  }
}

interface BatchContext {
  readonly writer: BatchWriter;
  readonly now: number;
  /** Whether a client waits here for the current entry's result. */
  readonly isAwaited: boolean;
  readonly authChanges: { readonly change: AuthChange; readonly index: number }[];
}

/** Whether a function's commit has conflicted. Its next run needs the same idempotency key. */
function isConflictOfRun(command: Command, outcome: CommandOutcome): boolean {
  if (command.kind !== "txn" || command.receipt === undefined) return false;
  return outcome.kind === "applied" && outcome.result?.kind === "txn" && !outcome.result.succeeded;
}

/** True if either branch, at any depth, can put. */
function hasPut(txn: TxnOp): boolean {
  const puts = (op: Op): boolean => op.kind === "put" || (op.kind === "txn" && hasPut(op));
  return txn.success.some(puts) || txn.failure.some(puts);
}

/** A snapshot has replaced the backend's content, or the backend has undone a batch. */
export type ReloadCause = "snapshot" | "undo";
