/**
 * A replica's read lease. While it is held, no write to its range is applied anywhere
 * (`state/read-leases.ts`). So the replica is current, and serves linearizable reads without a
 * round trip.
 *
 * - The lease counts from when it was requested, minus a margin for clock drift. It is void once
 *   the replica's clock steps back.
 * - When a write wants the range, the replica is notified and releases the lease at once. It then
 *   backs off, for longer each time that the range is written again soon, since each lease costs
 *   the next write a round trip.
 * - Without reads, the lease is not renewed.
 *
 * The lease is a key below `\0quorate/read-leases/` that names the range, with an ordinary lease.
 */
import { RpcError } from "../api/errors.ts";
import { EMPTY, concatBytes, utf8 } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import { messageOf } from "../base/message-of.ts";
import type { Caller, WatchHandle } from "../transport/caller.ts";
import {
  READ_LEASES,
  READ_LEASE_SECONDS,
  decodeReadLease,
  encodeReadLease,
} from "../wire/read-lease.ts";
import type { ReadLease } from "../wire/read-lease.ts";
import type { LinkWatchResponse } from "../wire/link.ts";
import type { ReplicaHost } from "./replica-host.ts";

/**
 * The share of the TTL that is relied on. The rest covers clock drift and undetected backward
 * steps.
 */
const TRUSTED = 0.9;
const RENEW_MILLISECONDS = 1500;
/**
 * The interval of clock checks. A larger backward step is detected, and the margin covers a smaller
 * one.
 */
const LOOK_MILLISECONDS = 400;
const IDLE_MILLISECONDS = 30_000;
const REST_MILLISECONDS = { least: 1000, most: 300_000 } as const;
/** A lease has paid off if it lasted this many times as long as the backoff before it. */
const WORTH = 10;

export interface RangeLeaseOptions {
  readonly key: Bytes;
  readonly rangeEnd: Bytes;
  readonly host: ReplicaHost;
  readonly incarnation: bigint;
  /** Returns the replica's current connection, if any. */
  source(): Caller | undefined;
  /**
   * Returns the replica's watermark. `askProgress` requests a progress notification to advance it.
   */
  revision(): number;
  askProgress(): void;
}

/** One lease, from its request to its end. */
interface Held {
  readonly source: Caller;
  readonly id: bigint;
  watch: WatchHandle | undefined;
  /** When the lease expires, by this replica's clock. */
  until: number;
  /** The revision from which writes are blocked; undefined until the members confirm it. */
  since: number | undefined;
  readonly begunAt: number;
  /** When the last renewal was requested. */
  askedAt: number;
}

export class RangeLease {
  readonly #options: RangeLeaseOptions;
  readonly #at: Bytes;
  #held: Held | undefined;
  #isAsking = false;
  #restMilliseconds: number = REST_MILLISECONDS.least;
  #restUntil = Number.NEGATIVE_INFINITY;
  #readAt = Number.NEGATIVE_INFINITY;
  #lastNow = Number.NEGATIVE_INFINITY;
  /** How often the clock has stepped back. */
  #steps = 0;

  constructor(options: RangeLeaseOptions) {
    this.#options = options;
    this.#at = concatBytes(READ_LEASES, utf8(options.incarnation.toString(16)));
  }

  /**
   * Whether a read that arrives now may be served locally and synchronously. If not, this requests
   * a lease for later reads.
   */
  covers(): boolean {
    const now = this.#now();
    this.#readAt = now;
    const isNone = this.#held === undefined && !this.#isAsking;
    if (isNone && now >= this.#restUntil) void this.#ask(now);
    return this.isHeld;
  }

  /** Like `covers`, but without requesting a lease. */
  get isHeld(): boolean {
    const now = this.#now();
    const { since, until = 0 } = this.#held ?? {};
    if (since === undefined || now >= until) return false;
    if (this.#options.host.isClockLate?.() === true) return false;
    return this.#options.revision() >= since;
  }

  /** Releases the lease, if one is held. */
  async release(): Promise<void> {
    if (this.#held !== undefined) await this.#release(this.#held);
  }

  /** Forgets the lease, because the replica's state was replaced or stopped. */
  drop(): void {
    this.#end(this.#held);
  }

  async #ask(askedAt: number): Promise<void> {
    const source = this.#options.source();
    if (source === undefined) return;
    this.#isAsking = true;
    const steps = this.#steps;
    let held: Held | undefined;
    try {
      const { id, ttlSeconds } = await source.call({
        method: "leaseGrant",
        id: 0n,
        ttlSeconds: BigInt(READ_LEASE_SECONDS),
      });
      this.#now();
      if (steps !== this.#steps) throw new Error("the clock was set back meanwhile");
      const until = askedAt + TRUSTED * 1000 * ttlSeconds;
      held = { source, id, watch: undefined, until, since: undefined, begunAt: askedAt, askedAt };
      this.#held = held;
      const { header } = await this.#put(held, "asked");
      await this.#listen(held, header.revision);
      this.#lookLater(held);
    } catch (error) {
      this.#options.host.report("info", "no read lease was given", { reason: messageOf(error) });
      this.#end(held);
      // Each request costs the cluster two writes, so a replica that is denied leases rarely asks.
      const isRefused = error instanceof RpcError && error.status === "permissionDenied";
      this.#rest(isRefused ? REST_MILLISECONDS.most : REST_MILLISECONDS.least);
    } finally {
      this.#isAsking = false;
    }
  }

  /** Watches the lease's key, through which the members report that it is held or wanted. */
  async #listen(held: Held, startRevision: number): Promise<void> {
    const watch = await held.source.watch(
      {
        key: this.#at,
        rangeEnd: EMPTY,
        startRevision,
        progressNotify: false,
        noPut: false,
        noDelete: false,
        previousKv: false,
        watchId: 0n,
        fragment: false,
      },
      {
        response: (response) => this.#heard(held, response),
        end: () => this.#end(held),
      },
    );
    held.watch = watch;
    if (this.#held !== held) watch.close();
  }

  #heard(held: Held, { events, canceled }: LinkWatchResponse): void {
    if (this.#held !== held) return;
    if (canceled) return this.#end(held);
    for (const { type, kv } of events) {
      const state = type === "put" && kv.lease === held.id && decodeReadLease(kv.value)?.state;
      if (state === "held") {
        held.since = kv.modRevision;
        this.#options.askProgress();
      } else if (state === "wanted") {
        void this.#release(held);
      } else {
        this.#end(held);
        // Older members leave the state at "asked". A deleted key means that the lease expired,
        // perhaps while this process slept.
        this.#rest(type === "delete" ? REST_MILLISECONDS.least : REST_MILLISECONDS.most);
        return;
      }
    }
  }

  /** Releases the lease. It stops serving reads before it tells the cluster. */
  async #release(held: Held): Promise<void> {
    this.#end(held);
    const lasted = this.#now() - held.begunAt;
    const isWorth = lasted >= WORTH * this.#restMilliseconds;
    this.#rest(isWorth ? REST_MILLISECONDS.least : 2 * this.#restMilliseconds);
    try {
      await this.#put(held, "released");
      await held.source.call({ method: "leaseRevoke", id: held.id });
    } catch {
      // The lease then expires on its own.
    }
  }

  #put(held: Held, state: ReadLease["state"]) {
    const { key, rangeEnd } = this.#options;
    return held.source.call({
      method: "put",
      op: {
        kind: "put",
        key: this.#at,
        value: encodeReadLease({ state, key, rangeEnd }),
        lease: held.id,
        previousKv: false,
        ignoreValue: false,
        ignoreLease: false,
      },
    });
  }

  #lookLater(held: Held): void {
    this.#options.host.schedule(LOOK_MILLISECONDS, () => {
      const now = this.#now();
      if (this.#held !== held) return;
      if (now - held.askedAt >= RENEW_MILLISECONDS) void this.#renew(held, now);
      this.#lookLater(held);
    });
  }

  async #renew(held: Held, askedAt: number): Promise<void> {
    if (askedAt - this.#readAt > IDLE_MILLISECONDS) return this.#release(held);
    held.askedAt = askedAt;
    try {
      const { ttlSeconds } = await held.source.call({ method: "leaseKeepAlive", ids: [held.id] });
      const [left = 0] = ttlSeconds;
      if (this.#held !== held) return;
      // A TTL of 0 means that the lease expired, or that a writer waits and this response beat the
      // watch.
      if (left === 0) await this.#release(held);
      else held.until = askedAt + TRUSTED * 1000 * left;
    } catch {
      // The next renewal may still be in time.
    }
  }

  #end(held: Held | undefined): void {
    if (held === undefined || this.#held !== held) return;
    this.#held = undefined;
    held.watch?.close();
  }

  #rest(milliseconds: number): void {
    this.#restMilliseconds = Math.min(milliseconds, REST_MILLISECONDS.most);
    this.#restUntil = this.#now() + this.#restMilliseconds;
  }

  #now(): number {
    const now = this.#options.host.now();
    if (now < this.#lastNow) {
      // All earlier timestamps are now meaningless.
      this.#steps += 1;
      this.#end(this.#held);
      this.#restUntil = Number.NEGATIVE_INFINITY;
    }
    this.#lastNow = now;
    return now;
  }
}
