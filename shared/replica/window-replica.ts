/**
 * The core of a regional relay: a replica without a copy. It follows all keys into a window of recent
 * events, and serves links as a member does: watches from that window, gets that may be stale from a cache,
 * and all other calls by forwarding them. It stores nothing, and lasts for one history of one cluster.
 *
 * Guarantees, beside those of the link:
 *
 * - A watch gets each revision once and in order, or is told that the cluster has compacted it, or ends.
 * - A watch "from now" and a progress request wait until the window has every write from before they
 *   arrived. Later writes of the same link wait for them, so the watch sees those.
 * - A watch from a compacted revision is told so, although the window may still have held it.
 * - Session and bounded reads are as fresh as requested.
 * - The watches of a link that has carried a live function's run end with the feed. A deploy may have
 *   restarted the voter, and the viewers would otherwise keep the old code's results.
 */
import { RpcError } from "../api/errors.ts";
import { deferred, type Deferred } from "../base/deferred.ts";
import type { Reserve } from "../base/fair-share.ts";
import { FIRST_KEY, OPEN_END } from "../mvcc/types.ts";
import type { WatchContext } from "../peer/service/watch/watch-context.ts";
import { OWN_CALL } from "../peer/services.ts";
import type { CallContext, Services, WatchSink, WatchStream } from "../peer/services.ts";
import { isLinkWrite } from "../wire/link.ts";
import type { LinkRequest, LinkRequestOf, LinkResponse, LinkResponseOf } from "../wire/link.ts";
import { readsUsage } from "../wire/quota-keys.ts";
import { CatchUps } from "./catch-ups.ts";
import { Compactions } from "./compactions.ts";
import { EventWindow, WINDOW_LIMITS, type WindowLimits } from "./event-window.ts";
import { Follower, type FollowerOptions } from "./follower.ts";
import { HotKeys } from "./hot-keys.ts";
import { readOnlyServices } from "./read-only-services.ts";

/** A client resumes after its last notification, which should still be in the next relay's window. */
const PROGRESS_MILLISECONDS = 30_000;
/** A relay whose feed is down for this long ends, and its clients find out why at the members. */
const OUTAGE_MILLISECONDS = 10_000;
/** A new feed starts, ends and starts again if its window skips ahead, which it may do twice. */
const CHANGES_MAX = 5;
/** The requests of a watch stream that may wait for a round. */
const WAITING_MAX = 1000;

export interface WindowReplicaOptions extends Omit<FollowerOptions, "key" | "rangeEnd"> {
  /** Makes one attempt of a client's call at the members. */
  forward(request: LinkRequest, call: CallContext): Promise<LinkResponse>;
  /** Returns an applied index that a member has reported lately. */
  appliedIndex(): number;
  /** Whether the members are known to enforce the order of writes. */
  readonly keepsOrder?: () => boolean;
  /** Absent if the app's functions are not declared here. */
  readonly isReadOnlyFunction?: (name: string) => boolean;
  /** The memory that its window and its cache share with other replicas. */
  readonly budget?: { join(): Reserve };
  /** Tests use a smaller window. */
  readonly limits?: WindowLimits;
}

type Get = LinkRequestOf<"range">;

/** `fatal` is called when it has ended. Its links must then be closed. */
export class WindowReplica extends Follower<WatchContext["state"]["store"]> {
  readonly services: Services;
  readonly #options: WindowReplicaOptions;
  readonly #window: EventWindow;
  readonly #hotKeys: HotKeys;
  readonly #compactions: Compactions;
  /** For each link, the watch requests that wait for a round. */
  readonly #waiting = new WeakMap<object, Promise<unknown>>();
  /** Settles with the feed's next change. */
  #change: Deferred<void> = deferred();
  #lastAttempt: "pending" | "followed" | "failed" = "pending";
  #cancelOutage: (() => void) | undefined;
  /** How often the feed has ended, and what that count was at each link's first live run. */
  #feedEnds = 0;
  readonly #viewersSince = new WeakMap<object, number>();
  /** The last connection of the feed on which a live function's run has succeeded. */
  #sourceOfViewers: object | undefined;

  constructor(options: WindowReplicaOptions) {
    const window = new EventWindow(options.limits ?? WINDOW_LIMITS, options.budget?.join());
    const compactions = new Compactions({
      host: options.host,
      read: (request) => options.forward(request, OWN_CALL),
      source: async () => ((await this.whenFollowing()) ? this.feed.source : undefined),
    });
    const store = {
      get revision(): number {
        return window.revision;
      },
      get compactRevision(): number {
        return compactions.revision;
      },
      watches: new CatchUps(window, () => this.feed.source),
    };
    const followed = { store, fed: window, progressMilliseconds: PROGRESS_MILLISECONDS };
    super({ ...options, key: FIRST_KEY, rangeEnd: OPEN_END }, followed);
    this.#options = options;
    this.#window = window;
    this.#compactions = compactions;
    this.#hotKeys = new HotKeys(window, options.budget?.join());
    this.services = {
      ...readOnlyServices({
        openWatch: (sink, call) => this.#openWatch(sink, call),
        streams: this.openStreams,
      }),
      get appliedIndex(): number {
        return options.appliedIndex();
      },
      order: {
        get isKept(): boolean {
          return options.keepsOrder?.() === true;
        },
        // A relay applies no write. It only passes each one's predecessor on.
        isRecorded: () => false,
        isReadOnlyFunction: (name) => options.isReadOnlyFunction?.(name) === true,
      },
      relay: (request, call) => this.#call(request, call),
    };
  }

  get isFollowing(): boolean {
    return this.feed.state === "following";
  }

  /** Resolves with true once it follows, or with false if the feed's last attempt has failed. */
  async whenFollowing(): Promise<boolean> {
    for (let changes = 0; changes < CHANGES_MAX; changes += 1) {
      if (this.isFollowing || this.#lastAttempt === "failed") break;
      await this.#change.promise;
    }
    return this.isFollowing;
  }

  /** Renews its reservations in the budget, and shrinks to its share. */
  trim(): void {
    this.#window.trim();
    this.#hotKeys.trim();
  }

  override start(): void {
    if (this.feed.state === "stopped") this.#endAfterOutage();
    super.start();
  }

  override stop(): void {
    super.stop();
    this.points.failAll();
    this.#cancelOutage?.();
    this.#change.resolve();
  }

  protected override feedChanged(isFollowing: boolean): void {
    super.feedChanged(isFollowing);
    this.#change.resolve();
    const hadFollowed = this.#lastAttempt === "followed";
    this.#lastAttempt = isFollowing ? "followed" : hadFollowed ? "pending" : "failed";
    if (this.feed.state === "stopped") return;
    this.#change = deferred();
    if (!isFollowing) {
      this.#feedEnds += 1;
      this.openStreams.endConnections(OUTDATED, (link) => this.#isOutdated(link));
      return this.#endAfterOutage();
    }
    this.#cancelOutage?.();
    this.#cancelOutage = undefined;
    // The window may have skipped ahead, past watchers and to the revision of a round.
    this.points.reached();
    this.streams.catchUpSoon();
  }

  protected override replaced(): void {
    if (this.feed.copies > 1) this.broken(new Error("the store's history was replaced"));
  }

  #endAfterOutage(): void {
    this.#cancelOutage ??= this.host.schedule(OUTAGE_MILLISECONDS, () =>
      this.broken(new Error("the store can't be reached")),
    );
  }

  async #call(request: LinkRequest, call: CallContext): Promise<LinkResponse> {
    if (isCacheable(request)) return this.#get(request, call);
    if (request.method === "run" && request.liveAt !== undefined) return this.#run(request, call);
    if (isLinkWrite(request)) await this.#waiting.get(call.connection ?? call);
    return this.#options.forward(request, call);
  }

  /**
   * The feed may lead to a trunk, which must learn that this relay has viewers. So a first run takes the
   * feed's connection. Later ones are forwarded, because they would delay its events, and need pacing.
   */
  async #run(request: LinkRequestOf<"run">, call: CallContext): Promise<LinkResponse> {
    const link = call.connection ?? call;
    if (!this.#viewersSince.has(link)) this.#viewersSince.set(link, this.#feedEnds);
    await this.whenFollowing();
    const { source } = this.feed;
    if (source === undefined)
      throw new RpcError("unavailable", "the store can't be reached", { code: "unreachable" });
    if (source === this.#sourceOfViewers) return this.#options.forward(request, call);
    const { timeoutMilliseconds, traceparent } = call;
    try {
      const response = await source.call(request, { timeoutMilliseconds, traceparent });
      this.#sourceOfViewers = source;
      return response;
    } catch (error) {
      // A feed that has ended closes its connection, and no client would retry after that error.
      throw this.#isOutdated(link) ? OUTDATED : error;
    }
  }

  #isOutdated(link: object): boolean {
    return (this.#viewersSince.get(link) ?? this.#feedEnds) < this.#feedEnds;
  }

  async #get(request: Get, call: CallContext): Promise<LinkResponse> {
    const { op, fresh = {} } = request;
    const isServing = this.isFollowing && this.#window.isCurrent;
    let cached = isServing && this.#hotKeys.get(op.key);
    let ageMilliseconds = this.ageMilliseconds;
    if (cached && !this.isFresh(fresh)) {
      // A round is never slower than the read itself, and refreshes the age for all keys.
      await this.#confirmed(call);
      [cached, ageMilliseconds] = [this.#hotKeys.get(op.key), 0];
    }
    if (cached && cached.revision >= (fresh.atLeastRevision ?? 0)) {
      const header = this.header(cached.revision);
      const kvs = cached.kv ? [cached.kv] : [];
      return { method: "range", header, kvs, count: kvs.length, more: false, ageMilliseconds };
    }
    const response = (await this.#options.forward(request, call)) as LinkResponseOf<"range">;
    this.#hotKeys.set(op.key, { kv: response.kvs[0], revision: response.header.revision });
    return response;
  }

  #confirmed(call: CallContext): Promise<void> {
    return new Promise((confirmed, failed) => this.confirm({ confirmed, failed }, call));
  }

  /** Resolves once a watch from this revision gets what it would get at a member. */
  async #prepare(start: number, call: CallContext): Promise<void> {
    if (start === 0) return this.#confirmed(call);
    await this.#compactions.refresh();
    this.#window.evictUpTo(this.#compactions.revision);
  }

  /** Returns a stream whose requests keep their order while one waits for a round. */
  #openWatch(sink: WatchSink, call: CallContext): WatchStream {
    const link = call.connection ?? call;
    // A run's watches open after its response, and the feed may have ended in between.
    if (this.#isOutdated(link)) throw OUTDATED;
    const stream = this.openStream(sink, call);
    let waiting = 0;
    let isOpen = true;
    const close = (): void => {
      isOpen = false;
      stream.close();
    };
    const fail = (error: unknown): void => {
      if (isOpen) sink.end(error as RpcError);
      close();
    };
    const inTurn = (request: () => void, prepare?: () => Promise<void>): void => {
      if (!isOpen) return;
      if (waiting === 0 && prepare === undefined) return request();
      if ((waiting += 1) > WAITING_MAX) return fail(TOO_MANY);
      const turn = Promise.all([this.#waiting.get(link), prepare?.()]).then(() => {
        waiting -= 1;
        request();
      }, fail);
      this.#waiting.set(link, turn);
    };
    return {
      create: (request) =>
        inTurn(
          () => stream.create(request),
          () => this.#prepare(request.startRevision, call),
        ),
      cancel: (id) => inTurn(() => stream.cancel(id)),
      progress: () =>
        inTurn(
          () => stream.progress(),
          () => this.#confirmed(call),
        ),
      notifyProgress: () => stream.notifyProgress?.(),
      resume: () => stream.resume(),
      close,
    };
  }
}

const OUTDATED = new RpcError("unavailable", "the store may have new code for its live functions", {
  code: "watchInterrupted",
});
const TOO_MANY = new RpcError(
  "resourceExhausted",
  `over ${WAITING_MAX} requests of this watch stream are in flight: wait for their responses`,
  { code: "limitExceeded" },
);

/** Whether this is a plain get that may be stale. */
export function isCacheable(request: LinkRequest): request is Get {
  if (request.method !== "range" || !request.serializable) return false;
  const { op } = request;
  const bounds = [op.minModRevision, op.maxModRevision, op.minCreateRevision, op.maxCreateRevision];
  const isPlain = !op.keysOnly && !op.countOnly && op.withExpiries !== true;
  const isNewest = op.revision === 0 && bounds.every((bound) => bound === 0);
  return op.key.length > 0 && op.rangeEnd.length === 0 && isPlain && isNewest && !readsUsage(op);
}
