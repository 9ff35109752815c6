/**
 * The queue in which work waits for room in a window, before it has cost anything. Every hop uses it.
 * It has no clock or timer: its owner asks it what is next, and what is late.
 *
 * The work of one flow keeps its order. Flows take turns, so one tenant's backlog doesn't delay another tenant.
 *
 *     absorbing --work keeps expiring in the queue----> shedding
 *         ^                                                |
 *         +------- the queue rests, or a minute ends ------+
 *
 * A burst or a cold start looks like overload until its end, so no forecast may refuse it. An absorbing queue keeps
 * work for as long as it can still finish.
 * If that keeps failing, the load is known to exceed the capacity. A long queue then adds only latency, and would
 * outlast the peak. So a shedding queue keeps work for a fifth of its timeout, as CoDel shortens a standing queue.
 */
import {
  BURST_MARGINS,
  BURST_START_MILLISECONDS,
  EXCESS_MILLISECONDS,
  EXCESS_SHARE,
  FINISH_FACTOR,
  FINISH_MILLISECONDS,
  REST_MILLISECONDS,
  SETBACK_TIMEOUTS,
  SHEDDING_MILLISECONDS,
  SHEDDING_SHARE,
  STEADY_GROWTH_MAX,
  STEADY_GROWTH_MIN,
  TAIL_SHARE,
  TIMEOUT_TOLERANCE,
  WAIT_SHARE_MIN,
} from "./admission-tuning.ts";
import { assert } from "./assert.ts";

/**
 * A place in a flow's circular list. Only the queue sets it. A `Set` would drag all work that passes through it into
 * the old generation, as `rising-map.ts` explains.
 *
 * V8 stops a Worker's request only in a call or a loop, so a change of the list has neither. A stop in a call of the
 * map may lose a list, whose work then waits until it expires. But it never leaves an empty list there.
 */
export interface QueueLink {
  previous?: QueueLink | undefined;
  next?: QueueLink | undefined;
}

export interface Queued extends QueueLink {
  /** The tenant, user or connection. Undefined stands for all callers that have no flow of their own. */
  readonly flow: number | object | undefined;
  readonly queuedAt: number;
  /** When its caller stops waiting for the result. */
  readonly expiresAt: number;
  /** Whether a shedding queue keeps it for as long as an absorbing one would. */
  readonly isSpared?: boolean;
  /** The work that was queued or in flight when it arrived. Only the queue sets it. */
  load?: number;
}

/** The work since the queue's last rest. */
interface Burst {
  served: number;
  /** The highest load of its first second. Work that arrives together is no growth. */
  startLoad: number;
  /** When work last began to expire although the load was steady, as after a pause of the store. */
  setbackAt: number;
}

function marginOf(timeoutMilliseconds: number): number {
  return Math.min(FINISH_MILLISECONDS, timeoutMilliseconds / 4);
}

export class AdmissionQueue<Work extends Queued> {
  /** The time to allow for work after the queue; 0 if the owner has not measured it. */
  finishMilliseconds = 0;
  /** An estimate of that time which errs on the long side. It counts only if some work must be refused anyway. */
  reserveMilliseconds = 0;
  /** The sentinels of lists that are never empty, in the order of their turns. `next` is the oldest work. */
  readonly #flows = new Map<Queued["flow"], QueueLink>();
  /** A stopped request may leave it wrong, until the queue is next empty. */
  #size = 0;
  /** When the owner last asked whether some work expires, as it does for all work that leaves. */
  #checkedAt = -Infinity;
  #expiredAt = -Infinity;
  /** When the first work after the last rest arrived. */
  #restedAt = -Infinity;
  /** The queue absorbs from this time on. */
  #shedsUntil = -Infinity;
  /** It sheds only work up to this timeout, because an impatient caller's failure says nothing about a patient one. */
  #shedTimeoutMax = 0;
  /** The work that has expired or left since an expiry that was not due to shedding. `timeouts` is a sum. */
  #excess: { readonly since: number; expired: number; timeouts: number; left: number } | undefined;
  /** Undefined once the load is known to exceed the capacity. */
  #burst: Burst | undefined;
  readonly #inFlight: { readonly size: number };

  /** Where a window is large beside its queue, resizing it would look like a change of the load without `inFlight`. */
  constructor(inFlight: { readonly size: number } = { size: 0 }) {
    this.#inFlight = inFlight;
  }

  /** It is positive exactly if `shift` returns work. */
  get size(): number {
    return this.#flows.size && Math.max(1, this.#size);
  }

  get load(): number {
    return this.size + this.#inFlight.size;
  }

  has(work: Work): boolean {
    return !!work.next;
  }

  add(work: Work): void {
    assert(!this.has(work), "work is queued once");
    const hasRested = this.size === 0 && work.queuedAt - this.#checkedAt > REST_MILLISECONDS;
    if (hasRested) {
      this.#shedsUntil = -Infinity;
      this.#excess = undefined;
      this.#restedAt = work.queuedAt;
      this.#burst = { served: 0, startLoad: 0, setbackAt: -Infinity };
    }
    work.load = this.load + 1;
    if (this.#burst && work.queuedAt - this.#restedAt < BURST_START_MILLISECONDS)
      this.#burst.startLoad = Math.max(this.#burst.startLoad, work.load);
    this.#size = this.size + 1;
    const flow = this.#flows.get(work.flow) ?? {};
    work.previous = flow.previous ?? flow;
    work.next = flow;
    work.previous.next = work;
    flow.previous = work;
    this.#flows.set(work.flow, flow);
  }

  /** Returns false if the work is not in the queue. */
  delete(work: Work): boolean {
    if (!work.previous || !work.next) return false;
    const isLast = work.previous === work.next && work.next === this.#flows.get(work.flow);
    if (isLast) this.#flows.delete(work.flow);
    work.previous.next = work.next;
    work.next.previous = work.previous;
    work.previous = undefined;
    work.next = undefined;
    this.#size -= 1;
    if (this.#excess) this.#excess.left += 1;
    return true;
  }

  /** Removes and returns the oldest work of the flow whose turn it is. */
  shift(): Work | undefined {
    for (const [name, flow] of this.#flows) {
      if (this.#flows.size > 1) {
        this.#flows.delete(name);
        this.#flows.set(name, flow);
      }
      const work = flow.next as Work;
      this.delete(work);
      if (this.#burst) this.#burst.served += 1;
      return work;
    }
    return undefined;
  }

  /**
   * Returns the longest timeout with which work gets only a short wait; 0 while absorbing. A refusal tells this to its
   * caller, because a retry has less time than the new work beside it, and so would only be refused again.
   */
  pushback(now: number): number {
    return now < this.#shedsUntil ? this.#shedTimeoutMax : 0;
  }

  /** Returns how long work with this timeout may wait, unless a refusal would make room for nobody. */
  waitMax(timeoutMilliseconds: number, now: number, isSpared?: boolean): number {
    const wait =
      timeoutMilliseconds -
      Math.max(marginOf(timeoutMilliseconds), this.finishMilliseconds, this.reserveMilliseconds);
    const share = isSpared || timeoutMilliseconds > this.pushback(now) ? 1 : SHEDDING_SHARE;
    return Math.max(
      timeoutMilliseconds * WAIT_SHARE_MIN,
      Math.min(wait, timeoutMilliseconds * share),
    );
  }

  /** Returns whether the work has waited too long. The owner must then refuse it. */
  expires(work: Work, now: number): boolean {
    const { queuedAt, expiresAt } = work;
    const timeout = expiresAt - queuedAt;
    this.#checkedAt = now;
    if (now - queuedAt < this.waitMax(timeout, now, work.isSpared)) return false;
    const burst = this.#burst;
    if (burst) {
      // New work will wait longer than this by the factor by which the load has grown.
      const growth = this.load / (work.load as number);
      // Work from before a setback gets no more time, because its neighbours have already waited in vain.
      if (queuedAt >= burst.setbackAt && this.#mayAllFinish(burst, work, growth, now)) return false;
      // A pause delays the work before it, and the work that replaces its failures. Only later expiries show overload.
      if (growth > STEADY_GROWTH_MIN && now - burst.setbackAt > SETBACK_TIMEOUTS * timeout)
        burst.setbackAt = now;
      if (growth < STEADY_GROWTH_MAX && queuedAt < burst.setbackAt + timeout) return true;
      this.#burst = undefined;
    }
    // Early in a burst, work that arrived after the last expiry may be its retry. That shows no lasting load.
    if (queuedAt > this.#expiredAt && now - this.#restedAt < SETBACK_TIMEOUTS * timeout)
      this.#excess = undefined;
    this.#expiredAt = now;
    if (timeout > this.pushback(now)) this.#countExcess(timeout, now);
    return true;
  }

  /** Returns whether this work and all behind it may still finish, so that a refusal would make room for nobody. */
  #mayAllFinish(burst: Burst, { queuedAt, expiresAt }: Work, growth: number, now: number): boolean {
    const timeout = expiresAt - queuedAt;
    const margin = marginOf(timeout);
    const left = expiresAt - now;
    // A pause raises the reserve and lowers the rate so far, so neither predicts the rest of a burst.
    const needed = Math.max(margin * BURST_MARGINS, this.finishMilliseconds * FINISH_FACTOR);
    const hasGrown = this.load > burst.startLoad * STEADY_GROWTH_MAX;
    if (!hasGrown && left > needed) return true;
    const spare = left - margin * TAIL_SHARE;
    const canFinish = spare > 0 && left > (this.finishMilliseconds || margin);
    const loadFits = (now - queuedAt) * growth < timeout;
    const endsInTime = spare * burst.served > (now - this.#restedAt) * this.#size;
    return (canFinish && loadFits) || endsInTime;
  }

  #countExcess(timeout: number, now: number): void {
    const excess = (this.#excess ??= { since: now, expired: 0, timeouts: 0, left: 0 });
    excess.expired += 1;
    excess.timeouts += timeout;
    if (now - excess.since < EXCESS_MILLISECONDS) return;
    this.#excess = undefined;
    if (excess.expired < excess.left * EXCESS_SHARE) return;
    this.#shedTimeoutMax = (excess.timeouts / excess.expired) * TIMEOUT_TOLERANCE;
    this.#shedsUntil = now + SHEDDING_MILLISECONDS;
  }
}
