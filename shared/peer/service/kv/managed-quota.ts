/**
 * The space quota of a store that has no operator: the voters of a serverless store.
 *
 * A write that doesn't fit waits while history is compacted, half of it at a time. It is refused
 * only when all history is gone, the deduplication table is within its share, and it still doesn't
 * fit. If that takes too long, as it may while other writes keep adding history, it fails with "too
 * many requests" and can be retried.
 *
 * A write that may use the reserve (`quota-reserve.ts`) doesn't wait while that has room. One that doesn't
 * grow the live data is never refused: if need be it runs alone, once all history is gone.
 *
 * A refusal raises the NOSPACE alarm, which is how health checks and operators see it. The alarm is
 * cleared as soon as there is room for the refused write, or when a smaller write arrives that
 * fits. An alarm that an operator has raised under an id that is no member's stays.
 */
import type { RpcError } from "../../../api/errors.ts";
import { LimitError } from "../../../api/limit-error.ts";
import type { Command, GrowingCommand } from "../../../wire/command.ts";
import { settingNamesOf } from "../../peer.ts";
import type { CallContext } from "../../services.ts";
import type { ServiceContext } from "../context.ts";
import type { ManagedCompactor } from "../maintenance/managed-compactor.ts";
import type { SpaceGauge } from "../maintenance/space-gauge.ts";
import { dedupTrim } from "./dedup-trim.ts";
import type { Quota } from "./quota.ts";
import { PUT_OVERHEAD_BYTES } from "./request-size.ts";
import { PAGE_SLACK, reserveBytes, reserveClaim } from "./quota-reserve.ts";

interface WaitingWrite {
  readonly costBytes: number;
  /** Whether the member has caught up with the cluster since the write arrived. */
  isConfirmed: boolean;
  /** Its `reserveClaim`, as of the confirmation. */
  claimBytes: number | undefined;
  /** Lets the write proceed, or fails it. */
  settle(error?: RpcError): void;
}

export class ManagedQuota implements Quota {
  readonly #context: ServiceContext;
  readonly #gauge: SpaceGauge;
  readonly #compactor: ManagedCompactor;
  readonly #waiting = new Set<WaitingWrite>();
  #waitingBytes = 0;
  /** The cost of the admitted writes that are still in flight. */
  #admittedBytes = 0;
  /** The cost of the last refused write; undefined after a restart, or if another member refused it. */
  #refusedBytes: number | undefined;

  constructor(
    context: ServiceContext,
    parts: { readonly gauge: SpaceGauge; readonly compactor: ManagedCompactor },
  ) {
    this.#context = context;
    this.#gauge = parts.gauge;
    this.#compactor = parts.compactor;
    parts.compactor.onReviewed = () => this.#reviewWrites();
  }

  get limitBytes(): number {
    return this.#gauge.limitBytes;
  }

  async within<Result>(
    command: GrowingCommand,
    costBytes: number,
    call: CallContext,
    write: (admitted: GrowingCommand) => Promise<Result>,
  ): Promise<Result> {
    const { usedBytes } = this.#gauge;
    let claimBytes: number | undefined;
    if (this.#alarmedMember() === undefined && this.#fits(costBytes, usedBytes)) {
      // The refusal of a larger write may raise the alarm before this one is applied.
      if (!this.#fits(this.#largeWriteBytes, usedBytes)) {
        claimBytes = reserveClaim(command, this.#context.state);
      }
      this.#admittedBytes += costBytes;
    } else {
      if (costBytes >= this.limitBytes) throw this.#noSpace();
      // Waiting writes are held in memory.
      if (this.#waitingBytes + costBytes > this.#context.budgets.proposalBytes)
        throw stillCompacting();
      ({ claimBytes } = await this.#wait(command, costBytes, call));
    }
    try {
      return await write(claimBytes === undefined ? command : { ...command, usesReserve: true });
    } finally {
      this.#admittedBytes -= costBytes;
      if (this.#admittedBytes === 0) this.#reviewWrites();
    }
  }

  /** Resolves when the write is admitted. */
  #wait(command: GrowingCommand, costBytes: number, call: CallContext): Promise<WaitingWrite> {
    const { consensus, host, state } = this.#context;
    // Half of the time is left for the write itself, so that the caller gets a definite outcome.
    const patience =
      Math.min(consensus.requestMilliseconds, call.timeoutMilliseconds ?? Infinity) / 2;
    return new Promise((resolve, reject) => {
      const cancel = host.schedule(patience, () => write.settle(stillCompacting()));
      const write: WaitingWrite = {
        costBytes,
        isConfirmed: false,
        claimBytes: undefined,
        settle: (error) => {
          if (!this.#waiting.delete(write)) return;
          this.#waitingBytes -= costBytes;
          cancel();
          if (error === undefined) resolve(write);
          else reject(error);
        },
      };
      this.#waiting.add(write);
      this.#waitingBytes += costBytes;
      // Deletes that this member has not applied yet may have made room.
      const confirmed = (): void => {
        write.isConfirmed = true;
        write.claimBytes = reserveClaim(command, state);
        this.#compactor.review();
      };
      consensus.confirm({ confirmed, failed: (error) => write.settle(error) }, patience);
    });
  }

  #reviewWrites(): void {
    const alarmed = this.#alarmedMember();
    if (this.#waiting.size === 0 && alarmed === undefined) return;
    const usedBytes = this.#gauge.measure();
    const trim = this.#compactor.isForbidden ? undefined : this.#dedupTrim(usedBytes, alarmed);
    if (trim !== undefined) this.#compactor.propose(trim);
    const hasHistory = trim !== undefined || this.#hasHistory;
    const takenBytes = hasHistory ? usedBytes : usedBytes - this.#tombstoneBytes();
    let needsRoom = false;
    for (const write of this.#waiting) {
      if (!write.isConfirmed) continue;
      const { costBytes } = write;
      if (this.#fits(costBytes, takenBytes)) {
        if (alarmed !== undefined) return this.#clearAlarm(alarmed);
        this.#admit(write);
      } else if (this.#fitsReserve(write, takenBytes, hasHistory)) this.#admit(write);
      else if (hasHistory) needsRoom = true;
      else if (this.#admittedBytes === 0) this.#refuse(write, alarmed);
    }
    if (alarmed !== undefined && this.#context.consensus.leadership.leads) {
      if (this.#fits(this.#refusedBytes ?? this.#largeWriteBytes, usedBytes)) {
        return this.#clearAlarm(alarmed);
      }
      needsRoom = true;
    }
    if (needsRoom) this.#compactor.makeRoom();
  }

  #admit(write: WaitingWrite): void {
    this.#admittedBytes += write.costBytes;
    write.settle();
  }

  #fitsReserve(write: WaitingWrite, usedBytes: number, hasHistory: boolean): boolean {
    const { costBytes, claimBytes } = write;
    if (claimBytes === undefined) return false;
    const beyondReserve = usedBytes - reserveBytes(this.limitBytes);
    if (this.#fits(costBytes, beyondReserve)) return true;
    // The versions that it replaces are compacted before the next such write.
    if (hasHistory || this.#admittedBytes > 0 || this.#compactor.isForbidden) return false;
    return claimBytes <= 0 || this.#fits(claimBytes, beyondReserve);
  }

  /** The deduplication table is trimmed only if room is short, since that loads all its rows. */
  #dedupTrim(usedBytes: number, alarmed: bigint | undefined): Command | undefined {
    const isShort =
      alarmed !== undefined ||
      [...this.#waiting].some((write) => !this.#fits(write.costBytes, usedBytes));
    return isShort ? dedupTrim(this.#context.state, this.limitBytes) : undefined;
  }

  #fits(costBytes: number, usedBytes: number): boolean {
    return usedBytes + this.#admittedBytes + costBytes < this.limitBytes;
  }

  /** Whether compaction may still free anything. */
  get #hasHistory(): boolean {
    if (this.#compactor.isForbidden) return false;
    const { revision, compactRevision } = this.#context.state.store;
    return Math.max(compactRevision, 1) < revision || this.#compactor.isCompacting;
  }

  /**
   * The newest revision's tombstones can't be compacted until another revision follows. They don't
   * count against a write, or deleting many small keys at once could leave the store full for good.
   */
  #tombstoneBytes(): number {
    return PAGE_SLACK * this.#context.state.store.newestTombstoneBytes();
  }

  /** An alarm whose refused write is unknown is cleared when there is this much room. */
  get #largeWriteBytes(): number {
    return Math.min(this.#context.config.requestBytesMax + PUT_OVERHEAD_BYTES, this.limitBytes / 2);
  }

  /** Returns a present or former member that has a NOSPACE alarm. */
  #alarmedMember(): bigint | undefined {
    const { members } = this.#context.state;
    if (members.alarms.length === 0) return undefined;
    return members.alarms.find(
      ({ alarm, member }) => alarm === "nospace" && members.isOrWasMember(member),
    )?.member;
  }

  #refuse(write: WaitingWrite, alarmed: bigint | undefined): void {
    const { config, host } = this.#context;
    this.#refusedBytes = write.costBytes;
    const member = config.memberId;
    const raise = { kind: "alarm", action: "activate", member, alarm: "nospace" } as const;
    if (alarmed === undefined && this.#compactor.propose(raise)) {
      host.report("warn", "live data fills the quota: raising the NOSPACE alarm");
    }
    write.settle(this.#noSpace());
  }

  #clearAlarm(member: bigint): void {
    if (
      this.#compactor.propose({ kind: "alarm", action: "deactivate", member, alarm: "nospace" })
    ) {
      this.#context.host.report("info", "there is room again: clearing the NOSPACE alarm");
    }
  }

  #noSpace(): LimitError {
    const { quota } = settingNamesOf(this.#context.config);
    const detail = `this write and the live data exceed the quota of ${this.limitBytes} bytes: delete keys or raise ${quota}`;
    return new LimitError("noSpace", detail);
  }
}

function stillCompacting(): RpcError {
  return new LimitError(
    "requestTooManyRequests",
    "history is being compacted to make room: retry soon",
  );
}
