/**
 * The number of calls that may be in flight, sized by their latency. It serves a client's calls to a store, and a
 * member's long reads. It has no clock or timer.
 *
 *     open --latency passes the target at a busy store, or slow calls fail in a row--> strict
 *     strict --half the window doesn't lower latency---------------------------------> lenient
 *     lenient --latency passes the lenient target------------------------------------> strict
 *     any --nothing waits, and latency is low or the store is not busy---------------> open
 *
 * An open window has no limit. Latency alone can't show a queue: a disk or a network that gets worse makes it climb
 * too, and a limit would then only fail calls. So, as with TCP's explicit congestion notification, the store says
 * whether it is the cause. Its results tell for how long its input has queued (`busy-meter.ts`). The store is busy
 * if that can explain the latency. While it is not, a limited window doubles with each round trip. Above the lenient
 * target it grows by only a quarter, because the store may have a queue that it doesn't report.
 *
 * At a busy store, a window shrinks while the latency exceeds its target, and grows otherwise. Targets are rounded to
 * powers of two, so that the clients of one store mostly arrive at the same one.
 *
 * A store may be busy with other work, such as its other members' writes. A lenient window keeps its share there, until
 * its latency puts leases or its calls in danger. It then returns to the strict target, or clients that take each
 * other's queue for such work would outbid each other without end.
 *
 * As in CoDel, an open window's signal is the lowest latency in an interval, so that one slow call counts for nothing.
 * A full window's calls travel in convoys, whose first calls find no queue. So its signal is the median of a window.
 */
import { FINISH_FACTOR } from "./admission-tuning.ts";
import {
  BUSY_MILLISECONDS_MAX,
  BUSY_NEWS_MILLISECONDS,
  BUSY_SHARE,
  CAUTIOUS_GROWTH,
  DELAY_FACTOR,
  GROW_MAX,
  GROW_MIN,
  IDLE_MILLISECONDS,
  INTERVAL_MILLISECONDS,
  LENIENT_FACTOR_MIN,
  LENIENT_SHARE,
  PROOF_MILLISECONDS,
  QUEUE_CALLS_MIN,
  QUEUE_MILLISECONDS_MIN,
  SHRINK_MAX,
  SHRINK_MIN,
  SIZE_MIN,
  STEADY_SHARE,
  SWING_DECAY,
  SWING_MILLISECONDS_MAX,
  TARGET_MILLISECONDS,
  TIMEOUT_DECAY,
  TIMEOUT_MILLISECONDS_MAX,
  TOLERANCE,
  TRIAL_MILLISECONDS,
  UNPROVEN_GROW_MIN,
} from "./delay-tuning.ts";

interface Limit {
  /** A strict window has none. */
  readonly lenientTarget?: number;
  /** When a smaller window last brought the latency down. That shows a queue, whoever holds the latency up later. */
  provenAt: number;
  /** The interval since which the latency has stayed above the target, and has not fallen. */
  trial: { readonly at: number; readonly size: number; readonly latency: number } | undefined;
}

function targetFor(latency: number): number {
  const doublings = Math.round(Math.log2(latency / TARGET_MILLISECONDS));
  return TARGET_MILLISECONDS * 2 ** Math.max(0, doublings);
}

export class DelayWindow {
  /** Exactly while the window is open, it has no limit and an infinite size. */
  #limit: Limit | undefined;
  #size = Infinity;
  /** Calls that started before this time don't show the effect of the current size. */
  #resizedAt = -Infinity;
  /** The calls that have failed since the last response or resize. */
  #failures = 0;
  /** An interval starts with its first sample. Both are infinite until then. */
  #intervalEnd = Infinity;
  #lowest = Infinity;
  /** The interval's latencies, while the window is limited. */
  readonly #samples: number[] = [];
  /** The signal of the last interval. */
  #latency = 0;
  /** The slowest call of recent intervals, while the window is limited. */
  #swing = 0;
  /** The lowest signal ever, which is the round trip without a queue. */
  #floor = Infinity;
  /** The delay of the store and its route: the lowest latency since the store was last not busy. */
  #delay = 0;
  /** The longest timeout of recent calls. */
  #timeout = TIMEOUT_MILLISECONDS_MAX;
  /** The longest busy time in the latest responses, and when it was reported. */
  #busy = 0;
  #busyAt = -Infinity;
  /** The most calls in flight since the latency was last low. */
  #inFlightMax = 0;

  /**
   * The time to allow for a call that starts now. If latency swings, the last interval's is too short. A whole window
   * of writes would then time out, and each would cost its store a fence as well. It errs on the long side, so it
   * is only for a queue that must refuse some calls anyway.
   */
  get finishMilliseconds(): number {
    return Math.max(this.#latency, this.#swing) * FINISH_FACTOR;
  }

  get size(): number {
    return Math.floor(this.#size);
  }

  /** Whether the window is limited, or its store is so busy that it soon may be. */
  get suspectsQueue(): boolean {
    return !!this.#limit || this.#busy >= QUEUE_MILLISECONDS_MIN;
  }

  /** Reports a new call's timeout. */
  arrived(timeoutMilliseconds: number): void {
    const timeout = Math.min(timeoutMilliseconds, TIMEOUT_MILLISECONDS_MAX);
    this.#timeout = Math.max(timeout, this.#timeout * TIMEOUT_DECAY);
  }

  /** Reports the store's response to a call, and the busy time in it. */
  responded(startedAt: number, now: number, busyMilliseconds: number): void {
    this.#failures = 0;
    if (busyMilliseconds >= this.#busy || now - this.#busyAt > BUSY_NEWS_MILLISECONDS) {
      this.#busy = busyMilliseconds;
      this.#busyAt = now;
    }
    if (startedAt < this.#resizedAt) return;
    const latency = now - startedAt;
    if (this.#limit) this.#samples.push(latency);
    this.#lowest = Math.min(this.#lowest, latency);
    this.#intervalEnd = Math.min(this.#intervalEnd, now + INTERVAL_MILLISECONDS);
  }

  /**
   * Reports a call that the store has refused or not answered. A queue that no store reports gives no other signal.
   *
   * A quick failure may be due to one caller's short timeout or limit. But a store also refuses calls quickly once
   * they have spent their time before the window. So quick failures count if a whole window of them has no success.
   */
  failed(startedAt: number, inFlight: number, now: number): void {
    if (startedAt < this.#resizedAt) return;
    const target = targetFor(this.#floor);
    const latency = now - startedAt;
    this.#failures += 1;
    if (latency <= target) {
      if (this.#failures >= this.#size) this.#resize(this.#size / 2, now);
      return;
    }
    // Failures that follow fast responses are an outage, which a smaller window would not shorten.
    if (!this.#limit && this.#latency <= target) return;
    // While no queue is known, a lost call or a few impatient callers must not cost the others their calls.
    const needed = latency > this.#lenientTarget ? Math.min(inFlight, QUEUE_CALLS_MIN) : inFlight;
    const isQueue = !!this.#limit && !this.#limit.lenientTarget && this.#isBusyFor(this.#latency);
    if (!isQueue && this.#failures < needed) return;
    this.#limit = { provenAt: now, trial: undefined };
    // A call that had little of its timeout left fails long before it would have been served.
    this.#resize(Math.min(this.#size, inFlight) * Math.min(SHRINK_MIN, target / latency), now);
  }

  /**
   * Reports the oldest call in flight that no later one has overtaken. A saturated server responds in ever longer
   * convoys. After a jump of the load, seconds of work would be sent before the next one, so this call's age counts.
   */
  waiting(startedAt: number, inFlight: number, now: number): void {
    // The busy time of an earlier burst says nothing about this call.
    const isNews = startedAt - this.#busyAt <= BUSY_NEWS_MILLISECONDS;
    if (!this.#limit && this.suspectsQueue && isNews)
      this.#limitQueue(now - startedAt, inFlight, now);
  }

  /** Whether an interval has ended, so that `adjust` must be called. */
  isDue(now: number): boolean {
    if (now < this.#intervalEnd) return false;
    if (!this.#limit || this.#samples.length >= this.size) return true;
    return now >= this.#intervalEnd + this.#target;
  }

  adjust(inFlight: number, hasQueue: boolean, now: number): void {
    const limit = this.#limit;
    const samples = this.#samples.sort((a, b) => a - b);
    const latency = samples[(samples.length - 1) >> 1] ?? this.#lowest;
    // An interval that has run out of time may have seen only the front of a convoy.
    const latencyMax = samples.length < this.size ? Math.max(latency, this.#latency) : latency;
    const isBusy = this.#isBusyFor(latency);
    this.#latency = latency;
    this.#swing = Math.min(
      SWING_MILLISECONDS_MAX,
      Math.max(this.#swing * SWING_DECAY, samples.at(-1) ?? 0),
    );
    this.#floor = Math.min(this.#floor, latency);
    this.#delay = isBusy ? Math.min(this.#delay, this.#lowest) : this.#lowest;
    this.#startInterval();
    if (!limit) {
      const isLow = latency < QUEUE_MILLISECONDS_MIN + this.#floor;
      this.#inFlightMax = Math.max(inFlight, isLow || !isBusy ? 0 : this.#inFlightMax);
      if (isBusy) this.#limitQueue(latency, inFlight, now);
      return;
    }
    const { trial } = limit;
    const target = this.#target;
    if (trial && (!isBusy || latency <= Math.max(target, trial.latency / TOLERANCE))) {
      limit.provenAt = now;
      limit.trial = undefined;
    }
    if (isBusy && latency > target) {
      if (limit.lenientTarget) return this.#beStrict(latency, inFlight, now);
      return this.#shrink(limit, latency, now);
    }
    const idleGrowth = latency > this.#lenientTarget ? CAUTIOUS_GROWTH : GROW_MAX;
    const factor = isBusy ? growthOf(limit, target / latencyMax) : idleGrowth;
    // A factor alone would leave a window that others have crowded out at its minimum for many round trips.
    if (hasQueue) this.#resize(Math.max(this.#size + 1, this.#size * factor), now);
    else if (!isBusy || latency < target / TOLERANCE) this.#open();
  }

  /** Reports that no call has run or waited for this time. */
  idle(milliseconds: number): void {
    if (milliseconds < IDLE_MILLISECONDS) return;
    this.#busy = 0;
    if (this.#limit) this.#open();
  }

  get #target(): number {
    const aboveDelay = Math.min(targetFor(DELAY_FACTOR * this.#delay), this.#lenientTarget);
    return this.#limit?.lenientTarget ?? Math.max(targetFor(this.#floor), aboveDelay);
  }

  get #lenientTarget(): number {
    const factor = (LENIENT_SHARE * this.#timeout) / TARGET_MILLISECONDS;
    return targetFor(this.#floor) * Math.max(LENIENT_FACTOR_MIN, factor);
  }

  /** Whether the store's busy time can explain this latency. */
  #isBusyFor(latency: number): boolean {
    return this.#busy > BUSY_SHARE * Math.min(latency, BUSY_MILLISECONDS_MAX);
  }

  #open(): void {
    this.#limit = undefined;
    this.#size = Infinity;
    this.#swing = 0;
    this.#inFlightMax = 0;
    this.#startInterval();
  }

  #startInterval(): void {
    this.#samples.length = 0;
    this.#lowest = Infinity;
    this.#intervalEnd = Infinity;
  }

  /** Does nothing while the latency or the load is too low for a queue that matters. */
  #limitQueue(latency: number, inFlight: number, now: number): void {
    if (inFlight < QUEUE_CALLS_MIN || latency <= this.#target) return;
    // The latency of a burst's calls climbs too, but its queue already drains.
    if (inFlight >= this.#inFlightMax) this.#beStrict(latency, inFlight, now);
  }

  /** By Little's law, a queue's latency is proportional to the window. */
  #beStrict(latency: number, inFlight: number, now: number): void {
    this.#limit = { provenAt: -Infinity, trial: undefined };
    this.#resize(inFlight * Math.min(1 / 2, this.#target / latency), now);
    this.#limit.trial = { at: now, size: this.#size, latency };
  }

  #shrink(limit: Limit, latency: number, now: number): void {
    const target = this.#target;
    // While the latency still doubles, the store works off calls that were sent before the trial.
    if (!limit.trial || latency > 2 * limit.trial.latency) {
      limit.trial = { at: now, size: this.#size, latency };
    }
    const { trial } = limit;
    const half = Math.max(SIZE_MIN, trial.size / 2);
    const isProven = now - limit.provenAt < PROOF_MILLISECONDS;
    const isSteady = this.#size <= half && Math.abs(latency / trial.latency - 1) < STEADY_SHARE;
    // Other clients' windows hold the latency near the target, however small this one is.
    const patience = latency <= target * TOLERANCE ? PROOF_MILLISECONDS : TRIAL_MILLISECONDS;
    if (isProven && !isSteady) {
      this.#resize(this.#size * Math.max(SHRINK_MIN, Math.min(SHRINK_MAX, target / latency)), now);
    } else if (this.#size > half) {
      limit.trial = { ...trial, at: now, latency };
      this.#resize(half, now);
    } else if (now - trial.at >= patience) {
      // A pause of the store may have made one of the two latencies far too high.
      const delay = Math.min(latency, trial.latency);
      const lenientTarget = Math.max(this.#lenientTarget, targetFor(DELAY_FACTOR * delay));
      this.#limit = { lenientTarget, provenAt: -Infinity, trial: undefined };
      this.#resize(trial.size * Math.max(2, delay / target), now);
    }
  }

  #resize(size: number, now: number): void {
    this.#startInterval();
    this.#size = Math.max(SIZE_MIN, size);
    this.#resizedAt = now;
    this.#failures = 0;
  }
}

/** Returns the factor by which a window grows at a busy store. `room` is the target divided by the latency. */
function growthOf({ provenAt }: Limit, room: number): number {
  // The root damps clients that all grow at once.
  const factor =
    provenAt === -Infinity
      ? Math.max(UNPROVEN_GROW_MIN, room)
      : Math.max(GROW_MIN, Math.sqrt(room));
  return Math.min(GROW_MAX, factor);
}
