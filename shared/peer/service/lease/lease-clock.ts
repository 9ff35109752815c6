/**
 * The leader's side of leases. It runs their clock from the moment it has applied an entry of its
 * own term, proposes the expiry of those that are due, and stops when it loses leadership.
 *
 * An expiry carries the term in which it was decided, is proposed only while this member leads in
 * that term, and is dropped by apply in any other: a deposed leader can't revoke a lease that its
 * successor has extended.
 *
 * A leader that is elected in the middle of a large write can't apply an entry of its term for a
 * while. It acknowledges renewals all the same: when its clock starts, so does every TTL.
 *
 * Leases may have expired while nobody was running their clock: during a restart, or while the
 * store slept. The leader then holds back all requests until it has revoked them. A Node member
 * does so only for the start of a very large backlog, in which every caller gets its turn. A store
 * that sleeps promises that no expired key is read, so it waits for all.
 *
 * Under overload, ticks and commits are late. So before any request, the leader proposes the
 * expiries that are late (`expireLate`): a write follows them in the log, and a read waits for them.
 */
import { LIMITS } from "../../../base/limits.ts";
import type { ExpiredOptions } from "../../../lease/expiry-queue.ts";
import { SHORT_LEASE_SECONDS, WALL_CLOCK_SKEW_MILLISECONDS } from "../../../lease/lessor.ts";
import type { Duty } from "../../duty.ts";
import { electionMillisecondsOf } from "../../peer.ts";
import { sleepTraits } from "../../sleep-traits.ts";
import type { ReloadCause } from "../../state/state-machine.ts";
import type { ServiceContext } from "../context.ts";
import { Checkpointer } from "./checkpointer.ts";
import { DeadlineHandover } from "./deadline-handover.ts";
import { HeldExpiries } from "./held-expiries.ts";
import { PacedExpiry } from "./paced-expiry.ts";
import { SHARED_LEASE_KEYS_MAX } from "../../../lease/limits.ts";

/** Full shared leases that expire per tick. Their 1000 keys take about 10 ms. */
const SHARED_LEASES_PER_TICK_MAX = 10;
/**
 * Lease ids in one revoke entry. Together they have at most `LIMITS.stepRowsMax` keys, unless one
 * alone has more.
 */
export const REVOKES_PER_ENTRY_MAX = 500;
/** How often expired leases are looked for (etcd: 500 ms). */
const SCAN_MILLISECONDS = 500;
/** The entries of a scan's 500 leases, and of a tick's 1000 keys with a TTL. Each takes 1 or 2 ms. */
const PARTS = { renewed: 25, shared: 10 };
/** When the expiry of a shared lease is proposed again: a key has joined it, or the entry was lost. */
const SHARED_RETRY_MILLISECONDS = 1000;
/**
 * The passes for which a backlog holds requests back: 10 000 leases, or 20 000 keys with a TTL. The
 * rest expires at the usual rate, or one caller's leases could stop the store for minutes.
 */
const BACKLOG_PASSES_MAX = 20;

/** Overdue leases that are being revoked ahead of all requests. */
interface Backlog {
  /** Leases with a deadline up to this time belong to it. */
  readonly dueBy: number;
  /** The log index of the last entry that revokes some of them. */
  index: number;
  passes: number;
  /** Whether the last pass has left some of them. */
  hasMore: boolean;
}

function backlogAt(dueBy: number): Backlog {
  return { dueBy, index: 0, passes: 0, hasMore: false };
}

type Quantity = Pick<ExpiredOptions, "countMax" | "keysMax" | "keysEnough">;

/** What one entry may revoke, if it has that share of a round of `keysMax` keys. */
function quantityOf(share: number, keysMax: number): Quantity {
  const countMax = Math.round(REVOKES_PER_ENTRY_MAX * share);
  return { countMax, keysMax, keysEnough: Math.round(keysMax * share) };
}

export class LeaseClock implements Duty {
  readonly checkpointer: Checkpointer;
  readonly handover: DeadlineHandover;
  readonly #context: ServiceContext;
  readonly #heldExpiries: HeldExpiries;
  readonly #renewed: PacedExpiry;
  readonly #shared: PacedExpiry;
  /** The term in which this member runs the leases' clock; undefined: it doesn't. */
  #term: number | undefined;
  #scannedAt = Number.NEGATIVE_INFINITY;
  #isTakingOver = false;
  #backlog: Backlog | undefined;
  /** The latest expiry can't have taken effect before this index is applied. */
  #expiryIndex = 0;
  /** The last entry of `dropEarly`. */
  #drop = { term: 0, index: 0 };

  constructor(context: ServiceContext) {
    this.#context = context;
    this.checkpointer = new Checkpointer(context);
    this.handover = new DeadlineHandover(context);
    this.#heldExpiries = new HeldExpiries(context);
    const defer = (run: () => void): void => context.host.defer(run);
    const tick = context.config.tickMilliseconds;
    const scans = { parts: PARTS.renewed, roundMilliseconds: Math.max(SCAN_MILLISECONDS, tick) };
    const ticks = { parts: PARTS.shared, roundMilliseconds: tick };
    this.#renewed = new PacedExpiry(scans, defer, this.#expireRenewed.bind(this));
    this.#shared = new PacedExpiry(ticks, defer, this.#expireShared.bind(this));
  }

  /** True while this member's clock is the one that counts, as far as it knows. */
  get active(): boolean {
    return this.#term !== undefined;
  }

  /** Asked while Raft leads: true if a request could still see a key that has expired. */
  get holdsRequests(): boolean {
    const { consensus, state, host } = this.#context;
    if (this.#term === consensus.raft.term) return this.#backlog !== undefined;
    // After a sleep, entries that aren't applied yet may hold expired keys too.
    return sleepTraits(host).expiresOnWake || state.lessor.firstStoredDeadline <= host.now();
  }

  /** True if the state may hold a lease that has expired. Without the clock, only stored deadlines are known. */
  get hasDueLease(): boolean {
    const { lessor, appliedIndex } = this.#context.state;
    const now = this.#context.host.now();
    if (!this.active) return lessor.hasUndatedLease || lessor.firstStoredDeadline <= now;
    return appliedIndex < this.#expiryIndex || lessor.nextDeadline(now) <= now;
  }

  /** Proposes the expiries that are late. Returns the log index of the last such entry, or 0. */
  expireLate(): number {
    if (this.#term === undefined) return 0;
    const now = this.#context.host.now();
    return Math.max(this.#shared.expireLate(now), this.#renewed.expireLate(now));
  }

  /** True if the leader must keep ticking. An alarm is too coarse for a deadline that is near. */
  get isBusy(): boolean {
    if (this.#term === undefined) return false;
    if (this.#isTakingOver || this.#backlog !== undefined || this.checkpointer.isBusy) return true;
    const now = this.#context.host.now();
    return this.#context.state.lessor.nextDeadline(now) <= now + SHORT_LEASE_SECONDS * 1000;
  }

  dueAt(now: number, wallClock: number): number {
    const { lessor } = this.#context.state;
    return wallClock + (this.active ? lessor.nextDeadline(now) : this.#storedDeadline(now)) - now;
  }

  leadershipChanged(): void {
    this.#review();
  }

  applied(): void {
    this.#review();
  }

  /** A leader installs a snapshot only after damage. Its clock then starts again, as after an election. */
  stateReplaced(cause: ReloadCause): void {
    if (cause === "undo" || !this.#context.consensus.leadership.leads) return;
    this.#enter(undefined);
    // A copy may hold the entry that opened this term, and then no apply would start the clock.
    this.#context.host.defer(() => this.#review());
  }

  #review(): void {
    const { consensus, state } = this.#context;
    const { leads, term } = consensus.leadership;
    const wanted = leads && state.appliedTerm === term ? term : undefined;
    // Starting before that entry would take over deadlines that renewals have since extended.
    const drop = this.#drop;
    if (this.#term === undefined && wanted === drop.term && state.appliedIndex < drop.index) return;
    if (wanted !== this.#term) this.#enter(wanted);
    this.#heldExpiries.review(this.#term);
    this.#drain();
    this.#shared.applied(state.appliedIndex);
    this.#renewed.applied(state.appliedIndex);
    this.checkpointer.review();
  }

  /**
   * Renews a lease on the leader, and returns its TTL; undefined if it can't be renewed. `isDropped`
   * is true if an unapplied entry drops it from the checkpoint.
   */
  renew(id: bigint, now: number, isDropped: boolean): number | undefined {
    const { state, host } = this.#context;
    const { lessor } = state;
    if (this.active) return lessor.renew(id, now);
    this.handover.renewedEarly();
    const lease = lessor.lookup(id);
    const expiresAt = isDropped ? undefined : lessor.checkpoint.expiries.get(id);
    const isOverdue = (expiresAt ?? Infinity) + WALL_CLOCK_SKEW_MILLISECONDS <= host.wallClock();
    return lease?.isShared === true || isOverdue ? undefined : lease?.ttlSeconds;
  }

  /** Proposes to drop leases from the checkpoint, for renewals that wait only for its commit. */
  dropEarly(ids: readonly bigint[]): void {
    const { consensus } = this.#context;
    const { term } = consensus.leadership;
    if (!consensus.proposeAsLeader({ kind: "leaseCheckpointDrop", ids }, term)) return;
    this.#drop = { term, index: consensus.raft.lastIndex };
  }

  /** Called when the member wakes, before it handles the input that woke it. */
  woke(): void {
    if (this.#term === undefined) return;
    this.#resetRounds();
    this.#backlog = backlogAt(this.#context.host.now());
    this.#drain();
  }

  stop(): void {
    this.#term = undefined;
    this.#resetRounds();
    this.checkpointer.reset();
    this.handover.stop();
  }

  ticked(now: number): void {
    if (this.#term === undefined) return;
    this.#drain();
    this.#shared.beginRound(now);
    if (!this.#isTakingOver) this.checkpointer.ticked(now);
    if (now - this.#scannedAt < SCAN_MILLISECONDS) {
      return this.#context.state.lessor.collectExpired(now);
    }
    this.#scannedAt = now;
    this.#renewed.beginRound(now);
  }

  /** The next deadline according to storage. A lease without a stored deadline may be due now. */
  #storedDeadline(now: number): number {
    const { state, consensus } = this.#context;
    const { lessor } = state;
    if (!lessor.hasUndatedLease) return lessor.firstStoredDeadline;
    // This member may have been the leader, and the alarm that it is about to replace the only one.
    if (consensus.leadership.leader === undefined) return now;
    const checkpointed = lessor.checkpointedDeadlineAfter(now);
    return Math.min(lessor.firstStoredDeadline, checkpointed < Infinity ? checkpointed : now);
  }

  #resetRounds(): void {
    const now = this.#context.host.now();
    this.#shared.reset(now);
    this.#renewed.reset(now);
  }

  #enter(term: number | undefined): void {
    const { state, host, config } = this.#context;
    if (this.#term !== undefined) this.handover.demote(this.#term);
    this.#term = term;
    this.#backlog = undefined;
    this.#resetRounds();
    this.checkpointer.reset();
    if (term === undefined) return;
    const now = host.now();
    // As in etcd, clients get the time that the election took. An election on demand takes none.
    const extendMilliseconds = sleepTraits(host).electsOnDemand
      ? 0
      : electionMillisecondsOf(config);
    state.lessor.promote({ now, extendMilliseconds });
    this.handover.promoted(term);
    this.#scannedAt = now;
    this.#backlog = backlogAt(now);
    this.#takeOver(term);
  }

  /** A million leases take seconds, so each event-loop iteration does one step. */
  #takeOver(term: number): void {
    const { state, host, turns } = this.#context;
    if (this.#term !== term) return;
    this.#isTakingOver = !state.lessor.takeOver(host.now());
    if (this.#isTakingOver) turns.defer(() => this.#takeOver(term));
  }

  /**
   * Revokes the next part of the backlog as soon as the one before is applied. Only a pass can tell
   * what is left: meanwhile, rounds take some of its leases, and line up later ones in the same queue.
   */
  #drain(): void {
    const { consensus, state, host } = this.#context;
    const backlog = this.#backlog;
    if (backlog === undefined || this.#term === undefined || state.appliedIndex < backlog.index)
      return;
    const { dueBy } = backlog;
    const isCutShort = !sleepTraits(host).expiresOnWake && backlog.passes === BACKLOG_PASSES_MAX;
    const isDue = (): boolean => state.lessor.nextDeadline(dueBy) <= dueBy;
    if (isCutShort || !(backlog.passes === 0 ? isDue() : backlog.hasMore)) {
      this.#backlog = undefined;
      return;
    }
    // If the pass meets a damaged row, requests must not wait for it forever.
    this.#backlog = undefined;
    this.#expireShared(dueBy, 1);
    this.#expireRenewed(dueBy, 1);
    this.#backlog = backlog;
    backlog.index = consensus.raft.lastIndex;
    backlog.passes += 1;
    backlog.hasMore = isDue();
  }

  #expireRenewed(now: number, share: number): number | undefined {
    const { consensus, state } = this.#context;
    const ids = state.lessor.expired({
      now,
      ...quantityOf(share, LIMITS.stepRowsMax),
      retryMilliseconds: consensus.requestMilliseconds,
    });
    return this.#proposeExpiry({ ids });
  }

  /** A put in flight may still join one of these leases: apply detects that by the revision. */
  #expireShared(now: number, share: number): number | undefined {
    const { state } = this.#context;
    const ids = state.lessor.expiredShared({
      now,
      ...quantityOf(share, SHARED_LEASES_PER_TICK_MAX * SHARED_LEASE_KEYS_MAX),
      retryMilliseconds: SHARED_RETRY_MILLISECONDS,
    });
    return this.#proposeExpiry({ ids, revision: state.store.revision });
  }

  /** Returns the entry's log index; undefined if none was proposed. */
  #proposeExpiry(expiry: { ids: readonly bigint[]; revision?: number }): number | undefined {
    const { consensus, state, storage } = this.#context;
    const term = this.#term;
    if (expiry.ids.length === 0 || term === undefined) return undefined;
    state.counts.expiries += expiry.ids.length;
    let index: number | undefined;
    for (const ids of storage.refusedEntries.groupExpiries(expiry.ids)) {
      const isTaken = consensus.proposeAsLeader(
        { kind: "leaseRevoke", term, ...expiry, ids },
        term,
      );
      if (isTaken) index = consensus.raft.lastIndex;
    }
    this.#expiryIndex = index ?? consensus.raft.lastIndex + 1;
    return index;
  }
}
