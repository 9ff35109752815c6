/**
 * The number of calls that may be in flight, sized by their latency. It serves a client's calls to a store, and a
 * member's long reads. It has no clock or timer.
 *
 *     open --latency climbs, and a probe can't rule a queue out--> strict
 *     open --slow calls fail in a row----------------------------> lenient, or strict after a jump of the load
 *     strict --half the window doesn't lower latency-------------> lenient
 *     lenient --latency passes the lenient target----------------> strict
 *     any --nothing waits, and latency is low--------------------> open
 *
 * An open window has no limit. High latency alone says little, because a far store, a slow disk or an election
 * raises the latency once, while a queue makes it climb. As in CoDel, the signal is the lowest latency in an interval,
 * so that one slow call among fast ones counts for nothing.
 *
 * A disk or a network that gets worse also makes it climb, and a limit would then only fail calls. So a climb starts a
 * probe (`queue-probe.ts`), which measures the store's own delay. The strict target is a multiple of that delay, and
 * the window stays open if no such target would protect leases.
 *
 * A strict window shrinks while the latency exceeds its target, and grows otherwise. Targets are rounded to powers of
 * two, so that the clients of one store mostly arrive at the same one.
 *
 * A lenient window is in doubt about the cause. It grows with its load, until its latency puts leases or its calls in
 * danger. It then returns to the strict target, or clients that take each other's queue for a steady delay would outbid
 * each other without end.
 *
 * A full window's calls travel in convoys, whose first calls find no queue. So for a limited window, the signal is the
 * median of a whole window of calls.
 */
import { FINISH_FACTOR } from "./admission-tuning.ts";
import { CarriedLoad } from "./carried-load.ts";
import {
  DRAINING_SHARE,
  GROW_MAX,
  GROW_MIN,
  IDLE_MILLISECONDS,
  INTERVAL_MILLISECONDS,
  LENIENT_FACTOR_MIN,
  LENIENT_SHARE,
  LONG_CLIMB_STEPS,
  PROBE_DELAY_SHARE_MAX,
  PROBE_FLOOR_FACTOR,
  PROBE_REPEAT_FACTOR,
  PROBE_TARGET_FACTOR,
  PROBE_URGENT_FACTOR,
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
  UNPROVEN_GROW_MIN,
} from "./delay-tuning.ts";
import { QueueProbe } from "./queue-probe.ts";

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
  /** Only an open window has one, and its size then counts instead. */
  probe: QueueProbe | undefined;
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
  /** The lowest latency since the last probe began. */
  #recentFloor = Infinity;
  /** The longest timeout of recent calls, and that of the last one. */
  #timeout = TIMEOUT_MILLISECONDS_MAX;
  #lastTimeout = TIMEOUT_MILLISECONDS_MAX;
  /** It covers only the time since the window had its lowest target, so that a peak never counts as carried. */
  #load = new CarriedLoad();
  /** The latency of the last response. */
  #lastLatency = 0;
  /** The most calls in flight since the latency began to climb. */
  #inFlightMax = 0;
  /** The latency at which the last probe began; 0 once the latency has been low, or the lowest target is lifted. */
  #probedLatency = 0;

  /**
   * The time to allow for a call that starts now. If latency swings, the last interval's is too short. A whole window
   * of writes would then time out, and each would cost its store a fence as well. It errs on the long side, so it
   * is only for a queue that must refuse some calls anyway.
   */
  get finishMilliseconds(): number {
    return Math.max(this.#latency, this.#swing) * FINISH_FACTOR;
  }

  get size(): number {
    return this.probe?.size ?? Math.floor(this.#size);
  }

  /** Whether the window is limited or probes, or one more step of the latency would start a probe. */
  get suspectsQueue(): boolean {
    const state = this.#state;
    return state.kind !== "open" || !!this.probe || state.steps + 1 >= LONG_CLIMB_STEPS;
  }

  /** Reports a new call's timeout. */
  arrived(timeoutMilliseconds: number): void {
    this.probe?.arrived(timeoutMilliseconds);
    this.#lastTimeout = Math.min(timeoutMilliseconds, TIMEOUT_MILLISECONDS_MAX);
    this.#timeout = Math.max(this.#lastTimeout, this.#timeout * TIMEOUT_DECAY);
  }

  /** Reports the store's response to a call. */
  responded(startedAt: number, now: number): void {
    const latency = now - startedAt;
    this.probe?.responded(startedAt, now);
    this.#lastLatency = latency;
    this.#failures = 0;
    if (startedAt < this.#resizedAt) return;
    if (this.size < Infinity) this.#samples.push(latency);
    this.#lowest = Math.min(this.#lowest, latency);
    this.#intervalEnd = Math.min(this.#intervalEnd, now + INTERVAL_MILLISECONDS);
  }

  /**
   * Reports a call that the store has refused or not answered. A far too large window gets no other signal.
   *
   * A quick failure may be due to one caller's short timeout or limit. But a store also refuses calls quickly once
   * they have spent their time before the window. So quick failures count if a whole window of them has no success.
   */
  failed(startedAt: number, inFlight: number, now: number): void {
    const { probe } = this;
    const state = this.#state;
    // A call that has queued for long may fail at the usual latency, so a failure keeps a probe's raised target.
    // But a few patient calls must not hold that above the timeout of the others.
    const target =
      state.kind === "strict"
        ? Math.min(state.target, this.#lenientTarget(this.#lastTimeout))
        : targetFor(this.#floor);
    if (!probe && startedAt < this.#resizedAt) return;
    const latency = now - startedAt;
    this.#failures += 1;
    if (latency <= target) {
      if (!probe && this.#failures >= this.#size) this.#resize(this.#size / 2, now);
      return;
    }
    // Failures that follow fast responses are an outage, which a smaller window would not shorten.
    if (state.kind === "open" && !this.#probedLatency && state.level <= targetFor(state.base))
      return;
    // While no queue is known, a lost call or a few impatient callers must not cost the others their calls.
    const needed = latency > this.#lenientTarget() ? Math.min(inFlight, QUEUE_CALLS_MIN) : inFlight;
    if (state.kind !== "strict" && this.#failures < needed) return;
    // Under a load that was carried before, a stall of slow storage is as likely as a queue.
    if (state.kind !== "strict" && !this.#load.isExceeded) this.#beLenient(0);
    else this.#state = { kind: "strict", target, provenAt: now, trial: undefined };
    // A call that had little of its timeout left fails long before it would have been served.
    const factor = Math.min(SHRINK_MIN, target / latency);
    this.#resize((probe?.climb.inFlight ?? Math.min(this.#size, inFlight)) * factor, now);
  }

  /**
   * Reports the oldest call in flight that no later one has overtaken. A saturated server responds in ever longer
   * convoys. After a jump of the load, seconds of work would be sent before the next one, so this call's age counts.
   */
  waiting(startedAt: number, inFlight: number, started: number, now: number): void {
    const state = this.#state;
    if (this.probe) return this.probe.waiting(startedAt, now);
    if (state.kind !== "open") return;
    // If a jump of the load stops all responses, no interval ends that would show it.
    this.#load.offered(started, inFlight, now);
    // Under a carried load, an age may be just two uneven flushes of a slow disk, so it is no step of a long climb.
    const age = now - startedAt;
    if (this.#climbsAfterJump(state.level, age)) this.#startProbe(state.base, age, inFlight, now);
  }

  /** Whether an interval has ended, so that `adjust` must be called. */
  isDue(now: number): boolean {
    if (this.probe && now >= this.probe.endsAt) return true;
    if (now < this.#intervalEnd) return false;
    const state = this.#state;
    if (state.kind === "open" || this.#samples.length >= this.size) return true;
    return now >= this.#intervalEnd + state.target;
  }

  /** `started` is the number of calls that were ever admitted. */
  adjust(inFlight: number, started: number, hasQueue: boolean, now: number): void {
    const state = this.#state;
    const samples = this.#samples.sort((a, b) => a - b);
    this.#recentFloor = Math.min(this.#recentFloor, this.#lowest);
    // A probe has few calls, and one of two may be fast only because a stall has just ended.
    if (this.probe) return this.#continueProbe(this.probe, samples[samples.length >> 1], now);
    const latency = samples[(samples.length - 1) >> 1] ?? this.#lowest;
    // An interval that has run out of time may have seen only the front of a convoy.
    const latencyMax = samples.length < this.size ? Math.max(latency, this.#latency) : latency;
    if (state.kind === "open") this.#load.update(started, inFlight, now);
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

  /** Reports that no call has run or waited for this time. A probe that outlived its burst would throttle the next. */
  idle(milliseconds: number): void {
    if (this.size < Infinity && (milliseconds >= IDLE_MILLISECONDS || this.probe?.isUnused))
      this.open();
  }

  /** Lifts the limit. `latency` is the usual one from now on, if that is known. */
  open(latency = Infinity): void {
    const state = this.#state;
    // A higher target means that the store is slow by itself, and another probe would only find that again.
    if (state.kind !== "open" && state.target <= targetFor(this.#floor)) {
      this.#probedLatency = 0;
      this.#load = new CarriedLoad();
    }
    this.#state = { kind: "open", base: latency, level: latency, steppedAt: 0, steps: 0 };
    this.#size = Infinity;
    this.probe = undefined;
    this.#swing = 0;
    this.#startInterval();
  }

  #startInterval(): void {
    this.#samples.length = 0;
    this.#lowest = Infinity;
    this.#intervalEnd = Infinity;
  }

  #watchForClimb(state: Open, latency: number, inFlight: number, now: number): void {
    const { base, level, steppedAt } = state;
    // One low latency may be a quick flush among slow ones.
    if (Math.max(latency, level) < TARGET_MILLISECONDS / 2) this.#probedLatency = 0;
    const hasFallen = latency < level / STEP_FACTOR;
    this.#inFlightMax = Math.max(inFlight, hasFallen || !state.steps ? 0 : this.#inFlightMax);
    if (latency < base || (hasFallen && latency > TARGET_MILLISECONDS)) return this.open(latency);
    const isStep = isStepAbove(level, latency);
    const steps = hasFallen ? 0 : state.steps + Number(isStep);
    if (hasFallen || isStep)
      this.#state = { kind: "open", base, level: latency, steppedAt: now, steps };
    // A long climb counts without a new step, so that all clients probe when it passes the target.
    const isLong = steps >= LONG_CLIMB_STEPS;
    // A route may get longer twice. So a step below the target counts only if the next one follows at once.
    const isPromptStep = isStep && (level > targetFor(base) || now - steppedAt <= 2 * latency);
    if (isLong || (isPromptStep && this.#climbsAfterJump(level, latency)))
      this.#startProbe(base, latency, inFlight, now);
  }

  /** A rise that follows fast responses doesn't count, because an outage or a longer route begins like that. */
  #climbsAfterJump(level: number, latency: number): boolean {
    return this.#load.isExceeded && isStepAbove(this.#floor, level) && latency > level * TOLERANCE;
  }

  /** Does nothing while the latency or the load is too low for a queue that matters, or for a new result. */
  #startProbe(base: number, latency: number, inFlight: number, now: number): void {
    const floor = this.#floor;
    if (inFlight < QUEUE_CALLS_MIN || latency < PROBE_REPEAT_FACTOR * this.#probedLatency) return;
    if (latency <= Math.max(targetFor(base), PROBE_FLOOR_FACTOR * floor)) return;
    // The latency of a burst's calls climbs too, but its queue already drains.
    if (inFlight < DRAINING_SHARE * this.#inFlightMax) return;
    const isJump = this.#load.isExceeded;
    this.#resize(Infinity, now);
    this.probe = new QueueProbe(
      { latency, lastLatency: this.#lastLatency, floor, inFlight, isJump },
      now,
    );
    this.#probedLatency = latency;
    this.#recentFloor = Infinity;
  }

  /** `latency` is that of a round of calls, unless the probe has ended before the round. */
  #continueProbe(probe: QueueProbe, latency: number | undefined, now: number): void {
    if (latency !== undefined) probe.measured(latency, now);
    this.#startInterval();
    this.#resizedAt = now;
    if (now < probe.endsAt) return;
    const { inFlight } = probe.climb;
    const targetMax = this.#lenientTarget();
    const delayMax = targetMax * PROBE_DELAY_SHARE_MAX;
    const cause = probe.cause(delayMax, targetMax * PROBE_URGENT_FACTOR, now);
    if (cause === "queue") return this.#beStrict(probe.latency, inFlight, now);
    const rate = probe.arrivalRate(now);
    if (cause === "delay") {
      this.#load.accept(rate);
      // The held calls start in this millisecond. If they are slow or time out, that is the probe's own doing.
      return this.#resize(Infinity, now + 1);
    }
    const delay = Math.min(probe.delay(now), delayMax);
    const target = Math.min(targetFor(PROBE_TARGET_FACTOR * delay), targetMax);
    // The probe has shown a queue, so a latency above this target needs no trial.
    this.#state = { kind: "strict", target, provenAt: now, trial: undefined };
    // Callers in a loop start no calls while theirs are held, so the calls in flight show their load instead.
    const size = inFlight * Math.min(1, target / probe.latency);
    this.#resize(Math.max(size, UNPROVEN_GROW_MIN * rate * delay), now);
  }

  /** By Little's law, a queue's latency is proportional to the window. */
  #beStrict(latency: number, inFlight: number, now: number): void {
    const target = targetFor(this.#floor);
    this.#resize(inFlight * Math.min(1 / 2, target / latency), now);
    const trial = { at: now, size: this.#size, latency };
    this.#state = { kind: "strict", target, provenAt: -Infinity, trial };
  }

  #lenientTarget(timeout = this.#timeout): number {
    const factor = (LENIENT_SHARE * timeout) / TARGET_MILLISECONDS;
    return targetFor(this.#floor) * Math.max(LENIENT_FACTOR_MIN, factor);
  }

  /** `delay` is a latency that a smaller window has not lowered. The target is above it. */
  #beLenient(delay: number): void {
    const target = Math.max(this.#lenientTarget(), targetFor(1.5 * delay));
    this.#state = { kind: "lenient", target, provenAt: -Infinity, trial: undefined };
  }

  #growth({ target, provenAt }: Limited, latency: number): number {
    if (latency <= this.#floor * TOLERANCE) return GROW_MAX;
    if (provenAt === -Infinity) return Math.max(UNPROVEN_GROW_MIN, target / latency);
    // The root damps clients that all grow at once.
    return Math.max(GROW_MIN, Math.sqrt(target / latency));
  }

  #shrink(state: Limited, latency: number, now: number): void {
    const { target } = state;
    // While the latency still doubles, the store works off calls that were sent before the trial.
    if (!state.trial || latency > 2 * state.trial.latency) {
      state.trial = { at: now, size: this.#size, latency };
    }
    const { trial } = state;
    const half = Math.max(SIZE_MIN, trial.size / 2);
    const isProven = now - state.provenAt < PROOF_MILLISECONDS;
    const isSteady = this.#size <= half && Math.abs(latency / trial.latency - 1) < STEADY_SHARE;
    // If the store can be faster, other clients' windows may hold the latency near the target, however small this is.
    const mayBeShared = latency <= target * TOLERANCE && this.#recentFloor < target;
    if (isProven && !isSteady) {
      this.#resize(this.#size * Math.max(SHRINK_MIN, Math.min(SHRINK_MAX, target / latency)), now);
    } else if (this.#size > half) {
      state.trial = { ...trial, at: now, latency };
      this.#resize(half, now);
    } else if (now - trial.at >= (mayBeShared ? PROOF_MILLISECONDS : TRIAL_MILLISECONDS)) {
      // A pause of the store may have made one of the two latencies far too high.
      const delay = Math.min(latency, trial.latency);
      this.#beLenient(delay);
      // At a delay of seconds, a window that had to grow back to its former load would refuse calls for half a minute.
      const carried = UNPROVEN_GROW_MIN * this.#load.callsAt(delay);
      this.#resize(Math.max(carried, trial.size * Math.max(2, delay / target)), now);
    }
  }

  #resize(size: number, now: number): void {
    this.#startInterval();
    this.#size = Math.max(SIZE_MIN, size);
    this.probe = undefined;
    this.#resizedAt = now;
    this.#failures = 0;
  }
}
