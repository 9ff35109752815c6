/**
 * One client's watch stream at the proxy. Its watches share a `LinkFeed`. When that breaks, as in a
 * deploy, they resume on a new one, and the client notices nothing.
 *
 * A link can't pause one of its streams. So the feed of a client that reads too slowly is closed, and
 * its watches resume from the store's history once it has caught up.
 */
import { RpcError, errorText } from "../../../shared/api/errors.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { bytesOf } from "../../../shared/peer/service/watch/watch-events.ts";
import { EMPTY_RESPONSE, statusText } from "../../../shared/peer/service/watch/watch-stream.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type {
  CallContext,
  Header,
  WatchCreate,
  WatchResponse,
  WatchSink,
  WatchStream,
} from "../../../shared/peer/services.ts";
import { backoff } from "../../../shared/transport/retry-loop.ts";
import type { LinkWatchResponse } from "../../../shared/wire/link.ts";
import { etcdErrorOf } from "./link-errors.ts";
import type { Link } from "./links.ts";
import { ProxiedWatch } from "./proxied-watch.ts";
import { READ_REVISION, type ProxyUpstream } from "./upstream.ts";
import { NO_WATCH, LinkFeed, type FeedListener } from "./link-feed.ts";

/** The memory of a queued response, apart from its events. */
const RESPONSE_BYTES = 512;
/** The requests without a response and the unread responses of one stream. Then it ends. */
const BACKLOG_MAX = 100_000;
/** The events of one revision that are held until its last fragment. */
const REVISION_BYTES_MAX = 256 * 1024 * 1024;

type ClientRequest =
  | { readonly kind: "create"; readonly create: WatchCreate }
  | { readonly kind: "cancel"; readonly id: bigint };

type ResponseFields = Partial<Omit<LinkWatchResponse, "watchId" | "header">>;

export interface ProxyStreamOptions {
  readonly upstream: ProxyUpstream;
  readonly sink: WatchSink;
  readonly call: CallContext;
  /** Called once, however the stream ends. */
  readonly onClose: () => void;
}

export class ProxyWatchStream implements WatchStream {
  readonly #options: ProxyStreamOptions;
  readonly #link: Link;
  /** The watches by the client's ids. */
  readonly #watches = new Map<bigint, ProxiedWatch>();
  /** Those of `#watches` whose created response the client still waits for. */
  readonly #unannounced = new Set<ProxiedWatch>();
  /** Requests that wait for those responses. It is empty whenever `#unannounced` is. */
  readonly #held: ClientRequest[] = [];
  #nextId = 0n;
  #nextLinkId = 1n;
  /** If there is a feed, it has every watch. There is none during a backoff or backpressure. */
  #feed: LinkFeed | undefined;
  #backoff: NodeJS.Timeout | undefined;
  /** The feeds that have broken since one lasted, or delivered a new event. */
  #failures = 0;
  /** When the feed's first response arrived, by `performance.now`; undefined without a feed or a response. */
  #respondedAt: number | undefined;
  #compactRevision = 0;
  /** Responses that the sink has no room for. It is empty unless `#isFull`. */
  readonly #unsent: WatchResponse[] = [];
  #unsentBytes = 0;
  #isFull = false;
  /** A client that has requested progress also gets the responses to the proxy's own requests. */
  #hasRequestedProgress = false;
  #isCheckingRevision = false;
  #isClosed = false;

  constructor(options: ProxyStreamOptions) {
    const { upstream, call } = options;
    this.#options = options;
    this.#link = upstream.links.acquire(upstream.userOf(call));
  }

  create(create: WatchCreate): void {
    this.#accept({ kind: "create", create });
  }

  cancel(id: bigint): void {
    this.#accept({ kind: "cancel", id });
  }

  /** Without a feed there is no response, as in etcd while a watcher is unsynced. */
  progress(): void {
    this.#hasRequestedProgress = true;
    this.#feed?.requestProgress();
  }

  resume(): void {
    this.#isFull = false;
    while (!this.#isFull && !this.#isClosed) {
      const response = this.#unsent.shift();
      if (response === undefined) return this.#openFeed();
      this.#unsentBytes -= sizeOf(response);
      this.#isFull = !this.#options.sink.send(response);
    }
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    clearTimeout(this.#backoff);
    this.#closeFeed();
    this.#link.release();
    this.#options.onClose();
  }

  end(error: RpcError): void {
    if (this.#isClosed) return;
    this.close();
    this.#options.sink.end(error);
  }

  /**
   * Runs a round of progress notifications. The store reports its revision after writes. A feed that has
   * missed that asks for it, but only if the proxy has seen a newer one, so an idle store sleeps.
   */
  reportProgress(): void {
    const { latest, availability } = this.#options.upstream;
    if (this.#feed === undefined || this.#isFull || availability.outageMilliseconds > 0) return;
    let isBehind = false;
    for (const watch of this.#watches.values()) {
      const { id, revision, request } = watch;
      const isDue = request.progressNotify && watch.isQuiet && revision > 0;
      if (isDue) this.#send(id, { ...latest, revision }, {});
      watch.isQuiet = true;
      isBehind ||= revision < latest.revision && request.startRevision <= latest.revision;
    }
    if (isBehind) this.#feed?.requestProgress();
  }

  #accept(request: ClientRequest): void {
    if (this.#held.length + this.#unannounced.size + this.#unsent.length >= BACKLOG_MAX) {
      const text = `${BACKLOG_MAX} responses on this watch stream are outstanding: read them before sending more requests`;
      return this.end(new RpcError("resourceExhausted", text));
    }
    this.#held.push(request);
    this.#serveHeld();
  }

  #serveHeld(): void {
    while (!this.#isClosed) {
      const [request] = this.#held;
      if (request === undefined || this.#mustWait(request)) return;
      this.#held.shift();
      if (request.kind === "create") this.#create(request.create);
      else this.#cancel(this.#watches.get(request.id), {});
    }
  }

  /** The proxy responds to a cancel or a duplicate id itself, and must keep the responses in order. */
  #mustWait(request: ClientRequest): boolean {
    if (request.kind === "create")
      return this.#unannounced.size > 0 && this.#isTaken(request.create);
    const watch = this.#watches.get(request.id);
    return watch !== undefined && this.#unannounced.has(watch);
  }

  #isTaken({ watchId }: WatchCreate): boolean {
    return watchId !== 0n && this.#watches.has(watchId);
  }

  #create(request: WatchCreate): void {
    if (this.#isTaken(request)) return this.#refuse(errorText("watchIdTaken"));
    const id = request.watchId === 0n ? this.#freeId() : request.watchId;
    const watch = new ProxiedWatch({ id, linkId: this.#nextLinkId }, request);
    this.#nextLinkId += 1n;
    this.#watches.set(id, watch);
    this.#unannounced.add(watch);
    if (this.#feed === undefined) this.#openFeed();
    else this.#feed.add(watch);
  }

  #freeId(): bigint {
    let id = this.#nextId;
    while (this.#watches.has(id)) id += 1n;
    this.#nextId = id + 1n;
    return id;
  }

  #refuse(cancelReason: string): void {
    const { latest } = this.#options.upstream;
    this.#send(NO_WATCH, latest, { created: true, canceled: true, cancelReason });
  }

  #cancel(
    watch: ProxiedWatch | undefined,
    why: ResponseFields,
    header: Header = this.#options.upstream.latest,
  ): void {
    if (watch === undefined) return;
    this.#watches.delete(watch.id);
    this.#feed?.cancel(watch);
    this.#send(watch.id, header, { ...why, canceled: true });
  }

  /** Cancels a watch as a compaction does, after which clients read their range again. */
  #cancelAsCompacted(watch: ProxiedWatch, { revision }: Header, reason: string): void {
    const cancelReason = `${reason}: read the range again`;
    this.#cancel(watch, { compactRevision: revision + 1, cancelReason });
  }

  #openFeed(): void {
    const mustWait = this.#backoff !== undefined || this.#isFull;
    if (this.#feed !== undefined || mustWait || this.#isClosed) return;
    const listener: FeedListener = {
      response: (watch, response, header) => this.#receive(watch, response, header),
      progress: (watches, header, cause) => this.#progressed(watches, header, cause),
      broke: (error) => this.#broke(error),
    };
    const { traceparent } = this.#options.call;
    const compactRevision = this.#compactRevision;
    this.#feed = new LinkFeed({ link: this.#link, listener, compactRevision, traceparent });
    for (const watch of this.#watches.values()) this.#feed.add(watch);
  }

  #closeFeed(): void {
    const lifetime = this.#respondedAt === undefined ? 0 : performance.now() - this.#respondedAt;
    if (lifetime >= LIMITS.watchStableMilliseconds) this.#failures = 0;
    this.#respondedAt = undefined;
    this.#feed?.close();
    this.#feed = undefined;
  }

  #broke(cause: unknown): void {
    const { upstream, call } = this.#options;
    const error = etcdErrorOf(cause, upstream.userOf(call));
    this.#closeFeed();
    if (error.code === "userEmpty" || error.code === "invalidAuthToken") {
      return this.#unauthenticated(error);
    }
    // The edge refuses a watch by ending the feed, where a member refuses only that watch.
    if (error.status === "permissionDenied" && this.#unannounced.size > 0) {
      this.#refuseUnannounced(error);
      return this.#openFeed();
    }
    const lacksLeader = call.requireLeader && error.code === "noLeader";
    if (error.status !== "unavailable" || lacksLeader) return this.end(error);
    upstream.availability.suspect();
    this.#failures += 1;
    const reopen = (): void => {
      this.#backoff = undefined;
      this.#openFeed();
    };
    this.#backoff = setTimeout(reopen, backoff(this.#failures, Math.random()));
  }

  /** New watches are refused in etcd's words. Running ones outlive their token there, so they must resume. */
  #unauthenticated(error: RpcError): void {
    if (this.#watches.size > this.#unannounced.size) {
      // After this status, etcd's clients sign in again and resume on a new stream.
      return this.end(new RpcError("unavailable", `the watch can't resume: ${error.message}`));
    }
    this.#refuseUnannounced(error);
  }

  #refuseUnannounced(error: RpcError): void {
    for (const watch of this.#unannounced) {
      this.#watches.delete(watch.id);
      this.#refuse(statusText(error));
    }
    this.#unannounced.clear();
    this.#serveHeld();
  }

  #receive(watch: ProxiedWatch, response: LinkWatchResponse, header: Header): void {
    this.#respondedAt ??= performance.now();
    // The cancellation of a compacted watch has no revision.
    if (header.revision > 0) this.#options.upstream.latest = header;
    if (this.#watches.get(watch.id) !== watch) return;
    if (this.#unannounced.has(watch)) this.#announce(watch, response, header);
    else if (response.canceled) this.#canceled(watch, response, header);
    else if (response.created) this.#resumed(watch, response, header);
    else if (response.events.length === 0) watch.advance(header.revision);
    else this.#deliver(watch, response, header);
  }

  #announce(watch: ProxiedWatch, response: LinkWatchResponse, header: Header): void {
    this.#unannounced.delete(watch);
    if (response.canceled) {
      this.#watches.delete(watch.id);
      this.#refuse(response.cancelReason);
    } else {
      watch.created(header);
      this.#send(watch.id, header, { created: true });
    }
    this.#serveHeld();
  }

  #canceled(watch: ProxiedWatch, response: LinkWatchResponse, header: Header): void {
    const { compactRevision, cancelReason } = response;
    // Only the revision that `ProxiedWatch.begin` repeats is gone.
    const hasLostNothing = watch.revision > 0 && compactRevision === watch.revision + 1;
    if (!hasLostNothing || compactRevision === this.#compactRevision) {
      return this.#cancel(watch, { compactRevision, cancelReason }, header);
    }
    this.#compactRevision = compactRevision;
    this.#closeFeed();
    this.#openFeed();
  }

  #resumed(watch: ProxiedWatch, response: LinkWatchResponse, header: Header): void {
    watch.resumed(response);
    if (header.clusterId !== watch.clusterId) {
      this.#cancelAsCompacted(watch, header, "the store was replaced");
    } else if (header.revision < watch.revision && !this.#isCheckingRevision) {
      void this.#checkRevision();
    }
  }

  /** The feed's voter is behind a watch. A linearizable read tells a lag from a store that was put back. */
  async #checkRevision(): Promise<void> {
    const { upstream, call } = this.#options;
    const before = [...this.#watches.values()].map((watch) => ({ watch, seen: watch.revision }));
    this.#isCheckingRevision = true;
    try {
      const { header } = await upstream.call(READ_REVISION, { ...OWN_CALL, caller: call.caller });
      for (const { watch, seen } of before) {
        if (header.revision >= seen || this.#watches.get(watch.id) !== watch) continue;
        this.#cancelAsCompacted(watch, header, `the store's revision went back from ${seen}`);
      }
    } catch (error) {
      // The next feed checks again.
      if (this.#feed !== undefined) this.#broke(error);
    }
    this.#isCheckingRevision = false;
  }

  #deliver(watch: ProxiedWatch, response: LinkWatchResponse, header: Header): void {
    // A resumed watch starts one revision early, so even a feed that breaks at once may repeat an event.
    if (this.#failures > 0 && response.events.some(({ kv }) => kv.modRevision > watch.revision)) {
      this.#failures = 0;
    }
    for (const part of watch.take(response)) this.#send(watch.id, header, part);
    if (watch.heldBytes <= REVISION_BYTES_MAX) return;
    this.#cancelAsCompacted(
      watch,
      header,
      `a revision has over ${REVISION_BYTES_MAX} bytes of events`,
    );
  }

  #progressed(watches: Iterable<ProxiedWatch>, header: Header, cause: "request" | "write"): void {
    this.#options.upstream.latest = header;
    for (const watch of watches) watch.advance(header.revision);
    if (this.#hasRequestedProgress && cause === "request") this.#send(NO_WATCH, header, {});
  }

  #send(watchId: bigint, header: Header, fields: ResponseFields): void {
    if (this.#isClosed) return;
    const response = { ...EMPTY_RESPONSE, ...fields, watchId, header, encoded: new Map() };
    if (!this.#isFull) {
      this.#isFull = !this.#options.sink.send(response);
      return;
    }
    this.#unsent.push(response);
    this.#unsentBytes += sizeOf(response);
    if (this.#unsentBytes > LIMITS.clientWatchBytesMax) this.#closeFeed();
  }
}

function sizeOf({ events }: WatchResponse): number {
  return RESPONSE_BYTES + bytesOf(events);
}
