/**
 * The queue of a relay or a lease hub: it turns many callers' requests into few batches for its parent. It
 * knows nothing of what they mean, and gets its clock and its parent from the host.
 *
 * - Batches form from waiting, as in a group commit: with nothing in flight a request leaves at once, and those
 *   that arrive meanwhile leave with its response. They leave earlier if they fill a batch or the response is slow.
 * - Equal requests that wait together are sent once. **A request never joins one that has left**, whose
 *   result may be older than the request. So a relay only delays, merges or drops, and no clock decides a result.
 * - Tenants take turns in a batch, and each may fill only its share of the queue.
 */
import { assert } from "../../../shared/base/assert.ts";
import { Tally } from "../../../shared/base/fair-share.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import { GROUP_BYTES_MAX, GROUP_CALLS_MAX } from "../../cluster/call-group.ts";

/** A request's size in units is its bytes divided by `unitBytes`, rounded up, and at least one. */
export interface RelayLimits {
  /** How long a batch in flight holds back the next one, unless that is full. */
  readonly intervalMilliseconds: number;
  readonly inFlightMax: number;
  readonly unitBytes: number;
  /** A larger request is sent alone. */
  readonly batchUnitsMax: number;
  readonly waitingUnitsMax: number;
}

const TREE_LIMITS: RelayLimits = {
  // A slow call or a slow disk delays later calls by at most this at each level.
  intervalMilliseconds: 20,
  // An object has six connections.
  inFlightMax: 4,
  unitBytes: GROUP_BYTES_MAX / GROUP_CALLS_MAX,
  batchUnitsMax: GROUP_CALLS_MAX,
  // A voter needs about half a second for these.
  waitingUnitsMax: 4096,
};

export interface RelayRequest {
  /** Requests with the same key are equal. One without a key is equal to no other. */
  readonly key?: string | undefined;
  readonly tenant: number;
  readonly bytes: number;
}

export interface RelayHost<Request, Result> {
  /** The time in milliseconds. If it jumps, a batch waits for at most one interval. */
  now(): number;
  readonly after: Schedule;
  /** Whether the interval now also holds after the response. That trades latency for fewer batches. */
  isPaced?(): boolean;
  /**
   * Sends a batch, and calls `settle` once for each position. The promise resolves when the batch no
   * longer needs a connection, which may be before its last result. It never rejects.
   */
  forward(
    requests: readonly Request[],
    settle: (position: number, result: Result) => void,
  ): Promise<void>;
}

interface Entry<Request, Result> {
  readonly request: Request;
  readonly units: number;
  readonly waiters: ((result: Result) => void)[];
}

/**
 * Invariants, which `flush` asserts:
 *
 * - No tenant's queue is empty, and `#held` counts the units of the queued entries.
 * - `0 <= #inFlight <= inFlightMax`.
 * - After `flush`, whatever is still queued waits for the timer or for a batch in flight.
 */
export class RelayCore<Request extends RelayRequest, Result> {
  readonly #host: RelayHost<Request, Result>;
  readonly #limits: RelayLimits;
  /** The waiting entries that have a key. */
  readonly #waiting = new Map<string | undefined, Entry<Request, Result>>();
  /** All waiting entries by tenant, oldest first. The tenants are in the order of their turns. */
  readonly #queues = new Map<number, Entry<Request, Result>[]>();
  readonly #held = new Tally<number>();
  #inFlight = 0;
  #sentAt = Number.NEGATIVE_INFINITY;
  #cancelTimer: (() => void) | undefined;

  constructor(host: RelayHost<Request, Result>, limits: RelayLimits = TREE_LIMITS) {
    this.#host = host;
    this.#limits = limits;
  }

  get isEmpty(): boolean {
    return this.#queues.size === 0;
  }

  /** Queues a request until `flush`. Returns false, and does nothing, if its tenant has no room. */
  add(request: Request, waiter: (result: Result) => void): boolean {
    const { key, tenant } = request;
    const equal = this.#waiting.get(key);
    if (equal !== undefined) {
      equal.waiters.push(waiter);
      return true;
    }
    const units = Math.max(1, Math.ceil(request.bytes / this.#limits.unitBytes));
    if (!this.#held.hasShare(tenant, this.#limits.waitingUnitsMax, units)) return false;
    const entry = { request, units, waiters: [waiter] };
    const queue = this.#queues.get(tenant) ?? [];
    queue.push(entry);
    this.#queues.set(tenant, queue);
    this.#held.add(tenant, units);
    if (key !== undefined) this.#waiting.set(key, entry);
    return true;
  }

  /** Sends the batches that are due, and schedules the rest. An empty queue holds no timer. */
  flush(): void {
    this.#sendDueBatches();
    assert(this.isEmpty === (this.#held.total === 0), "the tally counts the queued entries");
    assert(
      this.#inFlight >= 0 && this.#inFlight <= this.#limits.inFlightMax,
      "the batches in flight are within their limit",
    );
    const willFlush = this.#cancelTimer !== undefined || this.#inFlight > 0;
    assert(this.isEmpty || willFlush, "a queued request leaves without another call");
  }

  #sendDueBatches(): void {
    const { intervalMilliseconds, inFlightMax, batchUnitsMax } = this.#limits;
    while (this.#queues.size > 0 && this.#inFlight < inFlightMax) {
      const sinceLastBatch = Math.max(0, this.#host.now() - this.#sentAt);
      const wait = intervalMilliseconds - sinceLastBatch;
      const mayWait = this.#inFlight > 0 || this.#host.isPaced?.() === true;
      const fillsBatch = this.#held.total >= batchUnitsMax;
      if (mayWait && wait > 0 && !fillsBatch) {
        this.#cancelTimer ??= this.#host.after(wait, () => {
          this.#cancelTimer = undefined;
          this.#sentAt = Number.NEGATIVE_INFINITY;
          this.flush();
        });
        return;
      }
      this.#send(this.#takeBatch());
    }
  }

  #send(entries: readonly Entry<Request, Result>[]): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#sentAt = this.#host.now();
    this.#inFlight += 1;
    for (const { request } of entries) this.#waiting.delete(request.key);
    const requests = entries.map(({ request }) => request);
    const settle = (position: number, result: Result): void => {
      for (const waiter of entries[position]?.waiters ?? []) waiter(result);
    };
    void this.#host.forward(requests, settle).then(() => {
      this.#inFlight -= 1;
      this.flush();
    });
  }

  #takeBatch(): Entry<Request, Result>[] {
    const batch: Entry<Request, Result>[] = [];
    let units = 0;
    // A tenant that has had its turn moves to the end, where this loop meets it again.
    for (const [tenant, queue] of this.#queues) {
      const [entry] = queue;
      assert(entry !== undefined, "no tenant's queue is empty");
      units += entry.units;
      if (batch.length > 0 && units > this.#limits.batchUnitsMax) break;
      batch.push(entry);
      queue.shift();
      this.#held.add(tenant, -entry.units);
      this.#queues.delete(tenant);
      if (queue.length > 0) this.#queues.set(tenant, queue);
    }
    return batch;
  }
}
