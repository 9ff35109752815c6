/**
 * Finds out whether a climbing latency is a queue, by holding calls back until those in flight have ended. A queue
 * drains meanwhile, so the few calls that follow are fast. On a slow disk or route, they are as slow as before.
 * BBR measures a path's own delay in this way. The clients of one store see the same climb, so they probe together.
 */
import { FINISH_FACTOR } from "./admission-tuning.ts";
import {
  INTERVAL_MILLISECONDS,
  PROBE_CALLS_DIVISOR,
  PROBE_EVIDENCE_MILLISECONDS,
  PROBE_FAST_MILLISECONDS,
  PROBE_FAST_SHARE,
  PROBE_HOLD_MILLISECONDS_MAX,
  PROBE_HOLD_SHARE,
  PROBE_MILLISECONDS_MAX,
  PROBE_MILLISECONDS_MIN,
  PROBE_QUIET_MILLISECONDS,
} from "./delay-tuning.ts";

export class QueueProbe {
  /** The number of calls in flight at the start, and the highest latency among them. */
  readonly inFlight: number;
  latency: number;
  isProven = false;
  readonly #startedAt: number;
  readonly #finishMilliseconds: number;
  #holdMilliseconds: number;
  /** When the calls from before the probe had ended. */
  #drainedAt = Infinity;
  /** The most by which one of those took longer than the one before it, as the first call of a slow flush does. */
  #step = 0;
  /** The sum of the times by which rounds of calls have beaten the limit for a fast one. Slow rounds use it up. */
  #evidence = 0;

  /** A jump of the load can queue many seconds of work before the latency shows it, so its hold has no limit. */
  constructor(latency: number, inFlight: number, isJump: boolean, now: number) {
    this.inFlight = inFlight;
    this.latency = latency;
    this.#startedAt = now;
    this.#finishMilliseconds = latency * FINISH_FACTOR;
    this.#holdMilliseconds = isJump ? Infinity : PROBE_HOLD_MILLISECONDS_MAX;
  }

  /** The window during the probe. */
  get size(): number {
    return Math.ceil(this.inFlight / PROBE_CALLS_DIVISOR);
  }

  get endsAt(): number {
    return this.#drainedAt + (this.isProven ? PROBE_MILLISECONDS_MIN : PROBE_MILLISECONDS_MAX);
  }

  /** How long a call may be held. After a fast round, it has time to spare, and sending it would spoil the next one. */
  get holdMilliseconds(): number {
    return this.#evidence > 0 ? Infinity : Math.max(INTERVAL_MILLISECONDS, this.#holdMilliseconds);
  }

  /** Whether a call starts although the window is full. `quiet` is the time since the last start or success. */
  releases(waited: number, quiet: number): boolean {
    return waited >= this.holdMilliseconds || quiet >= PROBE_QUIET_MILLISECONDS;
  }

  /** Calls keep their order, so the most impatient one limits the hold of all. */
  arrived(timeoutMilliseconds: number): void {
    const hold = (timeoutMilliseconds - this.#finishMilliseconds) * PROBE_HOLD_SHARE;
    if (this.#holdMilliseconds < Infinity)
      this.#holdMilliseconds = Math.min(this.#holdMilliseconds, hold);
  }

  /** `step` is the time by which this call took longer than the last one. */
  responded(startedAt: number, step: number, now: number): void {
    if (startedAt > this.#startedAt) return this.waiting(startedAt, now);
    this.latency = Math.max(this.latency, now - startedAt);
    this.#step = Math.max(this.#step, step);
  }

  /** Reports the oldest call in flight. */
  waiting(startedAt: number, now: number): void {
    if (startedAt > this.#startedAt) this.#drainedAt = Math.min(this.#drainedAt, now);
  }

  /** Reports the time that a round of calls took beyond the lowest latency ever. */
  measured(delay: number): void {
    // Clients that are already limited keep a short queue, so a large fall counts as fast too.
    // But where latency has risen in large steps, a fall may be one quick flush among slow ones.
    const fast = Math.max(PROBE_FAST_MILLISECONDS, this.latency * PROBE_FAST_SHARE - this.#step);
    this.#evidence = Math.max(0, this.#evidence + fast - delay);
    this.isProven ||= this.#evidence >= PROBE_EVIDENCE_MILLISECONDS;
  }
}
