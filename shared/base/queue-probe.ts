/**
 * Finds out whether a climbing latency is a queue, by holding calls back until those in flight have ended. A queue
 * drains meanwhile, so the few calls that follow are fast. On a slow disk or route, they are as slow as before.
 * BBR measures a path's own delay in this way. The clients of one store see the same climb, so they probe together.
 *
 * The result is often unclear at a store that is short of CPU time, because it pauses even without a queue. The load
 * then decides. If it has been carried before, the latency must at least have fallen. If it has jumped, a queue is the
 * likely cause of whatever the probe's own calls don't explain.
 */
import { FINISH_FACTOR } from "./admission-tuning.ts";
import {
  INTERVAL_MILLISECONDS,
  PROBE_CALLS_SHARE,
  PROBE_EVIDENCE_MILLISECONDS,
  PROBE_EXTENSION_MILLISECONDS,
  PROBE_FALL_SHARE,
  PROBE_FAST_MILLISECONDS,
  PROBE_FAST_SHARE,
  PROBE_HOLD_SHARE,
  PROBE_MILLISECONDS_MAX,
  PROBE_MILLISECONDS_MIN,
  PROBE_QUIET_MILLISECONDS,
  PROBE_SPARE_MILLISECONDS_MAX,
  TARGET_MILLISECONDS,
} from "./delay-tuning.ts";

export interface Climb {
  readonly latency: number;
  /** The latency of the last response, and the lowest ever. */
  readonly lastLatency: number;
  readonly floor: number;
  readonly inFlight: number;
  /** A jump of the load can queue many seconds of work before the latency shows it, so calls are held longer. */
  readonly isJump: boolean;
}

/** What has raised the latency: a queue, a delay of the store or its route, or both. */
type Cause = "queue" | "delay" | "both";

export class QueueProbe {
  /** The window during the probe. */
  readonly size: number;
  readonly climb: Climb;
  /** The highest latency among the calls from before the probe. */
  latency: number;
  #isProven = false;
  readonly #startedAt: number;
  /** The shortest time that a call can spare. Calls keep their order, so the most impatient one limits all holds. */
  #spare = PROBE_SPARE_MILLISECONDS_MAX;
  /** When the calls from before the probe had ended. */
  #drainedAt = Infinity;
  /** The most by which one of those took longer than the one before it, as the first call of a slow flush does. */
  #step = 0;
  #lastLatency: number;
  /** The sum of the times by which rounds of calls have beaten the limit for a fast one. Slow rounds use it up. */
  #evidence = 0;
  /** The sum of the rounds' latencies and of their squares, and the end of the last round. */
  #sum = 0;
  #squares = 0;
  #measuredAt: number;
  #lastRound = Infinity;
  #arrivals = 0;

  constructor(climb: Climb, now: number) {
    const { latency, floor, inFlight } = climb;
    // A far store would idle without the calls that fill its round trip, and a burst would lose that time.
    const roundTrip = Math.floor((inFlight * floor) / latency);
    this.size = Math.max(roundTrip, Math.ceil(inFlight * PROBE_CALLS_SHARE));
    this.latency = latency;
    this.climb = climb;
    this.#lastLatency = climb.lastLatency;
    this.#startedAt = now;
    this.#measuredAt = now;
  }

  get endsAt(): number {
    if (this.#isProven) return this.#drainedAt + PROBE_MILLISECONDS_MIN;
    const extension = this.#evidence > 0 ? PROBE_EXTENSION_MILLISECONDS : 0;
    return this.#drainedAt + PROBE_MILLISECONDS_MAX + extension;
  }

  /** How long a call may be held. After a proof, sending it would only spoil the probes of other clients. */
  get holdMilliseconds(): number {
    const { isJump } = this.climb;
    if (this.#isProven || (isJump && this.#drainedAt === Infinity)) return Infinity;
    const hold = this.#spare * PROBE_HOLD_SHARE * (isJump ? 2 : 1);
    return Math.max(INTERVAL_MILLISECONDS, hold);
  }

  /** Whether a call starts although the window is full. `quiet` is the time since the last start or success. */
  releases(waited: number, quiet: number): boolean {
    return waited >= this.holdMilliseconds || quiet >= PROBE_QUIET_MILLISECONDS;
  }

  /** Whether no call has arrived since the probe's start. Even a trickle may be the beginning of a peak. */
  get isUnused(): boolean {
    return this.#arrivals === 0;
  }

  /** Returns the new calls per millisecond since the probe's start. */
  arrivalRate(now: number): number {
    return this.#arrivals / (now - this.#startedAt);
  }

  arrived(timeoutMilliseconds: number): void {
    this.#arrivals += 1;
    const { isJump, latency } = this.climb;
    const expected = isJump ? TARGET_MILLISECONDS : latency;
    this.#spare = Math.min(this.#spare, timeoutMilliseconds - expected * FINISH_FACTOR);
  }

  responded(startedAt: number, now: number): void {
    if (startedAt > this.#startedAt) return this.waiting(startedAt, now);
    const latency = now - startedAt;
    this.latency = Math.max(this.latency, latency);
    this.#step = Math.max(this.#step, latency - this.#lastLatency);
    this.#lastLatency = latency;
  }

  /** Reports the oldest call in flight. */
  waiting(startedAt: number, now: number): void {
    if (startedAt > this.#startedAt) this.#drainedAt = Math.min(this.#drainedAt, now);
  }

  /** Reports the latency of a round of calls. */
  measured(latency: number, now: number): void {
    // Until the drain, a round may have waited in the queue.
    const unqueued = Math.max(0, Math.min(latency, now - this.#drainedAt));
    this.#sum += unqueued;
    this.#squares += unqueued ** 2;
    this.#measuredAt = now;
    this.#lastRound = latency;
    // Clients that are already limited keep a short queue, so a large fall counts as fast too.
    // But where latency has risen in large steps, a fall may be one quick flush among slow ones.
    const fast = Math.max(PROBE_FAST_MILLISECONDS, this.latency * PROBE_FAST_SHARE - this.#step);
    this.#evidence = Math.max(0, this.#evidence + this.climb.floor + fast - latency);
    this.#isProven ||= this.#evidence >= PROBE_EVIDENCE_MILLISECONDS;
  }

  /** Returns the latency that the probe's own calls have had. */
  delay(now: number): number {
    // Most calls arrive during the slow rounds. So each round counts with its length, as does the unfinished one.
    const unfinished = now - this.#measuredAt;
    return (this.#squares + unfinished ** 2) / Math.max(1, this.#sum + unfinished);
  }

  /** No target has room for a delay above `delayMax`, and leases can't wait for a proof above `latencyMax`. */
  cause(delayMax: number, latencyMax: number, now: number): Cause {
    // If one step has made most of the latency, the store may only have had an outage. Its fall then proves nothing.
    const isOneStep = 2 * this.#step > this.latency;
    if (this.climb.isJump) {
      // An overloaded voter can stall for a whole probe, so a very high latency counts as a proof.
      const isQueue = this.#isProven || this.latency > latencyMax;
      if (this.delay(now) > delayMax) return isQueue ? "queue" : "delay";
      return isQueue && !isOneStep ? "queue" : "both";
    }
    if (this.#isProven) return "queue";
    // Overdue calls, or those of other clients, can keep a queue from draining fully.
    const fall = this.latency - Math.max(this.#lastRound, now - this.#measuredAt);
    const hasFallen = fall > Math.max(this.#step, this.latency * PROBE_FALL_SHARE);
    return hasFallen && !isOneStep ? "both" : "delay";
  }
}
