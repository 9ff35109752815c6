/**
 * A read replica: a copy of one key range near its readers, fed by one watch. It offers a member's
 * `kv.range`, gets in a `kv.txn`, and watches, so that listeners serve it like a member. It rejects whatever it
 * can't serve correctly, and the caller then goes to the members: other ranges, revisions that it
 * doesn't hold, reads before the first copy, and all writes.
 *
 * Guarantees:
 *
 * - A linearizable response is no older than its request (`read-points.ts`).
 * - Session and bounded reads are as fresh as requested, or wait for a round. A serializable read
 *   reports its age.
 * - A watch gets each revision once and in order, or is told that it was compacted, or ends.
 * - A restart needs only the storage, and only the newest incarnation serves (`incarnation.ts`).
 */
import { RpcError, rpcError } from "../api/errors.ts";
import { KeyRanges } from "../auth/key-ranges.ts";
import type { KeyRange } from "../base/key-value.ts";
import type { Backend } from "../backend/backend.ts";
import { ReplicaStore } from "../mvcc/replica-store.ts";
import type { RangeQuery } from "../mvcc/types.ts";
import { firstStepBytes, RangeCaller, readRange } from "../peer/service/kv/range-reader.ts";
import { agedBy, ReadPacer } from "../peer/service/kv/read-pacer.ts";
import { ReadScheduler } from "../peer/service/kv/read-scheduler.ts";
import { type Budgets, budgetsOf } from "../peer/budgets.ts";
import { ReadBounds } from "../peer/service/kv/read-bounds.ts";
import type { CallContext, RangeResponse, ReadLevel, Services } from "../peer/services.ts";
import type { WatchCreate, WatchSink, WatchStream } from "../peer/services.ts";
import type { ReplicaFeed } from "./feed.ts";
import { Follower, type FollowerOptions } from "./follower.ts";
import { Incarnation } from "./incarnation.ts";
import { Intake } from "./intake.ts";
import { pointReadsBy } from "./point-reads.ts";
import { RangeLease } from "./range-lease.ts";
import { readOnlyServices } from "./read-only-services.ts";

export interface ReplicaOptions extends FollowerOptions {
  readonly backend: Backend;
  /** Defaults to `NODE_BUDGETS`. */
  readonly budgets?: Budgets;
  /** The minimum number of events kept in history. Tests use fewer. */
  readonly historyEvents?: number;
  /** Serves linearizable reads under a read lease when it can (`range-lease.ts`). */
  readonly readLeases?: boolean;
}

/** A replica's status, for operators and tests. */
export interface ReplicaStatus {
  readonly state: ReplicaFeed["state"];
  /** The watermark; 0 before the first copy. */
  readonly revision: number;
  readonly compactRevision: number;
  readonly watchers: number;
  readonly copies: number;
}

/** The interval of progress notifications, as on members. */
const PROGRESS_MILLISECONDS = 600_000;

export class ReplicaCore extends Follower<ReplicaStore> {
  readonly services: Services;
  readonly #options: ReplicaOptions;
  readonly #followed: KeyRanges;
  readonly #incarnation: Incarnation;
  readonly #lease: RangeLease | undefined;
  readonly #scheduler: ReadScheduler;
  readonly #pacer: ReadPacer;

  /** Takes over the storage. It follows nothing until `start`. */
  constructor(options: ReplicaOptions) {
    const { key, rangeEnd, backend, host, timing, historyEvents } = options;
    const incarnation = new Incarnation(backend, options.incarnation);
    const store = new ReplicaStore(backend, historyEvents === undefined ? {} : { historyEvents });
    const fed = new Intake({
      ...options,
      store,
      incarnation,
      noteMilliseconds: timing.noteMilliseconds,
      broken: (error) => this.broken(error),
    });
    super(options, { store, fed, progressMilliseconds: PROGRESS_MILLISECONDS });
    this.#options = options;
    this.#incarnation = incarnation;
    this.#followed = new KeyRanges([{ key, rangeEnd }]);
    this.#scheduler = new ReadScheduler(this.host, budgetsOf(options));
    this.#pacer = new ReadPacer(this.host, budgetsOf(options));
    if (options.readLeases === true) {
      this.#lease = new RangeLease({
        key,
        rangeEnd,
        host,
        incarnation: options.incarnation,
        source: () => this.feed.source,
        revision: () => store.revision,
        askProgress: () => this.feed.askProgress(),
      });
    }
    this.services = readOnlyServices({
      range: (query, level, call) => this.#range(query, level, call),
      txn: pointReadsBy((query, level, call) => this.#range(query, level, call)),
      openWatch: (sink, call) => this.#openWatch(sink, call),
      streams: this.openStreams,
    });
  }

  get status(): ReplicaStatus {
    const { revision, compactRevision, watches } = this.state.store;
    const { state, copies } = this.feed;
    return { state, revision, compactRevision, watchers: watches.watcherCount, copies };
  }

  /** Whether linearizable reads currently need no round trip. */
  get hasReadLease(): boolean {
    return this.#lease?.isHeld === true;
  }

  /** Releases the read lease, so that writes need not wait for this replica. */
  async releaseLease(): Promise<void> {
    await this.#lease?.release();
  }

  override stop(): void {
    super.stop();
    this.#lease?.drop();
  }

  protected override replaced(compacted: boolean): void {
    this.#lease?.drop();
    super.replaced(compacted);
  }

  #range(query: RangeQuery, level: ReadLevel, call: CallContext): Promise<RangeResponse> {
    return new Promise((resolve, reject) => {
      this.#checkFollowed(query);
      // A read at a future revision waits for it, like a session read.
      const atLeastRevision = Math.max(level.fresh?.atLeastRevision ?? 0, query.revision);
      const fresh = { ...level.fresh, atLeastRevision };
      const serve = (ageMilliseconds: number | undefined, byLease?: true): void => {
        const read = (waited: number): RangeResponse | Promise<RangeResponse> =>
          this.#read(query, call, { ageMilliseconds: agedBy(ageMilliseconds, waited), byLease });
        try {
          const result = this.#pacer.mustWait(call) ? this.#pacer.wait(call, read) : read(0);
          resolve(result);
        } catch (error) {
          reject(error);
        }
      };
      if (level.serializable && this.isFresh(fresh)) return serve(this.ageMilliseconds);
      if (this.state.store.revision >= atLeastRevision && this.#lease?.covers() === true) {
        return serve(0, true);
      }
      const confirmed = (): void => {
        if (this.state.store.revision < atLeastRevision) reject(rpcError("futureRev"));
        else serve(0);
      };
      this.confirm({ confirmed, failed: reject }, call);
    });
  }

  #read(
    query: RangeQuery,
    call: CallContext,
    how: Pick<RangeResponse, "ageMilliseconds" | "byLease">,
  ): RangeResponse | Promise<RangeResponse> {
    this.#guard();
    const header = this.header();
    const isPoint = query.rangeEnd.length === 0;
    const budgets = budgetsOf(this.#options);
    const caller = isPoint ? undefined : new RangeCaller(call, new ReadBounds(call, budgets));
    const found = readRange(query, this.state, this.#scheduler, caller);
    this.#pacer.count(call, firstStepBytes(found, caller), found);
    if (found instanceof Promise) {
      return found.then((result) => {
        this.#guard();
        return { header, ...result, ...how };
      });
    }
    return { header, ...found, ...how };
  }

  #openWatch(sink: WatchSink, call: CallContext): WatchStream {
    const stream = this.openStream(sink, call);
    return {
      create: (request) => {
        try {
          this.#checkWatch(request);
          stream.create(request);
        } catch (error) {
          if (!(error instanceof RpcError)) throw error;
          stream.close();
          sink.end(error);
        }
      },
      cancel: (id) => stream.cancel(id),
      progress: () => stream.progress(),
      notifyProgress: () => stream.notifyProgress?.(),
      resume: () => stream.resume(),
      close: () => stream.close(),
    };
  }

  /** Rejects a watch that starts before the local history, which the members may still have. */
  #checkWatch(request: WatchCreate): void {
    this.#checkFollowed(request);
    this.#guard();
    const { startRevision } = request;
    const { watchFloor } = this.state.store;
    if (startRevision === 0 || startRevision >= watchFloor) return;
    throw notHere(`revisions below ${watchFloor} are not held here`);
  }

  #checkFollowed(range: KeyRange): void {
    if (!this.state.store.isCopied) throw notHere("the range is not copied yet");
    if (!this.#followed.covers(range)) throw notHere("the range is not followed here");
  }

  #guard(): void {
    try {
      this.#incarnation.check();
    } catch (error) {
      this.broken(error);
      throw rpcError("stopped", { cause: error });
    }
  }
}

/** A non-retryable error that sends the caller to the members. */
function notHere(text: string): RpcError {
  return new RpcError("failedPrecondition", `the replica can't serve this request: ${text}`, {
    code: "unsupported",
  });
}
