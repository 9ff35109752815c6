/**
 * The owner of one rule: **a member that doubts its storage stops serving and leading, casts no vote that
 * could lose a write, and refills from the others.** `storage-state.ts` has its states.
 *
 * Every failure of a running member passes `fail`, and every request passes `refusal` and `explain`
 * (`guarded-services.ts`). So the code that finds damage only throws `StorageDamage`.
 */
import { AdvisedError } from "../../api/advised-error.ts";
import { RpcError, rpcError } from "../../api/errors.ts";
import { findDamage, type StorageDamage } from "../../base/storage-damage.ts";
import type { Message, NodeId } from "../../raft/types.ts";
import type { DiskRecord } from "../admission/disk-record.ts";
import type { Duty } from "../duty.ts";
import { electionMillisecondsOf } from "../peer.ts";
import { Refill, type MemberParts } from "./refill.ts";
import { condemn, RestartForRepair, withoutMajority } from "./repair-record.ts";
import { remedyFor } from "./repair-start.ts";
import { describeStorage, type StorageState } from "./storage-state.ts";

/** Election timeouts without a leader after which a refilling member names the way to restore. */
const LEADERLESS_ELECTIONS = 8;
const REPORT_MILLISECONDS = 30_000;

export const REPAIRED = "this member's storage is repaired: it serves and votes again";

export interface GuardParts extends MemberParts {
  readonly record: DiskRecord;
  /** Ends the clients' watch streams, so that they open them at another member. */
  endStreams(error: RpcError): void;
  /** Tells the host that the member has stopped. */
  fatal(error: Error): void;
}

export class StorageGuard implements Duty {
  readonly #parts: GuardParts;
  /** Defined while the record holds a repair that this start carries out. */
  #refill: Refill | undefined;
  #state: StorageState = { kind: "healthy" };
  /** With `forceNewCluster`, the entry that removes the other members, which are gone already. Otherwise 0. */
  readonly #forcedIndex: number;
  #reportedAt = -Infinity;
  readonly #awaitingRepair: (() => void)[] = [];

  constructor(parts: GuardParts) {
    this.#parts = parts;
    const { record, consensus } = parts;
    this.#forcedIndex = parts.config.forceNewCluster ? consensus.raft.lastIndex : 0;
    if (record.repair === undefined) return;
    const others = (): NodeId[] => record.took.map(({ member }) => String(member));
    this.#refill = new Refill(parts, record.repair, others);
    consensus.raft.setAbstaining(!parts.config.forceNewCluster);
    this.#showProgress(this.#refill);
  }

  get state(): StorageState {
    return this.#state;
  }

  /** The repairs that have begun on this disk. */
  get repairCount(): number {
    return this.#parts.record.history.count;
  }

  /** Resolves once the member is not refilling. */
  refilled(): Promise<void> {
    if (this.#refill === undefined) return Promise.resolve();
    return new Promise((resolve) => this.#awaitingRepair.push(resolve));
  }

  /** Returns the error for a client's request if the member must not serve it. */
  refusal(): RpcError | undefined {
    const { kind } = this.#state;
    if (kind === "healthy" || kind === "unrepairable") return undefined;
    return new AdvisedError("stopped", `${describeStorage(this.#state)}: use another member`);
  }

  /** Takes the error of a request, and returns the one for its client. */
  explain(error: unknown, outcome: RpcError["outcome"]): unknown {
    const damage = findDamage(error);
    if (damage !== undefined && !this.#hasMajorityOfOthers) {
      return new RpcError("dataLoss", this.#giveUp(damage).message, {
        code: "storageDamaged",
        outcome,
      });
    }
    if (damage !== undefined) this.reportDamage(damage);
    // After damage, the backend may refuse any other read too.
    const isAffected = this.#state.kind === "damaged" && !(error instanceof RpcError);
    return isAffected || damage !== undefined ? rpcError("stopped", { outcome }) : error;
  }

  /** Takes damage that a background read has met. A member that nobody can refill keeps serving its intact rows. */
  noticeDamage(damage: StorageDamage): void {
    if (this.#hasMajorityOfOthers) this.reportDamage(damage);
    else this.#giveUp(damage);
  }

  /** Returns whether Raft may see this message. */
  admits(message: Message): boolean {
    return this.#refill?.admits(message) ?? true;
  }

  /** Stops the member: for a repair if damage has caused `error`, and otherwise for good. */
  fail(error: Error): void {
    const damage = findDamage(error);
    if (damage !== undefined) this.reportDamage(damage);
    else if (this.#state.kind !== "damaged") this.#parts.fatal(error);
  }

  /** Takes this member out of service, because its data are damaged. */
  reportDamage(damage: StorageDamage): void {
    if (this.#state.kind === "damaged") return;
    const end = this.#hasMajorityOfOthers ? this.#condemn(damage) : this.#giveUp(damage);
    this.#state = { kind: "damaged", reason: damage.message };
    this.#parts.consensus.stop();
    this.#parts.fatal(end);
  }

  ticked(now: number): void {
    if (this.#state.kind === "damaged") return;
    if (this.#refill !== undefined) this.#advance(this.#refill, now);
  }

  /** Only voters that can elect a leader without this member can refill it. */
  get #hasMajorityOfOthers(): boolean {
    const { state, config } = this.#parts;
    if (state.appliedIndex < this.#forcedIndex) return false;
    // The membership that a refilling member knows may be old, or empty.
    if (this.#refill !== undefined) return !config.forceNewCluster;
    const { voters } = state.members.membership;
    return voters.length > 2 || !voters.includes(String(config.memberId));
  }

  /** Returns the error with which the member stops. */
  #condemn(damage: StorageDamage): Error {
    const { host, record, state } = this.#parts;
    const known = state.members.members.map(({ id, peerUrls }) => ({ id: String(id), peerUrls }));
    const members = known.length > 0 ? known : undefined;
    try {
      condemn(record, { damage, lost: "all", hardState: host.log.hardState, members });
    } catch (cause) {
      return new Error(`damage to the storage can't be recorded: ${damage.message}`, { cause });
    }
    return new RestartForRepair(damage.message);
  }

  #giveUp(damage: StorageDamage): Error {
    const { host, config } = this.#parts;
    const error = withoutMajority(damage.message, remedyFor(config));
    if (this.#state.kind === "healthy") {
      this.#state = { kind: "unrepairable", reason: error.message };
      host.report("error", error.message);
    }
    return error;
  }

  #advance(refill: Refill, now: number): void {
    const { host, record, consensus, state } = this.#parts;
    if (!refill.advance(now)) return this.#showProgress(refill);
    record.setRepair(undefined, record.history);
    consensus.raft.setAbstaining(false);
    this.#refill = undefined;
    this.#state = { kind: "healthy" };
    host.report("info", REPAIRED, { member: this.#memberName, index: state.appliedIndex });
    for (const resolve of this.#awaitingRepair.splice(0)) resolve();
  }

  #showProgress({ step, repair: { reason } }: Refill): void {
    const { host, config, consensus } = this.#parts;
    const member = this.#memberName;
    if (this.#state.kind !== "refilling" || this.#state.step !== step) {
      this.#state = { kind: "refilling", reason, step };
      host.report("warn", "this member refills its damaged storage", { member, step, reason });
    }
    const now = host.now();
    // A member that sleeps gives its search up sooner.
    const elections = host.sleep === undefined ? LEADERLESS_ELECTIONS : LEADERLESS_ELECTIONS / 2;
    const isStuck =
      consensus.leaderlessMilliseconds(now) > elections * electionMillisecondsOf(config);
    if (!isStuck || now - this.#reportedAt < REPORT_MILLISECONDS) return;
    this.#reportedAt = now;
    const remedy = `This member waits for the others. They may be lost for good. ${remedyFor(config)}`;
    host.report("error", withoutMajority(reason, remedy).message, { member });
  }

  get #memberName(): string {
    return this.#parts.config.memberId.toString(16);
  }
}
