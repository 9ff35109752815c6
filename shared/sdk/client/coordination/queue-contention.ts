/**
 * How a queue's consumer adapts to its rivals. Each lost race is a log entry, so a consumer that has lost one
 * names more candidates in its next transaction, which helps with a backlog. One that keeps losing also leaves each
 * new item to its rivals for a moment, which helps when many consumers wait for one item.
 *
 * That backoff lasts only a few round trips, because the rivals may be gone and the caller's signal may abort at any
 * time. So that few consumers still go first, the probability of a delay rises exponentially with its length, as in
 * Sift (Jamieson, Balakrishnan and Tay, 2003). A win ends the backoff.
 */
import { realTimer } from "../../../base/time/real-time.ts";
import { pause } from "../../../base/time/timers.ts";
import type { Entry } from "../data/values.ts";
import { HEAD_BYTES_MAX } from "./queue-head.ts";

/** The conditions of a transaction grow with the square of its candidates. */
const CANDIDATES_MAX = 16;
/** A single loss is common with any rival, and the next transaction's candidates usually make up for it. */
const LOSSES_MIN = 2;
/** The backoff counts round trips, the length of a race. */
const BACKOFF = { trips: 4, tripMillisecondsMin: 2, millisecondsMax: 2000 };
/** One of so many consumers draws no delay. With more of them, a growing share races at once. */
const RIVALS_MAX = 200;
/** A consumer that keeps finding a new item at the head races after so many backoffs in a row. */
const BACKOFFS_MAX = 32;

/** After this long without an item, the rivals may be gone, and a race that rare burdens no store. */
const QUIET_MILLISECONDS = 10_000;

export class Contention {
  /** It is false once the store has refused a transaction of many keys, as with a low `--max-txn-ops`. */
  mayBatch = true;
  #candidates = 1;
  #itemBytes = 1;
  /** The items that were lost or left to rivals since the last win. */
  #losses = 0;
  /** The durations of the last two races. The shorter one counts, so that one stall doesn't lengthen the backoff. */
  #trips: readonly [number, number] = [0, 0];
  #activeAt = 0;

  /** How many of the oldest items the next transaction should name. */
  get candidates(): number {
    const fitting = Math.ceil(HEAD_BYTES_MAX / this.#itemBytes);
    return this.mayBatch ? Math.min(this.#candidates, fitting) : 1;
  }

  /** Lets rivals go first if this consumer keeps losing, and has the time. Returns whether it has waited. */
  async backOff(millisecondsLeft: number, signal: AbortSignal | undefined): Promise<boolean> {
    const now = Date.now();
    if (now - this.#activeAt > QUIET_MILLISECONDS) this.#losses = 0;
    this.#activeAt = now;
    const trip = Math.max(Math.min(...this.#trips), BACKOFF.tripMillisecondsMin);
    const longest = Math.min(BACKOFF.trips * trip, BACKOFF.millisecondsMax);
    // Taking the item after the backoff needs up to as many round trips again.
    const needed = longest + BACKOFF.trips * trip;
    if (this.#losses < LOSSES_MIN || millisecondsLeft < needed) return false;
    const share = 1 + Math.log(Math.random()) / Math.log(RIVALS_MAX);
    if (share <= 0) return false;
    await pause(share * longest, signal, realTimer);
    // A client's concurrent dequeues share this state. The win of one must not make all others race for the next item.
    this.#losses += 1;
    return true;
  }

  /** Records a race. `position` is that of the candidate that was taken, or -1. */
  raced(candidates: readonly Entry<unknown>[], position: number, tripMilliseconds: number): void {
    this.#activeAt = Date.now();
    this.#itemBytes = Math.max(1, ...candidates.map(({ bytes }) => bytes.length));
    this.#candidates = position === 0 ? Math.max(1, this.#candidates - 1) : CANDIDATES_MAX;
    this.#losses = position < 0 ? this.#losses + 1 : 0;
    this.#trips = [this.#trips[1], tripMilliseconds];
  }
}

/** What a `DequeueBackoff` needs from its queue. */
export interface BackoffHooks<Value> {
  /** Calls `Contention.backOff` with the dequeue's remaining time and signal. */
  backOff(): Promise<boolean>;
  /** Returns whether `item` is still there behind `head`. A FIFO queue, where no item overtakes, returns undefined. */
  isOvertaken(item: Entry<Value>, head: Entry<Value>): Promise<boolean> | undefined;
}

/**
 * The backoffs of one dequeue, until it takes an item or finds the queue empty. The dequeue offers each new item to
 * its rivals once, and races as soon as they leave one in the queue.
 */
export class DequeueBackoff<Value> {
  readonly #hooks: BackoffHooks<Value>;
  /** The item that was at the head before the last backoff. */
  #offered: Entry<Value> | undefined;
  /** The revision at which `#offered` was read. The rivals have had their turn at all items up to this revision. */
  #offeredRevision = 0;
  #backoffs = 0;

  constructor(hooks: BackoffHooks<Value>) {
    this.#hooks = hooks;
  }

  /** Lets rivals go first for `head`, which was read at `revision`, if a backoff is due. Returns whether it waited. */
  async offerToRivals(head: Entry<Value>, revision: number): Promise<boolean> {
    if (head.createRevision <= this.#offeredRevision) return false;
    // A new head doesn't prove that a rival took the offered item, because a more urgent item may have overtaken it.
    if (this.#offered && (await this.#hooks.isOvertaken(this.#offered, head))) return false;
    if (this.#backoffs >= BACKOFFS_MAX) return false;
    const hasWaited = await this.#hooks.backOff();
    if (!hasWaited) return false;
    this.#offered = head;
    this.#offeredRevision = revision;
    this.#backoffs += 1;
    return true;
  }
}
