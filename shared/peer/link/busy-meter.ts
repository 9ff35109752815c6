/**
 * Measures for how long a member's input has queued without a break. Calls that it has not read yet wait where it can't
 * see them: in sockets' buffers, or in an object's input queue. Each result reports this *busy time*, so that a client
 * can tell an overloaded member from a slow disk or network (`delay-window.ts`).
 *
 * A Durable Object has no figure for its CPU time, so the meter takes samples. A sample is a timer and then a deferred
 * callback, which together wait behind the input that has arrived. As in CoDel, one short wait ends a busy period.
 *
 * Self-hosted workerd flushes on its event loop, so a slow disk makes samples wait too. But then nothing runs for a long
 * time, while an overloaded member keeps reading calls and responding. So such a stall counts against the busy time.
 */
import { BUSY_MILLISECONDS_MAX } from "../../base/delay-tuning.ts";
import type { Consensus } from "../consensus/consensus.ts";
import type { Duty } from "../duty.ts";
import type { Host } from "../host.ts";

/** The time between samples, outside and within a busy period. */
const PAUSE_MILLISECONDS = { idle: 100, busy: 25 };
/** A sample that waits so long has found a queue. Windows' timers have a resolution of 16 ms. */
const WAIT_MILLISECONDS = 20;
/** A longer time without a call, a result or a sample is a stall. */
const STALL_MILLISECONDS = 400;
/** A stall takes this share of its length off the busy time, because a member that is short of CPU time stalls too. */
const STALL_SHARE = 0.5;
/** A shorter time is not reported, so that ordinary results keep their size. */
const REPORTED_MILLISECONDS_MIN = 50;

type Timers = Pick<Host, "now" | "schedule" | "defer" | "flushesOnLoop">;
type Backlog = Pick<Consensus, "hasApplyBacklog">;

export class BusyMeter implements Duty {
  readonly #host: Timers;
  readonly #consensus: Backlog;
  /** Undefined while no sample is pending. */
  #cancelSample: (() => void) | undefined;
  /** The start of the busy period. Outside one, it is the time at which the pending sample is due. */
  #since = Infinity;
  /** A call can outlast its busy period, as when it then waits for a flush. So that period fades until this time. */
  #fadesAt = -Infinity;
  #calledAt = -Infinity;
  #activeAt = -Infinity;
  #isStopped = false;

  constructor(host: Timers, consensus: Backlog) {
    this.#host = host;
    this.#consensus = consensus;
  }

  /** Reports a new call. Calls that are far apart form no queue, and so cost no timer. */
  called(): void {
    const now = this.#now();
    if (this.#cancelSample === undefined && now - this.#calledAt < PAUSE_MILLISECONDS.idle) {
      this.#since = now + PAUSE_MILLISECONDS.idle;
      this.#sampleAt(this.#since, now);
    }
    this.#calledAt = now;
  }

  /** Returns the busy time in whole milliseconds, unless it is too short to report. */
  read(): number | undefined {
    const now = this.#now();
    const milliseconds = Math.max(this.#periodAt(now), this.#fadesAt - now);
    return milliseconds < REPORTED_MILLISECONDS_MIN ? undefined : Math.floor(milliseconds);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelSample?.();
  }

  #periodAt(now: number): number {
    return Math.min(BUSY_MILLISECONDS_MAX, now - this.#since);
  }

  /** Reads the clock, and accounts for a stall since the last reading. */
  #now(): number {
    const now = this.#host.now();
    const gap = now - this.#activeAt;
    if (gap > STALL_MILLISECONDS && this.#since < now && this.#host.flushesOnLoop?.())
      this.#since = now - Math.max(0, this.#periodAt(this.#activeAt) - STALL_SHARE * gap);
    this.#activeAt = now;
    return now;
  }

  #sampleAt(dueAt: number, now: number): void {
    if (this.#isStopped) return;
    const host = this.#host;
    this.#cancelSample = host.schedule(dueAt - now, () => host.defer(() => this.#sampled(dueAt)));
  }

  #sampled(dueAt: number): void {
    const now = this.#now();
    // On Cloudflare the clock stands still between the turns of the apply loop, so a sample can't time those.
    const isBusy = now - dueAt >= WAIT_MILLISECONDS || this.#consensus.hasApplyBacklog;
    // Work without calls, such as a compaction, needs no samples.
    if (isBusy && now - this.#calledAt < BUSY_MILLISECONDS_MAX)
      return this.#sampleAt(now + PAUSE_MILLISECONDS.busy, now);
    this.#fadesAt = Math.max(this.#fadesAt, now + this.#periodAt(now));
    this.#since = Infinity;
    this.#cancelSample = undefined;
  }
}
