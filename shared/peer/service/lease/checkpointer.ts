/**
 * Keeps the lease checkpoint (`lease-checkpoint.ts`) up to date on the leader of a store that may
 * sleep. It commits the deadlines once renewals pause, and drops a lease from them before its
 * renewal is acknowledged. Logging every renewal would cost a write each, and without any record a
 * lease would restart at each wake.
 */
import type { ServiceContext } from "../context.ts";
import { sleepTraits } from "../../sleep-traits.ts";

/**
 * How long no lease must have been granted or renewed before all deadlines are checkpointed. The
 * pause grows with the size of the last checkpoint, which bounds the bytes written per second.
 */
const QUIET_MILLISECONDS = 200;
const QUIET_MILLISECONDS_PER_LEASE = 0.1;
/**
 * The pause also lasts this many times as long as the last drop took to commit, within a bound. Otherwise
 * slow storage makes every gap between renewals a pause, and each waits for a checkpoint and its drop.
 */
const QUIET_COMMITS = 4;
const COMMIT_MILLISECONDS_MAX = 500;
/**
 * If renewals never pause, leases that weren't renewed for this long are checkpointed this often.
 * Otherwise daily deploys of a busy store would keep an abandoned lease of a week alive.
 */
const BUSY_INTERVAL_MILLISECONDS = 60_000;
/** A checkpoint has 16 bytes a lease and must fit a log entry. With more, the store stays awake. */
const LEASES_MAX = 50_000;

export class Checkpointer {
  readonly #context: ServiceContext;
  /** The lessor's count of changes that the last complete checkpoint covers. */
  #savedChanges = 0;
  #seenChanges = 0;
  #changedAt = 0;
  #triedAt = 0;
  #lastSize = 0;
  #commitMilliseconds = 0;
  /** The checkpoint that is in the log but not applied yet. */
  #proposed: { readonly index: number; readonly ids: ReadonlySet<bigint> } | undefined;
  /** Renewals that wait until an index is applied, in the order of the log. */
  #waiting: { readonly index: number; done(isApplied: boolean): void }[] = [];

  constructor(context: ServiceContext) {
    this.#context = context;
  }

  /** True if an eviction now would restart a long lease. */
  get isBusy(): boolean {
    const { host, state } = this.#context;
    return sleepTraits(host).expiresOnWake && state.lessor.deadlineChanges !== this.#savedChanges;
  }

  /** True if a later leader could expire this lease by a checkpoint, whatever was renewed here. */
  covers(id: bigint): boolean {
    const { checkpoint } = this.#context.state.lessor;
    return checkpoint.expiries.has(id) || this.#proposed?.ids.has(id) === true;
  }

  /** Drops the leases from the checkpoint. Resolves to whether that was committed in this term. */
  drop(ids: readonly bigint[]): Promise<boolean> {
    const { consensus, host } = this.#context;
    const proposedAt = host.now();
    const { term } = consensus.leadership;
    const isTaken = consensus.proposeAsLeader({ kind: "leaseCheckpointDrop", ids }, term);
    const index = consensus.raft.lastIndex;
    // A refusal waits too, so that its caller doesn't retry in a busy loop.
    return new Promise((resolve) => {
      const done = (isApplied: boolean): void => {
        this.#commitMilliseconds = Math.min(host.now() - proposedAt, COMMIT_MILLISECONDS_MAX);
        resolve(isTaken && isApplied);
      };
      this.#waiting.push({ index, done });
    });
  }

  /** Called when this member gains or loses leadership. */
  reset(): void {
    const { host, state } = this.#context;
    this.#savedChanges = state.lessor.deadlineChanges;
    this.#triedAt = host.now();
    this.#proposed = undefined;
    for (const waiter of this.#waiting.splice(0)) waiter.done(false);
  }

  /** Called when entries were applied. */
  review(): void {
    const { appliedIndex } = this.#context.state;
    if ((this.#proposed?.index ?? Infinity) <= appliedIndex) this.#proposed = undefined;
    while ((this.#waiting[0]?.index ?? Infinity) <= appliedIndex) this.#waiting.shift()?.done(true);
  }

  ticked(now: number): void {
    this.review();
    if (!this.isBusy) return;
    const { consensus, state } = this.#context;
    const changes = state.lessor.deadlineChanges;
    if (changes !== this.#seenChanges) [this.#seenChanges, this.#changedAt] = [changes, now];
    const pauseMin = Math.max(QUIET_MILLISECONDS, QUIET_COMMITS * this.#commitMilliseconds);
    const pause = pauseMin + this.#lastSize * QUIET_MILLISECONDS_PER_LEASE;
    const isQuiet = now - this.#changedAt >= pause;
    if (!isQuiet && now - this.#triedAt < BUSY_INTERVAL_MILLISECONDS) return;
    // An entry in flight may grant a lease again under an id whose old deadline is in memory.
    if (state.appliedIndex < consensus.raft.lastIndex) return;
    [this.#triedAt, this.#changedAt] = [now, now];
    if (this.#checkpoint(isQuiet ? Infinity : now - BUSY_INTERVAL_MILLISECONDS) && isQuiet) {
      this.#savedChanges = changes;
    }
  }

  /** Returns whether the leases that were last renewed by that time are now covered. */
  #checkpoint(startedBy: number): boolean {
    const { consensus, state } = this.#context;
    const expiries = state.lessor.expiriesToCheckpoint({ startedBy, countMax: LEASES_MAX });
    this.#lastSize = expiries?.length ?? LEASES_MAX;
    if (expiries === undefined) return false;
    if (expiries.length === 0) return true;
    if (!state.members.supports("storedExpiry")) return false;
    const command = { kind: "leaseCheckpoint", expiries } as const;
    if (!consensus.proposeAsLeader(command, consensus.leadership.term)) return false;
    this.#proposed = {
      index: consensus.raft.lastIndex,
      ids: new Set(expiries.map(({ id }) => id)),
    };
    return true;
  }
}
