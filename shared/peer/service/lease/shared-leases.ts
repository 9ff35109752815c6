/**
 * Assigns shared leases to puts with a TTL. Keys with the same TTL that this member puts within a
 * short window share one, so that a million of them don't need a million leases. The lease's id
 * goes into the log with the put, and the first key creates the lease (`Lessor.join`).
 *
 * When leases expire faster than they are revoked, groups take turns (`expiry-queue.ts`). The upper
 * bits of an id name its group, after the caller that opened the lease. A caller that puts many keys
 * gets leases and a group to itself, so that nobody else's keys wait in its backlog.
 */
import { setNewest } from "../../../base/bounded-map.ts";
import type { RangeQuery, RangeResult } from "../../../base/key-value.ts";
import { TokenBuckets } from "../../../base/token-buckets.ts";
import { SHARED_RANDOM_BITS } from "../../../lease/expiry-queue.ts";
import type { Lessor } from "../../../lease/lessor.ts";
import type { Op, PutOp, TxnOp } from "../../../wire/command.ts";
import { SHARED_LEASE_KEYS_MAX } from "../../../lease/limits.ts";

/**
 * From a TTL of 12 hours on a lease accepts keys for longer, so that a constant stream of writes with
 * one TTL needs at most this many leases per member (about 15 MB).
 */
export const SHARED_LEASES_PER_TTL = 86_400;
/** A lease accepts new keys this long, so that each key expires at most a second late. */
export const SHARED_LEASE_MILLISECONDS = 500;
/** Distinct TTLs for which a member has a shared lease open. */
const SHARED_LEASES_OPEN_MAX = 10_000;

/** The keys per second that one caller may put into leases that others share. */
const COMMON_KEYS_PER_SECOND = 10;
/** An expiry that a caller names is ignored if the caller's clock seems to be off by more. */
const NAMED_EXPIRY_SKEW_MILLISECONDS = 60_000;
/** The groups that fit above an id's random bits. Each caller has two of them. */
const GROUPS = 2 ** (63 - Number(SHARED_RANDOM_BITS));

interface Open {
  readonly id: bigint;
  readonly until: number;
  /** When the last key that may join expires, by the wall clock. */
  readonly expiresAt: number | undefined;
  keys: number;
}

/** The puts of one operation that have the same TTL. */
interface Puts {
  readonly ttlSeconds: number;
  /** The expiry that the first of them names. */
  readonly expiresAt: number | undefined;
  keys: number;
}

export interface SharedLeaseParts {
  now(): number;
  /** Undefined while the cluster has members that can't store an expiry. */
  wallClock(): number | undefined;
  /** Returns an unused id that has these bits above its random ones. */
  newId(group: number): bigint;
  /** Whether a client has granted a lease with this id, as it can after revoking the shared one. */
  isGranted(id: bigint): boolean;
}

export class SharedLeases {
  readonly #parts: SharedLeaseParts;
  /** The open leases by TTL and, if it has them to itself, by caller; oldest first. */
  readonly #open = new Map<number | string, Open>();
  readonly #commonKeys = new TokenBuckets(COMMON_KEYS_PER_SECOND);

  constructor(parts: SharedLeaseParts) {
    this.#parts = parts;
  }

  /**
   * Returns the operation with a lease assigned to each put that has a TTL. Its puts with one TTL get
   * one lease, so that they expire at one revision. `caller` is a tag.
   */
  place<Placed extends PutOp | TxnOp>(op: Placed, caller?: number): Placed {
    if (!hasTtl(op)) return op;
    const leases = new Map<number, Open>();
    for (const [ttlSeconds, puts] of countPuts(op, new Map())) {
      leases.set(ttlSeconds, this.#leaseFor(puts, caller));
    }
    return withLeases(op, leases) as Placed;
  }

  #leaseFor({ ttlSeconds, expiresAt: named, keys }: Puts, caller: number | undefined): Open {
    const now = this.#parts.now();
    // Callers without a tag can't be told apart, so together they count as one that puts many.
    let isCommon = caller !== undefined && named === undefined;
    for (let key = 0; key < keys && isCommon; key += 1) {
      isCommon = this.#commonKeys.take(String(caller), now);
    }
    const name = isCommon ? ttlSeconds : `${ttlSeconds} ${caller} ${named}`;
    const open = this.#open.get(name);
    const hasRoom =
      open !== undefined && now < open.until && open.keys + keys <= SHARED_LEASE_KEYS_MAX;
    if (hasRoom && !this.#parts.isGranted(open.id)) {
      open.keys += keys;
      return open;
    }
    const window = windowOf(ttlSeconds);
    const wallClock = this.#parts.wallClock();
    const own = Math.ceil(wallClock ?? 0) + ttlSeconds * 1000;
    const isNamed = named !== undefined && Math.abs(named - own) <= NAMED_EXPIRY_SKEW_MILLISECONDS;
    const expiresAt = wallClock === undefined ? undefined : (isNamed ? named : own) + window;
    const group = (2 * (caller ?? 0) + (isCommon ? 0 : 1)) % GROUPS;
    const opened = { id: this.#parts.newId(group), until: now + window, expiresAt, keys };
    setNewest(this.#open, name, opened, SHARED_LEASES_OPEN_MAX);
    return opened;
  }
}

/** How long a lease accepts keys, in milliseconds. */
function windowOf(ttlSeconds: number): number {
  const share = (ttlSeconds * 1000) / SHARED_LEASES_PER_TTL;
  return Math.ceil(Math.max(SHARED_LEASE_MILLISECONDS, share));
}

/**
 * Adds each key's expiry to the result of a query that asks for it. That is the expiry of its lease's
 * first key, so a key may outlive it by the lease's window.
 */
export function withExpiries<Result extends RangeResult>(
  result: Result,
  query: RangeQuery,
  lessor: Pick<Lessor, "lookup">,
): Result {
  if (query.withExpiries !== true) return result;
  const expiries = result.kvs.map(({ lease: id }) => {
    const lease = id === 0n ? undefined : lessor.lookup(id);
    return lease?.expiresAt === undefined ? 0 : lease.expiresAt - windowOf(lease.ttlSeconds);
  });
  return { ...result, expiries };
}

function hasTtl(op: Op): boolean {
  if (op.kind === "put") return op.ttlSeconds !== undefined;
  return op.kind === "txn" && (op.success.some(hasTtl) || op.failure.some(hasTtl));
}

/** Adds the number of puts with each TTL to `counts`. Both branches count, since either may run. */
function countPuts(op: Op, counts: Map<number, Puts>): Map<number, Puts> {
  if (op.kind === "txn") {
    for (const each of [...op.success, ...op.failure]) countPuts(each, counts);
  } else if (op.kind === "put" && op.ttlSeconds !== undefined) {
    const { ttlSeconds, expiresAt } = op;
    const puts = counts.get(ttlSeconds) ?? { ttlSeconds, expiresAt, keys: 0 };
    puts.keys += 1;
    counts.set(ttlSeconds, puts);
  }
  return counts;
}

function withLeases(op: Op, leases: ReadonlyMap<number, Open>): Op {
  if (op.kind === "txn") {
    const place = (each: Op): Op => withLeases(each, leases);
    return { ...op, success: op.success.map(place), failure: op.failure.map(place) };
  }
  if (op.kind !== "put" || op.ttlSeconds === undefined) return op;
  const { id, expiresAt } = leases.get(op.ttlSeconds) as Open;
  return { ...op, lease: id, expiresAt };
}
