/**
 * The watch registry of a window. A watcher that needs a revision below the window's floor gets it from a
 * watch at the source, and returns to the window as soon as that has its next revision. Its client notices
 * nothing, and only the source can tell it that a revision was compacted. No watcher gets ahead of the
 * window, or a later progress notification would make its client resume too early.
 *
 * Watchers of the same events that wait together share one such watch, from the earliest of their
 * revisions. So a crowd that resumes after an outage is a few watches at the source.
 *
 * A watch at the source can't be paused. So a watcher whose sink is full leaves that watch, keeps the rest of its
 * batch, and continues on a new watch once it has delivered that.
 *
 * A client that resumes within a revision names the last key that it has got. Only the source knows that key's
 * place, so such a watcher has a watch of its own there, and its client is told what the source has decided.
 */
import { type Bytes, equalBytes, toBinaryString } from "../base/bytes.ts";
import type { Event, KeyValue, RevisionEvents } from "../mvcc/types.ts";
import type { Resumption, WatchBatch, Watcher, WatcherOptions } from "../mvcc/watch-registry.ts";
import type { WatcherSink, WatchRegistry } from "../mvcc/watch-registry.ts";
import type { Caller, WatchHandle } from "../transport/caller.ts";
import type { LinkWatchResponse } from "../wire/link.ts";
import { bytesOfEvent, cutBatch } from "./batch-cut.ts";
import type { EventWindow } from "./event-window.ts";

/** The watches at the source at a time. Further watchers wait. */
const CATCH_UPS_MAX = 64;
/** The bytes of events that wait for full sinks: four of the source's largest batches. Others are read again. */
const HELD_BYTES_MAX = 16 * 1024 * 1024;

/** A position in a watcher's events: before the one with this number within its revision. */
interface EventPosition {
  readonly revision: number;
  readonly number: number;
}

/** One watch at the source. */
interface CatchUp {
  readonly watchers: Set<WindowWatcher>;
  handle: WatchHandle | undefined;
  next: EventPosition;
  /** Its first place, if the source can resume within a revision. */
  readonly start: EventPosition;
  /** Set while the source repeats the events up to this key, which the watcher's client has already. */
  repeatsUpTo: Bytes | undefined;
}

class WindowWatcher implements Watcher {
  readonly options: WatcherOptions;
  readonly cancel: () => void;
  /** The next event to deliver. In the window it is kept only within a revision. */
  next: EventPosition;
  /** The key of the event before `next`, if that is within a revision. */
  lastKey: Bytes | undefined;
  /** The events from `next` on that its sink has had no room for. It then has no `catchUp`. */
  held: { readonly batch: WatchBatch; readonly bytes: number } | undefined;
  /** Its registration at the window, unless it is behind the floor. */
  inWindow: Watcher | undefined;
  catchUp: CatchUp | undefined;
  /** Its client's wish to start within a revision, until that has been decided. */
  #undecided: Resumption | undefined;
  #afterKey: Bytes | undefined;

  constructor(options: WatcherOptions, revision: number, cancel: () => void) {
    this.options = options;
    this.next = { revision, number: 0 };
    this.cancel = cancel;
    this.#undecided = options.resumption;
    this.#afterKey = options.resumption?.afterKey;
  }

  /** While it is in a revision that it has resumed: the key after which `next.number` counts. */
  get origin(): Bytes | undefined {
    return this.next.revision === this.options.startRevision ? this.#afterKey : undefined;
  }

  /** Tells its client whether it starts within its revision. Only the first decision counts. */
  decide(isWithin: boolean): void {
    const resumption = this.#undecided;
    if (resumption === undefined) return;
    this.#undecided = undefined;
    if (!isWithin) this.#afterKey = undefined;
    resumption.decided(isWithin);
  }

  get synced(): boolean {
    return this.inWindow?.synced === true;
  }

  get nextRevision(): number {
    return this.inWindow?.nextRevision ?? this.next.revision;
  }

  deliver(batch: WatchBatch): boolean {
    if (!this.options.sink.deliver(this, batch)) return false;
    this.next = placeAfter(this.next, batch);
    this.lastKey = batch.isPartial === true ? batch.events.at(-1)?.kv.key.slice() : undefined;
    return true;
  }

  /** Delivers a batch in the sizes that the sink wants, and returns what the sink has no room for. */
  deliverInParts(batch: WatchBatch): WatchBatch | undefined {
    for (let left: WatchBatch | undefined = batch; left !== undefined;) {
      const { head, rest } = cutBatch(left, this.options.sink.batchBytes?.() ?? Infinity);
      if (!this.deliver(head)) return left;
      left = rest;
    }
    return undefined;
  }
}

export class CatchUps implements WatchRegistry {
  readonly #window: EventWindow;
  readonly #source: () => Pick<Caller, "watch"> | undefined;
  /** The watchers behind the floor, longest waiting first. */
  readonly #behind = new Set<WindowWatcher>();
  readonly #running = new Set<CatchUp>();
  /** The sum of the watchers' held bytes. */
  #heldBytes = 0;

  /** `source` returns undefined while there is no connection. */
  constructor(window: EventWindow, source: () => Pick<Caller, "watch"> | undefined) {
    this.#window = window;
    this.#source = source;
  }

  get isCatchUpDue(): boolean {
    return this.#window.watches.isCatchUpDue;
  }

  get watcherCount(): number {
    return this.#window.watches.watcherCount + this.#behind.size;
  }

  get laggingCount(): number {
    return this.#window.watches.laggingCount + this.#behind.size;
  }

  watch(options: WatcherOptions): Watcher {
    const revision = options.startRevision || this.#window.revision + 1;
    const watcher: WindowWatcher = new WindowWatcher(options, revision, () => this.#leave(watcher));
    if (watcher.origin === undefined) this.#enterWindow(watcher);
    else this.#behind.add(watcher);
    return watcher;
  }

  notify(revisions: readonly RevisionEvents[]): void {
    this.#window.watches.notify(revisions);
  }

  /** The source reports progress only for a watch that has caught up, so each pass asks again. */
  catchUp(): boolean {
    const hasMore = this.#window.watches.catchUp();
    if (hasMore) return true;
    for (const { handle } of this.#running) handle?.progress?.();
    for (const watcher of this.#behind) this.#deliverHeld(watcher);
    this.#startWaiting();
    return false;
  }

  previous(key: Bytes, revision: number): KeyValue | undefined {
    return this.#window.watches.previous(key, revision);
  }

  /** No watcher gets ahead of the window, so a revision that the window has yet to reach comes whole. */
  subAfter(_key: Bytes, revision: number): "later" | undefined {
    return revision > 0 && revision <= this.#window.revision ? "later" : undefined;
  }

  #enterWindow(watcher: WindowWatcher): void {
    const sink: WatcherSink = {
      deliver: (_, batch) => watcher.deliver(batch),
      isFull: () => watcher.options.sink.isFull?.() === true,
      batchBytes: () => watcher.options.sink.batchBytes?.() ?? Infinity,
      compacted: ({ nextRevision: revision }) => {
        if (revision !== watcher.next.revision) watcher.next = { revision, number: 0 };
        watcher.inWindow = undefined;
        this.#behind.add(watcher);
      },
    };
    const startRevision = watcher.next.revision;
    watcher.inWindow = this.#window.watches.watch({ ...watcher.options, startRevision, sink });
  }

  #leave(watcher: WindowWatcher): void {
    watcher.inWindow?.cancel();
    this.#behind.delete(watcher);
    this.#dropHeld(watcher);
    this.#detach(watcher);
  }

  /** Takes a watcher off its watch at the source. Unless it leaves, a later pass starts another. */
  #detach(watcher: WindowWatcher): void {
    const { catchUp } = watcher;
    watcher.catchUp = undefined;
    if (catchUp?.watchers.delete(watcher) !== true || catchUp.watchers.size > 0) return;
    this.#running.delete(catchUp);
    catchUp.handle?.close();
  }

  #startWaiting(): void {
    const source = this.#source();
    if (source === undefined) return;
    const groups = new Map<string | WindowWatcher, Set<WindowWatcher>>();
    for (const watcher of this.#behind) {
      if (watcher.catchUp !== undefined || watcher.held !== undefined) continue;
      if (watcher.options.sink.isFull?.() === true) continue;
      const name = watcher.origin === undefined ? nameOfEvents(watcher.options) : watcher;
      if (!groups.has(name) && groups.size + this.#running.size >= CATCH_UPS_MAX) continue;
      groups.set(name, (groups.get(name) ?? new Set<WindowWatcher>()).add(watcher));
    }
    for (const watchers of groups.values()) void this.#run(source, watchers);
  }

  async #run(source: Pick<Caller, "watch">, watchers: Set<WindowWatcher>): Promise<void> {
    const { options, next, lastKey, origin } = [...watchers].reduce((one, other) =>
      isBefore(other.next, one.next) ? other : one,
    );
    const afterKey = next.number > 0 ? lastKey : origin;
    const { key, rangeEnd, filters, previousKv = false } = options;
    const catchUp: CatchUp = {
      watchers,
      handle: undefined,
      next: { ...next, number: 0 },
      start: next,
      repeatsUpTo: undefined,
    };
    for (const watcher of watchers) watcher.catchUp = catchUp;
    this.#running.add(catchUp);
    const end = (): void => watchers.forEach((watcher) => this.#detach(watcher));
    const { noPut, noDelete } = filters;
    const create = { key, rangeEnd, noPut, noDelete, previousKv, startRevision: next.revision };
    try {
      catchUp.handle = await source.watch(
        {
          ...create,
          progressNotify: false,
          watchId: 0n,
          fragment: false,
          resumable: true,
          afterKey,
        },
        { response: (response) => this.#take(catchUp, response), end },
      );
      if (watchers.size === 0) catchUp.handle.close();
    } catch {
      // The feed meets the same failure, and reports it.
      end();
    }
  }

  #take(catchUp: CatchUp, response: LinkWatchResponse): void {
    const { created, canceled, compactRevision, fragment, header } = response;
    let { events } = response;
    if (canceled) {
      for (const watcher of catchUp.watchers) this.#canceled(watcher, compactRevision);
      return;
    }
    if (created) return this.#created(catchUp, fragment);
    // Progress says nothing while a revision is incomplete.
    if (events.length === 0 && catchUp.next.number > 0) return;
    const last = events.at(-1)?.kv.modRevision ?? header.revision;
    const { repeatsUpTo } = catchUp;
    if (repeatsUpTo !== undefined) {
      const position = events.findIndex(({ kv }) => equalBytes(kv.key, repeatsUpTo));
      if (position < 0) return;
      catchUp.repeatsUpTo = undefined;
      events = events.slice(position + 1);
    }
    const { revision } = this.#window;
    const batch: WatchBatch = {
      events: last > revision ? events.filter(({ kv }) => kv.modRevision <= revision) : events,
      isPartial: fragment && last <= revision,
      headerRevision: Math.min(header.revision, revision),
      lastRevision: Math.min(last, revision),
      encoded: new Map(),
    };
    const from = catchUp.next;
    catchUp.next = placeAfter(from, batch);
    for (const watcher of catchUp.watchers) this.#serve(watcher, batch, from);
  }

  #created(catchUp: CatchUp, isWithin: boolean): void {
    if (isWithin) catchUp.next = catchUp.start;
    for (const watcher of catchUp.watchers) {
      watcher.decide(isWithin);
      // An earlier watch at the source has found that key exactly once in the revision.
      if (!isWithin) catchUp.repeatsUpTo = watcher.origin;
    }
  }

  #serve(watcher: WindowWatcher, batch: WatchBatch, from: EventPosition): void {
    const events = eventsFrom(watcher.next, batch.events, from);
    if (events.length > 0) {
      const own = events === batch.events ? batch : { ...batch, events, encoded: new Map() };
      const left = watcher.deliverInParts(own);
      if (left !== undefined) return this.#hold(watcher, left);
    } else if (batch.isPartial !== true && batch.lastRevision >= watcher.next.revision) {
      watcher.next = placeAfter(from, batch);
    }
    this.#returnToWindow(watcher);
  }

  #hold(watcher: WindowWatcher, batch: WatchBatch): void {
    this.#detach(watcher);
    let bytes = 0;
    for (const event of batch.events) bytes += bytesOfEvent(event);
    if (this.#heldBytes + bytes > HELD_BYTES_MAX || !this.#behind.has(watcher)) return;
    watcher.held = { batch, bytes };
    this.#heldBytes += bytes;
  }

  #dropHeld(watcher: WindowWatcher): void {
    this.#heldBytes -= watcher.held?.bytes ?? 0;
    watcher.held = undefined;
  }

  #deliverHeld(watcher: WindowWatcher): void {
    const { held, options } = watcher;
    if (held === undefined || options.sink.isFull?.() === true) return;
    this.#dropHeld(watcher);
    const left = watcher.deliverInParts(held.batch);
    if (left === undefined) this.#returnToWindow(watcher);
    else this.#hold(watcher, left);
  }

  /** Does nothing unless the window has the watcher's next revision. */
  #returnToWindow(watcher: WindowWatcher): void {
    const { revision, number } = watcher.next;
    if (watcher.origin !== undefined) return;
    // The sink may have cancelled the watcher.
    if (number > 0 || revision < this.#window.watchFloor || !this.#behind.has(watcher)) return;
    this.#leave(watcher);
    this.#enterWindow(watcher);
  }

  #canceled(watcher: WindowWatcher, compactRevision: number): void {
    if (watcher.next.revision >= compactRevision) return this.#detach(watcher);
    this.#leave(watcher);
    watcher.decide(false);
    watcher.options.sink.compacted(watcher, compactRevision);
  }
}

function nameOfEvents({ key, rangeEnd, filters, previousKv }: WatcherOptions): string {
  const flags = [filters.noPut, filters.noDelete, previousKv === true].join();
  return `${flags} ${key.length} ${toBinaryString(key)}${toBinaryString(rangeEnd)}`;
}

function isBefore(one: EventPosition, other: EventPosition): boolean {
  return (one.revision - other.revision || one.number - other.number) < 0;
}

/** Returns the place after a batch that began at `from`. A partial batch is within one revision. */
function placeAfter(
  from: EventPosition,
  { events, isPartial, lastRevision }: WatchBatch,
): EventPosition {
  if (isPartial !== true) return { revision: lastRevision + 1, number: 0 };
  const earlier = from.revision === lastRevision ? from.number : 0;
  return { revision: lastRevision, number: earlier + events.length };
}

/** Returns those events from `wanted` on. They begin at `from`. */
function eventsFrom(
  wanted: EventPosition,
  events: readonly Event[],
  from: EventPosition,
): readonly Event[] {
  const first = events.findIndex(({ kv }) => kv.modRevision >= wanted.revision);
  if (first < 0) return [];
  const delivered = wanted.number - (from.revision === wanted.revision ? from.number : 0);
  const skipped = first + Math.max(0, delivered);
  return skipped === 0 ? events : events.slice(skipped);
}
