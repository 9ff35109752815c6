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
 * A burst looks like overload until its end. So an absorbing queue keeps work for as long as it can still finish.
 * If that keeps failing, the load is known to exceed the capacity. A long queue then adds only latency, and would
 * outlast the peak. So a shedding queue keeps work for a third of its timeout, as CoDel shortens a standing queue.
 */
import { assert } from "./assert.ts";

/** Work needs this time to finish once it has left the queue, or a quarter of a shorter timeout. */
const FINISH_MILLISECONDS = 1000;
/** Where that time is measured, work is allowed this multiple of it, because latency swings under load. */
export const FINISH_FACTOR = 1.5;
/** The end of a burst keeps only this share of that time, which a refusal needs to reach its caller. */
const TAIL_SHARE = 1 / 4;
/** However slow work is, it may wait for this share of its timeout. */
const WAIT_SHARE_MIN = 0.1;
/** Shedding begins if this share of the work expires for this long. The tail of a burst expires all at once. */
const EXCESS_SHARE = 0.1;
const EXCESS_MILLISECONDS = 1000;
/** After the load has fallen to half of the capacity, such a queue drains within one timeout. */
export const SHEDDING_SHARE = 1 / 3;
/** Callers that come back after each refusal would keep a queue shedding, although waiting would serve them all. */
export const SHEDDING_MILLISECONDS = 60_000;
/** Refusals may empty the queue in the middle of a peak. So a peak is over only if the queue stays empty this long. */
const REST_MILLISECONDS = 1000;
/** Equal timeouts differ by up to this factor, because hops subtract the time that they have taken. */
export const TIMEOUT_TOLERANCE = 1.25;

/**
 * A place in a flow's circular list. Only the queue sets it. A `Set` would drag all work that passes through it into
 * the old generation, as `rising-map.ts` explains.
 *
 * V8 stops a Worker's request only at a function's entry or in a loop, so a change of the list has neither.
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
}

/** The sentinel of a list that is never empty. Its `next` is the oldest work. */
interface Flow extends QueueLink {
  size: number;
}

function marginOf(timeoutMilliseconds: number): number {
  return Math.min(FINISH_MILLISECONDS, timeoutMilliseconds / 4);
}

export class AdmissionQueue<Work extends Queued> {
  /** The time that work now needs after the queue, if the owner can tell that this is longer than usual. */
  finishMilliseconds = 0;
  /** The flow whose turn is next comes first. */
  readonly #flows = new Map<Queued["flow"], Flow>();
  #size = 0;
  /** When the owner last asked whether some work expires, as it does for all work that leaves. */
  #checkedAt = -Infinity;
  /** Undefined while absorbing. An impatient caller's failure says nothing about work with a longer timeout. */
  #shedding: { readonly timeoutMax: number; readonly until: number } | undefined;
  /** The work that has expired or left since an expiry that was not due to shedding. `timeouts` is a sum. */
  #excess: { readonly since: number; expired: number; timeouts: number; left: number } | undefined;
  /** The work that has had its turn since the queue's last rest. Undefined once any has expired. */
  #burst: { readonly since: number; served: number } | undefined;

  get size(): number {
    return this.#size;
  }

  /** Whether all work since the queue's last rest has had its turn in time. */
  get isBurst(): boolean {
    return !!this.#burst;
  }

  sizeOf(flow: Queued["flow"]): number {
    return this.#flows.get(flow)?.size ?? 0;
  }

  has(work: Work): boolean {
    return !!work.next;
  }

  add(work: Work): void {
    assert(!this.has(work), "work is queued once");
    const hasRested = this.#size === 0 && work.queuedAt - this.#checkedAt > REST_MILLISECONDS;
    if (hasRested) {
      this.#shedding = undefined;
      this.#excess = undefined;
      this.#burst = { since: work.queuedAt, served: 0 };
    }
    this.#size += 1;
    const flow = this.#flows.get(work.flow) ?? { size: 0 };
    this.#flows.set(work.flow, flow);
    flow.size += 1;
    work.previous = flow.previous ?? flow;
    work.next = flow;
    work.previous.next = work;
    flow.previous = work;
  }

  /** Returns false if the work is not in the queue. */
  delete(work: Work): boolean {
    if (!work.previous || !work.next) return false;
    work.previous.next = work.next;
    work.next.previous = work.previous;
    work.previous = undefined;
    work.next = undefined;
    const flow = this.#flows.get(work.flow) as Flow;
    flow.size -= 1;
    if (flow.size === 0) this.#flows.delete(work.flow);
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

  /** Whether work with this timeout gets only a short wait. */
  #isShedding(timeoutMilliseconds: number, now: number): boolean {
    const shedding = this.#shedding;
    return !!shedding && now < shedding.until && timeoutMilliseconds <= shedding.timeoutMax;
  }

  /** Returns how long work with this timeout may wait, unless it is at the end of a burst. */
  waitMax(timeoutMilliseconds: number, now: number): number {
    const wait =
      timeoutMilliseconds - Math.max(marginOf(timeoutMilliseconds), this.finishMilliseconds);
    const share = this.#isShedding(timeoutMilliseconds, now) ? SHEDDING_SHARE : 1;
    return Math.max(
      timeoutMilliseconds * WAIT_SHARE_MIN,
      Math.min(wait, timeoutMilliseconds * share),
    );
  }

  /** Returns whether the work has waited too long. The owner must then refuse it. */
  expires({ queuedAt, expiresAt }: Work, now: number): boolean {
    const timeout = expiresAt - queuedAt;
    this.#checkedAt = now;
    if (now - queuedAt < this.waitMax(timeout, now)) return false;
    if (this.#isBurstOverBy(expiresAt - marginOf(timeout) * TAIL_SHARE, now)) return false;
    this.#burst = undefined;
    if (!this.#isShedding(timeout, now)) this.#countExcess(timeout, now);
    return true;
  }

  /** If the whole queue has its turn in time at its pace so far, a refusal would make room for nobody. */
  #isBurstOverBy(time: number, now: number): boolean {
    const burst = this.#burst;
    return !!burst && (time - now) * burst.served > (now - burst.since) * this.#size;
  }

  #countExcess(timeout: number, now: number): void {
    const excess = (this.#excess ??= { since: now, expired: 0, timeouts: 0, left: 0 });
    excess.expired += 1;
    excess.timeouts += timeout;
    if (now - excess.since < EXCESS_MILLISECONDS) return;
    this.#excess = undefined;
    if (excess.expired < excess.left * EXCESS_SHARE) return;
    const timeoutMax = (excess.timeouts / excess.expired) * TIMEOUT_TOLERANCE;
    this.#shedding = { timeoutMax, until: now + SHEDDING_MILLISECONDS };
  }
}
