/**
 * A watch as an async iterator. It starts immediately, not at the first `next`. It delivers each
 * event once and in order across reconnects, resuming after the last event that it received.
 * It fails with `CompactedError` if that history is gone, and as `dataLoss` if it finds that the
 * store's revision has gone back.
 *
 * A slow reader causes backpressure: the watch is paused at the member instead of filling memory.
 *
 *   detached --`#open`--> opening --a member has it--> streaming
 *      ^                     |                            |
 *      +---------------------+--the stream is lost, or----+      Each state may become `ended`.
 *                               the reader is too slow
 */
import { RpcError } from "../../../api/errors.ts";
import type { Bytes } from "../../../base/bytes.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { limit, pause } from "../../../base/time/timers.ts";
import type { LinkWatchResponse, WatchCreate, WatchedEvent } from "../../../wire/link.ts";
import { checkOptions, nameFrom, refuse } from "../../../api/arguments.ts";
import { BACKOFF_MILLISECONDS_MAX } from "../../../transport/call-tuning.ts";
import { ConnectTimeoutError } from "../../../transport/retry-loop.ts";
import { isClosed, mayRepeat } from "../../../transport/caller.ts";
import type { Caller, WatchHandle, WatchListener } from "../../../transport/caller.ts";
import type { Connection } from "../../../transport/connection.ts";
import type { SessionMark } from "../data/consistency.ts";
import type { KeyRange } from "../../../base/key-value.ts";
import { cancelable } from "./cancelable-iterator.ts";
import { ownRequest } from "./own-request.ts";
import { rangeOp, type View } from "../data/operations.ts";
import { Entry } from "../data/values.ts";
import { Opaque } from "../data/opaque.ts";
import { WATCH_RETRY_MILLISECONDS, WATCH_URGENT_MILLISECONDS } from "./store-tuning.ts";
import { watchBackoff, watchFailures } from "./watch-backoff.ts";

/** The keys to watch. With `call`, the events are a live function's outcomes, and `key` is only read. */
type Watched = KeyRange & Pick<WatchCreate, "call">;

/** Options of `Store.watch`. */
export interface WatchOptions {
  /** The first revision to deliver. By default the watch starts after the current revision. */
  readonly fromRevision?: number | undefined;
  /** Includes the replaced or deleted entry in each event. */
  readonly previous?: boolean | undefined;
  /** Delivers only puts, or only deletes. */
  readonly only?: "put" | "delete" | undefined;
  /** Closes the watch. The loop then ends without an error. */
  readonly signal?: AbortSignal | undefined;
  /** The size of undelivered events at which the watch pauses until its reader has caught up. */
  readonly bufferBytesMax?: number | undefined;
  /** How long `ready` waits for a member. Defaults to the client's timeout. */
  readonly timeoutMilliseconds?: number | undefined;
  /**
   * Fails the loop as `unavailable` once no member has served the watch for this long. By default
   * the watch retries until it is closed.
   */
  readonly outageMillisecondsMax?: number | undefined;
  /** A W3C `traceparent` header. The span of the watch's creation becomes part of that trace. */
  readonly traceparent?: string | undefined;
}

/** Validates watch options before the watch starts. */
export function checkWatchOptions(options: WatchOptions): void {
  checkOptions(options, [
    "fromRevision",
    "previous",
    "only",
    "bufferBytesMax",
    "outageMillisecondsMax",
  ]);
  const outage = options.outageMillisecondsMax ?? 1;
  if (!(Number.isFinite(outage) && outage > 0))
    refuse("outageMillisecondsMax", "a positive number", outage);
  if (options.only !== undefined) nameFrom(options.only, ["put", "delete"], "only");
}

/** One change of one key. */
export interface WatchEvent<Value> {
  /** The kind of change. An expired key is a "delete". */
  readonly type: "put" | "delete";
  /** The revision of the change. Events of one revision are consecutive. */
  readonly revision: number;
  /** Whether another event of the same transaction follows. */
  readonly more: boolean;
  /** The key that changed. */
  readonly key: string;
  /** The new entry. After a delete, only its key and `modRevision` are meaningful. */
  readonly entry: Entry<Value>;
  /** The entry before the change, if the option `previous` is set and the key existed. */
  readonly previous: Entry<Value> | undefined;
}

/**
 * The watch needs revisions that were compacted. Read the current state again and watch from the
 * revision after it.
 */
export class CompactedError extends RpcError {
  /** The oldest revision that can still be watched. */
  readonly compactRevision: number;

  constructor(compactRevision: number) {
    super("outOfRange", `compacted up to revision ${compactRevision}`, { code: "compacted" });
    this.compactRevision = compactRevision;
  }
}

const WATCH_ENDED = "the watch was closed";

type State =
  | { readonly kind: "detached" | "opening" }
  | { readonly kind: "streaming"; readonly handle: WatchHandle }
  /** The reader gets `error` after the events that were already received. */
  | { readonly kind: "ended"; readonly error: RpcError | undefined };

function isNear(deadline: number): boolean {
  const left = deadline - performance.now();
  return left > 0 && left < WATCH_URGENT_MILLISECONDS;
}

/** A stream of changes, as `Store.watch` returns it. Iterate over it with `for await`. */
export class Watch<Value> extends Opaque implements AsyncIterable<WatchEvent<Value>> {
  /**
   * Resolves with the first revision that the watch covers, once a member has registered it.
   * Rejects if that takes longer than the timeout; the watch keeps retrying until it is closed.
   */
  readonly ready: Promise<number>;
  /**
   * Called when the watch has lost its stream, before it reconnects.
   * @deprecated Only the SDK uses this. @hidden
   */
  onLost: ((error: RpcError) => void) | undefined;
  readonly #caller: Caller;
  readonly #request = ownRequest("a watch");
  /** Records the revisions that the reader has seen, for session reads. */
  readonly #session: Pick<SessionMark, keyof SessionMark>;
  readonly #view: View<Value>;
  readonly #range: Watched;
  readonly #connection: Connection;
  /** The named store whose revisions this watch counts. */
  #storeId: string | undefined;
  readonly #options: WatchOptions;
  #queue: LinkWatchResponse[] = [];
  /** Whether the reader also gets the responses without events. */
  #wantsNotices = false;
  #queuedBytes = 0;
  /** The first revision not yet received in full; 0 means "after the watch is created". */
  #next: number;
  /** The highest revision that a member of this store has reported. */
  #seen = 0;
  #isCheckingRevision = false;
  /** If that revision arrives in fragments: the number of its events so far, and the last one's key. */
  #partial: { readonly count: number; readonly key: Bytes } | undefined;
  /** The events that this stream has yet to repeat, because it began that revision again. */
  #duplicates = 0;
  #state: State = { kind: "detached" };
  /** Whether the client was already closed when the watch was made. */
  readonly #late: boolean;
  #wake: (() => void) | undefined;
  readonly #abort = (): void => this.close();
  #settleReady: (outcome: number | RpcError) => void = () => undefined;
  /** Cancels the timeout of `ready`; undefined once that has passed, or a member has registered the watch. */
  #cancelTimeout: (() => void) | undefined;
  /** Cancels the timer of `outageMillisecondsMax`; undefined while a member serves the watch. */
  #cancelOutage: (() => void) | undefined;
  /** The latest failure of this outage. An error's stack retains its callers, so a healthy watch keeps none. */
  #lastError: RpcError | undefined;
  /** This outage's failed attempts, and when its timers end, by `performance.now`. */
  #failures = 0;
  #deadlines: number[] = [];
  /** From this time on, the current stream has ended that outage. */
  #stableAt = Infinity;

  constructor(
    {
      caller,
      session,
      endpoints,
    }: {
      caller: Caller;
      session: Pick<SessionMark, keyof SessionMark>;
      endpoints: Connection;
    },
    view: View<Value>,
    range: Watched,
    options: WatchOptions,
  ) {
    super();
    this.#caller = caller;
    this.#session = session;
    this.#connection = endpoints;
    this.#late = caller.closed === true;
    this.#view = view;
    this.#range = range;
    this.#options = options;
    this.#next = options.fromRevision ?? 0;
    this.ready = new Promise((resolve, reject) => {
      this.#settleReady = (outcome) =>
        typeof outcome === "number" ? resolve(outcome) : reject(outcome);
    });
    // A caller that doesn't await `ready` gets the failure from the iterator.
    this.ready.catch(() => undefined);
    const { signal } = options;
    if (signal?.aborted) {
      this.close();
      return;
    }
    const milliseconds =
      options.timeoutMilliseconds ?? caller.timeoutMilliseconds ?? LIMITS.clientTimeoutMilliseconds;
    this.#cancelTimeout = this.#limit(milliseconds, () => {
      this.#cancelTimeout = undefined;
      this.#settleReady(this.#outageError());
    });
    signal?.addEventListener("abort", this.#abort, { once: true });
    void this.#open();
  }

  /** Closes the watch. The iterator ends after the events that were already received. */
  close(): void {
    this.#end(undefined);
  }

  /**
   * Yields the events. It ends without an error when the watch or its client is closed. Leaving the
   * loop closes the watch.
   */
  [Symbol.asyncIterator](): AsyncGenerator<WatchEvent<Value>, void, void> {
    const events = this.#read((response) => this.eventsOf(response));
    return cancelable(events, () => this.close(), this.#request);
  }

  /**
   * Yields the members' responses instead of events, including progress notifications and
   * the one that cancels the watch. Call it before the first `await`.
   * @deprecated Only the SDK uses this. @hidden
   */
  responses(): AsyncGenerator<LinkWatchResponse, void, void> {
    this.#wantsNotices = true;
    return this.#read((response) => [response]);
  }

  /**
   * Requests a progress notification, unless the watch is reconnecting.
   * @deprecated Only the SDK uses this. @hidden
   */
  progress(): void {
    if (this.#state.kind === "streaming") this.#state.handle.progress?.();
  }

  /**
   * The last revision that has arrived in full, whether or not it was read.
   * @deprecated Only the SDK uses this. @hidden
   */
  get receivedRevision(): number {
    return this.#next - 1;
  }

  /**
   * Decodes one of `responses()`.
   * @deprecated Only the SDK uses this. @hidden
   */
  *eventsOf({ events, fragment }: LinkWatchResponse): Generator<WatchEvent<Value>> {
    for (const [place, event] of events.entries()) {
      const next = events[place + 1] ?? (fragment ? event : undefined);
      yield this.#eventOf(event, next?.kv.modRevision);
    }
  }

  async *#read<Item>(
    itemsOf: (response: LinkWatchResponse) => Iterable<Item>,
  ): AsyncGenerator<Item, void, void> {
    try {
      for (;;) {
        const responses = this.#queue;
        this.#queue = [];
        this.#queuedBytes = 0;
        for (const response of responses) for (const item of itemsOf(response)) yield item;
        if (this.#queue.length > 0) continue;
        if (this.#state.kind === "ended") {
          if (this.#state.error) throw this.#state.error;
          return;
        }
        void this.#open();
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
    } finally {
      this.close();
    }
  }

  #eventOf({ type, kv, previous }: WatchedEvent, nextRevision?: number): WatchEvent<Value> {
    const { space, codec } = this.#view;
    const entry = new Entry(kv, space, codec);
    const revision = kv.modRevision;
    // The reader may lag so far that the client has moved on to the store's successor.
    if (this.#storeId === this.#connection.storeId) this.#session.saw(revision);
    return {
      type,
      revision,
      more: nextRevision === revision,
      key: entry.key,
      entry,
      previous: previous && new Entry(previous, space, codec),
    };
  }

  /** Opens a detached watch at `#next`, retrying until it succeeds or fails permanently. */
  async #open(failuresBefore = 0): Promise<void> {
    if (this.#state.kind !== "detached") return;
    const opening: State = { kind: "opening" };
    this.#state = opening;
    const { outageMillisecondsMax: milliseconds, traceparent } = this.#options;
    if (milliseconds)
      this.#cancelOutage ??= this.#limit(milliseconds, () => this.#end(this.#outageError()));
    const listener: WatchListener = {
      response: (response) => this.#take(response),
      end: (error) => this.#lost(error),
      hasDeadline: () => (this.#cancelTimeout ?? this.#cancelOutage) !== undefined,
    };
    const mayWait = (): boolean =>
      this.#state === opening && !this.#caller.closed && !this.#deadlines.some(isNear);
    if (failuresBefore > 0) await watchBackoff(this.#connection, failuresBefore, mayWait);
    while (this.#state === opening) {
      try {
        const handle = await this.#caller.watch(this.#create(), listener, traceparent);
        // The watch may have been closed while it was opening, or have lost this stream already.
        if (this.#state === opening) this.#state = { kind: "streaming", handle };
        else handle.close();
      } catch (error) {
        // Transports throw only `RpcError`s.
        if (!mayRepeat(error)) return this.#end(error as RpcError);
        const failures = this.#failed(error);
        await pause(WATCH_RETRY_MILLISECONDS * (1 + Math.random()), this.#options.signal);
        await watchBackoff(this.#connection, failures, mayWait);
      }
    }
  }

  /** Records a failure, and returns the number of failures for which the next attempt must back off. */
  #failed(error: RpcError): number {
    // A link in its own backoff repeats its last error, without a dial.
    if (error === this.#lastError) return 0;
    this.#lastError = error;
    this.#failures = performance.now() < this.#stableAt ? this.#failures + 1 : 1;
    this.#stableAt = Infinity;
    watchFailures.set(this.#connection, error);
    return this.#failures;
  }

  #limit(milliseconds: number, ended: () => void): () => void {
    this.#deadlines.push(performance.now() + milliseconds);
    return limit({ milliseconds }, ended);
  }

  #outageError(): RpcError {
    return this.#lastError ?? new ConnectTimeoutError();
  }

  #create(): Parameters<Caller["watch"]>[0] {
    return {
      ...this.#range,
      startRevision: this.#next,
      progressNotify: true,
      noPut: this.#options.only === "delete",
      noDelete: this.#options.only === "put",
      previousKv: this.#options.previous ?? false,
      watchId: 0n,
      fragment: false,
      resumable: true,
      // An ordered client's live views wait for each other's progress.
      eagerProgress: this.#caller.inTurn && true,
      afterKey: this.#partial?.key,
    };
  }

  #take(response: LinkWatchResponse): void {
    if (this.#state.kind === "ended") return;
    if (response.canceled) {
      if (this.#wantsNotices) this.#queue.push(response);
      this.#end(
        response.compactRevision > 0
          ? new CompactedError(response.compactRevision)
          : new RpcError("canceled", response.cancelReason || WATCH_ENDED, { code: "watchEnded" }),
      );
      return;
    }
    if (response.created) {
      const { storeId } = this.#connection;
      // A watch that is still at an empty store's first write has seen nothing of the former store.
      if (this.#next > 2 && (this.#storeId ?? storeId) !== storeId) {
        return this.#end(
          new RpcError("notFound", "the store was deleted, and created again", {
            code: "storeReplaced",
          }),
        );
      }
      if (this.#storeId !== storeId) this.#seen = 0;
      if (response.header.revision < this.#seen) void this.#checkRevision();
      this.#storeId = storeId;
      this.#seen = Math.max(this.#seen, response.header.revision);
      this.#duplicates = response.fragment ? 0 : (this.#partial?.count ?? 0);
      // Pin the start, so that a reconnect before the first event loses nothing.
      if (this.#next === 0) this.#next = response.header.revision + 1;
      const first = this.#next;
      // Wait for the rest of the batch: a compacted start revision is reported right after this.
      queueMicrotask(() => this.#settleReady(first));
      this.#cancelTimeout?.();
      this.#cancelTimeout = undefined;
      this.#cancelOutage?.();
      this.#cancelOutage = undefined;
      this.#lastError = undefined;
      this.#stableAt = performance.now() + LIMITS.watchStableMilliseconds;
      this.#deadlines = [];
      watchFailures.delete(this.#connection);
      return;
    }
    let { events } = response;
    if (this.#duplicates > 0) {
      const repeated = events.slice(0, this.#duplicates);
      this.#duplicates -= repeated.length;
      this.#caller.discarded?.(repeated);
      events = events.slice(repeated.length);
      if (events.length === 0) return;
    }
    const last = events.at(-1)?.kv;
    if (last) this.#stableAt = 0;
    const count = (this.#partial?.count ?? 0) + events.length;
    this.#partial = last && response.fragment ? { count, key: last.key } : undefined;
    // A response without events is a progress notification up to the header's revision.
    const revision = last?.modRevision ?? response.header.revision;
    this.#seen = Math.max(this.#seen, revision);
    this.#next = Math.max(this.#next, this.#partial ? revision : revision + 1);
    if (last || this.#wantsNotices) this.#queue.push({ ...response, events });
    for (const { kv, previous } of events) {
      this.#queuedBytes += kv.key.length + kv.value.length + (previous?.value.length ?? 0) + 64;
    }
    if (this.#queuedBytes > (this.#options.bufferBytesMax ?? LIMITS.clientWatchBytesMax))
      this.#suspend();
    this.#awaken();
  }

  /**
   * The new stream's member is behind an earlier one. Either it lags, or the store was put back to an
   * earlier state, and the watch would miss its next writes. A linearizable read tells which.
   */
  async #checkRevision(): Promise<void> {
    if (this.#isCheckingRevision) return;
    this.#isCheckingRevision = true;
    const op = { ...rangeOp(this.#view, "any", { countOnly: true }), key: this.#range.key };
    while (this.#state.kind !== "ended") {
      const seen = this.#seen;
      try {
        const { header } = await this.#caller.call({ method: "range", op, serializable: false });
        if (header.revision >= seen) break;
        const text = `the store's revision went back from ${seen} to ${header.revision}`;
        this.#end(
          new RpcError("dataLoss", `${text}: read the keys again, and start a new watch`, {
            code: "storeRewound",
          }),
        );
      } catch (error) {
        if (isClosed(error)) break;
        await pause(BACKOFF_MILLISECONDS_MAX, this.#options.signal);
      }
    }
    this.#isCheckingRevision = false;
  }

  /** Closes the stream. Once a slow reader has caught up, the watch reopens at `#next`. */
  #suspend(): void {
    const state = this.#state;
    if (state.kind !== "streaming") return;
    this.#state = { kind: "detached" };
    state.handle.close();
  }

  #lost(error: RpcError): void {
    if (this.#state.kind === "ended") return;
    this.#state = { kind: "detached" };
    if (mayRepeat(error)) {
      void this.#resume(this.#failed(error));
      this.onLost?.(error);
    } else {
      this.#end(error);
    }
  }

  /**
   * Reopens the watch after a jittered delay. With events still queued, the reader reopens it
   * later.
   */
  async #resume(failures: number): Promise<void> {
    await pause(WATCH_RETRY_MILLISECONDS * Math.random(), this.#options.signal);
    if (this.#queuedBytes === 0) await this.#open(failures);
  }

  #end(error: RpcError | undefined): void {
    const state = this.#state;
    if (state.kind === "ended") return;
    // Closing the client ends running loops quietly. Starting a watch afterwards is an error.
    this.#state = { kind: "ended", error: isClosed(error) && !this.#late ? undefined : error };
    this.#cancelTimeout?.();
    this.#cancelOutage?.();
    this.#options.signal?.removeEventListener("abort", this.#abort);
    if (state.kind === "streaming") state.handle.close();
    this.#settleReady(error ?? new RpcError("canceled", WATCH_ENDED, { code: "watchEnded" }));
    this.#awaken();
  }

  #awaken(): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
  }
}
