/**
 * Follows a window in the store, and stages each of its states in the client's group of views. Its
 * window runs ahead of the one that the app sees, which gets the same events when the group shows them.
 */
import { pause } from "../../../base/time/timers.ts";
import type { LinkWatchResponse } from "../../../wire/link.ts";
import type { Store } from "../store/store.ts";
import type { Watch, WatchEvent } from "../store/watch.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import type { LiveQuery, Window, WindowSource } from "./live-query.ts";
import { ALONE, joinViews } from "./view-group.ts";
import type { ViewMember } from "./view-group.ts";

/** The pause after a change has made a view read again: at most ten reads a second. */
const REREAD_REST_MILLISECONDS = 100;

/** The window that the app sees. */
export interface ShownWindow<Value> {
  /** `isFirst` is true for the first read of a `follow`. */
  replace(window: Window<Value>, isFirst: boolean): void;
  apply(events: readonly WatchEvent<Value>[]): void;
}

export interface FeedParts<Value> {
  readonly store: Store<Value>;
  readonly shown: ShownWindow<Value>;
  readonly options: WaitOptions & { readonly signal: AbortSignal };
}

/** What gives a `LiveRange` its states. */
export type Feed = Pick<WindowFeed<unknown>, "isGrouped" | "follow" | "leave">;

/** A query whose states come from a feed of its own, such as a live function's. */
export interface FedQuery<Value> extends Pick<LiveQuery<Value>, "store" | "name"> {
  readonly openFeed: (parts: FeedParts<Value>) => Feed;
}

interface WindowParts<Value> extends FeedParts<Value> {
  readonly source: WindowSource<Value>;
}

export class WindowFeed<Value> {
  readonly #parts: WindowParts<Value>;
  #window: Window<Value>;
  /** Undefined while the other views don't wait for this one. */
  #member: ViewMember | undefined;
  #watch: Watch<Value> | undefined;
  /** The window has all events up to this revision. */
  #revision = 0;
  #rested: Promise<void> | undefined;

  /** Entries of `before` that are unchanged keep their identity. */
  constructor(parts: WindowParts<Value>, before: Window<Value>) {
    this.#parts = parts;
    this.#window = before;
    this.#join();
  }

  get isGrouped(): boolean {
    return this.#member?.isGrouped === true;
  }

  /** Lets the other views go on without this one, until its next read succeeds. */
  leave(): void {
    this.#member?.leave();
    this.#member = undefined;
  }

  /** Reads the window, and follows it until the watch ends. After an error it may be called again. */
  async follow(): Promise<void> {
    const { store, source, options } = this.#parts;
    const { closings } = store;
    const first = await this.#read();
    if (store.closings !== closings) return;
    this.#join();
    this.#stageRead(first, true);
    const watch = store.watch(source.watched, {
      fromRevision: first.revision + 1,
      signal: options.signal,
    });
    this.#watch = watch;
    // The events of one revision are buffered, so that nobody sees half of a transaction.
    const changes: WatchEvent<Value>[] = [];
    /** Defined while the window is stale: it is read once it has the events up to this revision. */
    let readAfter: number | undefined;
    for await (const response of watch.responses()) {
      if (options.signal.aborted) return;
      if (response.canceled) continue;
      for (const event of watch.eventsOf(response)) {
        if (event.revision <= this.#revision) continue;
        changes.push(event);
        if (event.more) continue;
        if (readAfter === undefined) this.#member?.reached(event.revision - 1);
        const effect = this.#apply(changes.splice(0), event.revision);
        if (effect !== "stale" || readAfter !== undefined) continue;
        await this.#rested;
        // One read serves all the changes that have arrived by now.
        readAfter = watch.receivedRevision;
      }
      const complete = completeRevision(response);
      if (readAfter !== undefined) {
        if (complete < readAfter) continue;
        await this.#reread();
        readAfter = undefined;
        // The read may be past a revision whose first fragments are buffered.
        if ((changes[0]?.revision ?? 0) <= this.#revision) changes.length = 0;
      }
      this.#member?.reached(complete);
    }
  }

  #join(): void {
    const { store, source } = this.#parts;
    this.#member ??= source.isAlone ? ALONE : joinViews(store, () => this.#watch?.progress());
  }

  #apply(events: readonly WatchEvent<Value>[], revision: number): "staged" | "stale" {
    this.#revision = revision;
    if (this.#window.apply(events) === "stale") return "stale";
    this.#member?.stage(revision, () => this.#parts.shown.apply(events));
    return "staged";
  }

  async #reread(): Promise<void> {
    for (;;) {
      const window = await this.#read();
      this.#rested = pause(REREAD_REST_MILLISECONDS, this.#parts.options.signal);
      // A read with a weaker consistency may lag behind the watch.
      if (window.revision >= this.#revision) return this.#stageRead(window, false);
      await this.#rested;
    }
  }

  async #read(): Promise<Window<Value>> {
    const { source, options } = this.#parts;
    const window = await source.read(options, this.#window);
    options.signal.throwIfAborted();
    return window;
  }

  #stageRead(window: Window<Value>, isFirst: boolean): void {
    this.#window = window.copy();
    this.#revision = window.revision;
    this.#member?.stage(window.revision, () => this.#parts.shown.replace(window, isFirst));
  }
}

/** Returns the revision up to which a watch has sent all events with this response. */
function completeRevision({ events, fragment, header }: LinkWatchResponse): number {
  const revision = events.at(-1)?.kv.modRevision ?? header.revision;
  return fragment ? revision - 1 : revision;
}
