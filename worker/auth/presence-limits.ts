/**
 * The bounds of the permission `presence`, which apps give to pages that may not write. **What it
 * lets a caller store is small, and expires within an hour of the caller's last renewal.**
 *
 * A key's size and a lease's TTL are checked in each request. A caller's total is counted in the
 * isolate's memory, like its other limits (`caller-limits.ts`). That count sees requests and not
 * their results, so it is an estimate: a lease counts until it is revoked here, or has been unused
 * here for the longest TTL.
 */
import { RpcError } from "../../shared/api/errors.ts";
import { EMPTY, toBinaryString } from "../../shared/base/bytes.ts";
import { invalid } from "../../shared/api/arguments.ts";
import type { Op, PutOp } from "../../shared/wire/command.ts";
import type { LinkRequest } from "../../shared/wire/link.ts";
import { covers, type Grant } from "./grant.ts";

/** A page has one lease of a minute for each room, and one key of some hundred bytes. */
export const PRESENCE_LIMITS = {
  ttlSeconds: 3600,
  keyBytes: 1024,
  valueBytes: 16 * 1024,
  /** One caller's keys and leases together. */
  items: 1000,
  /** One caller's keys and values. */
  totalBytes: 1024 * 1024,
} as const;

/** Beyond this many items of all callers, the least recent caller is forgotten. They take at most 8 MiB. */
const COUNTED_ITEMS_MAX = 8192;

interface CountedLease {
  usedAt: number;
  /** The largest size that each key has had, with its value. */
  readonly keys: Map<string, number>;
}

/** What one caller holds. `items` counts the leases and their keys, and `bytes` sums the keys' sizes. */
class Holdings {
  items = 0;
  bytes = 0;
  readonly #leases = new Map<bigint, CountedLease>();

  addLease(id: bigint, now: number): CountedLease {
    let lease = this.#leases.get(id);
    if (lease === undefined) {
      this.#grow({ items: 1, bytes: 0 }, now);
      lease = { usedAt: now, keys: new Map() };
      this.#leases.set(id, lease);
    }
    lease.usedAt = now;
    return lease;
  }

  renewLease(id: bigint, now: number): void {
    const lease = this.#leases.get(id);
    if (lease !== undefined) lease.usedAt = now;
  }

  removeLease(id: bigint): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    this.#leases.delete(id);
    this.items -= 1 + lease.keys.size;
    for (const size of lease.keys.values()) this.bytes -= size;
  }

  /** A smaller value frees nothing, because a transaction may not run its put. */
  addKey({ key, value, lease }: PutOp, now: number): void {
    const { keys } = this.addLease(lease, now);
    const name = toBinaryString(key);
    const before = keys.get(name) ?? 0;
    const size = Math.max(before, key.length + value.length);
    this.#grow({ items: keys.has(name) ? 0 : 1, bytes: size - before }, now);
    keys.set(name, size);
  }

  removeKey(name: string): void {
    for (const { keys } of this.#leases.values()) {
      this.bytes -= keys.get(name) ?? 0;
      if (keys.delete(name)) this.items -= 1;
    }
  }

  #grow(growth: { items: number; bytes: number }, now: number): void {
    const { items, totalBytes } = PRESENCE_LIMITS;
    const fits = (): boolean =>
      this.items + growth.items <= items && this.bytes + growth.bytes <= totalBytes;
    if (!fits()) this.#removeExpired(now);
    if (!fits()) {
      const text = `presence allows a caller ${items} keys and leases, with ${totalBytes} bytes`;
      throw new RpcError("resourceExhausted", `${text}: leave rooms, or give each user a subject`, {
        code: "limitExceeded",
      });
    }
    this.items += growth.items;
    this.bytes += growth.bytes;
  }

  #removeExpired(now: number): void {
    for (const [id, { usedAt }] of this.#leases) {
      if (now - usedAt > PRESENCE_LIMITS.ttlSeconds * 1000) this.removeLease(id);
    }
  }
}

/** The holdings of all callers. */
export class PresenceCounts {
  /** The least recent caller is first. None of them is empty. */
  readonly #callers = new Map<string, Holdings>();
  /** The sum of their items. */
  #items = 0;

  /** Counts an authorized request. Throws `RpcError` if it exceeds a bound. */
  charge(caller: string, grant: Grant, request: LinkRequest, now: number): void {
    const holdings = this.#remove(caller) ?? new Holdings();
    try {
      count(holdings, grant, request, now);
    } finally {
      this.#add(caller, holdings);
    }
  }

  #remove(caller: string): Holdings | undefined {
    const holdings = this.#callers.get(caller);
    this.#callers.delete(caller);
    this.#items -= holdings?.items ?? 0;
    return holdings;
  }

  #add(caller: string, holdings: Holdings): void {
    if (holdings.items === 0) return;
    this.#callers.set(caller, holdings);
    this.#items += holdings.items;
    for (const oldest of this.#callers.keys()) {
      if (this.#items <= COUNTED_ITEMS_MAX) return;
      this.#remove(oldest);
    }
  }
}

function count(holdings: Holdings, grant: Grant, request: LinkRequest, now: number): void {
  // A writer's leases also serve its locks and other keys, so they keep any TTL.
  if (request.method === "leaseGrant" && grant.write.length === 0) {
    checkSize("a lease's TTL in seconds", Number(request.ttlSeconds), PRESENCE_LIMITS.ttlSeconds);
    holdings.addLease(request.id, now);
  } else if (request.method === "leaseKeepAlive") {
    for (const id of request.ids) holdings.renewLease(id, now);
  } else if (request.method === "leaseRevoke") {
    holdings.removeLease(request.id);
  } else if (request.method === "deleteRange") {
    holdings.removeKey(toBinaryString(request.op.key));
  } else if (request.method === "put" || request.method === "txn") {
    for (const put of presencePuts(grant, request.op)) {
      checkSize("a key's size in bytes", put.key.length, PRESENCE_LIMITS.keyBytes);
      checkSize("a value's size in bytes", put.value.length, PRESENCE_LIMITS.valueBytes);
      holdings.addKey(put, now);
    }
  }
}

/** Returns the puts of an authorized operation that only `presence` allows. */
function presencePuts(grant: Grant, op: Op): PutOp[] {
  if (op.kind === "txn") {
    return [...op.success, ...op.failure].flatMap((each) => presencePuts(grant, each));
  }
  if (op.kind !== "put") return [];
  return covers(grant.write, { key: op.key, rangeEnd: EMPTY }) ? [] : [op];
}

function checkSize(name: string, size: number, most: number): void {
  if (size <= most) return;
  throw invalid(`with presence, ${name} is at most ${most}, not ${size}: more needs "write"`);
}
