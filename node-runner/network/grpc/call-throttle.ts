/**
 * Refuses a connection's lasting surplus of one method unread. A call that first waits in a queue, here or in the
 * services, outlives the young generation, and its refusal then costs about as much as serving a small put.
 *
 * A connection is throttled only once queues keep refusing its calls, so it never cuts a burst by itself.
 * By Little's law, a new call would take `open calls / successes per second`. The throttle refuses the call if
 * a shedding queue would not keep it for that long (`admission-queue.ts`).
 */
import {
  SHEDDING_MILLISECONDS,
  SHEDDING_SHARE,
  TIMEOUT_TOLERANCE,
} from "../../../shared/base/admission-tuning.ts";

const PERIOD_MILLISECONDS = 1000;
/** Responses come in convoys, so the rate is averaged over about this many periods. */
const PERIODS_SMOOTHED = 3;
/** A longer timeout, or none, counts as this one, because the services don't keep a write much longer. */
const TIMEOUT_MILLISECONDS_MAX = 10_000;
/** So many calls always pass, so that a connection without successes can gain some. */
const OPEN_MIN = 32;
/** A peak is over after this time without any refusal. */
const REST_MILLISECONDS = 3000;
/**
 * Bursts that fit their timeout would prolong a peak, because the throttle cuts each of them. So its own refusals stop
 * counting once the connection has had no backlog for this long, or for half of the time that a backlog may take.
 */
const DRAINED_MILLISECONDS = 500;

/** One connection's calls since a queue first refused one. */
export class Surplus {
  /** The calls that have begun since then, and haven't ended. */
  #open = 0;
  /** When `#open` last fell below `OPEN_MIN`. */
  #drainedAt: number;
  successes = 0;
  readonly #since: number;
  #periodStart: number;
  /** Successes per millisecond. */
  #rate = Infinity;
  /** An impatient caller's failure says nothing about calls with a longer timeout. */
  #timeoutMax = 0;
  #queueRefusedAt: number;
  #refusedAt: number;

  constructor(now: number) {
    this.#since = now;
    this.#drainedAt = now;
    this.#periodStart = now;
    this.#queueRefusedAt = now;
    this.#refusedAt = now;
  }

  callBegan(): void {
    this.#open += 1;
  }

  callEnded(now: number): void {
    if (this.#open === OPEN_MIN) this.#drainedAt = now;
    this.#open -= 1;
  }

  isOver(now: number): boolean {
    const drainedMax = Math.min(DRAINED_MILLISECONDS, (this.#timeoutMax * SHEDDING_SHARE) / 2);
    const isDrained = this.#open < OPEN_MIN && now - this.#drainedAt > drainedMax;
    const refusedAt = isDrained ? this.#queueRefusedAt : this.#refusedAt;
    return (
      now - refusedAt > REST_MILLISECONDS || now - this.#queueRefusedAt > SHEDDING_MILLISECONDS
    );
  }

  queueRefused(timeoutMilliseconds: number, now: number): void {
    this.#queueRefusedAt = now;
    this.#refusedAt = now;
    // The tail of a burst is refused all at once.
    if (now - this.#since < PERIOD_MILLISECONDS) return;
    this.#timeoutMax = Math.max(this.#timeoutMax, timeoutMilliseconds * TIMEOUT_TOLERANCE);
  }

  refuses(timeoutMilliseconds: number, now: number): boolean {
    this.#measure(now);
    const allowed = Math.min(timeoutMilliseconds, TIMEOUT_MILLISECONDS_MAX) * SHEDDING_SHARE;
    const isFull = this.#open >= OPEN_MIN + this.#rate * allowed;
    if (!isFull || timeoutMilliseconds > this.#timeoutMax) return false;
    this.#refusedAt = now;
    return true;
  }

  #measure(now: number): void {
    const milliseconds = now - this.#periodStart;
    if (milliseconds < PERIOD_MILLISECONDS) return;
    const rate = this.successes / milliseconds;
    if (this.#rate === Infinity) this.#rate = rate;
    else this.#rate += (rate - this.#rate) / PERIODS_SMOOTHED;
    this.successes = 0;
    this.#periodStart = now;
  }
}

/** The throttle of one method. */
export class CallThrottle {
  readonly #byConnection = new WeakMap<object, Surplus>();
  /** If the service queues only some calls of this method, its refusals say nothing about an unread call. */
  readonly isPartlyQueued: boolean;

  constructor(options: { readonly isPartlyQueued: boolean }) {
    this.isPartlyQueued = options.isPartlyQueued;
  }

  /** Returns undefined outside a peak. */
  surplusOf(connection: object): Surplus | undefined {
    const surplus = this.#byConnection.get(connection);
    if (surplus?.isOver(performance.now()) !== true) return surplus;
    this.#byConnection.delete(connection);
    return undefined;
  }

  /** Reports a call that a queue has refused. */
  queueRefused(connection: object, timeoutMilliseconds: number): void {
    const now = performance.now();
    const surplus = this.surplusOf(connection) ?? new Surplus(now);
    this.#byConnection.set(connection, surplus);
    surplus.queueRefused(timeoutMilliseconds, now);
  }
}
