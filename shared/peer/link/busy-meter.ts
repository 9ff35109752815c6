/**
 * Measures for how long a member's input has queued without a break. Calls that it has not read yet wait where it
 * can't see them: in sockets' buffers, or in an object's input queue. Results report this *busy time*, so that a
 * client can tell an overloaded member from a slow disk or network (`delay-window.ts`).
 *
 * A Durable Object has no figure for its CPU time, so the meter takes samples. A sample is a timer and then a deferred
 * callback, which together wait behind the input that has arrived. As in CoDel, one short wait ends a busy period.
 *
 * Self-hosted workerd flushes on its event loop, so a slow disk makes samples wait too. But then nothing runs for a
 * long time, while an overloaded member keeps reading calls and responding. So a stall counts against the busy time.
 *
 * Callers without a window, such as etcd's clients, take whatever room the others give up. So while they make a good
 * part of the calls, nothing is reported. A client that sent less would shorten no queue, and only fail its own calls.
 *
 * The meter knows those callers by the lack of `hasWindow`, which our transport sets for all its calls. So functions at
 * the edge and the job runner count as having a window, although they pass none. Otherwise a steady load of theirs
 * would switch the busy time off, and no window would close in a peak of the other clients.
 */
import { BUSY_MILLISECONDS_MAX } from "../../base/delay-tuning.ts";
import type { TxnOp } from "../../wire/command.ts";
import { isLinkWrite } from "../../wire/link.ts";
import type { Consensus } from "../consensus/consensus.ts";
import type { Duty } from "../duty.ts";
import type { Host } from "../host.ts";
import type { Interceptor } from "../interceptor.ts";
import type { CallContext } from "../services.ts";

/** The time between samples, outside and within a busy period. */
const PAUSE_MILLISECONDS = { idle: 100, busy: 25 };
/** An object may finish each queued read before it sees the next, so calls that don't overlap start a sample too. */
const UNTIMED_CALLS_MAX = 32;
/** A sample that waits so long has found a queue. Windows' timers have a resolution of 16 ms. */
const WAIT_MILLISECONDS = 20;
/** A longer time without a call, a result or a sample is a stall. */
const STALL_MILLISECONDS = 400;
/** A stall takes this share of its length off the busy time, because a member that is short of CPU time stalls too. */
const STALL_SHARE = 0.5;
/** A shorter time is not reported, so that ordinary results keep their size. */
const REPORTED_MILLISECONDS_MIN = 50;
/** A busy time is reported only while callers with `hasWindow` make this share of the calls. */
const WINDOW_SHARE_MIN = 0.8;
/** A read needs no entry, and a long one has its own queue. So it counts for this much of a write. */
const READ_WEIGHT = 0.1;
/** The counts of calls are halved this often. */
const HALF_LIFE_MILLISECONDS = 2000;

type Timers = Pick<Host, "now" | "schedule" | "defer" | "flushesOnLoop">;
type Backlog = Pick<Consensus, "hasApplyBacklog">;
type Call = Pick<CallContext, "hasWindow">;

/** Functions, caches and the job runner send their reads as transactions. */
function weightOf(op: TxnOp): number {
  return isLinkWrite({ method: "txn", op, serializable: false }) ? 1 : READ_WEIGHT;
}

export class BusyMeter implements Duty {
  /** Shows the meter the calls on keys, by whatever protocol they arrive. */
  readonly interceptor: Interceptor = {
    kv: {
      range: (next) => (query, level, call, taker) =>
        next(query, level, this.called(call, READ_WEIGHT), taker),
      put: (next) => (op, call) => next(op, this.called(call)),
      deleteRange: (next) => (op, call) => next(op, this.called(call)),
      txn: (next) => (op, options, call) => next(op, options, this.called(call, weightOf(op))),
    },
  };
  readonly #host: Timers;
  readonly #consensus: Backlog;
  /** Undefined while no sample is pending. */
  #cancelSample: (() => void) | undefined;
  /** The start of the busy period. Outside one, it is the time at which the pending sample is due. */
  #since = Infinity;
  /** A call can outlast its busy period, as when it then waits for a flush. So that period fades until this time. */
  #fadesAt = -Infinity;
  #calls = { all: 0, withWindow: 0, agedAt: -Infinity };
  /** The last call with `hasWindow`: when it came, and whether no result has followed it yet. */
  #calledAt = -Infinity;
  #isAwaited = false;
  /** The calls since one last asked for a sample. */
  #untimed = 0;
  /** Whether calls have overlapped or a sample has waited. Only then do calls pay for reading the clock. */
  #suspectsQueue = false;
  /** The last reading of the clock. */
  #activeAt = -Infinity;
  #isStopped = false;

  constructor(host: Timers, consensus: Backlog) {
    this.#host = host;
    this.#consensus = consensus;
  }

  /** Counts a new call with this weight, and returns it. Calls that overlap start a sample. */
  called<Context extends Call>(call: Context, weight = 1): Context {
    if (call.hasWindow === true) {
      this.#untimed += 1;
      this.#suspectsQueue ||= this.#isAwaited;
      const wantsSample = this.#isAwaited || this.#untimed >= UNTIMED_CALLS_MAX;
      if (wantsSample || this.#suspectsQueue) this.#calledAt = this.#now();
      if (wantsSample) this.#ensureSample(this.#calledAt);
      this.#isAwaited = true;
      this.#calls.withWindow += weight;
    } else {
      this.#now();
    }
    this.#calls.all += weight;
    return call;
  }

  /** Returns the busy time for this call's result, in whole milliseconds, if there is one to report. */
  read({ hasWindow }: Call): number | undefined {
    this.#isAwaited = false;
    if (!this.#suspectsQueue || hasWindow !== true) return undefined;
    const now = this.#now();
    if (this.#cancelSample === undefined && now >= this.#fadesAt) this.#suspectsQueue = false;
    if (this.#calls.withWindow < WINDOW_SHARE_MIN * this.#calls.all) return undefined;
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

  /** Reads the clock. It ages the counts of calls, and accounts for a stall since the last reading. */
  #now(): number {
    const now = this.#host.now();
    const calls = this.#calls;
    if (now - calls.agedAt >= HALF_LIFE_MILLISECONDS) {
      const kept = 2 ** ((calls.agedAt - now) / HALF_LIFE_MILLISECONDS);
      this.#calls = { all: calls.all * kept, withWindow: calls.withWindow * kept, agedAt: now };
    }
    const gap = now - this.#activeAt;
    if (gap > STALL_MILLISECONDS && this.#since < now && this.#host.flushesOnLoop?.())
      this.#since = now - Math.max(0, this.#periodAt(this.#activeAt) - STALL_SHARE * gap);
    this.#activeAt = now;
    return now;
  }

  #ensureSample(now: number): void {
    this.#untimed = 0;
    if (this.#cancelSample !== undefined) return;
    this.#since = now + PAUSE_MILLISECONDS.idle;
    this.#sampleAt(this.#since, now);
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
    this.#suspectsQueue ||= isBusy;
    // Work without calls, such as a compaction, needs no samples.
    if (isBusy && now - this.#calledAt < BUSY_MILLISECONDS_MAX)
      return this.#sampleAt(now + PAUSE_MILLISECONDS.busy, now);
    this.#fadesAt = Math.max(this.#fadesAt, now + this.#periodAt(now));
    this.#since = Infinity;
    this.#cancelSample = undefined;
  }
}
