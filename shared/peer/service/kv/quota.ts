/**
 * The space quota: its interface, and etcd's behaviour.
 *
 * A member raises the replicated NOSPACE alarm when a write that it receives would exceed its quota,
 * or when writes through other members have filled its store. An operator clears the alarm. Only
 * the alarm blocks writes in apply, because apply must not depend on one member's size or settings.
 * Quorate's own clients can still use the reserve (`quota-reserve.ts`). Nothing compacts for them here, so
 * it lasts only as long as the history of their writes fits.
 */
import { LimitError } from "../../../api/limit-error.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { GrowingCommand } from "../../../wire/command.ts";
import type { Duty } from "../../duty.ts";
import { type PeerConfig, settingNamesOf } from "../../peer.ts";
import type { CallContext } from "../../services.ts";
import type { ServiceContext } from "../context.ts";
import { dedupTrim } from "./dedup-trim.ts";
import { afterFlush, endangersReserve } from "./flush-pacing.ts";
import { reserveBytes, reserveClaim } from "./quota-reserve.ts";

/** The part of the reserve that the unflushed puts of a nearly full store may reach. */
const UNFLUSHED_SHARE = 1 / 4;

export interface Quota {
  /** The quota in bytes; 0 means none. */
  readonly limitBytes: number;
  /**
   * Writes a command that may add `costBytes` once it fits, or rejects with `noSpace`. `write` gets
   * the command to propose, which is marked if it may use the reserve.
   */
  within<Result>(
    command: GrowingCommand,
    costBytes: number,
    call: CallContext,
    write: (admitted: GrowingCommand) => Promise<Result>,
  ): Promise<Result>;
}

/** Returns the configured quota in bytes; 0 means none. */
export function quotaLimitBytes({ quotaBytes }: PeerConfig): number {
  return quotaBytes === 0 ? LIMITS.quotaBytes : Math.max(quotaBytes, 0);
}

export class AlarmQuota implements Quota, Duty {
  readonly #context: ServiceContext;
  #usedBytes = 0;
  #measuredAt = Number.NEGATIVE_INFINITY;
  /** The number of applied writes at the last comparison with the quota. */
  #reviewedWrites = 0;
  #reviewedIndex = 0;
  /** The bytes of all puts at the last early flush. */
  #flushedBytes = 0;
  #isRaising = false;
  #isTrimming = false;
  #hasWarned = false;
  /** A Durable Object's size includes its damaged tables, which it drops when `refilled` resolves. */
  #mayCountDamaged = false;

  constructor(context: ServiceContext) {
    this.#context = context;
  }

  get limitBytes(): number {
    return quotaLimitBytes(this.#context.config);
  }

  within<Result>(
    command: GrowingCommand,
    costBytes: number,
    call: CallContext,
    write: (admitted: GrowingCommand) => Promise<Result>,
  ): Promise<Result> {
    const limit = this.limitBytes;
    if (limit === 0) return write(command);
    const fits = this.#take(costBytes, limit);
    if (!fits) this.#raiseAlarm();
    if (call.hasReserve === true && (!fits || this.#mayMeetAlarm) && this.#isForReserve(command)) {
      // Overwrites would soon use up all of the reserve, and leave nothing for locks.
      const share = command.kind === "put" && command.lease === 0n ? 1 / 2 : 1;
      if (fits || this.#take(costBytes, limit + share * reserveBytes(limit))) {
        return this.#paced(write({ ...command, usesReserve: true }), command, call);
      }
    }
    if (fits) return this.#paced(write(command), command, call);
    const { quota } = settingNamesOf(this.#context.config);
    const advice = "delete keys and compact, then disarm the alarm";
    const detail = `the quota is ${this.limitBytes} bytes (${quota}): ${advice}`;
    return Promise.reject(new LimitError("noSpace", detail));
  }

  /** Delays a write's response while too much is unflushed. A grant is exempt, because its TTL is running. */
  #paced<Result>(
    written: Promise<Result>,
    command: GrowingCommand,
    call: CallContext,
  ): Promise<Result> {
    const { unflushedBytes } = this.#context.state.backend;
    if (unflushedBytes === undefined || command.kind === "leaseGrant") return written;
    const sizes = { unflushedBytes, usedBytes: this.#usedBytes, limitBytes: this.limitBytes };
    return endangersReserve(sizes) ? afterFlush(written, this.#context, call) : written;
  }

  /** Whether the alarm is raised, or the refusal of a large write may raise it at any moment. */
  get #mayMeetAlarm(): boolean {
    const { state, config } = this.#context;
    const isNearlyFull = this.#usedBytes + config.requestBytesMax >= this.limitBytes;
    return isNearlyFull || state.members.hasAlarm("nospace");
  }

  #isForReserve(command: GrowingCommand): boolean {
    return reserveClaim(command, this.#context.state) !== undefined;
  }

  /**
   * The store is measured once per tick and estimated in between. No write is refused on an
   * estimate, because room may just have been made.
   */
  #take(costBytes: number, limit: number): boolean {
    const { tickMilliseconds } = this.#context.config;
    const { backend } = this.#context.state;
    this.#measure(tickMilliseconds);
    if (backend.unflushedBytes !== undefined) {
      // A flush may have grown the store since the measurement.
      this.#usedBytes = Math.max(this.#usedBytes, backend.sizes().inUseBytes);
    }
    if (this.#usedBytes + costBytes >= limit) this.#measure(0);
    if (this.#usedBytes + costBytes >= limit) return false;
    this.#usedBytes += costBytes;
    return true;
  }

  start(): void {
    const { storage } = this.#context;
    if (storage.state.kind !== "refilling") return;
    this.#mayCountDamaged = true;
    void storage.refilled().then(() => (this.#mayCountDamaged = false));
  }

  applied(): void {
    this.#review();
    this.#flushEarly();
  }

  ticked(): void {
    this.#review();
  }

  /**
   * Only a write that can grow the store raises the alarm. So an operator may disarm it first and
   * make room afterwards, as with etcd.
   */
  #review(): void {
    const limit = this.limitBytes;
    const { consensus, config, state } = this.#context;
    if (limit === 0 || this.#mayCountDamaged || state.appliedIndex === this.#reviewedIndex) return;
    // Without a leader the member may be replaying its log, and later entries may have made room.
    if (consensus.leadership.leader === undefined || !this.#measure(config.tickMilliseconds))
      return;
    this.#reviewedIndex = state.appliedIndex;
    if (this.#usedBytes >= limit / 2) this.#trimDedupTable();
    const writes = state.counts.puts + state.counts.grants;
    if (writes === this.#reviewedWrites) return;
    this.#reviewedWrites = writes;
    if (this.#usedBytes >= limit) this.#raiseAlarm();
    else if (this.#usedBytes >= limit / 2) this.#warnOfHistory();
  }

  /** Keeps the size accurate near the quota, so that few writers have to wait (`flush-pacing.ts`). */
  #flushEarly(): void {
    const limit = this.limitBytes;
    if (limit === 0 || this.#usedBytes < limit / 2) return;
    const { backend, counts } = this.#context.state;
    if (counts.putBytes - this.#flushedBytes < reserveBytes(limit) * UNFLUSHED_SHARE) return;
    this.#flushedBytes = counts.putBytes;
    backend.flush();
  }

  /** Without compaction, the default, even a few keys fill any quota in the end. */
  #warnOfHistory(): void {
    const { state, config, host } = this.#context;
    const isCompacting = (config.upkeep?.autoCompaction.mode ?? "off") !== "off";
    if (this.#hasWarned || isCompacting || state.store.compactRevision > 0) return;
    this.#hasWarned = true;
    host.report(
      "warn",
      "half of the space quota is used, and the history has never been compacted: set --auto-compaction-retention",
      { usedBytes: this.#usedBytes, quotaBytes: this.limitBytes },
    );
  }

  /** Measures the store, unless the last measurement is younger than this. Returns whether it did. */
  #measure(ageMilliseconds: number): boolean {
    const { host, state } = this.#context;
    const now = host.now();
    if (now - this.#measuredAt < ageMilliseconds) return false;
    this.#measuredAt = now;
    // The file's size would count free pages, which are reused first. Even a new store has some.
    this.#usedBytes = state.backend.sizes().inUseBytes;
    return true;
  }

  /** Frees the space that no operator could. */
  #trimDedupTable(): void {
    const { consensus, state } = this.#context;
    const trim = this.#isTrimming ? undefined : dedupTrim(state, this.limitBytes);
    if (trim === undefined) return;
    this.#isTrimming = true;
    const over = (): void => {
      this.#isTrimming = false;
    };
    const applied = (): void => {
      over();
      this.#trimDedupTable();
    };
    consensus.propose(trim, { applied, failed: over });
  }

  #raiseAlarm(): void {
    const { consensus, state, config, host } = this.#context;
    this.#trimDedupTable();
    if (this.#isRaising) return;
    const member = config.memberId;
    const { alarms } = state.members;
    if (alarms.some((each) => each.alarm === "nospace" && each.member === member)) return;
    host.report("warn", "database space exceeded: raising the NOSPACE alarm");
    this.#isRaising = true;
    // If the proposal fails, the next write that doesn't fit repeats it.
    const over = (): void => {
      this.#isRaising = false;
    };
    consensus.propose(
      { kind: "alarm", action: "activate", member, alarm: "nospace" },
      { applied: over, failed: over },
    );
  }
}
