/**
 * One client's watch stream, with etcd's rules for ids, response order, cancellation and progress.
 * It buffers no events: while its sink is full its watchers become unsynced, and later catch up
 * from the MVCC history.
 *
 * The fragments of a large revision are sent over many event-loop iterations. Nothing else is sent
 * between them, because etcd's Go client reassembles only one revision per stream, and drops other
 * responses meanwhile. For a client that takes only whole revisions, the sink joins the fragments.
 * That holds the revision in memory until it is sent, so such streams take turns.
 */
import { RpcError, errorText, rpcError } from "../../../api/errors.ts";
import type { TableCode } from "../../../api/errors.ts";
import { keyAlone, rangesMeet } from "../../../auth/key-ranges.ts";
import { type Bytes, compareBytes } from "../../../base/bytes.ts";
import { LIMITS } from "../../../base/limits.ts";
import { damageOrThrow, type StorageDamage } from "../../../base/storage-damage.ts";
import type {
  WatcherOptions,
  WatchBatch,
  Watcher,
  WatcherSink,
} from "../../../mvcc/watch-registry.ts";
import type { PROMPT_PROGRESS_ID } from "../../../wire/link.ts";
import type {
  CallContext,
  Header,
  RevisionJoiner,
  SavedWatchStream,
  WatchCreate,
  WatchResponse,
  WatchSink,
  WatchStream,
} from "../../services.ts";
import { readOf } from "../auth/access.ts";
import { keepRequest, type KeptRequest } from "./kept-request.ts";
import type { WatchBudget } from "./watch-budget.ts";
import type { WatchContext } from "./watch-context.ts";
import { eventResponse, portionsOf } from "./watch-events.ts";
import type { Portion, Portioning } from "./watch-events.ts";

/** Requests of a watch stream that are buffered until its caller is authenticated. */
const WATCH_REQUESTS_HELD_MAX = 1000;

/** The smallest batch for a sink with little room. Smaller ones would cost more passes over history. */
const BATCH_BYTES_MIN = 64 * 1024;

/** What a stream needs from the service that opened it. */
export interface StreamOwner {
  readonly context: WatchContext;
  readonly budget: WatchBudget;
  /** Counts events sent. */
  eventsSent: number;
  /** The one stream that may hold a joined revision. */
  joining: PeerWatchStream | undefined;
  /** The streams that have asked for `promptProgress`. */
  readonly promptStreams: Set<PeerWatchStream>;
  /** Called when a watcher is unsynced or its sink has room again. */
  catchUpSoon(): void;
  /**
   * The stream has started to batch events. The owner must `flush` it after the current apply
   * batch.
   */
  gathers(stream: PeerWatchStream): void;
  /** The stream has got its first resumable watch. */
  becameResumable(stream: PeerWatchStream): void;
  closed(stream: PeerWatchStream): void;
}

/**
 * One watcher of a stream. It implements the registry's sink directly, since one change may go to
 * thousands of watchers.
 */
class ActiveWatch implements WatcherSink {
  readonly #stream: PeerWatchStream;
  readonly id: bigint;
  readonly request: KeptRequest;
  readonly portioning: Portioning;
  /** Set right after the created response was sent. */
  watcher: Watcher | undefined;
  /** No event was sent since the last progress notification round. */
  quiet = true;
  /** Its next revision must be joined, and it waits for its turn. */
  awaitsTurn = false;
  /** The user who created it; undefined if authentication was off. */
  user: string | undefined;

  constructor(stream: PeerWatchStream, id: bigint, request: KeptRequest, portioning: Portioning) {
    this.#stream = stream;
    this.id = id;
    this.request = request;
    this.portioning = portioning;
  }

  deliver(_watcher: Watcher, batch: WatchBatch): boolean {
    return this.#stream.deliver(this, batch);
  }

  isFull(): boolean {
    return this.#stream.isFullFor(this);
  }

  batchBytes(): number {
    return this.#stream.batchBytesFor(this);
  }

  compacted(_watcher: Watcher, compactRevision: number): void {
    this.#stream.compacted(this, compactRevision);
  }

  damaged(damage: StorageDamage): void {
    this.#stream.damaged(damage);
  }
}

/** A watch that has got some fragments of a revision. */
interface Fragmented {
  readonly watch: ActiveWatch;
  /** The responses that wait for the rest. */
  readonly postponed: WatchResponse[];
  readonly joiner: RevisionJoiner | undefined;
}

const TOO_MANY = new RpcError("resourceExhausted", "too many requests before the sign-in", {
  code: "limitExceeded",
});

/** Control responses that may be queued while the client reads nothing. Then its stream ends. */
const UNREAD_RESPONSES_MAX = 100_000;
const NOT_READING = new RpcError(
  "resourceExhausted",
  `over ${UNREAD_RESPONSES_MAX} responses on this watch stream are unread: read them before sending more requests`,
  { code: "limitExceeded" },
);

/** The watches of a closed stream that one event-loop iteration removes, in about 1 ms. */
const REMOVALS_PER_STEP = 1000;

export class PeerWatchStream implements WatchStream {
  readonly #owner: StreamOwner;
  readonly #sink: WatchSink;
  readonly #watches = new Map<bigint, ActiveWatch>();
  /** When the next progress notifications are due. */
  progressDue: number;
  /** Whether it has had a resumable watch. The watches of etcd's clients never are. */
  isResumable = false;
  #nextId = 0n;
  /** The watch that was started last, until it ends. */
  #last: ActiveWatch | undefined;
  #full = false;
  #closed = false;
  /** Responses batched until the end of the apply batch, for a sink with `sendRow`. */
  #gathered: WatchResponse[] = [];
  #gatheredBytes = 0;
  /** Control responses that were sent since the sink became full. */
  #unread = 0;
  /** The latest start revision that any of its watches has asked for. */
  #latestStart = 0;
  /** The revision that `notifyProgress` has last sent. */
  #notifiedRevision = 0;
  #fragmented: Fragmented | undefined;
  readonly #call: CallContext;
  /** What its watches count against in the budget. */
  readonly #connection: object;
  /** Requests queued until the caller's credentials can be checked. */
  #held: (() => void)[] | undefined;
  #isMet = false;

  constructor(
    owner: StreamOwner,
    sink: WatchSink,
    options: { readonly progressDue: number; readonly call: CallContext },
  ) {
    this.#owner = owner;
    this.#sink = sink;
    this.progressDue = options.progressDue;
    this.#call = options.call;
    this.#connection = options.call.connection ?? this;
  }

  create(asked: WatchCreate): void {
    if (this.#closed || this.#isHeld(() => this.create(asked))) return;
    const request = keepRequest(asked, this.#last?.request);
    const refusal = this.#refusal(request, asked.watchId);
    if (refusal !== undefined) {
      this.#control({ watchId: -1n, created: true, canceled: true, cancelReason: refusal });
      return;
    }
    if (asked.promptProgress === true) this.#owner.promptStreams.add(this);
    const id = asked.watchId === 0n ? this.#freeId() : asked.watchId;
    const { afterKey } = asked;
    const startSub = afterKey && this.#subAfter(afterKey, request);
    const decided = (fragment: boolean): void =>
      this.#control({ watchId: id, created: true, fragment });
    if (startSub === "later") {
      const resumption = { afterKey: (afterKey as Bytes).slice(), decided };
      this.#start(id, request, request.startRevision, { resumption });
    } else {
      decided(startSub !== undefined);
      this.#start(id, request, request.startRevision, { startSub });
    }
    // A member that has slept may be behind, or partitioned without knowing it.
    this.#owner.context.consensus.wake?.();
  }

  /** A key outside the watch's range is ignored, since the caller may not be allowed to read it. */
  #subAfter(key: Bytes, request: KeptRequest): number | "later" | undefined {
    if (!rangesMeet(request, keyAlone(key))) return undefined;
    try {
      return this.#owner.context.state.store.watches.subAfter(key, request.startRevision);
    } catch (error) {
      this.damaged(damageOrThrow(error));
      return undefined;
    }
  }

  save(): SavedWatchStream | undefined {
    if (this.#held !== undefined || this.#full) return undefined;
    const nextRevision = this.#owner.context.state.store.revision + 1;
    const watches: WatchCreate[] = [];
    for (const { id, request, watcher } of this.#watches.values()) {
      if (watcher?.synced !== true) return undefined;
      watches.push({ ...request, watchId: id });
    }
    const prompt = this.#owner.promptStreams.has(this) && ({ isPrompt: true } as const);
    return {
      nextId: this.#nextId,
      progressDue: this.progressDue,
      nextRevision,
      watches,
      ...prompt,
    };
  }

  restore(saved: SavedWatchStream): void {
    if (this.#closed || this.#isHeld(() => this.restore(saved))) return;
    // The client retries after this error, and so learns the reason with fresh credentials.
    if (saved.watches.some((each) => this.#refusal(each, each.watchId) !== undefined)) {
      return this.end(rpcError("stopped"));
    }
    this.#nextId = saved.nextId;
    this.progressDue = saved.progressDue;
    if (saved.isPrompt) this.#owner.promptStreams.add(this);
    for (const request of saved.watches) {
      this.#start(request.watchId, request, Math.max(request.startRevision, saved.nextRevision));
    }
  }

  #start(
    id: bigint,
    request: KeptRequest,
    startRevision: number,
    { startSub, resumption }: Pick<WatcherOptions, "startSub" | "resumption"> = {},
  ): void {
    if (this.#closed) return;
    const portioning =
      request === this.#last?.request ? this.#last.portioning : this.#portioning(request);
    const watch = new ActiveWatch(this, id, request, portioning);
    this.#last = watch;
    watch.user = this.#userName();
    this.#watches.set(id, watch);
    if (request.resumable === true && !this.isResumable) {
      this.isResumable = true;
      this.#owner.becameResumable(this);
    }
    this.#owner.budget.take(this.#connection, request);
    this.#owner.context.callerLimits?.watchesChanged(watch.user, 1);
    this.#latestStart = Math.max(this.#latestStart, request.startRevision);
    const { watches, compactRevision } = this.#owner.context.state.store;
    if (startRevision > 0 && startRevision < compactRevision) {
      // In the same turn, so that a client sees the cancellation before it reports the watch as
      // established.
      resumption?.decided(false);
      this.compacted(watch, compactRevision);
      return;
    }
    const { cut, bytesMax } = watch.portioning;
    watch.watcher = watches.watch({
      key: request.key,
      rangeEnd: request.rangeEnd,
      startRevision,
      startSub,
      resumption,
      filters: request,
      sink: watch,
      previousKv: request.previousKv,
      partBytes: cut === "revision" ? LIMITS.linkReplyBytesMax : bytesMax,
    });
    if (!watch.watcher.synced) this.#owner.catchUpSoon();
  }

  cancel(watchId: bigint): void {
    if (this.#isHeld(() => this.cancel(watchId))) return;
    const watch = this.#watches.get(watchId);
    if (watch === undefined) return;
    this.#remove(watch);
    this.#control({ watchId, canceled: true });
  }

  #remove({ id, request, watcher, user }: ActiveWatch): void {
    if (this.#watches.delete(id)) {
      this.#owner.budget.release(this.#connection, request);
      this.#owner.context.callerLimits?.watchesChanged(user, -1);
    }
    if (this.#last?.id === id) this.#last = undefined;
    watcher?.cancel();
  }

  /** Responds to a progress request, but only if every watcher is synced. */
  progress(): void {
    if (this.#closed || this.#isHeld(() => this.progress())) return;
    if (this.#watches.size > 0 && this.#areAllUpToDate()) this.#control({ watchId: -1n });
  }

  notifyProgress(watchId: -1n | typeof PROMPT_PROGRESS_ID = -1n): void {
    const { revision } = this.#owner.context.state.store;
    if (revision === this.#notifiedRevision || this.#full || this.#held !== undefined) return;
    if (this.#watches.size === 0 || !this.#areAllUpToDate()) return;
    this.#notifiedRevision = revision;
    this.#control({ watchId });
  }

  #areAllUpToDate(): boolean {
    const { revision, watches } = this.#owner.context.state.store;
    // In the usual case, a request costs the same with any number of watches.
    if (watches.laggingCount === 0 && revision >= this.#latestStart) return true;
    for (const watch of this.#watches.values()) if (!this.#upToDate(watch)) return false;
    return true;
  }

  resume(): void {
    this.#full = false;
    this.#unread = 0;
    this.#passTurn();
    this.#owner.catchUpSoon();
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#removeInSteps();
    this.#gathered = [];
    this.#fragmented = undefined;
    this.#passTurn();
    this.#owner.closed(this);
  }

  #removeInSteps(): void {
    let removed = 0;
    for (const watch of this.#watches.values()) {
      if (removed === REMOVALS_PER_STEP) {
        return this.#owner.context.host.defer(() => this.#removeInSteps());
      }
      this.#remove(watch);
      removed += 1;
    }
  }

  /** Ends the stream from the server side. */
  end(error: RpcError): void {
    if (this.#closed) return;
    this.flush();
    this.close();
    this.#sink.end(error);
  }

  /** Ends the stream, because one of its watches can't continue without a gap. */
  damaged(damage: StorageDamage): void {
    const { storage } = this.#owner.context;
    if (storage === undefined) throw damage;
    this.end(storage.errorFor(damage, "none"));
  }

  /** Sends the batched responses. */
  flush(): void {
    const gathered = this.#gathered;
    if (gathered.length === 0) return;
    this.#gathered = [];
    this.#gatheredBytes = 0;
    if (this.#sink.sendRow?.(gathered) === false) this.#full = true;
  }

  /** Cancels the watches whose users have lost read permission. */
  review(): void {
    const { access } = this.#owner.context;
    if (access?.isAuthEnabled !== true) return;
    for (const watch of this.#watches.values()) {
      const { id, request } = watch;
      if (watch.user === undefined) {
        watch.user = this.#userName();
        this.#owner.context.callerLimits?.watchesChanged(watch.user, 1);
      }
      const isAllowed = watch.user !== undefined && access.mayStillRead(watch.user, request);
      if (isAllowed) continue;
      this.#remove(watch);
      const code = watch.user === undefined ? "userEmpty" : "permissionDenied";
      this.#control({ watchId: id, canceled: true, cancelReason: statusText(rpcError(code)) });
    }
  }

  /**
   * Sends a progress notification to watchers that asked for them and got no event since the last
   * round.
   */
  reportProgress(): void {
    for (const watch of this.#watches.values()) {
      if (!watch.request.progressNotify) continue;
      if (watch.quiet && !this.#full && this.#upToDate(watch)) this.#control({ watchId: watch.id });
      watch.quiet = true;
    }
  }

  #upToDate({ watcher, request }: ActiveWatch): boolean {
    if (watcher === undefined || !watcher.synced) return false;
    return this.#owner.context.state.store.revision >= request.startRevision;
  }

  /** Queues `request` until the caller can be checked. Returns true if it was queued. */
  #isHeld(request: () => void): boolean {
    if (this.#held !== undefined) {
      this.#held.push(request);
      if (this.#held.length > WATCH_REQUESTS_HELD_MAX) this.end(TOO_MANY);
      return true;
    }
    const { access } = this.#owner.context;
    if (this.#isMet || access?.isAuthEnabled !== true) return false;
    if (access.knows(this.#call) && !access.needsVerification(this.#call)) return false;
    this.#held = [request];
    const release = (): void => {
      const held = this.#held ?? [];
      this.#held = undefined;
      this.#isMet = true;
      for (const each of held) each();
    };
    this.#owner.context
      .ensureCallerVerifiable?.(this.#call)
      .then(release, (error: RpcError) => this.end(error));
    return true;
  }

  #userName(): string | undefined {
    const { access } = this.#owner.context;
    return access?.isAuthEnabled === true ? access.userNameOf(this.#call) : undefined;
  }

  #refusal(request: KeptRequest, watchId: bigint): string | undefined {
    if (request.startRevision < 0) return errorText("compacted");
    const forbidden = this.#owner.context.access?.refusal(this.#call, readOf(request));
    if (forbidden !== undefined) return statusText(forbidden);
    const code = this.#rangeRefusal(request, watchId);
    if (code !== undefined) return errorText(code);
    const { budget, context } = this.#owner;
    return (
      budget.refusal(this.#connection, request) ??
      context.callerLimits?.watchRefusal(this.#userName(), budget.max)
    );
  }

  #rangeRefusal({ key, rangeEnd }: KeptRequest, watchId: bigint): TableCode | undefined {
    const open = rangeEnd.length === 0 || (rangeEnd.length === 1 && rangeEnd[0] === 0);
    if (!open && compareBytes(key, rangeEnd) >= 0) return "watchRangeEmpty";
    return this.#watches.has(watchId) && watchId !== 0n ? "watchIdTaken" : undefined;
  }

  #freeId(): bigint {
    while (this.#watches.has(this.#nextId)) this.#nextId += 1n;
    this.#nextId += 1n;
    return this.#nextId - 1n;
  }

  /** Cancels a watcher whose start revision was compacted. */
  compacted(watch: ActiveWatch, compactRevision: number): void {
    this.#remove(watch);
    this.#control({ watchId: watch.id, canceled: true, compactRevision, revision: 0 });
  }

  isFullFor(watch: ActiveWatch): boolean {
    if (this.#fragmented !== undefined && this.#fragmented.watch !== watch) return true;
    if (watch.awaitsTurn && this.#owner.joining !== undefined) return true;
    return this.#full || this.#sink.isCrowded?.() === true;
  }

  /** The size is a power of two, so that watchers with similar room share their scan of a revision. */
  batchBytesFor(watch: ActiveWatch): number {
    if (watch.portioning.cut === "revision") return Infinity;
    const roomBytes = Math.max(this.#sink.roomBytes?.() ?? Infinity, BATCH_BYTES_MIN);
    return 2 ** Math.floor(Math.log2(roomBytes));
  }

  /** Whether a new revision exceeds the sink's room. The watcher then gets it from history, in parts. */
  #needsParts(watch: ActiveWatch, batch: WatchBatch, portions: readonly Portion[]): boolean {
    if (batch.events.length === 1 || watch.watcher?.synced !== true) return false;
    let bytes = 0;
    for (const portion of portions) bytes += portion.bytes;
    return bytes > BATCH_BYTES_MIN && bytes > this.batchBytesFor(watch);
  }

  /**
   * Delivers events to one watcher. Returns false if the sink is full; they must then be delivered
   * again.
   */
  deliver(watch: ActiveWatch, batch: WatchBatch): boolean {
    if (this.#closed) return true;
    if (this.isFullFor(watch)) return false;
    if (batch.isPartial === true && !this.#beginFragments(watch)) return false;
    const joiner = this.#fragmented?.joiner;
    const { context } = this.#owner;
    const portions = portionsOf(batch, watch.portioning, context.state.store.watches);
    if (this.#needsParts(watch, batch, portions)) {
      this.#owner.catchUpSoon();
      return false;
    }
    watch.quiet = false;
    for (const portion of portions) {
      const { events, encoded, fragment, bytes } = portion;
      // A header names no revision that is still to come. Fragments that a client asked for are one response.
      const coversBatch = portion === portions.at(-1) || watch.portioning.cut === "event";
      const header = coversBatch
        ? headerOf(batch, context)
        : context.header(events.at(-1)?.kv.modRevision);
      this.#owner.eventsSent += events.length;
      const response = eventResponse(watch.id, { header, events, encoded, fragment });
      if (joiner !== undefined) {
        if (!joiner.add(response)) return this.#cancelAtLarge(watch, batch.lastRevision, joiner);
        if (!fragment && !joiner.send(response)) this.#full = true;
      } else if (this.#sink.sendRow === undefined) this.#send(response);
      else this.#gather(response, bytes);
    }
    if (batch.isPartial !== true) this.#endFragments();
    return true;
  }

  /** Returns false if the fragments must be joined, and it is another stream's turn. */
  #beginFragments(watch: ActiveWatch): boolean {
    if (this.#fragmented !== undefined) return true;
    const isJoined = watch.portioning.cut === "revision";
    watch.awaitsTurn = isJoined && this.#owner.joining !== undefined;
    if (watch.awaitsTurn) return false;
    if (isJoined) this.#owner.joining = this;
    const joiner = isJoined ? this.#sink.joinRevision?.() : undefined;
    this.#fragmented = { watch, postponed: [], joiner };
    return true;
  }

  /** Lets another stream join a revision, once this one's is sent or abandoned. */
  #passTurn(): void {
    const isHeld = this.#fragmented?.joiner !== undefined || (this.#full && !this.#closed);
    if (this.#owner.joining !== this || isHeld) return;
    this.#owner.joining = undefined;
    this.#owner.catchUpSoon();
  }

  /**
   * Cancels a watch that takes only whole revisions, at one that is too large for a response. It is
   * reported like a compaction, after which clients read their range again.
   */
  #cancelAtLarge(watch: ActiveWatch, revision: number, { bytesMax }: RevisionJoiner): true {
    this.#remove(watch);
    const cancelReason = `the events of revision ${revision} exceed ${bytesMax} bytes: read the range again, or upgrade the client`;
    this.#control({
      watchId: watch.id,
      canceled: true,
      compactRevision: revision + 1,
      cancelReason,
    });
    return true;
  }

  #endFragments(): void {
    if (this.#fragmented === undefined) return;
    const { postponed } = this.#fragmented;
    this.#fragmented = undefined;
    this.flush();
    for (const response of postponed) if (!this.#closed) this.#send(response);
    this.#passTurn();
    this.#owner.catchUpSoon();
  }

  #gather(response: WatchResponse, bytes: number): void {
    if (this.#gathered.length === 0) this.#owner.gathers(this);
    this.#gathered.push(response);
    this.#gatheredBytes += bytes;
    if (this.#gatheredBytes >= LIMITS.watchGatheredBytes) this.flush();
  }

  #portioning({ previousKv, fragment, resumable }: KeptRequest): Portioning {
    const bytesMax = LIMITS.streamedBytesMax;
    if (!fragment) {
      const isWhole = this.#sink.joinRevision !== undefined && resumable !== true;
      return { previousKv, bytesMax, cut: isWhole ? "revision" : "large" };
    }
    const { requestBytesMax, steps } = this.#owner.context.config;
    const wanted = steps?.fragmentBytes ?? requestBytesMax + LIMITS.requestOverheadBytes;
    return { previousKv, bytesMax: Math.min(wanted, bytesMax), cut: "event" };
  }

  /** Sends a control response, after the events that precede it. */
  #control({ revision, ...fields }: ControlFields): void {
    if (this.#closed) return;
    if (this.#full && (this.#unread += 1) > UNREAD_RESPONSES_MAX) return this.end(NOT_READING);
    this.flush();
    const header = this.#owner.context.header(revision);
    const response = { ...EMPTY_RESPONSE, header, encoded: new Map(), ...fields };
    const fragmented = this.#fragmented;
    if (fragmented !== undefined && fragmented.watch.id !== fields.watchId) {
      if (fragmented.postponed.push(response) > UNREAD_RESPONSES_MAX) this.end(NOT_READING);
      return;
    }
    this.#send(response);
    // The only other response of a watch in fragments is its cancellation.
    if (fragmented !== undefined) this.#endFragments();
  }

  #send(response: WatchResponse): void {
    if (!this.#sink.send(response)) this.#full = true;
  }
}

/** Formats a status as grpc-go does. etcd uses this text as the cancel reason. */
export function statusText({ status, message }: RpcError): string {
  const code = `${status.charAt(0).toUpperCase()}${status.slice(1)}`;
  return `rpc error: code = ${code} desc = ${message}`;
}

/** Default fields of a response. */
export const EMPTY_RESPONSE = {
  created: false,
  canceled: false,
  compactRevision: 0,
  cancelReason: "",
  fragment: false,
  events: [],
};

type ControlFields = Pick<WatchResponse, "watchId"> &
  Partial<Omit<WatchResponse, "header" | "watchId">> & { readonly revision?: number };

const HEADER_SLOT = "peer.header";

/** Shares one header among all watchers of a batch, so that it is encoded once. */
function headerOf(batch: WatchBatch, context: WatchContext): Header {
  const known = batch.encoded.get(HEADER_SLOT) as Header | undefined;
  if (known !== undefined) return known;
  const header = context.header(batch.headerRevision);
  batch.encoded.set(HEADER_SLOT, header);
  return header;
}
