/**
 * The one scheduler of all function runs in an isolate, whichever store, socket or request they belong
 * to. It promises:
 *
 * - The calls in flight, their arguments and the memory of their runs stay within the limits below.
 * - One caller gets at most a fair share of each (`fair-share.ts`).
 * - Every call that fits by itself gets its turn, in the order of `memory-pool.ts`.
 *
 * No run waits while it holds memory, so runs can't deadlock. A run that needs more gets it at once
 * or not at all. In the second case it is abandoned, and its call waits for a larger reservation.
 *
 *   admit -> idle -> reserve -> waiting -> running -> leave
 *             ^                    |          |
 *             +------ release -----+----------+
 *
 * Cloudflare may end a request or an object at any line, without notice. So a ticket expires with its
 * call's timeout, or when its object starts again. The scheduler touches another request only by
 * resolving that request's promise.
 */
import { RpcError } from "../api/errors.ts";
import { assert } from "../base/assert.ts";
import { deferred } from "../base/deferred.ts";
import { Tally } from "../base/fair-share.ts";
import { SharedRuns } from "./live/shared-runs.ts";
import { MemoryPool } from "./memory-pool.ts";

const MIB = 1024 * 1024;

/** The calls in flight, and their arguments as they have arrived. Further calls get backpressure. */
const CALLS_MAX = 2000;
const ARGUMENT_BYTES_MAX = 8 * MIB;
/** Live runs get backpressure at this share of both, so that a crowd of viewers leaves room for writes. */
const LIVE_SHARE = 0.5;
/** What live calls keep between their runs counts as arguments, up to this share. */
const KEPT_SHARE = 0.25;
/** The memory that large runs share. */
export const LARGE_RUNS_BYTES_MAX = 30 * MIB;
/** The memory of one run. Above `LARGE_RUNS_BYTES_MAX`, no other large run is beside it. */
export const RUN_BYTES_MAX = 60 * MIB;
/** Runs up to this size have a pool of their own, so that they never wait for large ones. */
const SMALL_RUN_BYTES_MAX = MIB;
/** It can start one caller's whole share of calls, if their runs are as small as can be. */
const SMALL_POOL = { bytesMax: 14 * MIB, startBytesMax: 12 * MIB };
const LARGE_POOL = { bytesMax: LARGE_RUNS_BYTES_MAX, startBytesMax: LARGE_RUNS_BYTES_MAX };
/** The memory of all runs in an isolate. */
export const RUNS_BYTES_MAX = SMALL_POOL.bytesMax + RUN_BYTES_MAX;
/** The search for expired tickets visits all of them, so it is repeated only this often. */
const SWEEP_MILLISECONDS = 250;

export interface CallToAdmit {
  /** Calls with equal values have one share. */
  readonly caller: string;
  /** The Durable Object that runs it, if any. */
  readonly objectId?: string | undefined;
  readonly isLive: boolean;
  readonly argumentBytes: number;
  /** The wall clock at its arrival, and how long it may take. */
  readonly arrivedAt: number;
  readonly timeoutMilliseconds: number;
}

type Pool = MemoryPool<Ticket>;

type Standing =
  | { readonly kind: "idle" }
  | { readonly kind: "waiting"; readonly pool: Pool; readonly start: () => void }
  | { readonly kind: "running"; readonly pool: Pool };

/** An admitted call. Only the scheduler changes it. */
export interface Ticket extends CallToAdmit {
  readonly arrival: number;
  argumentBytes: number;
  /** The bytes that it holds, or waits for; 0 while it is idle. */
  bytes: number;
  standing: Standing;
}

const IDLE: Standing = { kind: "idle" };

export class Scheduler {
  /** The responses that viewers share. They have a budget of their own, beside that of the runs. */
  readonly sharedRuns = new SharedRuns();
  /** The tallies and the pools are derived from these, and can be rebuilt from them. */
  readonly #tickets = new Set<Ticket>();
  #calls = new Tally<string>();
  #argumentBytes = new Tally<string>();
  #small: Pool = new MemoryPool(SMALL_POOL);
  #large: Pool = new MemoryPool(LARGE_POOL);
  #arrivals = 0;
  #sweptAt = 0;

  /** The memory that runs have reserved. */
  get reservedBytes(): number {
    return this.#small.heldBytes + this.#large.heldBytes;
  }

  /** Throws a retryable `RpcError` if the call, or its caller, has no room. `leave` must follow. */
  admit(call: CallToAdmit): Ticket {
    this.forgetExpired(call.arrivedAt);
    const { caller, argumentBytes } = call;
    const share = call.isLive ? LIVE_SHARE : 1;
    if (!this.#calls.hasShare(caller, share * CALLS_MAX)) throw busy(`${CALLS_MAX} calls`);
    if (!this.#argumentBytes.hasShare(caller, share * ARGUMENT_BYTES_MAX, argumentBytes)) {
      throw busy(`${ARGUMENT_BYTES_MAX} bytes of arguments`);
    }
    this.#arrivals += 1;
    const ticket = { ...call, arrival: this.#arrivals, bytes: 0, standing: IDLE };
    this.#tickets.add(ticket);
    this.#count(ticket, 1);
    return ticket;
  }

  /** Reserves the memory with which a run starts. Returns a promise only if the run must wait for it. */
  reserve(ticket: Ticket, bytes: number): Promise<void> | undefined {
    assert(ticket.standing.kind === "idle", "a call has one run at a time");
    const started = deferred();
    // An expired ticket never starts. Its call is about to time out.
    if (!this.#tickets.has(ticket)) return started.promise;
    const pool = this.#poolFor(bytes);
    ticket.bytes = bytes;
    ticket.standing = { kind: "waiting", pool, start: () => started.resolve() };
    pool.join(ticket);
    this.#startWaiting();
    return isRunning(ticket) ? undefined : started.promise;
  }

  /** Changes a running run's reservation, or returns false. A reservation can always shrink. */
  resize(ticket: Ticket, bytes: number): boolean {
    const { standing, caller } = ticket;
    if (standing.kind !== "running") return false;
    const fits = (pool: Pool): boolean =>
      pool === standing.pool
        ? bytes <= ticket.bytes || pool.mayGrow(caller, ticket.bytes, bytes)
        : pool.mayEnter(caller, bytes);
    // A small run that finds its own pool full may use what large runs leave free.
    const pool = [this.#poolFor(bytes), this.#large].find(fits);
    if (pool !== undefined) this.#move(ticket, pool, bytes);
    return pool !== undefined;
  }

  /** Adds up to `bytesMax` of memory that no run is waiting for. The run returns it with `resize`. */
  borrow(ticket: Ticket, bytesMax: number): void {
    const { standing, caller } = ticket;
    if (standing.kind !== "running") return;
    const large = this.#large;
    const bytes = ticket.bytes + Math.min(large.spareBytes, bytesMax);
    const held = standing.pool === large ? ticket.bytes : 0;
    if (bytes > ticket.bytes && large.mayGrow(caller, held, bytes)) {
      this.#move(ticket, large, bytes);
    }
  }

  /** Lets a call keep `bytes` until it leaves, also while it waits. Returns false if there is no room. */
  keep(ticket: Ticket, bytes: number): boolean {
    const { caller } = ticket;
    if (!this.#tickets.has(ticket)) return false;
    if (!this.#argumentBytes.hasShare(caller, KEPT_SHARE * ARGUMENT_BYTES_MAX, bytes)) return false;
    ticket.argumentBytes += bytes;
    this.#argumentBytes.add(caller, bytes);
    return true;
  }

  /** Ends a run, or its wait. */
  release(ticket: Ticket): void {
    const { standing } = ticket;
    if (standing.kind === "idle") return;
    if (standing.kind === "running") standing.pool.remove(ticket);
    else standing.pool.withdraw(ticket);
    ticket.standing = IDLE;
    ticket.bytes = 0;
    this.#startWaiting();
  }

  /** Ends a call. */
  leave(ticket: Ticket): void {
    if (!this.#tickets.has(ticket)) return;
    this.release(ticket);
    this.#count(ticket, -1);
    this.#tickets.delete(ticket);
  }

  /** Frees what calls past their timeout still hold. A waiting call must call this now and then. */
  forgetExpired(now: number): void {
    if (Math.abs(now - this.#sweptAt) < SWEEP_MILLISECONDS) return;
    this.#sweptAt = now;
    this.#forget(
      ({ arrivedAt, timeoutMilliseconds }) => Math.abs(now - arrivedAt) > timeoutMilliseconds,
    );
  }

  /** Frees what the calls of a Durable Object held when it was reset. */
  forgetObject(objectId: string): void {
    this.#forget((ticket) => ticket.objectId === objectId);
  }

  /** The calls' code may have been stopped in the middle of a change, so everything is counted again. */
  #forget(isExpired: (ticket: Ticket) => boolean): void {
    const expired = [...this.#tickets].filter(isExpired);
    if (expired.length === 0) return;
    for (const ticket of expired) ticket.standing = IDLE;
    this.#countAgain([...this.#tickets].filter((ticket) => !isExpired(ticket)));
    for (const ticket of expired) this.#tickets.delete(ticket);
    this.#startWaiting();
  }

  #countAgain(tickets: readonly Ticket[]): void {
    const wasSmall = this.#small;
    this.#calls = new Tally();
    this.#argumentBytes = new Tally();
    this.#small = new MemoryPool(SMALL_POOL);
    this.#large = new MemoryPool(LARGE_POOL);
    for (const ticket of tickets) {
      this.#count(ticket, 1);
      const { standing } = ticket;
      if (standing.kind === "idle") continue;
      const pool = standing.pool === wasSmall ? this.#small : this.#large;
      ticket.standing = { ...standing, pool };
      if (standing.kind === "running") pool.add(ticket);
      else pool.join(ticket);
    }
  }

  #count({ caller, argumentBytes }: Ticket, sign: 1 | -1): void {
    this.#calls.add(caller, sign);
    this.#argumentBytes.add(caller, sign * argumentBytes);
  }

  #poolFor(bytes: number): Pool {
    assert(bytes <= RUN_BYTES_MAX, "a run stays within its limit");
    return bytes <= SMALL_RUN_BYTES_MAX ? this.#small : this.#large;
  }

  #move(ticket: Ticket, pool: Pool, bytes: number): void {
    const { standing } = ticket;
    assert(standing.kind === "running", "only a running run holds memory");
    standing.pool.remove(ticket);
    ticket.bytes = bytes;
    ticket.standing = { kind: "running", pool };
    pool.add(ticket);
    this.#startWaiting();
  }

  #startWaiting(): void {
    for (const pool of [this.#small, this.#large]) {
      for (let next = pool.admitNext(); next !== undefined; next = pool.admitNext()) {
        const { standing } = next;
        next.standing = { kind: "running", pool };
        if (standing.kind === "waiting") standing.start();
      }
    }
  }
}

function isRunning({ standing }: Ticket): boolean {
  return standing.kind === "running";
}

export function noMemoryInTime(): RpcError {
  return busy(`${RUNS_BYTES_MAX} bytes of memory`);
}

/** Backpressure: the call had no effect, and its client retries it. */
function busy(limit: string): RpcError {
  const text = `too many functions are running: their callers share ${limit}`;
  return new RpcError("resourceExhausted", text, { code: "requestTooManyRequests" });
}
