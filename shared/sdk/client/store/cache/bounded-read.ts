/**
 * One read with `maxAgeMilliseconds`, through its slot of the cache. It promises:
 *
 * - **The bound holds.** A response says how stale it was at most when it was served. That age is counted from
 *   when the request was sent, so the time in a replica, on the network and in this cache shares one bound.
 * - **A result never goes back** behind the client's own writes, or behind the cached one. A response that
 *   would is replaced by a linearizable read.
 * - **Concurrent readers make one call.** If a result has many readers, one of them refreshes it shortly
 *   before it expires, and the others don't wait.
 *
 * A Worker's request may end at any line, and must not use another's promises. So readers share only plain
 * data: one that waits for another polls, and gives up after a time.
 */
import { isWorkerd } from "../../../../base/is-workerd.ts";
import type { KeyValue } from "../../../../base/key-value.ts";
import { doubledDelay } from "../../../../base/time/backoff.ts";
import { realTimer } from "../../../../base/time/real-time.ts";
import { pause, settledWithin } from "../../../../base/time/timers.ts";
import type { Connection } from "../../../../transport/connection.ts";
import type { Consistency } from "../../data/consistency.ts";
import {
  REFRESH_AGE_SHARE,
  REFRESH_HITS_MIN,
  REFRESH_TRIPS,
  RESULT_BYTES_MAX,
  TAKEOVER_ASSUMED_TRIP_MILLISECONDS,
  TAKEOVER_MILLISECONDS_MIN,
  TAKEOVER_TRIPS,
  WAIT_MILLISECONDS_MAX,
  WAIT_SHARE,
} from "./cache-tuning.ts";
import { forgetWrites, lastWriteOf } from "./recent-writes.ts";
import type { Keys } from "./recent-writes.ts";
import { OVERHEAD_BYTES } from "./slots.ts";
import type { Slot } from "./slots.ts";

const POLL_MILLISECONDS = { first: 1, max: 16 };

/** What the cache needs to know of a result. Its other fields must be immutable. */
export interface Cacheable {
  readonly kvs: readonly KeyValue[];
  readonly header: { readonly revision: number };
  readonly ageMilliseconds?: number | undefined;
}

/** The options that replace a read's own in one attempt. */
export interface LoadOptions {
  readonly timeoutMilliseconds?: number;
  readonly consistency?: Consistency;
}

export interface ReadToCache<Result> {
  readonly keys: Keys;
  /** It tells the read from other reads of the same keys. */
  readonly variant: string;
  readonly maxAgeMilliseconds: number;
  readonly timeoutMilliseconds: number;
  readonly signal: AbortSignal | undefined;
  readonly connection: Pick<Connection, "clusterId" | "storedClusterId">;
  load(options: LoadOptions): Promise<Result>;
  mayKeep?(result: Result): boolean;
}

interface Cached<Result> {
  readonly result: Result;
  /** A time at which the store had no newer state. */
  readonly freshAt: number;
  readonly clusterId: bigint | undefined;
  readonly tripMilliseconds: number;
  /** The reads that it has served since it was stored, or since a refresh began. */
  hits: number;
}

/** What the readers of one slot share. A write removes it from the cache, so later readers get a new one. */
export interface SharedRead<Result> {
  cached?: Cached<Result> | undefined;
  /** When the latest call was sent, while that is in flight. */
  sentAt?: number | undefined;
  /** The calls since the last response that were sent while another was in flight. */
  takeovers?: number;
  /** Whether the last result couldn't be kept, so that nobody should wait for the next. */
  isUnshared?: boolean;
}

export class BoundedRead<Result extends Cacheable> {
  readonly #read: ReadToCache<Result>;
  readonly #slot: Slot<SharedRead<Result>>;
  readonly #shared: SharedRead<Result>;
  readonly #scope: string;
  readonly #now: () => number;
  readonly #beganAt: number;

  constructor(
    read: ReadToCache<Result>,
    slot: Slot<SharedRead<Result>>,
    scope: string,
    now: () => number,
  ) {
    this.#read = read;
    this.#slot = slot;
    this.#shared = slot.value ?? {};
    this.#scope = scope;
    this.#now = now;
    this.#beganAt = now();
    if (slot.value === undefined) slot.store(this.#shared, 0);
  }

  async perform(): Promise<Result> {
    let polls = 0;
    for (; this.#fresh === undefined && this.#mayWait; polls += 1) {
      await pause(doubledDelay(polls, POLL_MILLISECONDS), this.#read.signal, realTimer);
    }
    const cached = this.#fresh;
    if (cached === undefined)
      return this.#load(polls === 0 ? {} : { timeoutMilliseconds: this.#timeLeft });
    this.#read.connection.storedClusterId ??= cached.clusterId;
    cached.hits += 1;
    await this.#refreshIfDue(cached);
    return copyOf((this.#cached ?? cached).result);
  }

  /** A named store may have been deleted and created again, with revisions of its own. */
  get #cached(): Cached<Result> | undefined {
    const { cached } = this.#shared;
    const { clusterId = cached?.clusterId } = this.#read.connection;
    return clusterId === cached?.clusterId ? cached : undefined;
  }

  get #fresh(): Cached<Result> | undefined {
    const cached = this.#cached;
    // A Worker's only clock is the wall clock, which may step back.
    if (cached === undefined || cached.freshAt > this.#now()) return undefined;
    const age = Math.max(0, this.#beganAt - cached.freshAt);
    return age < this.#read.maxAgeMilliseconds ? cached : undefined;
  }

  get #timeLeft(): number {
    return Math.max(1, Math.ceil(this.#beganAt + this.#read.timeoutMilliseconds - this.#now()));
  }

  /** Whether another reader's call is in flight, and will probably serve this one too. */
  get #mayWait(): boolean {
    const { sentAt, isUnshared } = this.#shared;
    const { maxAgeMilliseconds, timeoutMilliseconds, signal } = this.#read;
    if (sentAt === undefined || isUnshared || signal?.aborted) return false;
    const now = this.#now();
    return (
      Math.abs(this.#beganAt - sentAt) < maxAgeMilliseconds / 2 &&
      Math.abs(now - sentAt) < this.#waitMilliseconds &&
      Math.abs(now - this.#beganAt) < WAIT_SHARE * timeoutMilliseconds
    );
  }

  /** The store may only be slow, so each takeover doubles the wait. */
  get #waitMilliseconds(): number {
    if (!isWorkerd()) return WAIT_MILLISECONDS_MAX;
    const { cached, takeovers = 0 } = this.#shared;
    const trip = cached?.tripMilliseconds ?? TAKEOVER_ASSUMED_TRIP_MILLISECONDS;
    const first = Math.max(TAKEOVER_TRIPS * trip, TAKEOVER_MILLISECONDS_MIN);
    return doubledDelay(takeovers, { first, max: WAIT_MILLISECONDS_MAX });
  }

  /** The reader waits for its refresh, because a Worker ends a request's calls with the response. */
  async #refreshIfDue(cached: Cached<Result>): Promise<void> {
    const { maxAgeMilliseconds } = this.#read;
    const lead = Math.min(REFRESH_TRIPS * cached.tripMilliseconds, maxAgeMilliseconds / 4);
    const isDue = this.#beganAt - cached.freshAt > maxAgeMilliseconds - lead;
    if (!isDue || cached.hits < REFRESH_HITS_MIN || this.#shared.sentAt !== undefined) return;
    cached.hits = 0;
    const consistency = { maxAgeMilliseconds: Math.ceil(REFRESH_AGE_SHARE * maxAgeMilliseconds) };
    // The cached result is still within the bound. A failure is reported by the first read after that.
    const milliseconds = Math.min(REFRESH_TRIPS * cached.tripMilliseconds, this.#timeLeft);
    await settledWithin(this.#load({ consistency }), { milliseconds });
  }

  async #load(options: LoadOptions): Promise<Result> {
    const written = lastWriteOf(this.#scope, this.#read.keys);
    const sentAt = this.#now();
    if (this.#shared.sentAt !== undefined)
      this.#shared.takeovers = (this.#shared.takeovers ?? 0) + 1;
    this.#shared.sentAt = sentAt;
    try {
      const result = await this.#read.load(options);
      this.#shared.takeovers = 0;
      const floor = Math.max(written, this.#cachedRevision);
      if (result.header.revision >= floor) return this.#keep(result, sentAt);
      // A later call's response has overtaken this one.
      const newer = this.#fresh;
      return newer === undefined ? await this.#loadNewest(floor) : copyOf(newer.result);
    } finally {
      if (this.#shared.sentAt === sentAt) this.#shared.sentAt = undefined;
    }
  }

  async #loadNewest(floor: number): Promise<Result> {
    const sentAt = this.#now();
    const result = await this.#read.load({
      consistency: "linearizable",
      timeoutMilliseconds: this.#timeLeft,
    });
    const { revision } = result.header;
    if (revision < floor) forgetWrites(this.#scope);
    else if (revision < this.#cachedRevision) return result;
    return this.#keep({ ...result, ageMilliseconds: 0 }, sentAt);
  }

  get #cachedRevision(): number {
    return this.#cached?.result.header.revision ?? 0;
  }

  #keep(result: Result, sentAt: number): Result {
    const shared = this.#shared;
    const { kvs, ageMilliseconds = Infinity } = result;
    let bytes = 0;
    for (const { key, value } of kvs) bytes += OVERHEAD_BYTES + key.length + value.length;
    shared.isUnshared = bytes > RESULT_BYTES_MAX || this.#read.mayKeep?.(result) === false;
    shared.cached = undefined;
    if (shared.isUnshared) return result;
    shared.cached = {
      result: copyOf(result),
      freshAt: sentAt - ageMilliseconds,
      clusterId: this.#read.connection.clusterId,
      tripMilliseconds: this.#now() - sentAt,
      hits: 0,
    };
    this.#slot.store(shared, bytes);
    return result;
  }
}

/** The app may change the bytes that it gets, and a view would keep its whole message in memory. */
function copyOf<Result extends Cacheable>(result: Result): Result {
  const kvs = result.kvs.map((kv) => ({
    ...kv,
    key: new Uint8Array(kv.key),
    value: new Uint8Array(kv.value),
  }));
  return { ...result, kvs };
}
