/**
 * Live views of the store: a range as a map, and a key as a value. Both read once and then watch.
 * If the watch falls behind compaction, they read again. So they can lag, but always show a state
 * that existed. An ordered client's views all show the same revision (`view-group.ts`).
 */
import { RpcError } from "../../../api/errors.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { checkOptions, textFrom } from "../../../api/arguments.ts";
import { pause } from "../../../base/time/timers.ts";
import type { Selector } from "../data/keys.ts";
import { restoreListing } from "../data/plain.ts";
import type { PlainListing } from "../data/plain.ts";
import { cancelable } from "../store/cancelable-iterator.ts";
import { ownRequest } from "../store/own-request.ts";
import type { OwnRequest } from "../store/own-request.ts";
import type { Store } from "../store/store.ts";
import type { Entry, ValueError } from "../data/values.ts";
import { CompactedError } from "../store/watch.ts";
import { fixedWindow, isSameWindow, querySource, rangeSource } from "./live-query.ts";
import type { LiveQuery, LiveShape, Window } from "./live-query.ts";
import { WindowFeed } from "./window-feed.ts";
import type { FedQuery, ShownWindow } from "./window-feed.ts";
import { joinSignals, isTransient } from "../../../transport/signals.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import { BACKOFF_MILLISECONDS_MAX } from "../../../transport/call-tuning.ts";
import { Opaque } from "../data/opaque.ts";
import { sortOf } from "../data/order.ts";
import type { OrderOptions } from "../data/order.ts";

/** Options of `LiveRange`. */
export interface LiveRangeOptions extends WaitOptions, LiveShape, OrderOptions {}

/** The option with which a live range continues a server's render. */
export interface InitialEntries<Value> {
  /**
   * The server's result, from `plain`, which is shown until the first read. The range then connects
   * only for a subscription, a loop, `ready` or `keep`, so a server can render it.
   */
  readonly initial?: PlainListing<Value> | undefined;
}

type Taken<Value> = (entries: ReadonlyMap<string, Entry<Value>>) => void;

/**
 * An in-memory copy of a range that follows the store until it is closed. If it is only iterated,
 * it pauses when the last loop ends and resumes with the next. Reading `current` or `revision`
 * keeps it running.
 *
 * @example
 * ```ts
 * const flags = new LiveRange(store, { prefix: "flags/" });
 * await flags.ready;
 * flags.current.get("flags/checkout")?.value;
 *
 * const sort = { by: "create", order: "descend" } as const;
 * const newest = new LiveRange(store, { prefix: "chat/" }, { sort, limit: 50 });
 * ```
 */
export class LiveRange<Value>
  extends Opaque
  implements AsyncIterable<ReadonlyMap<string, Entry<Value>>>
{
  readonly #ready: Promise<void>;
  /** Whether it was given `initial`, and so doesn't connect merely because it is read. */
  readonly #isLazy: boolean;
  /** The server's result, until the first read replaces it. */
  #initial: Window<Value> | undefined;
  readonly #store: Store<Value>;
  readonly #openFeed: FedQuery<Value>["openFeed"];
  readonly #taken: Taken<Value> | undefined;
  readonly #options: WaitOptions;
  #settle: (error?: unknown) => void = () => undefined;
  /** Stops the running read and watch; undefined while paused. */
  #stop: AbortController | undefined;
  /** The Worker request in which they were last started. */
  #request: OwnRequest | undefined;
  #window = fixedWindow<Value>(new Map(), { revision: 0, more: false });
  /** Increases with each change; 0 before the first read. */
  #version = 0;
  #loops = 0;
  /** Whether the range is read outside of loops, and so must not pause. */
  #kept = false;
  #error: unknown;
  #over = false;
  #wake: (() => void)[] = [];
  /** Whether its group coalesces the changes, so that a subscription needn't. */
  #isGrouped = false;

  /** Follows a range. `taken` receives each state, unordered, before any reader does. */
  constructor(
    store: Store<Value>,
    selector: Selector,
    options?: LiveRangeOptions & InitialEntries<Value>,
    taken?: Taken<Value>,
  );
  /** Follows a query, which has its own order and limit. */
  constructor(query: LiveQuery<Value>, options?: WaitOptions & InitialEntries<Value>);
  /** @deprecated Only the SDK uses this. @hidden */
  constructor(
    query: FedQuery<Value>,
    options?: Pick<WaitOptions, "signal"> & InitialEntries<Value>,
  );
  constructor(
    from: Store<Value> | LiveQuery<Value> | FedQuery<Value>,
    second?: Selector | WaitOptions,
    third: LiveRangeOptions & InitialEntries<Value> = {},
    taken?: Taken<Value>,
  ) {
    super();
    const isQuery = "watched" in from || "openFeed" in from;
    const options = isQuery ? ((second ?? {}) as typeof third) : third;
    checkOptions(options, isQuery ? ["initial"] : ["sort", "limit", "initial", "reverse"]);
    const { sort, reverse, limit, initial, ...wait } = options;
    this.#taken = taken;
    this.#store = (isQuery ? from.store : from).withDefaults({ traceparent: options.traceparent });
    if ("openFeed" in from) {
      this.#openFeed = from.openFeed;
    } else {
      const source =
        "watched" in from
          ? querySource(from)
          : rangeSource(this.#store, second as Selector, {
              sort: sortOf({ sort, reverse }),
              limit: limit ?? undefined,
            });
      this.#openFeed = (parts) => new WindowFeed({ ...parts, source }, this.#window);
    }
    this.#options = wait;
    const restored = initial ? restoreListing(initial, this.#store.codec) : undefined;
    this.#initial = restored && fixedWindow(restored.entries, restored);
    this.#isLazy = restored !== undefined;
    this.#ready = new Promise((resolve, reject) => {
      this.#settle = (error) => (error === undefined ? resolve() : reject(error));
    });
    // A caller that doesn't await `ready` gets the failure from the iterator.
    this.#ready.catch(() => undefined);
    if (!this.#isLazy) this.#start();
  }

  /**
   * Resolves after the first read. Rejects if that is denied or times out; after an outage the
   * range is still read.
   */
  get ready(): Promise<void> {
    if (this.#isLazy) this.keep();
    return this.#ready;
  }

  /** The latest entries by key, in key order or that of `sort`. A map that was returned never changes. */
  get current(): ReadonlyMap<string, Entry<Value>> {
    return this.#read().snapshot();
  }

  /** The revision of `current`. Between changes, the store's revision may be higher. */
  get revision(): number {
    return this.#read().revision;
  }

  /** Whether the limit leaves entries out of `current`. */
  get more(): boolean {
    return this.#read().more;
  }

  #read(): Window<Value> {
    this.noteRead();
    return this.#initial ?? this.#window;
  }

  /** @internal A range that is read outside of loops must not pause, unless it was given `initial`. */
  noteRead(): void {
    if (!this.#isLazy) this.keep();
  }

  /** Keeps following the store after the last loop has ended, until `close`. */
  keep(): void {
    if (!this.#over) this.#request?.check();
    this.#kept = true;
    this.#start();
  }

  /** Stops following the store, and ends all loops and subscriptions. */
  close(): void {
    this.#over = true;
    // Another Worker request's watch ends with that request, and must not be touched here.
    if (this.#request?.isHere() === false) return;
    this.#stop?.abort();
    this.#settle(new RpcError("canceled", "the live range was closed", { code: "closed" }));
    this.#awaken();
  }

  /**
   * Calls `listener` with the first state, and after changes. Changes within 16 ms are coalesced
   * into one call. Returns a function that unsubscribes. `failed` receives a permanent error;
   * without it, that is an unhandled rejection. With `initial`, the first call is synchronous, as
   * Svelte expects of a store.
   */
  subscribe(
    listener: (entries: ReadonlyMap<string, Entry<Value>>) => void,
    failed?: (error: unknown) => void,
  ): () => void {
    let shown = this.#isLazy ? this.#version : 0;
    if (this.#isLazy) listener(this.current);
    const loop = this.#enter();
    // Each change reaches the listener one microtask later, so a framework renders a group's views at once.
    const awaitChange = (): void => {
      if (shown !== this.#version || this.#over) queueMicrotask(notify);
      else this.#wake.push(() => queueMicrotask(notify));
    };
    const notify = (): void => {
      if (loop.left) return;
      if (shown !== this.#version) {
        shown = this.#version;
        // This comes first, so that a listener that throws still gets the next state.
        if (this.#isGrouped) awaitChange();
        else void pause(LIMITS.liveRestMilliseconds).then(awaitChange);
        listener(this.#window.snapshot());
      } else if (this.#over) {
        loop.leave();
        if (this.#error !== undefined) void Promise.reject(this.#error).catch(failed);
      } else {
        awaitChange();
      }
    };
    awaitChange();
    return loop.leave;
  }

  /**
   * Yields the current state, then the state after each change. Changes are coalesced while the
   * reader is busy.
   */
  [Symbol.asyncIterator](): AsyncGenerator<ReadonlyMap<string, Entry<Value>>, void, void> {
    const loop = this.#enter();
    return cancelable(this.#states(loop, loop.leave), loop.leave);
  }

  /** Counts a loop or a subscription until it leaves. */
  #enter(): { readonly left: boolean; readonly leave: () => void } {
    if (this.#stop !== undefined && !this.#over) this.#request?.check();
    this.#loops += 1;
    const start = (): void => {
      if (!loop.left) this.#start();
    };
    // On a server, Svelte subscribes and unsubscribes within one render, which must not connect.
    if (this.#isLazy) queueMicrotask(start);
    else this.#start();
    const leave = (): void => {
      if (loop.left) return;
      loop.left = true;
      this.#loops -= 1;
      if (this.#loops === 0 && !this.#kept) this.#suspend();
      this.#awaken();
    };
    const loop = { left: false, leave };
    return loop;
  }

  async *#states(
    loop: { readonly left: boolean },
    leave: () => void,
  ): AsyncGenerator<ReadonlyMap<string, Entry<Value>>, void, void> {
    let shown = 0;
    try {
      while (!loop.left) {
        if (shown !== this.#version) {
          shown = this.#version;
          yield this.#window.snapshot();
        } else if (this.#over) {
          if (this.#error !== undefined) throw this.#error;
          return;
        } else {
          await new Promise<void>((resolve) => {
            this.#wake.push(resolve);
          });
        }
      }
    } finally {
      leave();
    }
  }

  #suspend(): void {
    const stop = this.#stop;
    if (stop === undefined) return;
    this.#stop = undefined;
    // The next loop must start from a fresh read.
    if (!this.#over) this.#version = 0;
    stop.abort();
    this.#settle(
      new RpcError("canceled", "every loop over the live range has ended", { code: "closed" }),
    );
  }

  #start(): void {
    if (this.#stop !== undefined || this.#over) return;
    this.#request = ownRequest(
      "a live view",
      ", or read with `consistency: { maxAgeMilliseconds }`",
    );
    const stop = new AbortController();
    this.#stop = stop;
    const { signal, off } = joinSignals(this.#options.signal, stop.signal);
    void this.#run(signal)
      .catch((error: unknown) => {
        if (this.#stop !== stop) return;
        this.#error = error;
        this.#settle(error);
      })
      .finally(() => {
        off();
        if (this.#stop === stop) this.close();
      });
  }

  async #run(signal: AbortSignal): Promise<void> {
    const store = this.#store;
    const { closings } = store;
    const isOver = (): boolean => signal.aborted || store.closings !== closings;
    const options = { ...this.#options, signal };
    const feed = this.#openFeed({ store, shown: this.#shown, options });
    this.#isGrouped = feed.isGrouped;
    signal.addEventListener("abort", () => feed.leave());
    while (!isOver()) {
      try {
        await feed.follow();
      } catch (error) {
        if (isOver() || error instanceof CompactedError) continue;
        // An outage stops the other views too. They don't wait for any other failure.
        if (!isTransient(error) || store.connection.state === "connected") feed.leave();
        if (!isTransient(error)) throw error;
        // Report the outage to callers that await `ready`.
        if (error.status !== "resourceExhausted") this.#settle(error);
        await pause(BACKOFF_MILLISECONDS_MAX, signal);
      }
    }
    feed.leave();
  }

  readonly #shown: ShownWindow<Value> = {
    replace: (window, isFirst) => {
      const isSame = !isFirst && isSameWindow(window, this.#window);
      this.#window = window;
      this.#initial = undefined;
      if (!isSame) this.#publish();
      this.#settle();
    },
    apply: (events) => {
      if (this.#window.apply(events) === "changed") this.#publish();
    },
  };

  #publish(): void {
    this.#version += 1;
    this.#taken?.(this.#window.entries);
    this.#awaken();
  }

  #awaken(): void {
    for (const wake of this.#wake.splice(0)) wake();
  }
}

/**
 * The value of one key, kept up to date until it is closed. With a `fallback`, its type excludes
 * undefined.
 *
 * @example
 * ```ts
 * const color = new LiveValue(store, "config/color", { fallback: "blue" });
 * await color.ready;
 * paint(color.current);
 * const unsubscribe = color.subscribe(paint); // or: for await (const value of color) ...
 * ```
 */
export class LiveValue<Value, const Fallback extends Value | undefined = Value | undefined>
  extends Opaque
  implements AsyncIterable<Value | Extract<Fallback, undefined>>
{
  readonly #range: LiveRange<Value>;
  readonly #key: string;
  readonly #fallback: Value | Extract<Fallback, undefined>;
  /** The latest value that the codec accepted, unless the key was deleted since. */
  #good: { readonly value: Value } | undefined;
  #invalid: ValueError | undefined;

  /**
   * `fallback` is the value before the first read, and while the key is missing or has had no valid
   * value.
   */
  constructor(
    store: Store<Value>,
    key: string,
    options: WaitOptions & {
      /** The value while the key has no valid one. */
      readonly fallback?: Fallback;
      /**
       * The value that a server has read, or undefined if it found none. It is shown until the first
       * read, and never again. As with a range's `initial`, reading `current` doesn't connect.
       */
      readonly initial?: NoInfer<Value> | undefined;
    } = {},
  ) {
    super();
    const { fallback, initial, ...how } = options;
    checkOptions(how, []);
    this.#key = textFrom(key, "a key");
    this.#fallback = fallback as Value | Extract<Fallback, undefined>;
    if (initial !== undefined) this.#good = { value: initial };
    const ofRange = "initial" in options ? { ...how, initial: { entries: [] } } : how;
    this.#range = new LiveRange<Value>(store, key, ofRange, (entries) => this.#take(entries));
  }

  /** Resolves after the first read, like `LiveRange.ready`. */
  get ready(): Promise<void> {
    return this.#range.ready;
  }

  /** The latest valid value. A value that the codec rejects is skipped, and `invalid` says why. */
  get current(): Value | Extract<Fallback, undefined> {
    this.#range.noteRead();
    return this.#value();
  }

  #value(): Value | Extract<Fallback, undefined> {
    return this.#good === undefined ? this.#fallback : this.#good.value;
  }

  /** Why the codec rejects the latest value; undefined if it is valid. */
  get invalid(): ValueError | undefined {
    this.#range.noteRead();
    return this.#invalid;
  }

  /** Stops following the store, and ends all loops and subscriptions. */
  close(): void {
    this.#range.close();
  }

  /** Calls `listener` with `current` and after changes, like `LiveRange.subscribe`. */
  subscribe(
    listener: (value: Value | Extract<Fallback, undefined>) => void,
    failed?: (error: unknown) => void,
  ): () => void {
    const isNew = this.#changeFilter();
    return this.#range.subscribe(() => {
      if (isNew()) listener(this.#value());
    }, failed);
  }

  /** Yields `current`, then each later value. Invalid values are skipped. */
  [Symbol.asyncIterator](): AsyncGenerator<Value | Extract<Fallback, undefined>, void, void> {
    const states = this.#range[Symbol.asyncIterator]();
    return cancelable(this.#values(states), () => void states.return());
  }

  async *#values(
    states: AsyncIterable<unknown>,
  ): AsyncGenerator<Value | Extract<Fallback, undefined>, void, void> {
    const isNew = this.#changeFilter();
    for await (const _entries of states) if (isNew()) yield this.#value();
  }

  /** Returns a test that holds at its first call, and whenever the value has changed since the last. */
  #changeFilter(): () => boolean {
    let shown: object | undefined = {};
    return () => {
      const isNew = shown !== this.#good;
      shown = this.#good;
      return isNew;
    };
  }

  /** Decodes each change on arrival; later, the valid value before an invalid one would be gone. */
  #take(entries: ReadonlyMap<string, Entry<Value>>): void {
    const entry = entries.get(this.#key);
    this.#invalid = undefined;
    if (entry === undefined) {
      this.#good = undefined;
      return;
    }
    try {
      this.#good = { value: entry.value };
    } catch (error) {
      this.#invalid = error as ValueError;
    }
  }
}
