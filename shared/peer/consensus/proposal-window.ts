/**
 * The number of a member's proposals that may be in the log and not yet applied. What is in the log must be applied
 * even if its caller has gone, and every read and renewal waits for it. So the log should hold little more than
 * half a second of work, and the rest should wait where it can still be refused.
 *
 * The signal is the delay between commit and apply. A long round trip or a slow flush delays only the commit, and a
 * smaller window would not shorten that. So the window grows for as long as the apply loop keeps up.
 */

/** The cost of a burst's writes is unknown until some are applied, so each burst starts with the initial size. */
const SIZE = { min: 4, initial: 256 };
/** The work that a full window holds while the apply loop is behind. */
const BACKLOG_MILLISECONDS = 500;
/**
 * The members share the apply loop in proportion to their windows. With equal ones, callers that rotate between
 * members would all end up in one member's queue. So this share of a queue's wait is added to its backlog, up to twice.
 */
const WAIT_SHARE = 1 / 16;
/** The time over which the rate of a lagging apply loop is measured. */
const MEASURED_MILLISECONDS = 250;
/** The log has each member's proposals in runs, so one member's rate is averaged over several periods. */
const SMOOTHED_MILLISECONDS = 1000;
/** A turn applies for 20 ms. So a window that was applied in one turn stays far below the backlog if it grows so. */
const GROWTH = 4;
/** While the apply loop waits for commits, as between distant members, the window grows once in this time. */
const GROWTH_MILLISECONDS = 80;
/** A window that was hardly used for this long says nothing about the next burst. */
const UNUSED_MILLISECONDS = 1000;

/** What the window needs to know at the end of a turn of the Ready loop. */
export interface TurnEnd {
  /** Whether committed entries are left to apply. */
  readonly isBehind: boolean;
  /** Whether proposals wait for room. */
  readonly hasQueue: boolean;
  /** How long the last one to leave that queue has waited; 0 without a queue. */
  readonly waited: number;
  readonly inFlight: number;
  /** The number of this member's proposals that were ever applied. */
  readonly appliedCount: number;
}

interface Period {
  readonly milliseconds: number;
  readonly applied: number;
}

export class ProposalWindow {
  readonly #sizeMax: number;
  #size: number;
  /** The start of the current measurement. `isBehind` has not changed since. */
  #mark: (Pick<TurnEnd, "isBehind" | "appliedCount"> & { readonly at: number }) | undefined;
  /** The proposals per millisecond that the apply loop managed when it was last behind; 0 if that is unknown. */
  #rate = 0;
  #usedAt = Number.NEGATIVE_INFINITY;

  constructor(sizeMax: number) {
    this.#sizeMax = sizeMax;
    this.#size = Math.min(SIZE.initial, sizeMax);
  }

  get size(): number {
    return this.#size;
  }

  /** True if a turn without a backlog or a queue would change nothing. */
  get isAtRest(): boolean {
    return this.#usedAt === Number.NEGATIVE_INFINITY;
  }

  turnEnded({ isBehind, hasQueue, waited, inFlight, appliedCount }: TurnEnd, now: number): void {
    if (isBehind || hasQueue || inFlight * GROWTH > this.#size) {
      this.#usedAt = now;
    } else if (now - this.#usedAt > UNUSED_MILLISECONDS) {
      this.#rate = 0;
      this.#mark = undefined;
      this.#usedAt = Number.NEGATIVE_INFINITY;
      this.#resize(SIZE.initial);
    }
    const mark = this.#mark;
    if (mark !== undefined) {
      const period = { milliseconds: now - mark.at, applied: appliedCount - mark.appliedCount };
      if (mark.isBehind) {
        if (isBehind && period.milliseconds < MEASURED_MILLISECONDS) return;
        this.#fitToRate(period, isBehind, waited);
      } else if (hasQueue && !isBehind) {
        if (period.applied < this.#size && period.milliseconds < GROWTH_MILLISECONDS) return;
        this.#grow(period);
      }
    }
    this.#mark = isBehind || hasQueue ? { at: now, appliedCount, isBehind } : undefined;
  }

  /** Follows a period in which the apply loop was behind. */
  #fitToRate({ milliseconds, applied }: Period, isStillBehind: boolean, waited: number): void {
    if (milliseconds === 0) return;
    const weight = this.#rate === 0 ? 1 : Math.min(1, milliseconds / SMOOTHED_MILLISECONDS);
    this.#rate += weight * (applied / milliseconds - this.#rate);
    const backlog = BACKLOG_MILLISECONDS + Math.min(BACKLOG_MILLISECONDS, WAIT_SHARE * waited);
    // Adding the minimum lets a member with few writes gain on one with many.
    const size = SIZE.min + this.#rate * backlog;
    // A backlog that has ended is no reason to shrink, and a short one gives only a rough rate.
    this.#resize(isStillBehind ? size : Math.min(Math.max(size, this.#size), this.#size + applied));
  }

  /** Follows a period in which the apply loop kept up, while writes waited for the window. */
  #grow({ milliseconds, applied }: Period): void {
    if (applied >= this.#size) this.#rate = 0;
    if (this.#rate === 0) this.#resize(this.#size * GROWTH);
    else this.#resize(this.#size + Math.ceil(this.#rate * milliseconds));
  }

  #resize(size: number): void {
    this.#size = Math.min(this.#sizeMax, Math.floor(size));
  }
}
