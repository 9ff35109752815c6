/**
 * How a queue's consumer adapts to its rivals. Each lost race is a log entry, so a consumer that has lost one
 * names more candidates in its next transaction, which helps with a backlog. It also backs off, which helps when
 * many consumers wait for one item. Wins undo both, so a sole consumer never waits.
 */
import type { WaitOptions } from "../../../transport/signals.ts";
import type { Entry } from "../data/values.ts";
import { HEAD_BYTES_MAX } from "./queue-head.ts";

/** The conditions of a transaction grow with the square of its candidates. */
const CANDIDATES_MAX = 16;
/** The backoff counts round trips, the length of a race. It rises steeply, because all rivals but one lose. */
const BACKOFF = { growth: 16, tripsMax: 256, tripMillisecondsMin: 2, millisecondsMax: 2000 };

/** After this long without an item, the rivals may be gone, and a race that rare burdens no store. */
const QUIET_MILLISECONDS = 10_000;

/** A signal may be a timeout that it doesn't show. The longer a wait has lasted, the more time it is taken to have. */
const SIGNAL = { millisecondsMin: 1000, waitedFactor: 2 };

/** Returns a function that tells how much time a wait that starts now has left. */
export function timeLeftOf({ signal, timeoutMilliseconds }: WaitOptions): () => number {
  const startedAt = performance.now();
  return () => {
    const waited = performance.now() - startedAt;
    const assumed = Math.max(SIGNAL.millisecondsMin, SIGNAL.waitedFactor * waited);
    return Math.min((timeoutMilliseconds ?? Infinity) - waited, signal ? assumed : Infinity);
  };
}

export class Contention {
  /** It is false once the store has refused a transaction of many keys, as with a low `--max-txn-ops`. */
  mayBatch = true;
  #candidates = 1;
  #itemBytes = 1;
  #backoffMilliseconds = 0;
  #activeAt = 0;

  /** How many of the oldest items the next transaction should name. */
  get candidates(): number {
    const fitting = Math.ceil(HEAD_BYTES_MAX / this.#itemBytes);
    return this.mayBatch ? Math.min(this.#candidates, fitting) : 1;
  }

  /** Returns a random delay that lets rivals go first, and leaves most of the time that the caller has left. */
  delay(millisecondsLeft: number): number {
    const now = Date.now();
    if (now - this.#activeAt > QUIET_MILLISECONDS) this.#backoffMilliseconds = 0;
    this.#activeAt = now;
    return Math.floor(Math.random() * Math.min(this.#backoffMilliseconds, millisecondsLeft / 4));
  }

  /** Records a race. `position` is that of the candidate that was taken, or -1. */
  raced(candidates: readonly Entry<unknown>[], position: number, tripMilliseconds: number): void {
    this.#activeAt = Date.now();
    this.#itemBytes = Math.max(1, ...candidates.map(({ bytes }) => bytes.length));
    this.#candidates = position === 0 ? Math.max(1, this.#candidates - 1) : CANDIDATES_MAX;
    if (position >= 0) {
      this.#backoffMilliseconds /= 2;
      return;
    }
    const trip = Math.max(tripMilliseconds, BACKOFF.tripMillisecondsMin);
    const grown = BACKOFF.growth * Math.max(this.#backoffMilliseconds, trip);
    this.#backoffMilliseconds = Math.min(grown, BACKOFF.tripsMax * trip, BACKOFF.millisecondsMax);
  }
}
