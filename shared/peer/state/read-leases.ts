/**
 * Tracks read leases in the state machine, and holds back the writes that conflict with them. A
 * command that would change a key in a leased range isn't applied. Instead, each holder's lease key
 * changes, which asks it to release. Once all have released or expired, the command's proposer
 * proposes it again.
 *
 * This is decided at apply time from the replicated state alone, so it trusts no clock and no
 * leader. A read lease's TTL is that of its ordinary lease.
 *
 * From cluster version 6 on, a read lease is in force only if `grant` has granted it. It then
 * belongs to its user (`shared/auth/command-rules.ts`), and counts against that user's share.
 */
import { keyAlone, rangesMeet } from "../../auth/key-ranges.ts";
import type { BackendReader, BatchWriter } from "../../backend/backend.ts";
import { isWithinShare } from "../../base/fair-share.ts";
import type { KeyRange } from "../../base/key-value.ts";
import { EMPTY, compareBytes, equalBytes, hexOf, prefixEnd } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { ownKeyValue } from "../../base/key-value.ts";
import { damageOrThrow } from "../../base/storage-damage.ts";
import { scanAttachments, STEP_LEASES, storedLeases } from "../../lease/lease-layout.ts";
import type { Lessor } from "../../lease/lessor.ts";
import type { MvccStore, WriteTransaction } from "../../mvcc/store.ts";
import { wholeRange } from "../../mvcc/types.ts";
import type { Event, KeyValue } from "../../mvcc/types.ts";
import type { Author, Command, Op, PutOp } from "../../wire/command.ts";
import {
  READ_LEASES,
  decodeReadLease,
  encodeReadLease,
  isReadLeaseKey,
} from "../../wire/read-lease.ts";
import type { ClusterVersion } from "../../wire/versions.ts";
import { ReadLeaseOwners } from "./read-lease-owners.ts";
import { WaitingWrites } from "./waiting-writes.ts";

/** Read leases, counted per range and reader. Every write checks all of them. */
export const READ_LEASES_MAX = 1000;

/**
 * The longest read lease. Writes wait this long if its holder doesn't respond. A member with the
 * longest possible election timeout grants no shorter lease.
 */
const READ_LEASE_SECONDS_MAX = 75;

/** Held-back expiries that are kept until the lease clock takes them; it retries any others. */
const HELD_EXPIRIES_MAX = 100;

interface Held extends KeyRange {
  /** The key under which it is stored. */
  readonly at: Bytes;
  readonly lease: bigint;
  /** The user that it was granted to; empty if there is none. */
  readonly owner: string;
  isWanted: boolean;
  hasEnded: boolean;
}

export type ReadLeaseHold = Readonly<Held>;
export type Expiry = Extract<Command, { readonly kind: "leaseRevoke" }>;

export class ReadLeases {
  readonly #backend: BackendReader;
  readonly #store: MvccStore;
  readonly #lessor: Lessor;
  readonly #clusterVersion: ClusterVersion;
  readonly #held = new Map<string, Held>();
  /** The ordinary leases of the wanted read leases; every renewal checks this set. */
  #wanted: ReadonlySet<bigint> = new Set();
  readonly #owners = new ReadLeaseOwners();
  /** The owner of the read lease that the current command was granted, if any. */
  #grantedTo: string | undefined;
  readonly #waiting = new WaitingWrites<Held>();
  #heldExpiries: Expiry[] = [];
  /** Increases whenever a read lease ends, which may free a held-back command. */
  endedCount = 0;
  /** The commands held back since this member started. */
  heldBackCount = 0;
  /** The read leases revoked for them, and those among them that expired without a response. */
  revokedCount = 0;
  unansweredCount = 0;

  constructor(
    { backend, store, lessor }: { backend: BackendReader; store: MvccStore; lessor: Lessor },
    clusterVersion: ClusterVersion,
  ) {
    this.#backend = backend;
    this.#store = store;
    this.#lessor = lessor;
    this.#clusterVersion = clusterVersion;
    this.load();
  }

  /** Reads them from the store again. */
  load(): void {
    for (const each of this.#held.values()) this.#end(each);
    this.#held.clear();
    this.#waiting.clear();
    const kvs = this.#readKeys();
    const ownerOf = this.#owners.load(
      this.#backend,
      kvs.map(({ key }) => key),
    );
    for (const kv of kvs) this.#note(kv, "put", ownerOf(kv.key));
    this.#collectWanted();
  }

  #readKeys(): readonly KeyValue[] {
    try {
      const found = this.#store.range(wholeRange(READ_LEASES, prefixEnd(READ_LEASES) ?? EMPTY));
      if ("code" in found) throw new Error("the newest revision can be read");
      return found.kvs;
    } catch (error) {
      damageOrThrow(error);
      return this.#readAttachedKeys();
    }
  }

  /**
   * A scan also fails if the user's first key, which follows the range, is damaged. Every read lease is
   * attached to an ordinary lease, so this slower search finds the same ones, and reads no other key.
   */
  #readAttachedKeys(): readonly KeyValue[] {
    const keys: Bytes[] = [];
    const take = (key: Bytes): boolean => {
      if (!isReadLeaseKey(key)) return false;
      keys.push(key);
      return true;
    };
    for (const leases of storedLeases(this.#backend, STEP_LEASES)) {
      for (const { id } of leases) scanAttachments(this.#backend, id, take, READ_LEASES);
    }
    return keys.sort(compareBytes).flatMap((key) => this.#store.get(key) ?? []);
  }

  /** False while the cluster has members without support for read leases. */
  get areKept(): boolean {
    return this.#clusterVersion.supports("readLeases");
  }

  get count(): number {
    return this.#held.size;
  }

  /** Returns the user whose read lease is stored under a key. Absent before cluster version 6. */
  get ownerAt(): ((key: Bytes) => string | undefined) | undefined {
    return this.#clusterVersion.supports("owners") ? this.#ownerAt : undefined;
  }

  readonly #ownerAt = (key: Bytes): string | undefined =>
    this.#held.get(hexOf(key))?.owner || undefined;

  /** Whether a write waits in this range, or has just been freed. Only this member's clock says so. */
  isAwaited(range: KeyRange, now: number): boolean {
    return this.#waiting.meets(range, now);
  }

  /** Returns the read leases whose TTL is that of this lease. */
  heldUnder(lease: bigint): readonly ReadLeaseHold[] {
    return [...this.#held.values()].filter((each) => each.lease === lease);
  }

  /** Returns the expiries that were held back since the last call. They have no proposer to retry. */
  takeHeldExpiries(): readonly Expiry[] {
    const taken = this.#heldExpiries;
    if (taken.length > 0) this.#heldExpiries = [];
    return taken;
  }

  /** Turns the put that asks for a read lease into a grant. Any other put is returned unchanged. */
  grant(op: PutOp, author: () => Author | undefined): PutOp {
    if (!isReadLeaseKey(op.key) || !this.areKept) return op;
    const asked = decodeReadLease(op.value);
    if (asked?.state !== "asked" || op.lease === 0n) return op;
    if (this.#held.size >= READ_LEASES_MAX || !this.#isShort(op.lease)) return op;
    if (this.#clusterVersion.supports("owners")) {
      const owner = author()?.user ?? "";
      if (!this.#hasRoom(asked, op.lease, owner)) return op;
      this.#grantedTo = owner;
    }
    return { ...op, value: encodeReadLease({ ...asked, state: "held" }) };
  }

  /**
   * All tenants of an edge are one user, and the upper half of a lease's id names the tenant
   * (`worker/auth/tenant.ts`). A tenant gets half of the room, so that it can't use up its user's share.
   */
  #hasRoom(range: KeyRange, lease: bigint, owner: string): boolean {
    const all = [...this.#held.values()];
    if (all.some((each) => each.isWanted && rangesMeet(each, range))) return false;
    const table = { total: all.length, max: READ_LEASES_MAX };
    const ofTenant = all.filter((each) => each.lease >> 32n === lease >> 32n).length;
    if (ofTenant >= table.max - table.total) return false;
    return owner === "" || isWithinShare(all.filter((each) => each.owner === owner).length, table);
  }

  /** A long lease would block writes for too long. */
  #isShort(lease: bigint): boolean {
    const { ttlSeconds = Infinity } = this.#lessor.lookup(lease) ?? {};
    return ttlSeconds <= READ_LEASE_SECONDS_MAX;
  }

  /** Returns the read leases that hold a command back; almost always none. */
  against(command: Command): readonly Held[] {
    // Every command begins here. A grant whose put was refused must not carry over to the next one.
    this.#grantedTo = undefined;
    return this.#against(command);
  }

  /** Whether a read lease would hold back the command that `read` returns. It changes nothing. */
  wouldHoldBack(read: () => Command): boolean {
    return this.#held.size > 0 && this.#against(read()).length > 0;
  }

  #against(command: Command): readonly Held[] {
    // Anybody can put such a key. Older members ignore it, and all members must apply identically.
    if (this.#held.size === 0 || !this.areKept) return [];
    const written = writtenBy(command, (id) => this.#keysToCheck(id));
    if (written.length === 0) return [];
    const inRange = written.filter((range) => !isReadLease(range));
    const against = [...this.#held.values()].filter((held) => {
      if (inRange.some((range) => rangesMeet(range, held))) return true;
      const own = keyAlone(held.at);
      return written.some((range) => rangesMeet(range, own)) && !letsGo(command, held);
    });
    // Sort, so that the order is the same on all members.
    return against.sort((a, b) => compareBytes(a.at, b.at));
  }

  /**
   * Returns keys of a lease that meet the same read leases as all of its keys do. A lease may have
   * millions, so beyond a few it looks only where a read lease begins or is stored.
   */
  #keysToCheck(id: bigint): readonly Bytes[] {
    const budget = { rows: 2 * this.#held.size, bytes: Infinity };
    const { attachments, hasMore } = this.#lessor.attachments(id, EMPTY, budget);
    if (!hasMore) return attachments.map(({ key }) => key);
    const firstFrom = (from: Bytes) => this.#lessor.attachedKeyFrom(id, from);
    return [...this.#held.values()].flatMap(({ key, at }) => {
      const first = firstFrom(key);
      const isCovered = first === undefined || !isReadLeaseKey(first);
      const inRange = isCovered ? first : firstFrom(prefixEnd(READ_LEASES) ?? EMPTY);
      return [inRange, firstFrom(at)].filter((each) => each !== undefined);
    });
  }

  /** Holds the command back, and asks each holder to release, once. */
  want(command: Command, held: readonly Held[], txn: WriteTransaction): void {
    if (command.kind === "leaseRevoke" && command.term !== undefined) {
      if (this.#heldExpiries.length < HELD_EXPIRIES_MAX) this.#heldExpiries.push(command);
    }
    // A revocation's keys may be far apart, so it waits only where its holders are.
    if (command.kind === "leaseRevoke") for (const each of held) this.#waiting.add([each], [each]);
    else
      this.#waiting.add(
        writtenBy(command, () => []),
        held,
      );
    for (const { at, lease, isWanted, key, rangeEnd } of held) {
      if (isWanted) continue;
      const previous = txn.get(at) ?? "none";
      txn.put(at, encodeReadLease({ state: "wanted", key, rangeEnd }), lease, previous);
    }
  }

  /** Returns whether a lease must not be renewed, because its read lease is wanted. */
  isWanted(lease: bigint): boolean {
    return this.#wanted.has(lease);
  }

  /** Updates the read leases from the store's events. */
  changed(events: readonly Event[]): void {
    let isChanged = false;
    for (const { type, kv } of events) {
      if (!isReadLeaseKey(kv.key)) continue;
      this.#changed(kv, type);
      isChanged = true;
    }
    if (isChanged) this.#collectWanted();
  }

  #changed(kv: KeyValue, type: Event["type"]): void {
    if (this.#clusterVersion.supports("owners")) this.#owners.begin(this.#held.values());
    const name = hexOf(kv.key);
    const before = this.#held.get(name);
    this.#note(kv, type, this.#owners.areStored ? this.#grantedTo : "");
    const after = this.#held.get(name);
    if (before === after) return;
    if (before !== undefined) this.#waiting.ended(before);
    this.#owners.set(kv.key, after?.owner);
  }

  /** Stores what has changed. Must be called at the end of each `Backend.apply`. */
  finishBatch(writer: BatchWriter, now: number): void {
    this.#owners.flush(writer);
    this.#waiting.startGrace(now);
  }

  #collectWanted(): void {
    const wanted = [...this.#held.values()].filter(({ isWanted }) => isWanted);
    this.#wanted = new Set(wanted.map(({ lease }) => lease));
  }

  #end(held: Held): void {
    held.hasEnded = true;
    this.endedCount += 1;
  }

  /** Without an `owner`, the key begins no read lease, whatever its value says. */
  #note(kv: KeyValue, type: Event["type"], owner: string | undefined): void {
    const { key: at, value, lease } = ownKeyValue(kv);
    const name = hexOf(at);
    const known = this.#held.get(name);
    const found = type === "put" && this.#isShort(lease) ? decodeReadLease(value) : undefined;
    const isWanted = found?.state === "wanted";
    if (found === undefined || !(isWanted || found.state === "held")) {
      this.#held.delete(name);
      if (known !== undefined) this.#end(known);
      if (type === "delete" && known?.isWanted === true) this.unansweredCount += 1;
    } else if (known !== undefined && isOf(known, lease, found)) {
      if (isWanted && !known.isWanted) this.revokedCount += 1;
      known.isWanted = isWanted;
    } else {
      // Only an older cluster version lets one read lease replace another. A restart would load the
      // same.
      if (known !== undefined) this.#end(known);
      const { key, rangeEnd } = found;
      if (owner === undefined) this.#held.delete(name);
      else this.#held.set(name, { at, lease, owner, key, rangeEnd, isWanted, hasEnded: false });
    }
  }
}

function isOf(held: Held, lease: bigint, { key, rangeEnd }: KeyRange): boolean {
  return held.lease === lease && equalBytes(held.key, key) && equalBytes(held.rangeEnd, rangeEnd);
}

/** Read lease keys are themselves never covered by a read lease, even one for all keys. */
function isReadLease({ key, rangeEnd }: KeyRange): boolean {
  return rangeEnd.length === 0 && isReadLeaseKey(key);
}

/** Returns whether the command is the holder's release, or the lease's expiry. */
function letsGo(command: Command, held: Held): boolean {
  if (command.kind === "leaseRevoke") return command.term !== undefined;
  if (command.kind !== "put" || command.lease !== held.lease) return false;
  if (compareBytes(command.key, held.at) !== 0) return false;
  return decodeReadLease(command.value)?.state === "released";
}

/** Returns what a command may write. Both branches of a transaction count, since either may run. */
function writtenBy(
  command: Command,
  leaseKeys: (id: bigint) => readonly Bytes[],
): readonly KeyRange[] {
  switch (command.kind) {
    case "put":
    case "deleteRange":
    case "txn":
      return writtenByOp(command);
    case "leaseRevoke":
      return command.ids.flatMap(leaseKeys).map(keyAlone);
    default:
      return [];
  }
}

function writtenByOp(op: Op): readonly KeyRange[] {
  if (op.kind === "put") return [keyAlone(op.key)];
  if (op.kind === "deleteRange") return [op];
  if (op.kind === "txn") return [...op.success, ...op.failure].flatMap(writtenByOp);
  return [];
}
