/**
 * The number of calls that may be in flight, sized by their latency. It serves a client's calls to a store, and a
 * member's long reads. It has no clock or timer.
 *
 *     open --latency climbs with a rise of the load--> strict
 *     open --latency climbs for another reason-------> lenient --latency passes the lenient target--> strict
 *     strict --half the window doesn't lower it------> lenient
 *     strict --the store commits far fewer writes----> lenient
 *     any --slow calls fail in a row-----------------> strict
 *     any --nothing waits, and latency is low--------> open
 *
 * An open window has no limit. High latency alone doesn't close it, because a far store, a slow disk or an election
 * raises the latency once, while a queue makes it climb. As in CoDel, the signal is the lowest latency in an interval,
 * so that one slow call among fast ones counts for nothing.
 *
 * If the store has carried this load before, or was often as slow, the likely cause is a bad network, a bad disk or
 * another caller's peak. Sending less would then only fail calls. But the store may also have lost capacity, which
 * looks the same. So a lenient window grows with its load, until its latency puts leases or its calls in danger.
 *
 * A strict window shrinks while the latency exceeds its target, and grows otherwise. Targets differ only by factors of
 * two, so that the clients of one store arrive at the same one. And a lenient window always returns to the strict
 * target, or clients that take each other's queue for a steady delay would outbid each other without end.
 *
 * An erratic latency sometimes falls by chance after the window has shrunk, which looks like proof of a queue. But a
 * store with a queue stays saturated. So if its rate of writes soon falls while the latency stays high, the jump of
 * the load was not the cause.
 *
 * A full window's calls travel in convoys, whose first calls find no queue. So for a limited window, the signal is the
 * median of a whole window of calls.
 */
import { FINISH_FACTOR } from "./admission-tuning.ts";
import { CarriedLoad } from "./carried-load.ts";
import {
  AWAITED_MILLISECONDS_MAX,
  GROW_MAX,
  GROW_MIN,
  INTERVAL_MILLISECONDS,
  LENIENT_FACTOR_MIN,
  LENIENT_GROW_MIN,
  LENIENT_SHARE,
  LONG_CLIMB_STEPS,
  PROOF_MILLISECONDS,
  QUEUE_CALLS_MIN,
  SHRINK_MAX,
  SHRINK_MIN,
  SIZE_MIN,
  STEADY_SHARE,
  STEP_FACTOR,
  STEP_MILLISECONDS,
  SWING_DECAY,
  SWING_MILLISECONDS_MAX,
  TARGET_MILLISECONDS,
  TIMEOUT_DECAY,
  TIMEOUT_MILLISECONDS_MAX,
  TOLERANCE,
  TRIAL_MILLISECONDS,
  WRITE_RATE_GROW,
} from "./delay-tuning.ts";
import { WriteRate } from "./write-rate.ts";

interface Open {
  readonly kind: "open";
  /** The latency before the steps, and that of the last step. */
  readonly base: number;
  readonly level: number;
  readonly steppedAt: number;
  /** The steps since the latency last fell. */
  readonly steps: number;
}

interface Limited {
  readonly kind: "lenient" | "strict";
  readonly target: number;
  /** When a smaller window last brought the latency down. That shows a queue, whoever holds the latency up later. */
  provenAt: number;
  /** The interval since which the latency has stayed above the target, and has not fallen. */
  trial: { readonly at: number; readonly size: number; readonly latency: number } | undefined;
}

function isStepAbove(level: number, latency: number): boolean {
  return latency >= Math.max(level * STEP_FACTOR, level + STEP_MILLISECONDS);
}

function targetFor(latency: number): number {
  const doublings = Math.round(Math.log2(latency / TARGET_MILLISECONDS));
  return TARGET_MILLISECONDS * 2 ** Math.max(0, doublings);
}

export class DelayWindow {
  /** It is infinite exactly while the window is open. */
  #size = Infinity;
  #state: Open | Limited = {
    kind: "open",
    base: Infinity,
    level: Infinity,
    steppedAt: 0,
    steps: 0,
  };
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
  /** The longest timeout of recent calls. */
  #timeout = TIMEOUT_MILLISECONDS_MAX;
  /** It covers only the time since the window was strict, so that a peak never counts as carried. */
  #load = new CarriedLoad();
  readonly #writes = new WriteRate();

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

  /** Whether the window is limited, or one more step of the latency would limit it. */
  get suspectsQueue(): boolean {
    return this.#state.kind !== "open" || this.#state.steps + 1 >= LONG_CLIMB_STEPS;
  }

  /** Reports a new call's timeout. */
  arrived(timeoutMilliseconds: number): void {
    const timeout = Math.min(timeoutMilliseconds, TIMEOUT_MILLISECONDS_MAX);
    this.#timeout = Math.max(timeout, this.#timeout * TIMEOUT_DECAY);
  }

  /** Reports the store's response to a call, with its revision if the call is a write. */
  responded(startedAt: number, now: number, revision?: number): void {
    if (revision) this.#writes.update(revision, now);
    this.#failures = 0;
    if (startedAt < this.#resizedAt) return;
    if (this.#size < Infinity) this.#samples.push(now - startedAt);
    this.#lowest = Math.min(this.#lowest, now - startedAt);
    this.#intervalEnd = Math.min(this.#intervalEnd, now + INTERVAL_MILLISECONDS);
  }

  /**
   * Reports a call that the store has refused or not answered. A far too large window gets no other signal.
   *
   * A quick failure may be due to one caller's short timeout or limit. But a store also refuses calls quickly once
   * they have spent their time before the window. So quick failures count if a whole window of them has no success.
   */
  failed(startedAt: number, inFlight: number, now: number): void {
    const state = this.#state;
    const target = targetFor(this.#floor);
    if (startedAt < this.#resizedAt) return;
    const latency = now - startedAt;
    this.#failures += 1;
    if (latency <= target) {
      if (this.#failures >= this.#size) this.#resize(this.#size / 2, now);
      return;
    }
    // Failures that follow fast responses are an outage, which a smaller window would not shorten.
    if (state.kind === "open" && state.level <= targetFor(state.base)) return;
    // While no queue is known, a lost call or a few impatient callers must not cost the others their calls.
    const needed = latency > this.#lenientTarget ? Math.min(inFlight, QUEUE_CALLS_MIN) : inFlight;
    if (state.kind !== "strict" && this.#failures < needed) return;
    this.#writes.watchUntil(0);
    this.#state = { kind: "strict", target, provenAt: now, trial: undefined };
    // A call that had little of its timeout left fails long before it would have been served.
    const factor = Math.min(SHRINK_MIN, target / latency);
    this.#resize(Math.min(this.#size, inFlight) * factor, now);
  }

  /**
   * Reports the oldest call in flight that no later one has overtaken. A saturated server responds in ever longer
   * convoys, and seconds of work would be sent before the next one. So this call's age may be a climb's last step.
   */
  waiting(startedAt: number, inFlight: number, started: number, now: number): void {
    const state = this.#state;
    if (state.kind !== "open" || !this.suspectsQueue) return;
    // If a jump of the load stops all responses, no interval ends that would show it.
    this.#load.update(started, inFlight, this.#latency, now);
    const latency = now - startedAt;
    const isClimb =
      latency > Math.max(targetFor(state.base), state.level) && startedAt <= state.steppedAt;
    // An age may be just two uneven flushes of a slow disk, so it doesn't complete a row of steps.
    if (isClimb) this.#checkClimb(latency, inFlight, false, now);
  }

  /** Whether an interval has ended, so that `adjust` must be called. */
  isDue(now: number): boolean {
    if (now < this.#intervalEnd) return false;
    const state = this.#state;
    if (state.kind === "open" || this.#samples.length >= this.size) return true;
    return now >= this.#intervalEnd + state.target;
  }

  /** `started` is the number of calls that were ever admitted. */
  adjust(inFlight: number, started: number, hasQueue: boolean, now: number): void {
    const state = this.#state;
    const samples = this.#samples.sort((a, b) => a - b);
    const latency = samples[(samples.length - 1) >> 1] ?? this.#lowest;
    // An interval that has run out of time may have seen only the front of a convoy.
    const latencyMax = samples.length < this.size ? Math.max(latency, this.#latency) : latency;
    if (state.kind === "open") this.#load.update(started, inFlight, this.#latency, now);
    this.#latency = latency;
    this.#swing = Math.min(
      SWING_MILLISECONDS_MAX,
      Math.max(this.#swing * SWING_DECAY, samples.at(-1) ?? 0),
    );
    this.#floor = Math.min(this.#floor, latency);
    this.#startInterval();
    if (state.kind === "open") return this.#watchForClimb(state, latency, inFlight, now);
    const { target, trial } = state;
    if (trial && latency <= Math.max(target, trial.latency / TOLERANCE)) {
      state.provenAt = now;
      state.trial = undefined;
    }
    if (latency > target) {
      if (state.kind === "lenient") return this.#beStrict(latency, inFlight, now);
      return this.#shrink(state, latency, now);
    }
    const factor = this.#growth(state, latencyMax);
    // A factor alone would leave a window that others have crowded out at its minimum for many round trips.
    const grown = Math.max(this.#size + 1, this.#size * Math.min(GROW_MAX, factor));
    if (hasQueue) this.#resize(grown, now);
    else if (latency < target / TOLERANCE) this.open(latency);
  }

  /** Lifts the limit. `latency` is the usual one from now on, if that is known. */
  open(latency = Infinity): void {
    if (this.#state.kind === "strict") this.#load = new CarriedLoad();
    this.#state = { kind: "open", base: latency, level: latency, steppedAt: 0, steps: 0 };
    this.#size = Infinity;
    this.#swing = 0;
    this.#startInterval();
  }

  #startInterval(): void {
    this.#samples.length = 0;
    this.#lowest = Infinity;
    this.#intervalEnd = Infinity;
  }

  #watchForClimb(
    { base, level, steppedAt, steps }: Open,
    latency: number,
    inFlight: number,
    now: number,
  ): void {
    const hasFallen = latency < level / STEP_FACTOR;
    if (latency < base || (hasFallen && latency > TARGET_MILLISECONDS)) return this.open(latency);
    if (!hasFallen && !isStepAbove(level, latency)) return;
    const target = targetFor(base);
    // A route may get longer twice. So a step below the target counts only if the next one follows at once.
    const isClimb = isStepAbove(base, level) && (level > target || now - steppedAt <= 2 * latency);
    this.#state = {
      kind: "open",
      base,
      level: latency,
      steppedAt: now,
      steps: hasFallen ? 0 : steps + 1,
    };
    if (isClimb && latency > target)
      this.#checkClimb(latency, inFlight, steps + 1 >= LONG_CLIMB_STEPS, now);
  }

  /** Closes the window if this climb is high enough for its likely cause. */
  #checkClimb(latency: number, inFlight: number, hasManySteps: boolean, now: number): void {
    const isLong = hasManySteps || latency > this.#lenientTarget;
    if (inFlight < QUEUE_CALLS_MIN || !(isLong || this.#load.isExceeded)) return;
    const queuedFrom = this.#load.queuedFrom(this.#floor);
    if (latency > queuedFrom) return this.#beStrict(latency, inFlight, now);
    // The clients of one peak should turn strict together, or the first would take the others' queue for a delay.
    if (queuedFrom <= AWAITED_MILLISECONDS_MAX) return;
    this.#beLenient(inFlight * LENIENT_GROW_MIN, 0, now);
  }

  /** By Little's law, a queue's latency is proportional to the window. */
  #beStrict(latency: number, inFlight: number, now: number): void {
    const target = targetFor(this.#floor);
    this.#resize(inFlight * Math.min(1 / 2, target / latency), now);
    const trial = { at: now, size: this.#size, latency };
    // Past the lenient target, or late in a peak, a falling rate more likely means that the store has lost capacity.
    this.#writes.watchUntil(latency < this.#lenientTarget ? now + PROOF_MILLISECONDS : 0);
    this.#state = { kind: "strict", target, provenAt: -Infinity, trial };
  }

  get #lenientTarget(): number {
    const factor = (LENIENT_SHARE * this.#timeout) / TARGET_MILLISECONDS;
    return targetFor(this.#floor) * Math.max(LENIENT_FACTOR_MIN, factor);
  }

  /** `delay` is a latency that a smaller window has not lowered. The target is above it. */
  #beLenient(size: number, delay: number, now: number): void {
    const target = Math.max(this.#lenientTarget, targetFor(1.5 * delay));
    // At a delay of seconds, a window that had to grow back to its former load would refuse calls for half a minute.
    this.#resize(Math.max(size, LENIENT_GROW_MIN * this.#load.callsAt(delay)), now);
    this.#state = { kind: "lenient", target, provenAt: -Infinity, trial: undefined };
  }

  #growth({ kind, target, provenAt }: Limited, latency: number): number {
    if (kind === "lenient") return Math.max(LENIENT_GROW_MIN, target / latency);
    const isQueued = provenAt > -Infinity && latency > this.#floor * TOLERANCE;
    // The root damps clients that all grow at once.
    return isQueued ? Math.max(GROW_MIN, Math.sqrt(target / latency)) : GROW_MAX;
  }

  #shrink(state: Limited, latency: number, now: number): void {
    if (this.#writes.hasFallen) return this.#beLenient(WRITE_RATE_GROW * this.#size, latency, now);
    const { target } = state;
    // While the latency still doubles, the store works off calls that were sent before the trial.
    if (!state.trial || latency > 2 * state.trial.latency) {
      state.trial = { at: now, size: this.#size, latency };
    }
    const { trial } = state;
    const half = Math.max(SIZE_MIN, trial.size / 2);
    const isProven = now - state.provenAt < PROOF_MILLISECONDS;
    const isSteady = this.#size <= half && Math.abs(latency / trial.latency - 1) < STEADY_SHARE;
    if (isProven && !isSteady) {
      this.#resize(this.#size * Math.max(SHRINK_MIN, Math.min(SHRINK_MAX, target / latency)), now);
    } else if (this.#size > half) {
      state.trial = { ...trial, at: now, latency };
      this.#resize(half, now);
    } else if (now - trial.at >= TRIAL_MILLISECONDS) {
      // A pause of the store may have made one of the two latencies far too high.
      const delay = Math.min(latency, trial.latency);
      this.#beLenient(trial.size * Math.max(2, delay / target), delay, now);
    }
  }

  #resize(size: number, now: number): void {
    this.#startInterval();
    this.#size = Math.max(SIZE_MIN, size);
    this.#resizedAt = now;
    this.#failures = 0;
  }
}
