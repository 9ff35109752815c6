/**
 * Leases over a backend. Granting, revoking and attaching are replicated (`lease-layout.ts` has the
 * rows). Only the leader expires leases, by deadlines that it keeps in memory. A deadline is in
 * milliseconds of the caller's monotonic clock, passed in as `now`.
 *
 * Keys that were put with a TTL share leases: keys with the same TTL that are put at about the same
 * time get the same one. A shared lease lasts as long as its youngest key, and nobody renews it.
 * Every member tracks these deadlines, so a change of leader doesn't extend them.
 *
 * A restart loses the deadlines in memory. Two things survive it, both in wall-clock time: the
 * expiry that is stored with each shared lease, and the checkpoint (`lease-checkpoint.ts`). Any
 * other lease starts again at its full TTL, as in etcd. A leader that transfers its leadership releases
 * its deadlines, and the next one adopts them.
 */
import { assert } from "../base/assert.ts";
import { type Bytes, readUint64 } from "../base/bytes.ts";
import { LargeMap } from "../base/large-map.ts";
import type { Backend, BatchWriter } from "../backend/backend.ts";
import { ExpiryQueue } from "./expiry-queue.ts";
import type { ExpiredOptions } from "./expiry-queue.ts";
import { LeaseCheckpoint } from "./lease-checkpoint.ts";
import { LeaseCounts } from "./lease-counts.ts";
import {
  checkLeases,
  findLease,
  hasUndatedLease,
  removeAttachment,
  removeLease,
  scanAttachments,
  STEP_LEASES,
  storedExpiries,
  undatedLeases,
  writeAttachment,
  writeLease,
} from "./lease-layout.ts";
import type { Lease, LeaseExpiry } from "./lease-layout.ts";
import { LeaseList } from "./lease-list.ts";
import { CallerSpreads } from "./spread-deadlines.ts";

/**
 * How far two members' wall clocks may differ. An expiry that is read back from storage is put off
 * by this much, because another member may have written it.
 */
export const WALL_CLOCK_SKEW_MILLISECONDS = 250;

/** A lease up to this TTL is never checkpointed: it keeps a store awake instead. */
export const SHORT_LEASE_SECONDS = 10;

/**
 * The stored expiries that a leader reads in one pass. That is several times as many as it revokes,
 * so that the leases behind one caller's backlog soon get their turn.
 */
const LOADED_PER_PASS = 2000;

/** A key that was put with a TTL, and the shared lease that it joins. */
export interface Joining {
  readonly key: Bytes;
  /** The lease that the key had; 0n: none. */
  readonly previous: bigint;
  readonly lease: Lease;
  /** The revision of the put. */
  readonly revision: number;
}

/** A key of a lease. */
export interface Attachment {
  readonly key: Bytes;
  /** The revision at which it joined a shared lease; 0 if it was attached by the lease's id. */
  readonly joinedAt: number;
}

/** The whole milliseconds that a lease has left; 0 once it has expired. */
export interface TimeLeft {
  readonly id: bigint;
  readonly milliseconds: number;
}

class LeaseRecord implements Lease {
  readonly id: bigint;
  readonly ttlSeconds: number;
  readonly isShared: boolean;
  readonly expiresAt: number | undefined;
  readonly owner: number | undefined;
  /** When the leader lets it expire. */
  deadline: number;
  /** The deadline as a checkpoint has it. Reusing it keeps the skew margin from adding up. */
  checkpointed: number | undefined = undefined;
  /** The deadline is the full TTL that a new leader gave it, which no client was promised. */
  isRestarted = false;
  revoked = false;

  constructor({ id, ttlSeconds, isShared = false, expiresAt, owner }: Lease, deadline: number) {
    this.id = id;
    this.ttlSeconds = ttlSeconds;
    this.isShared = isShared;
    this.expiresAt = expiresAt;
    this.owner = owner;
    this.deadline = deadline;
  }
}

/** What memory held of a lease before an entry changed it. */
interface UndoRecord {
  readonly id: bigint;
  readonly record: LeaseRecord | undefined;
  readonly deadline: number;
}

export class Lessor {
  readonly checkpoint = new LeaseCheckpoint();
  readonly counts: LeaseCounts;
  /** Grows whenever a lease that belongs in a checkpoint gets a deadline that isn't in it. */
  deadlineChanges = 0;
  /**
   * True while applied entries may be old, as in the replay after a restart. A key's TTL then
   * counts from its stored expiry. Otherwise it counts from now, and no wall clock matters.
   */
  isReplaying = true;
  readonly #backend: Backend;
  readonly #wallOffset: () => number;
  /** On the leader: leases that clients renew, as far as they were needed or taken over. */
  #renewed = new LargeMap<bigint, LeaseRecord>();
  /** After a leadership transfer: those that the next leader has yet to adopt. */
  #released: LargeMap<bigint, LeaseRecord> | undefined;
  /** Shared leases that were joined since the state was opened; on a leader also those it has read. */
  readonly #shared = new LargeMap<bigint, LeaseRecord>();
  /** Each record of a leader is in one of these queues. Both are empty on other members. */
  readonly #queue = new ExpiryQueue<LeaseRecord>();
  readonly #sharedQueue = new ExpiryQueue<LeaseRecord>();
  /** A shared lease without a record was last joined before this time. */
  #openedAt = 0;
  #lead: Lead | undefined;
  /** The changes of the batch that is being applied. Deadlines aren't stored, so no reload could restore them. */
  #undoLog: UndoRecord[] = [];

  /** `wallOffset` returns the wall clock less the monotonic clock. By default they are one clock. */
  constructor(backend: Backend, now: number, wallOffset: () => number = () => 0) {
    this.#backend = backend;
    this.counts = new LeaseCounts(backend);
    this.#wallOffset = wallOffset;
    this.#open(now);
  }

  // Replicated: called by apply on every member, inside Backend.apply.

  /** The caller has checked the bounds of id and TTL. `now` only starts the local countdown. */
  grant(
    lease: Lease,
    writer: BatchWriter,
    now: number,
  ): { readonly code: "leaseExist" } | undefined {
    assert(lease.id !== 0n && lease.ttlSeconds > 0, "the caller has checked id and ttl");
    if (this.lookup(lease.id) !== undefined) return { code: "leaseExist" };
    writeLease(lease, writer);
    this.counts.changed(lease, 1);
    this.#restarted(lease, writer);
    if (this.#lead === undefined) return undefined;
    this.#logUndo(lease.id, undefined);
    this.#follow(lease, now + lease.ttlSeconds * 1000, now);
    return undefined;
  }

  /** The caller has checked that the lease is a shared one if it exists. */
  join({ key, previous, lease, revision }: Joining, writer: BatchWriter, now: number): void {
    const { id, ttlSeconds } = lease;
    assert(id !== 0n && ttlSeconds > 0, "the caller has checked id and ttl");
    let stored = this.lookup(id);
    if (stored === undefined) {
      stored = { ...lease, isShared: true };
      writeLease(stored, writer);
      this.counts.changed(stored, 1);
    }
    assert(stored.isShared === true, "a key with a TTL joins a shared lease");
    this.#restarted(stored, writer);
    const latest = this.isReplaying ? this.#deadlineOf(stored.expiresAt) : Infinity;
    const deadline = Math.min(now + stored.ttlSeconds * 1000, latest);
    const record = this.#shared.get(id);
    if (record?.deadline !== deadline) this.#logUndo(id, record);
    if (record === undefined) this.#follow(stored, deadline, now);
    else this.#extend(record, deadline);
    if (previous !== 0n && previous !== id) removeAttachment(previous, key, writer);
    writeAttachment(id, key, writer, revision);
  }

  /** A log entry starts the lease's TTL, so what a checkpoint says about its id is outdated. */
  #restarted(lease: Lease, writer: BatchWriter): void {
    const isOutdated = this.checkpoint.expiries.has(lease.id);
    if (isOutdated) this.checkpoint.drop([lease.id], writer);
    if (isOutdated || belongsInCheckpoint(lease)) this.deadlineChanges += 1;
    if (this.#lead === undefined) return;
    this.#lead.inherited.delete(lease.id);
    this.#lead.firstUnloaded = undefined;
  }

  /** Keeps a lease's deadline in memory. */
  #follow(lease: Lease, deadline: number, now: number): LeaseRecord {
    const record = new LeaseRecord(lease, deadline);
    (record.isShared ? this.#shared : this.#renewed).set(record.id, record);
    if (this.#lead !== undefined) this.#queueOf(record).add(record, now);
    return record;
  }

  #extend(record: LeaseRecord, deadline: number): void {
    record.deadline = deadline;
    record.checkpointed = undefined;
    record.isRestarted = false;
  }

  #queueOf(record: LeaseRecord): ExpiryQueue<LeaseRecord> {
    return record.isShared ? this.#sharedQueue : this.#queue;
  }

  /** Removes a lease that exists. The caller has detached and deleted its keys. */
  revoke(id: bigint, writer: BatchWriter): void {
    const lease = this.lookup(id);
    assert(lease !== undefined, "the caller has looked the lease up");
    removeLease(lease, writer);
    this.counts.changed(lease, -1);
    this.#released?.delete(id);
    const record = this.#record(id);
    if (record === undefined) return;
    this.#logUndo(id, record);
    this.#forget(record);
  }

  #forget(record: LeaseRecord): void {
    (record.isShared ? this.#shared : this.#renewed).delete(record.id);
    record.revoked = true;
    if (this.#lead !== undefined) this.#queueOf(record).noteRevoked();
  }

  #logUndo(id: bigint, record: LeaseRecord | undefined): void {
    this.#undoLog.push({ id, record, deadline: record?.deadline ?? 0 });
  }

  /** The backend has taken the batch. */
  batchApplied(): void {
    if (this.#undoLog.length > 0) this.#undoLog = [];
  }

  /** The backend has undone the batch, so each lease has the deadline that it had before. */
  batchUndone(now: number): void {
    for (const { id, record, deadline } of this.#undoLog.toReversed()) {
      const current = this.#record(id);
      if (current !== undefined) this.#forget(current);
      if (record !== undefined) this.#follow(record, deadline, now);
    }
    this.#undoLog = [];
    this.counts.clear();
    this.checkpoint.load(this.#backend);
  }

  /** The key now belongs to `next` (0n: none) instead of `previous` (0n: none). */
  reattach(key: Bytes, previous: bigint, next: bigint, writer: BatchWriter): void {
    if (previous === next) return;
    if (previous !== 0n) removeAttachment(previous, key, writer);
    if (next === 0n) return;
    assert(this.lookup(next) !== undefined, "a key is attached to a lease that exists");
    writeAttachment(next, key, writer);
  }

  lookup(id: bigint): Lease | undefined {
    return this.#record(id) ?? findLease(this.#backend, id);
  }

  #record(id: bigint): LeaseRecord | undefined {
    return this.#renewed.get(id) ?? this.#shared.get(id);
  }

  /**
   * The ids of all leases: soonest expiry first on the leader, else by id. The list is read in
   * steps, so a lease that is granted or revoked meanwhile may or may not appear.
   */
  openList(): LeaseList {
    return new LeaseList(this.#backend, ({ id, expiresAt }) => {
      const stored = expiresAt === undefined ? undefined : this.#deadlineOf(expiresAt);
      return this.#lead && (this.#record(id)?.deadline ?? stored);
    });
  }

  /** The attachments from a key on, in key order, up to a budget. The first is returned in any case. */
  attachments(
    id: bigint,
    from: Bytes,
    budget: { readonly rows: number; readonly bytes: number },
  ): { readonly attachments: readonly Attachment[]; readonly hasMore: boolean } {
    const attachments: Attachment[] = [];
    let bytes = 0;
    let hasMore = false;
    const take = (key: Bytes, joined: Bytes): boolean => {
      hasMore = bytes > 0 && (attachments.length >= budget.rows || bytes >= budget.bytes);
      if (hasMore) return false;
      attachments.push({ key, joinedAt: joined.length > 0 ? readUint64(joined, 0) : 0 });
      bytes += key.length;
      return true;
    };
    scanAttachments(this.#backend, id, take, from);
    return { attachments, hasMore };
  }

  /** The first attached key at or after `from`. */
  attachedKeyFrom(id: bigint, from: Bytes): Bytes | undefined {
    let found: Bytes | undefined;
    const take = (key: Bytes): boolean => {
      found = key;
      return false;
    };
    scanAttachments(this.#backend, id, take, from);
    return found;
  }

  /** Counts the attached keys up to `most`, which is above 0. */
  #countAttached(id: bigint, most: number): number {
    let count = 0;
    scanAttachments(this.#backend, id, () => {
      count += 1;
      return count < most;
    });
    return count;
  }

  // The following methods need only storage, so any member can call them.

  /** True if a lease exists whose deadline only a leader's memory or the checkpoint holds. */
  get hasUndatedLease(): boolean {
    return hasUndatedLease(this.#backend);
  }

  /** The deadline of the first shared lease with a stored expiry, or infinity. */
  get firstStoredDeadline(): number {
    return this.#deadlineAfter(undefined);
  }

  /** The checkpoint's first deadline after a time, or infinity. */
  checkpointedDeadlineAfter(time: number): number {
    const wallTime = time + this.#wallOffset() - WALL_CLOCK_SKEW_MILLISECONDS;
    return this.#deadlineOf(this.checkpoint.firstAfter(wallTime));
  }

  #deadlineAfter(after: LeaseExpiry | undefined): number {
    return this.#deadlineOf(this.#expiryAfter(after));
  }

  #expiryAfter(after: LeaseExpiry | undefined): number {
    return storedExpiries(this.#backend, { after, count: 1 })[0]?.expiresAt ?? Infinity;
  }

  /** Converts a stored expiry to this member's monotonic clock. Without one the result is infinity. */
  #deadlineOf(expiresAt = Infinity): number {
    return expiresAt + WALL_CLOCK_SKEW_MILLISECONDS - this.#wallOffset();
  }

  // The leader's clock.

  /**
   * This member leads from now on. A renewed lease that the checkpoint doesn't cover restarts at
   * its full TTL plus `extendMilliseconds`. The caller calls `takeOver` until that is done.
   */
  promote({ now, extendMilliseconds }: PromoteOptions): void {
    this.demote();
    const inherited = new Map(this.checkpoint.expiries);
    this.#lead = {
      restartAt: now + extendMilliseconds,
      unread: undatedLeases(this.#backend, STEP_LEASES),
      spreads: new CallerSpreads(),
      inherited,
      lastLoaded: undefined,
      firstUnloaded: undefined,
    };
    for (const [, record] of this.#shared) this.#sharedQueue.add(record, now);
    // Overdue leases can't wait for their step: they are revoked before the first request.
    for (const [id, expiresAt] of inherited) {
      if (this.#deadlineOf(expiresAt) > now) break;
      this.#counted(id, now);
    }
  }

  /** Queues some more of the leases that existed before the promotion. True: none is left. */
  takeOver(now: number): boolean {
    const step = this.#lead?.unread.next();
    if (step === undefined || step.done === true) return true;
    for (const lease of step.value) {
      if (this.#record(lease.id) === undefined) this.#takeOver(lease, now);
    }
    return false;
  }

  #takeOver(lease: Lease, now: number): LeaseRecord | undefined {
    if (this.#lead === undefined) return undefined;
    const { restartAt, spreads, inherited } = this.#lead;
    const milliseconds = lease.ttlSeconds * 1000;
    const checkpointed = inherited.get(lease.id);
    const stored = lease.expiresAt ?? checkpointed;
    let deadline = (lease.isShared ? this.#openedAt : restartAt) + milliseconds;
    if (stored !== undefined) deadline = Math.min(deadline, this.#deadlineOf(stored));
    else if (!lease.isShared) {
      const spread = spreads.for(lease);
      deadline = spread.next(restartAt + milliseconds);
    }
    if (stored === undefined && belongsInCheckpoint(lease)) this.deadlineChanges += 1;
    const record = this.#follow(lease, deadline, now);
    record.checkpointed = checkpointed;
    record.isRestarted = stored === undefined && !lease.isShared;
    return record;
  }

  /** A lease's record, even if it wasn't taken over yet. Undefined unless this member leads. */
  #counted(id: bigint, now: number): LeaseRecord | undefined {
    if (this.#lead === undefined) return undefined;
    const record = this.#record(id);
    if (record !== undefined) return record;
    const lease = this.lookup(id);
    return lease && this.#takeOver(lease, now);
  }

  demote({ releasesDeadlines = false } = {}): void {
    this.#lead = undefined;
    this.#released = releasesDeadlines ? this.#renewed : undefined;
    this.#renewed = new LargeMap();
    this.#queue.clear();
    this.#sharedQueue.clear();
  }

  get hasReleasedDeadlines(): boolean {
    return (this.#released?.size ?? 0) > 0;
  }

  /** Returns some of the deadlines that `demote` has released, without the leases revoked since. */
  releasedDeadlines(countMax: number, now: number): readonly TimeLeft[] {
    const leases: TimeLeft[] = [];
    for (const [id, { deadline }] of this.#released ?? []) {
      const milliseconds = Math.max(0, Math.ceil(deadline - now));
      if (leases.push({ id, milliseconds }) === countMax) break;
    }
    return leases;
  }

  /** Forgets these released deadlines, and by default all of them. */
  forgetReleased(leases?: readonly TimeLeft[]): void {
    if (leases === undefined) this.#released = undefined;
    else for (const { id } of leases) this.#released?.delete(id);
  }

  /** Undoes the restart of these leases' TTLs, unless they were renewed or granted since. */
  adoptDeadlines(leases: readonly TimeLeft[], now: number): void {
    for (const { id, milliseconds } of leases) {
      const record = this.#counted(id, now);
      if (record?.isRestarted !== true || record.deadline <= now + milliseconds) continue;
      // The queue can't bring a record forward, so a new one replaces it.
      record.revoked = true;
      this.#queue.noteRevoked();
      this.#follow(record, now + milliseconds, now);
    }
  }

  /**
   * Restarts the lease's TTL and returns it. Undefined if the lease is unknown or expired, or this
   * member doesn't lead. A shared lease can't be renewed, because other keys depend on it.
   */
  renew(id: bigint, now: number): number | undefined {
    const record = this.#counted(id, now);
    if (record === undefined || record.isShared || record.deadline <= now) return undefined;
    if (belongsInCheckpoint(record)) this.deadlineChanges += 1;
    this.#extend(record, now + record.ttlSeconds * 1000);
    return record.ttlSeconds;
  }

  /**
   * Milliseconds left, negative for an expired lease that isn't revoked yet. Undefined if the
   * lease is unknown or this member doesn't lead.
   */
  remaining(id: bigint, now: number): number | undefined {
    const record = this.#counted(id, now);
    return record && record.deadline - now;
  }

  /** Lines up more of the expired leases that clients renew; see `ExpiryQueue.collect`. */
  collectExpired(now: number): void {
    this.#queue.collect(now);
  }

  /** Expired leases that clients renew; see `ExpiryQueue.expired`. */
  expired(options: ExpiredOptions): readonly bigint[] {
    return this.#queue.expired(options, (id, most) => this.#countAttached(id, most));
  }

  /** Expired shared leases; see `ExpiryQueue.expired`. */
  expiredShared(options: ExpiredOptions): readonly bigint[] {
    const { now } = options;
    const lead = this.#lead;
    if (lead === undefined) return [];
    lead.firstUnloaded ??= this.#expiryAfter(lead.lastLoaded);
    if (this.#deadlineOf(lead.firstUnloaded) <= now) {
      lead.firstUnloaded = undefined;
      const unread = { after: lead.lastLoaded, count: LOADED_PER_PASS };
      for (const due of storedExpiries(this.#backend, unread)) {
        if (this.#deadlineOf(due.expiresAt) > now) break;
        this.#counted(due.id, now);
        lead.lastLoaded = due;
      }
    }
    return this.#sharedQueue.expired(options, (id, most) => this.#countAttached(id, most));
  }

  /** On the leader: no lease is reported as expired before this time. Infinity if there is none. */
  nextDeadline(now: number): number {
    const unloaded = this.#deadlineAfter(this.#lead?.lastLoaded);
    return Math.min(this.#queue.nextDue(now), this.#sharedQueue.nextDue(now), unloaded);
  }

  /**
   * On the leader, after the takeover: a checkpoint of the leases whose TTL last started at or
   * before `startedBy`. Undefined if there are more than `countMax` candidates.
   */
  expiriesToCheckpoint(options: CheckpointOptions): readonly LeaseExpiry[] | undefined {
    const { startedBy, countMax } = options;
    if (this.#renewed.size > countMax) return undefined;
    const offset = this.#wallOffset();
    const expiries: LeaseExpiry[] = [];
    for (const records of [this.#renewed, this.#shared]) {
      for (const [id, record] of records) {
        if (!belongsInCheckpoint(record)) continue;
        if (record.deadline - record.ttlSeconds * 1000 > startedBy) continue;
        record.checkpointed ??= Math.ceil(record.deadline + offset);
        if (expiries.push({ id, expiresAt: record.checkpointed }) > countMax) return undefined;
      }
    }
    return expiries.sort((a, b) => a.expiresAt - b.expiresAt);
  }

  /** Reads the state again after a snapshot was installed. */
  reload(now: number): void {
    const isLeader = this.#lead !== undefined;
    this.demote();
    this.#open(now);
    if (isLeader) this.promote({ now, extendMilliseconds: 0 });
  }

  #open(now: number): void {
    this.#undoLog = [];
    this.#shared.clear();
    this.counts.clear();
    this.#openedAt = now;
    checkLeases(this.#backend);
    this.checkpoint.load(this.#backend);
  }
}

function belongsInCheckpoint({ ttlSeconds, expiresAt }: Lease): boolean {
  return expiresAt === undefined && ttlSeconds > SHORT_LEASE_SECONDS;
}

interface PromoteOptions {
  readonly now: number;
  readonly extendMilliseconds: number;
}

interface CheckpointOptions {
  readonly startedBy: number;
  readonly countMax: number;
}

/** What a leader has yet to take over. */
interface Lead {
  /** When the TTL restarts for leases that the checkpoint doesn't cover. */
  readonly restartAt: number;
  readonly unread: ReturnType<typeof undatedLeases>;
  readonly spreads: CallerSpreads;
  /** The checkpoint at the promotion. A renewal may clear the stored one before all is taken over. */
  readonly inherited: Map<bigint, number>;
  /** The index of stored expiries is queued up to this row. */
  lastLoaded: LeaseExpiry | undefined;
  /** No later row expires before this wall-clock time, if it is known. An idle tick then reads no row. */
  firstUnloaded: number | undefined;
}
