/**
 * Carries out the reaction to damage that `damage-policy.ts` chooses.
 *
 * Every failure of a running member passes `fail`, and every request passes `refusal` and `explain`
 * (`guarded-services.ts`). So the code that finds damage only throws `StorageDamage`.
 */
import { AdvisedError } from "../../api/advised-error.ts";
import { RpcError, rpcError } from "../../api/errors.ts";
import { damageOrThrow, findDamage, StorageDamage } from "../../base/storage-damage.ts";
import { LogLostError } from "../../raft/log-lost-error.ts";
import type { Entry, Message, NodeId } from "../../raft/types.ts";
import type { Command } from "../../wire/command.ts";
import type { DatabaseHealth } from "../../wire/peer-call.ts";
import type { DiskRecord } from "../admission/disk-record.ts";
import type { Duty } from "../duty.ts";
import { electionMillisecondsOf } from "../peer.ts";
import { assertTransition, endsRun, reactionTo } from "./damage-policy.ts";
import type { Reaction, Situation } from "./damage-policy.ts";
import { DatabaseRepair } from "./database-repair.ts";
import { Refill, type MemberParts } from "./refill.ts";
import { readKeysOf, RefusedEntries } from "./refused-entries.ts";
import { condemn, distrust, endRepair, type Finding, mayRepair } from "./repair-record.ts";
import { recordTerm, RestartForRepair, withoutMajority } from "./repair-record.ts";
import { remedyFor } from "./repair-start.ts";
import { describeStorage, storageStateOf, type StorageState } from "./storage-state.ts";

/** Election timeouts without help after which a member that serves nothing names the way to restore. */
const UNAIDED_ELECTIONS = 8;
const REPORT_MILLISECONDS = 30_000;
/** A small database is replaced within this time, so requests wait that long before they are refused. */
const GRACE_MILLISECONDS = 1000;
/** After a snapshot has met the damage, the next one waits this long. It would read as far, and fail again. */
const SNAPSHOT_PAUSE_MILLISECONDS = 10_000;
const NOBODY: readonly NodeId[] = [];

export const REPAIRED = "this member's storage is repaired: it serves and votes again";

export interface GuardParts extends MemberParts {
  readonly record: DiskRecord;
  isReceivingSnapshot(): boolean;
  hasDueLease(): boolean;
  /** Ends the clients' watch streams, so that they open them at another member. */
  endStreams(error: RpcError): void;
  /** Tells the host that the member has stopped. */
  fatal(error: Error): void;
}

export class StorageGuard implements Duty {
  readonly refusedEntries: RefusedEntries;
  readonly #parts: GuardParts;
  #reaction: Reaction = "serveAll";
  #enteredAt = 0;
  /** The worst damage since the start or the last installed snapshot. */
  #damage: StorageDamage | undefined;
  /** Defined together with `#damage`. */
  #repair: DatabaseRepair | undefined;
  /** Defined while the record holds the repair of a log. */
  #refill: Refill | undefined;
  /** The requests that wait for a copy. It is defined only at the beginning of `replaceDatabase`. */
  #waiting: (() => void)[] | undefined;
  #state: StorageState = { kind: "healthy" };
  #reportedAt = -Infinity;
  #snapshotFailedAt = -Infinity;
  readonly #observers: { readonly isMet: () => boolean; readonly resolve: () => void }[] = [];

  constructor(parts: GuardParts) {
    this.#parts = parts;
    this.refusedEntries = new RefusedEntries(parts);
  }

  /** Continues the repair that an earlier run has begun. */
  start(): void {
    const { repair } = this.#parts.record;
    if (repair === undefined) return;
    if (repair.lost === "database") {
      return this.noticeDamage(new StorageDamage(repair.reason, { extent: "content" }));
    }
    this.#refill = new Refill(this.#parts, repair, this.#others);
    this.#review();
  }

  stop(): void {
    this.#endGrace();
  }

  get state(): StorageState {
    return this.#state;
  }

  /** What this member can do for another whose database is damaged. */
  get health(): DatabaseHealth {
    if (this.#reaction === "serveIntact") return "applying";
    return this.#reaction === "serveAll" && this.#parts.state.appliedIndex > 0 ? "whole" : "unable";
  }

  /** While damage keeps this member from a leader's work, the members that could do it (`../stall`). */
  get healthier(): readonly NodeId[] {
    const survey = this.#repair?.survey;
    if (survey === undefined || this.#reaction === "serveReads") return NOBODY;
    if (this.#parts.consensus.isHalted) return survey.those("whole", "older", "applying");
    return this.blocksSnapshots ? survey.those("whole", "older") : NOBODY;
  }

  /** Whether a snapshot for another member has just met the damage. */
  get blocksSnapshots(): boolean {
    if (this.#damage === undefined) return false;
    return this.#parts.host.now() - this.#snapshotFailedAt < SNAPSHOT_PAUSE_MILLISECONDS;
  }

  /** False if rows may be wrong although their checksums are right. Such a database must not be copied. */
  get isTrusted(): boolean {
    return this.#damage?.extent !== "content";
  }

  /** If the database is damaged, the lowest index of a snapshot that can replace it. The log must continue that. */
  get wantedIndex(): number | undefined {
    const { state, host } = this.#parts;
    return this.#damage && Math.max(state.appliedIndex, host.log.firstIndex - 1, 1);
  }

  /** The repairs on this disk. */
  get repairCount(): number {
    return this.#parts.record.history.count;
  }

  get isBusy(): boolean {
    return this.#reaction === "replaceDatabase" || this.#repair?.survey.best === "unknown";
  }

  /** A member that sleeps must wake to try again after a failed copy, and to seek a donor while it stands by. */
  dueAt(_now: number, wallClock: number): number {
    const isWaiting = this.#reaction === "standBy" || this.#repair?.survey.best === "whole";
    return isWaiting ? wallClock + REPORT_MILLISECONDS : Infinity;
  }

  /** Resolves once the member is not refilling. */
  refilled(): Promise<void> {
    return this.#once(() => this.#state.kind === "healthy" || this.#state.kind === "unrepairable");
  }

  /** Resolves if the member is left with serving reads, and so can't catch up. */
  becameReadOnly(): Promise<void> {
    return this.#once(() => this.#reaction === "serveReads");
  }

  /** Returns the error for a client's request if the member must not serve it. */
  refusal(): RpcError | undefined {
    const { kind } = this.#state;
    if (kind === "healthy" || kind === "unrepairable") return undefined;
    // A refused request doesn't wake a member that sleeps, but its retry should find the member repaired.
    this.#survey();
    return this.#referral();
  }

  /** If a refusal may end in a moment, returns a promise for the time to ask again. */
  grace(): Promise<void> | undefined {
    const waiting = this.#waiting;
    return waiting && new Promise((resolve) => waiting.push(resolve));
  }

  /** Throws if a client's write is known to meet damage. */
  checkWrite(command: Command): void {
    if (this.#damage === undefined) return;
    try {
      readKeysOf(command, this.#parts.state.store);
    } catch (error) {
      throw this.explain(error, "none");
    }
  }

  /** Takes the error of a request, and returns the one for its client. */
  explain(error: unknown, outcome: RpcError["outcome"]): unknown {
    const damage = findDamage(error);
    if (damage !== undefined) return this.errorFor(damage, outcome);
    // After the damage that has stopped the member, the backend may refuse any other read too.
    const isAffected = endsRun(this.#reaction) && !(error instanceof RpcError);
    return isAffected ? rpcError("stopped", { outcome }) : error;
  }

  /** Takes the damage that a request has met. Its client is told to retry if another member may do better. */
  errorFor(damage: StorageDamage, outcome: RpcError["outcome"]): RpcError {
    this.noticeDamage(damage);
    if (!this.#isLastCopy)
      return outcome === "none" ? this.#referral() : rpcError("stopped", { outcome });
    const message = describeStorage(this.#state) ?? damage.message;
    return new RpcError("dataLoss", message, { code: "storageDamaged", outcome });
  }

  /** Takes damage that a request or background work has met. */
  noticeDamage(damage: StorageDamage): void {
    const known = this.#damage;
    const isNews = known === undefined || known.widenedTo(damage.extent) !== known;
    if (!isNews || endsRun(this.#reaction)) return;
    const { host, consensus, record } = this.#parts;
    this.#damage = damage;
    this.#repair ??= new DatabaseRepair(this.#parts, this.#others);
    this.#review();
    if (endsRun(this.#reaction)) return;
    // No read would find this damage again after a restart.
    if (!this.isTrusted) this.#record(() => distrust(record, this.#finding(damage)));
    this.#survey();
    host.defer(() => consensus.wake());
  }

  snapshotFailed(damage: StorageDamage): void {
    this.#snapshotFailedAt = this.#parts.host.now();
    this.noticeDamage(damage);
  }

  /** Takes an entry that can't be applied. Returns the error for its client if it is refused, and else halts. */
  entryFailed(
    entry: Entry,
    command: Command | undefined,
    damage: StorageDamage,
  ): RpcError | undefined {
    const isOrdinary = entry.kind === "normal" && command !== undefined && damage.extent === "rows";
    const canRefuseEntry = isOrdinary && this.refusedEntries.canRefuse;
    if (reactionTo({ ...this.#situation, extent: "writes", canRefuseEntry }) !== "serveIntact") {
      this.noticeDamage(damage.widenedTo("writes"));
      this.#halt();
      return undefined;
    }
    this.refusedEntries.refused(command);
    const fields = { index: entry.index, kind: command?.kind, reason: damage.message };
    this.#parts.host.report("error", "refused a write, because it needs a damaged row", fields);
    // The entry may be the retry of a write whose record in the deduplication table is the damaged row.
    return this.errorFor(damage, "unknown");
  }

  /** Takes any failure outside a request. Unless it is damage, the member stops for good. */
  fail(error: Error): void {
    if (endsRun(this.#reaction)) return;
    const damage = findDamage(error);
    // This error's own text says what the operator can do.
    const isFinal = error instanceof LogLostError && !this.#situation.isDispensable;
    if (damage === undefined || isFinal) return this.#parts.fatal(error);
    this.noticeDamage(this.#parts.consensus.hasFailed ? damage.widenedTo("structure") : damage);
  }

  /** Returns whether Raft may see this message. */
  admits(message: Message): boolean {
    if (this.#repair === undefined) return this.#refill?.admits(message) ?? true;
    if (message.type === "timeoutNow" && this.health === "unable") return false;
    return this.#repair.admits(message);
  }

  /** A snapshot has durably replaced the database, and with it any damage. */
  snapshotInstalled(): void {
    if (this.#damage === undefined || endsRun(this.#reaction)) return;
    const { consensus, state } = this.#parts;
    // After a start without a database, Raft knows no members.
    consensus.with((raft) => raft.replaceMembership(state.members.membership));
    this.#damage = undefined;
    this.#repair = undefined;
    this.#repaired();
  }

  leadershipChanged(): void {
    const { record, consensus } = this.#parts;
    this.#record(() => recordTerm(record, consensus.raft.term));
  }

  ticked(now: number): void {
    this.refusedEntries.ticked();
    if (this.#refill?.advance(now) === true) {
      this.#refill = undefined;
      this.#repaired();
    }
    if (this.#reaction === "serveAll") return;
    this.#review();
    if (this.#repair !== undefined) this.#advance(this.#repair, now);
    this.#reportIfUnaided(now);
  }

  #advance(repair: DatabaseRepair, now: number): void {
    const { consensus } = this.#parts;
    const elapsed = now - this.#enteredAt;
    this.#survey();
    if (elapsed >= GRACE_MILLISECONDS) this.#endGrace();
    if (this.#reaction !== "replaceDatabase") return;
    // A snapshot has no results for the requests in flight, so they get a moment to end.
    if (consensus.hasRequests && elapsed < GRACE_MILLISECONDS / 2) return;
    this.#halt();
    if (!this.#parts.isReceivingSnapshot()) repair.copy(this.wantedIndex as number, now);
  }

  #survey(): void {
    if (!endsRun(this.#reaction)) this.#repair?.survey.refresh(this.wantedIndex as number);
  }

  /** The membership that a member under repair knows may be old, or empty. */
  readonly #others = (): readonly NodeId[] => {
    const { state, record, config } = this.#parts;
    if (this.refusedEntries.isForcing) return [];
    const ids = new Set(state.members.members.map(({ id }) => id));
    if (record.repair !== undefined) for (const { member } of record.took) ids.add(member);
    return [...ids].filter((id) => id !== config.memberId).map(String);
  };

  get #situation(): Situation {
    const { host, state, config, record } = this.#parts;
    const { voters } = state.members.membership;
    const repair = this.#repair;
    const isAlone = this.#others().length === 0;
    const hasLostLog = this.#refill !== undefined && !config.forceNewCluster;
    const hasSpareVoter = voters.length > 2 || !voters.includes(String(config.memberId));
    // A copy in progress knows better than the survey whether its donor is still there.
    const best = repair?.isCopying === true ? "whole" : (repair?.survey.best ?? "unknown");
    const canServe = this.#damage?.extent === "rows";
    return {
      extent: this.#damage?.extent,
      hasLostLog,
      others: isAlone ? "none" : best,
      isDispensable: hasLostLog || (!isAlone && hasSpareVoter),
      mayCopy: repair?.isBackingOff(canServe) === false && mayRepair(record, host.wallClock()),
      canRefuseEntry: false,
    };
  }

  get #isLastCopy(): boolean {
    const { others } = this.#situation;
    return others === "none" || (others === "unable" && this.#state.kind === "unrepairable");
  }

  #review(): void {
    if (endsRun(this.#reaction)) return;
    const before = this.#reaction;
    const reaction = reactionTo(this.#situation);
    this.#reaction = reaction;
    this.#show();
    if (reaction === before) return;
    assertTransition(before, reaction);
    if (endsRun(reaction)) return this.#endRun(this.#damage as StorageDamage);
    const { host, consensus } = this.#parts;
    this.#enteredAt = host.now();
    consensus.raft.setAbstaining(reaction === "refillLog");
    if (reaction === "serveReads" || reaction === "standBy") this.#halt();
    else if (reaction !== "replaceDatabase") consensus.setHalt(undefined);
    if (reaction === "replaceDatabase" && before !== "standBy") this.#waiting = [];
    else this.#endGrace();
    for (const observer of this.#observers.splice(0)) {
      if (observer.isMet()) observer.resolve();
      else this.#observers.push(observer);
    }
  }

  #halt(): void {
    const damage = this.#damage as StorageDamage;
    this.#parts.consensus.setHalt({
      errorFor: (outcome) => this.errorFor(damage, outcome),
      isStateCurrent: () => this.#isStateCurrent(),
    });
  }

  #isStateCurrent(): boolean {
    if (this.#reaction !== "serveReads" || !this.refusedEntries.isStateCurrent) return false;
    try {
      return !this.#parts.hasDueLease();
    } catch (error) {
      this.noticeDamage(damageOrThrow(error));
      return false;
    }
  }

  #endGrace(): void {
    for (const resolve of this.#waiting ?? []) resolve();
    this.#waiting = undefined;
    if (this.#state.kind === "refilling") this.#parts.endStreams(this.#referral());
  }

  #endRun(damage: StorageDamage): void {
    const { consensus, record, config } = this.#parts;
    consensus.stop();
    this.#endGrace();
    if (this.#reaction === "stop") {
      this.#parts.fatal(withoutMajority(damage.message, remedyFor(config)));
    } else if (this.#record(() => condemn(record, this.#finding(damage)))) {
      this.#parts.fatal(new RestartForRepair(damage.message));
    }
  }

  #finding(damage: StorageDamage): Finding {
    const { host, state, consensus } = this.#parts;
    const known = state.members.members.map(({ id, peerUrls }) => ({ id: String(id), peerUrls }));
    // A log that was rolled back may lack the term in which this member has acknowledged entries.
    const { term } = consensus.raft;
    const vote = host.log.hardState?.term === term ? host.log.hardState.vote : undefined;
    return { damage, hardState: { term, vote }, members: known.length > 0 ? known : undefined };
  }

  /** Changes the disk record. If that fails, it stops the member, and returns false. */
  #record(change: () => void): boolean {
    try {
      change();
      return true;
    } catch (cause) {
      this.#parts.consensus.stop();
      const message = `a repair can't be recorded: ${describeStorage(this.#state)}`;
      this.#parts.fatal(new Error(message, { cause }));
      return false;
    }
  }

  #repaired(): void {
    const { host, record, state } = this.#parts;
    if (!this.#record(() => endRepair(record, host.wallClock()))) return;
    this.#review();
    host.report("info", REPAIRED, { member: this.#memberName, index: state.appliedIndex });
  }

  /** Updates the state that operators see, and logs its changes. */
  #show(): void {
    const { host, config } = this.#parts;
    const before = this.#state;
    const reason = this.#damage?.message ?? this.#refill?.repair.reason ?? "";
    const { others } = this.#situation;
    const remedy = others === "unknown" || others === "whole" ? undefined : remedyFor(config);
    const state = storageStateOf(this.#reaction, { reason, remedy, logStep: this.#refill?.step });
    this.#state = state;
    if (describeStorage(state) === describeStorage(before)) return;
    const member = this.#memberName;
    if (state.kind === "unrepairable") host.report("error", state.reason, { member });
    if (state.kind !== "refilling") return;
    const { step } = state;
    host.report("warn", "this member refills its damaged storage", { member, step, reason });
  }

  #reportIfUnaided(now: number): void {
    const { host, config, consensus } = this.#parts;
    if (this.#state.kind !== "refilling" || this.#reaction === "replaceDatabase") return;
    // A member that sleeps gives its search up sooner.
    const elections = host.sleep === undefined ? UNAIDED_ELECTIONS : UNAIDED_ELECTIONS / 2;
    const waited =
      this.#reaction === "standBy" ? now - this.#enteredAt : consensus.leaderlessMilliseconds(now);
    if (waited <= elections * electionMillisecondsOf(config)) return;
    if (now - this.#reportedAt < REPORT_MILLISECONDS) return;
    this.#reportedAt = now;
    const remedy = `This member waits for the others. They may be lost for good. ${remedyFor(config)}`;
    const { message } = withoutMajority(this.#state.reason, remedy);
    host.report("error", message, { member: this.#memberName });
  }

  #once(isMet: () => boolean): Promise<void> {
    if (isMet()) return Promise.resolve();
    return new Promise((resolve) => this.#observers.push({ isMet, resolve }));
  }

  #referral(): RpcError {
    return new AdvisedError("stopped", `${describeStorage(this.#state)}: use another member`);
  }

  get #memberName(): string {
    return this.#parts.config.memberId.toString(16);
  }
}
