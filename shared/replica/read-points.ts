/**
 * Decides when a replica may serve a linearizable read. As with Raft's ReadIndex
 * (`ReadIndexRounds`), the read waits for a round that began after it arrived: a member confirms
 * its revision, and the watermark reaches that. No payload is transferred.
 *
 * Rounds are pipelined, and only reads that arrive close together share one. A progress request
 * follows each round on the same connection, and the member responds in that order
 * (`link-service.ts`). So the watermark has usually arrived with the revision, and a read takes one
 * round trip. Correctness doesn't depend on this: progress is requested again until the watermark
 * catches up. A round that bypasses the connection (`ReadApart`) requests it only if it finds the
 * watermark behind.
 *
 * A response also confirms all rounds that had begun before its request. So while a busy cluster
 * doesn't respond, one repeat serves them all.
 *
 * Each round also proves freshness: once it is reached, the replica has every write from before it
 * began. The replica's age counts from then, by its own clock. A clock that steps back voids the
 * proof.
 */
import { monotonicNow } from "../base/monotonic-now.ts";
import { RETRY_MILLISECONDS, ReadIndexRounds } from "../peer/consensus/read-index.ts";
import type { ConfirmationOwner } from "../peer/consensus/read-index.ts";
import type { ReplicaHost } from "./replica-host.ts";

/**
 * Reads that arrive within this time share a round, and this many rounds may be in flight. Together they
 * cover a round trip of 320 ms, across the Earth, without a read having to wait for an earlier round.
 */
export const GATHER_MILLISECONDS = 5;
export const ROUNDS_MAX = 64;
/** The interval at which waiting reads are checked for deadlines and for unanswered rounds. */
const SWEEP_MILLISECONDS = 100;
/** The deadline of a freshness proof: longer than any read waits. */
const FRESHNESS_MILLISECONDS = 60_000;

/** The upstream that rounds query. */
export interface RevisionSource {
  /**
   * Fetches the cluster's revision, confirmed after this call. Returns undefined without a
   * connection.
   */
  confirm(): Promise<number> | undefined;
  /** Whether the next round uses the connection. If not, a progress request would overtake it. */
  confirmsOnLink(): boolean;
  /** Requests a progress notification, ordered after all earlier requests. */
  askProgress(): void;
  /** Reports that the cluster is behind what the replica has seen, so its history has changed. */
  wentBack(confirmed: number, seen: number): void;
}

export class ReadPoints {
  readonly #host: Pick<ReplicaHost, "now" | "schedule" | "defer">;
  readonly #source: RevisionSource;
  readonly #watermark: () => number;
  #confirmations = new ReadIndexRounds();
  /** When the last round began, and when the last request was sent. */
  #begunAt = Number.NEGATIVE_INFINITY;
  #askedAt = Number.NEGATIVE_INFINITY;
  #flushing = false;
  #asking = false;
  #sweeping = false;
  /** The highest confirmed revision. */
  #confirmed = 0;
  #freshAt: number | undefined;
  /** The number of waiters that are the follower's own. They may outlast every read. */
  #proofs = 0;
  /** A monotonic view of the host's clock, so that every wait ends even if that steps back. */
  readonly #now: () => number;
  /**
   * Increases when the clock steps back or the state is replaced, which voids earlier rounds'
   * proofs.
   */
  #clock = 0;

  constructor(
    host: Pick<ReplicaHost, "now" | "schedule" | "defer">,
    source: RevisionSource,
    watermark: () => number,
  ) {
    this.#host = host;
    this.#source = source;
    this.#watermark = watermark;
    this.#now = monotonicNow(
      () => host.now(),
      () => {
        this.#clock += 1;
        this.#freshAt = undefined;
      },
    );
  }

  /** Returns an upper bound of the replica's staleness in milliseconds, or undefined if unknown. */
  ageMilliseconds(): number | undefined {
    const now = this.#now();
    return this.#freshAt === undefined ? undefined : now - this.#freshAt;
  }

  /** Whether a client's request waits. The follower's own proofs don't count. */
  get isAwaited(): boolean {
    return this.#confirmations.waitingCount > this.#proofs;
  }

  /** Notifies the owner once a round that begins after this call is reached. */
  join(owner: ConfirmationOwner, timeoutMilliseconds: number): void {
    this.#confirmations.join(owner, this.#now() + timeoutMilliseconds);
    this.#sweepLater();
    this.flushSoon();
  }

  /** Runs a round without a read, to check the connection and refresh the age. */
  prove(timeoutMilliseconds: number): void {
    this.join(this.#newProof(), timeoutMilliseconds);
  }

  /**
   * Starts a round for the waiting reads: at the end of this event-loop iteration, or a short time
   * after the last round so that more reads share it.
   */
  flushSoon(): void {
    if (this.#flushing) return;
    this.#flushing = true;
    const flush = (): void => {
      this.#flushing = false;
      this.#flush();
    };
    const wait = GATHER_MILLISECONDS - (this.#now() - this.#begunAt);
    if (wait <= 0) this.#host.defer(flush);
    else this.#host.schedule(wait, flush);
  }

  /**
   * Handles a new connection. It may break before the next sweep, and a backoff may follow, so the
   * rounds that wait are repeated now, with one request for all.
   */
  connected(): void {
    this.#askedAt = Number.NEGATIVE_INFINITY;
    this.#confirmations.askAgain((context) => this.#askAgain(context), this.#now(), "all");
    this.flushSoon();
  }

  /** Handles an advance of the watermark. */
  reached(): void {
    this.#confirmations.appliedTo(this.#watermark());
    if (this.#confirmations.hasJoining) this.flushSoon();
  }

  /**
   * Fails all waiting reads after the state was replaced, since earlier rounds don't apply to it.
   */
  failAll(): void {
    this.#confirmations.failAll("leaderChanged");
    this.#freshAt = undefined;
    this.#confirmed = 0;
    // Responses that are still in flight must be ignored.
    this.#confirmations = new ReadIndexRounds();
    this.#clock += 1;
  }

  #flush(): void {
    const { hasJoining, roundCount } = this.#confirmations;
    if (!hasJoining || roundCount >= ROUNDS_MAX) return;
    const now = this.#now();
    this.#begunAt = now;
    const clock = this.#clock;
    const proved = (): void => {
      if (clock === this.#clock) this.#freshAt = Math.max(this.#freshAt ?? now, now);
    };
    this.#confirmations.join(this.#newProof(proved), now + FRESHNESS_MILLISECONDS);
    this.#confirmations.flush((context) => this.#ask(context), now);
  }

  /** Returns a waiter that counts in `#proofs` until it is notified. */
  #newProof(proved?: () => void): ConfirmationOwner {
    this.#proofs += 1;
    return {
      confirmed: () => {
        this.#proofs -= 1;
        proved?.();
      },
      failed: () => {
        this.#proofs -= 1;
      },
    };
  }

  #ask(context: number): "noLeader" | undefined {
    const response = this.#source.confirm();
    if (response === undefined) return "noLeader";
    this.#askedAt = this.#now();
    const confirmations = this.#confirmations;
    const seen = this.#watermark();
    response.then(
      (revision) => {
        if (confirmations !== this.#confirmations) return;
        if (revision < seen) {
          this.#source.wentBack(revision, seen);
          return;
        }
        this.#confirmed = Math.max(this.#confirmed, revision);
        confirmations.answeredUpTo({ context, index: revision }, this.#watermark());
        if (confirmations.hasJoining) this.flushSoon();
        if (revision > this.#watermark()) this.#source.askProgress();
      },
      // The sweep retries while a read waits.
      () => undefined,
    );
    if (this.#source.confirmsOnLink()) this.#askProgressBehind();
    return undefined;
  }

  /** Repeats an overdue round's request, unless a later one stands for it. */
  #askAgain(context: number): "noLeader" | undefined {
    return this.#now() - this.#askedAt < RETRY_MILLISECONDS ? undefined : this.#ask(context);
  }

  /** Requests progress in a later event-loop iteration, after the round's request has been sent. */
  #askProgressBehind(): void {
    if (this.#asking) return;
    this.#asking = true;
    this.#host.defer(() => {
      this.#asking = false;
      this.#source.askProgress();
    });
  }

  #sweepLater(): void {
    if (this.#sweeping) return;
    this.#sweeping = true;
    this.#host.schedule(SWEEP_MILLISECONDS, () => {
      this.#sweeping = false;
      this.#confirmations.sweep((context) => this.#askAgain(context), this.#now());
      if (this.#confirmed > this.#watermark()) this.#source.askProgress();
      if (this.#confirmations.waitingCount > 0) this.#sweepLater();
      if (this.#confirmations.hasJoining) this.flushSoon();
    });
  }
}
