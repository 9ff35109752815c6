/**
 * Linearizable read points (ReadIndex, thesis section 6.4). A waiter joins the next round, never
 * one that has begun, and all waiters of one event-loop iteration share it. A waiter is notified
 * once this member has applied everything that was committed when its round began. A round without
 * a response is retried with a new context.
 */
import { rpcError } from "../../api/errors.ts";
import type { TableCode, RpcError } from "../../api/errors.ts";
import { RisingMap } from "../../base/rising-map.ts";
import type { ReadState, Refusal } from "../../raft/types.ts";
import type { LeasesAhead, UnappliedLeases } from "./unapplied-leases.ts";

export interface ConfirmationOwner {
  confirmed(): void;
  failed(error: RpcError): void;
  /**
   * Called once per tick while leadership is confirmed but a large entry delays the apply. Returns
   * true if it need wait no longer.
   */
  confirmedEarly?(ahead: UnappliedLeases): boolean;
  /** How long its caller waits, possibly forever. Behind a large write, it replaces the deadline. */
  readonly patienceMilliseconds?: number;
}

interface Waiter {
  readonly owner: ConfirmationOwner;
  readonly deadline: number;
}

interface Round {
  waiters: readonly Waiter[];
  /** All contexts that it was requested with; a response to any of them confirms it. */
  readonly contexts: number[];
  askedAt: number;
  readonly begunAt: number;
  /** True once Raft has accepted the request. */
  asked: boolean;
  /** True if the leader has postponed it until late expiries are committed. */
  isPostponed: boolean;
  /** True if it may begin while the leader holds requests back, or postpones them. */
  readonly isExempt: boolean;
}

/** A confirmed round, with the index that this member has yet to apply. */
interface Confirmed {
  readonly index: number;
  waiters: readonly Waiter[];
  readonly begunAt: number;
  readonly isExempt: boolean;
  /** True if it was offered to `confirmedEarly` since the last tick. */
  wasOffered?: boolean;
}

/** The value of etcd's readIndexRetryTime. */
export const RETRY_MILLISECONDS = 500;

export class ReadIndexRounds {
  /** The waiters for the next round. */
  #joining: Waiter[] = [];
  /** The rounds in flight, by their first context and by all of their contexts. */
  readonly #rounds = new RisingMap<Round>();
  readonly #byContext = new RisingMap<Round>();
  /** The rounds that are confirmed, but whose index isn't applied yet. */
  #confirmed: Confirmed[] = [];
  #context = 0;
  /** True if a round was postponed since the last `exemptEarly`. */
  hasPostponed = false;
  #freshAt: number | undefined;
  /** The number of rounds that timed out, and that a leader change aborted. */
  slowCount = 0;
  failedCount = 0;

  /**
   * The start of the newest round that is confirmed and applied: everything committed before that
   * time is applied here. Undefined before the first.
   */
  get freshAt(): number | undefined {
    return this.#freshAt;
  }

  get waitingCount(): number {
    let count = this.#joining.length;
    for (const round of this.#rounds.values()) count += round.waiters.length;
    for (const each of this.#confirmed) count += each.waiters.length;
    return count;
  }

  /** The number of rounds whose waiters haven't been notified. */
  get roundCount(): number {
    return this.#rounds.size + this.#confirmed.length;
  }

  get hasJoining(): boolean {
    return this.#joining.length > 0;
  }

  join(owner: ConfirmationOwner, deadline: number): void {
    this.#joining.push({ owner, deadline });
  }

  /** Begins a round for those who joined. */
  flush(readIndex: ReadIndex, now: number): void {
    if (this.#joining.length === 0) return;
    const waiters = this.#joining;
    this.#joining = [];
    this.#begin(waiters, readIndex, now, false);
  }

  /**
   * Begins a round for the lease renewals in refused or postponed rounds. Those rounds wait for expiries,
   * which a large entry or a hung disk may delay until the renewed leases have expired too.
   */
  exemptEarly(readIndex: ReadIndex, now: number): void {
    const isEarly = ({ owner }: Waiter): boolean => owner.confirmedEarly !== undefined;
    this.hasPostponed = false;
    const isWaiting = (round: Round): boolean => !round.asked || round.isPostponed;
    const refused = [...this.#rounds.values()].filter((each) => isWaiting(each) && !each.isExempt);
    const waiters = refused.flatMap((round) => round.waiters.filter(isEarly));
    if (waiters.length === 0) return;
    for (const round of refused) {
      round.waiters = round.waiters.filter((waiter) => !isEarly(waiter));
      if (round.waiters.length === 0) this.#forget(round);
    }
    this.#begin(waiters, readIndex, now, true);
  }

  #begin(waiters: readonly Waiter[], readIndex: ReadIndex, now: number, isExempt: boolean): void {
    const round = {
      waiters,
      contexts: [],
      askedAt: now,
      begunAt: now,
      asked: false,
      isPostponed: false,
      isExempt,
    };
    this.#rounds.add(this.#context + 1, round);
    this.#ask(round, readIndex, now);
  }

  /** Handles a confirmed round. Notifies its waiters at once if its index is `applied`. */
  answered(state: ReadState, applied: number): void {
    const round = this.#byContext.get(state.context);
    if (round === undefined) return; // It was confirmed under another context, or abandoned.
    this.#forget(round);
    const { waiters, begunAt, isExempt } = round;
    const confirmed = { index: state.index, waiters, begunAt, isExempt };
    if (state.index <= applied) this.#tell(confirmed);
    else this.#confirmed.push(confirmed);
  }

  /** Like `answered`, for every round that had begun when this context was requested. */
  answeredUpTo({ context, index }: ReadState, applied: number): void {
    for (const round of this.#rounds.values()) {
      const first = round.contexts[0] as number;
      if (first > context) return;
      this.answered({ context: first, index }, applied);
    }
  }

  /** Notifies the waiters whose index is applied by now. */
  appliedTo(applied: number): void {
    if (this.#confirmed.length === 0) return;
    const ready = this.#confirmed.filter((each) => each.index <= applied);
    if (ready.length === 0) return;
    this.#confirmed = this.#confirmed.filter((each) => each.index > applied);
    for (const each of ready) this.#tell(each);
  }

  /** Offers confirmed rounds to the waiters that can do without their apply. */
  offerEarly(readAhead: () => LeasesAhead): void {
    let known: LeasesAhead | undefined;
    for (const round of this.#confirmed) {
      if (round.wasOffered) continue;
      const ahead = (known ??= readAhead());
      if (ahead.knownIndex < round.index) continue;
      round.wasOffered = true;
      round.waiters = round.waiters.filter(({ owner }) => owner.confirmedEarly?.(ahead) !== true);
    }
  }

  /** Handles a new leader: rounds requested from the old one fail, and the others are requested now. */
  leaderChanged(readIndex: ReadIndex, now: number): void {
    for (const round of this.#rounds.values()) {
      if (!round.asked) {
        this.#ask(round, readIndex, now);
        continue;
      }
      this.#forget(round);
      this.failedCount += 1;
      fail(round.waiters, "leaderChanged");
    }
  }

  /** Requests all rounds again, or only those that Raft hasn't accepted. */
  askAgain(readIndex: ReadIndex, now: number, which: "all" | "refused"): void {
    for (const round of this.#rounds.values()) {
      if (which === "all" || !round.asked) this.#ask(round, readIndex, now);
    }
  }

  /** Fails overdue waiters, and retries rounds without a response. */
  sweep(readIndex: ReadIndex, now: number, isBehindLargeWrite = false): void {
    this.#confirmed = this.#confirmed
      .map((round) => ({
        ...round,
        wasOffered: false,
        waiters: failOverdue(
          round.waiters,
          now,
          "timeoutWaitAppliedIndex",
          isBehindLargeWrite ? round.begunAt : undefined,
        ),
      }))
      .filter((each) => each.waiters.length > 0);
    this.#joining = failOverdue(this.#joining, now, "timeout");
    for (const round of this.#rounds.values()) {
      round.waiters = failOverdue(round.waiters, now, "timeout");
      if (round.waiters.length === 0) {
        this.#forget(round);
        this.slowCount += 1;
      } else if (round.askedAt + RETRY_MILLISECONDS <= now) this.#ask(round, readIndex, now);
    }
  }

  failAll(code: TableCode): void {
    fail(this.#joining, code);
    this.#joining = [];
    for (const round of this.#rounds.values()) fail(round.waiters, code);
    this.#rounds.clear();
    this.#byContext.clear();
    for (const each of this.#confirmed) fail(each.waiters, code);
    this.#confirmed = [];
  }

  #tell({ begunAt, waiters, isExempt }: Confirmed): void {
    // Keys may have expired before an exempt round, and not be deleted yet.
    if (!isExempt) this.#freshAt = Math.max(this.#freshAt ?? begunAt, begunAt);
    for (const waiter of waiters) waiter.owner.confirmed();
  }

  #ask(round: Round, readIndex: ReadIndex, now: number): void {
    this.#context += 1;
    round.contexts.push(this.#context);
    this.#byContext.add(this.#context, round);
    round.askedAt = now;
    const outcome = readIndex(this.#context, round.isExempt);
    if (outcome === undefined) round.asked = true;
    else if (outcome === "postponed") {
      round.asked = true;
      round.isPostponed = true;
      this.hasPostponed = true;
    }
  }

  #forget(round: Round): void {
    this.#rounds.delete(round.contexts[0] as number);
    for (const context of round.contexts) this.#byContext.delete(context);
  }
}

/** Raft's `readIndex`. */
export type ReadIndex = (context: number, isExempt: boolean) => Refusal | "postponed" | undefined;

/** Fails the overdue waiters, and returns the others. Their patience counts from `patientSince`. */
function failOverdue(
  waiters: readonly Waiter[],
  now: number,
  code: TableCode,
  patientSince?: number,
): Waiter[] {
  const isOverdue = ({ owner, deadline }: Waiter): boolean =>
    deadline <= now &&
    (patientSince === undefined || patientSince + (owner.patienceMilliseconds ?? 0) <= now);
  fail(waiters.filter(isOverdue), code);
  return waiters.filter((each) => !isOverdue(each));
}

function fail(waiters: readonly Waiter[], code: TableCode): void {
  for (const waiter of waiters) waiter.owner.failed(rpcError(code));
}
