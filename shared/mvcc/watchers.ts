/**
 * The watch registry of a store. A watcher is in one of three states:
 *
 *     synced   in `#synced`, served by `notify`; it has got everything up to the notified revision
 *     lagging  in the queue `#lagging`; `catchUp` serves it history from its `nextRevision` until that passes the
 *              store's revision. A watcher whose sink is full starts lagging at the refused revision
 *     gone     cancelled, or told that a revision that it needs was compacted
 *
 * Every transition happens within one synchronous call, and history is read up to the store's
 * revision, so no revision is missed or delivered twice. However slow a watcher is, it buffers no
 * events, only its next revision.
 *
 * One pass of `catchUp` reads one window of history, once, for all lagging watchers whose next
 * revision lies in it. The window starts at the revision of the first watcher in the queue, and is
 * bounded by rows and bytes, but never splits a revision. A watcher that was served and still lags
 * moves to the end of the queue, so one that is far behind doesn't starve the others. No history is
 * read for watchers with full sinks.
 *
 * The events of a revision that is written in steps aren't kept. The watchers that they match start
 * lagging when it is published. A window ends before a revision that exceeds a pass's budget by
 * itself, and a `RevisionScan` serves that one, a step per pass.
 */
import { assert } from "../base/assert.ts";
import type { Bytes } from "../base/bytes.ts";
import { LIMITS } from "../base/limits.ts";
import { damageOrThrow } from "../base/storage-damage.ts";
import {
  findSub,
  type History,
  readEvent,
  readPrevious,
  ROWS_PER_EVENT,
  withPrevious,
} from "./history.ts";
import { changeOfRevisionRow, FIRST_REVISION, revisionRow } from "./key-layout.ts";
import { RevisionScan, type Scanned } from "./revision-scan.ts";
import type { StepBudget } from "./store.ts";
import type { Event, KeyValue, RevisionEvents } from "./types.ts";
import { isFilteredOut, type WatchGroup, WatchGroups } from "./watch-groups.ts";
import type { WatchBatch, Watcher, WatcherOptions, WatchRegistry } from "./watch-registry.ts";

/** Watchers that one catch-up pass serves (etcd: the same). */
export const WATCHERS_PER_PASS_MAX = 512;

/** What the registry reads from its store. */
export interface WatchSource extends History {
  readonly revision: number;
  /** True while the next revision is partly written. */
  readonly hasUnpublished?: boolean;
  /**
   * The first revision whose events are all in history. Except in a replica, it is the compacted
   * revision.
   */
  readonly watchFloor: number;
}

class RegisteredWatcher implements Watcher {
  readonly options: WatcherOptions;
  readonly #registry: Watchers;
  state: "synced" | "lagging" | "gone" = "gone";
  /**
   * If lagging, the next revision to deliver. If synced, the first that it wants; later notified
   * ones were delivered.
   */
  fromRevision: number;
  /** If lagging at a revision that is too large for a window, its next position in that revision. */
  fromSub: number | undefined;
  /** Whether it takes part in the current scan. */
  isScanned = false;
  /** If lagging, whether its sink was full at the last check. */
  refused = false;

  constructor(registry: Watchers, options: WatcherOptions, fromRevision: number) {
    this.#registry = registry;
    this.options = options;
    this.fromRevision = fromRevision;
    this.fromSub = options.startSub;
  }

  get synced(): boolean {
    return this.state === "synced";
  }

  get nextRevision(): number {
    if (this.state !== "synced") return this.fromRevision;
    return Math.max(this.fromRevision, this.#registry.notifiedRevision + 1);
  }

  cancel(): void {
    this.#registry.cancel(this);
  }
}

const STEP: StepBudget = { rows: LIMITS.stepRowsMax, bytes: LIMITS.stepBytesMax };

/** The revisions [from, end) that one pass may read. */
interface Window {
  readonly from: number;
  readonly end: number;
}

export class Watchers implements WatchRegistry {
  readonly #source: WatchSource;
  readonly #synced = new WatchGroups<RegisteredWatcher>();
  /** The lagging watchers, in the order in which they are served. */
  readonly #lagging = new Set<RegisteredWatcher>();
  #syncedCount = 0;
  #notifiedRevision: number;
  readonly #step: StepBudget;
  /**
   * While a revision is unpublished: the synced groups that it may concern. After a restart its
   * earlier steps are unknown, so it may concern all.
   */
  #concerned: Set<WatchGroup<RegisteredWatcher>> | "all" | undefined;
  #scan: RevisionScan<RegisteredWatcher> | undefined;
  isCatchUpDue = false;

  constructor(source: WatchSource, step = STEP) {
    this.#source = source;
    this.#step = step;
    this.#notifiedRevision = source.revision;
    this.#concerned = source.hasUnpublished === true ? "all" : undefined;
  }

  get watcherCount(): number {
    return this.#syncedCount + this.#lagging.size;
  }

  get laggingCount(): number {
    return this.#lagging.size;
  }

  /** The last revision that was passed to `notify`. */
  get notifiedRevision(): number {
    return this.#notifiedRevision;
  }

  watch(options: WatcherOptions): Watcher {
    assert(options.startRevision >= 0, "the start revision is not negative");
    const next = this.#source.revision + 1;
    const from = options.startRevision === 0 ? next : options.startRevision;
    assert(options.startSub === undefined || from < next, "a start position lies in history");
    const watcher = new RegisteredWatcher(this, options, from);
    if (from >= next) this.#enterSynced(watcher);
    else this.#enterLagging(watcher);
    return watcher;
  }

  cancel(watcher: RegisteredWatcher): void {
    if (watcher.state === "synced") {
      watcher.fromRevision = watcher.nextRevision;
      this.#leaveSynced(watcher);
    }
    this.#lagging.delete(watcher);
    watcher.state = "gone";
  }

  notify(revisions: readonly RevisionEvents[]): void {
    for (const { revision, events, isUnpublished } of revisions) {
      assert(revision > this.#notifiedRevision, "revision {} was notified before", revision);
      if (isUnpublished === true) {
        this.#noteConcerned(events);
        continue;
      }
      assert(revision <= this.#source.revision, "events are notified once they are visible");
      if (this.#concerned !== undefined) this.#leaveToHistory(revision, events);
      else if (this.#syncedCount > 0) this.#deliver(revision, events);
      this.#notifiedRevision = revision;
    }
  }

  catchUp(): boolean {
    this.isCatchUpDue = false;
    const served = this.#pickLagging();
    try {
      if (served !== undefined) this.#serve(served.watchers, served.window);
    } catch (error) {
      this.#cancelAtDamage(served?.watchers ?? [], error);
    }
    try {
      this.#scan ??= this.#openScan();
      if (this.#scan !== undefined) this.#advanceScan(this.#scan);
    } catch (error) {
      this.#scan = undefined;
      this.#cancelAtDamage(
        [...this.#lagging].filter(({ isScanned }) => isScanned),
        error,
      );
    }
    if (this.#scan !== undefined) return true;
    for (const watcher of this.#lagging) if (!watcher.refused) return true;
    return false;
  }

  /** Cancels the watchers that share a read which has met damage, so that all others go on. */
  #cancelAtDamage(watchers: readonly RegisteredWatcher[], error: unknown): void {
    const damage = damageOrThrow(error);
    for (const watcher of watchers) {
      const { sink } = watcher.options;
      if (sink.damaged === undefined) throw error;
      this.cancel(watcher);
      sink.damaged(damage);
    }
  }

  previous(key: Bytes, revision: number): KeyValue | undefined {
    return readPrevious(this.#source, key, revision);
  }

  subAfter(key: Bytes, revision: number): number | undefined {
    const source = this.#source;
    const isInHistory = revision >= source.watchFloor && revision <= source.revision;
    const sub =
      isInHistory && revision > FIRST_REVISION ? findSub(source, key, revision) : undefined;
    return sub === undefined ? undefined : sub + 1;
  }

  /**
   * Called after a snapshot has moved the store to a later revision. The skipped revisions come
   * from history.
   */
  reload(): void {
    for (const watcher of this.#synced.members()) {
      if (watcher.nextRevision > this.#source.revision) continue;
      this.#fallBehind(watcher, watcher.nextRevision);
      watcher.refused = false;
    }
    this.#notifiedRevision = this.#source.revision;
    this.#concerned = this.#source.hasUnpublished === true ? "all" : undefined;
  }

  #noteConcerned(events: readonly Event[]): void {
    const concerned = (this.#concerned ??= new Set());
    if (concerned === "all" || this.#syncedCount === 0) return;
    for (const { type, kv } of events) {
      this.#synced.forEachAt(kv.key, (group) => {
        if (!isFilteredOut(group.filters, type === "delete")) concerned.add(group);
      });
    }
  }

  /** Handles the last step of a revision that took several. */
  #leaveToHistory(revision: number, events: readonly Event[]): void {
    this.#noteConcerned(events);
    const concerned = this.#concerned ?? [];
    this.#concerned = undefined;
    const watchers =
      concerned === "all"
        ? this.#synced.members()
        : [...concerned].flatMap(({ members }) => [...members]);
    for (const watcher of watchers) {
      if (watcher.fromRevision > revision) continue;
      this.#fallBehind(watcher, revision);
      watcher.refused = false;
      this.isCatchUpDue = true;
    }
  }

  #deliver(revision: number, events: readonly Event[]): void {
    for (const event of events) this.#synced.match(event);
    for (const { group, match } of this.#synced.takeMatches()) {
      const batch = match.batch(revision);
      for (const watcher of group.members) {
        if (watcher.fromRevision > revision) continue;
        try {
          if (watcher.options.sink.deliver(watcher, batch)) continue;
        } catch (error) {
          this.#cancelAtDamage([watcher], error);
        }
        this.#fallBehind(watcher, revision);
      }
    }
  }

  #enterSynced(watcher: RegisteredWatcher): void {
    watcher.state = "synced";
    const group = this.#synced.add(watcher, watcher.options, watcher.options.filters);
    // It may match the steps that were written before it came.
    if (this.#concerned !== "all") this.#concerned?.add(group);
    this.#syncedCount += 1;
  }

  #leaveSynced(watcher: RegisteredWatcher): void {
    this.#synced.remove(watcher, watcher.options, watcher.options.filters);
    this.#syncedCount -= 1;
  }

  #enterLagging(watcher: RegisteredWatcher): void {
    watcher.state = "lagging";
    watcher.refused = false;
    this.#lagging.add(watcher);
  }

  /** Makes a synced watcher lag at `revision`, unless it was cancelled meanwhile. */
  #fallBehind(watcher: RegisteredWatcher, revision: number): void {
    if (watcher.state !== "synced") return;
    this.#leaveSynced(watcher);
    watcher.fromRevision = revision;
    this.#enterLagging(watcher);
    watcher.refused = true;
  }

  /** Picks the watchers and the window of the next pass. It cancels and notifies compacted watchers. */
  #pickLagging(): { watchers: RegisteredWatcher[]; window: Window } | undefined {
    const { revision, watchFloor } = this.#source;
    const compacted: RegisteredWatcher[] = [];
    const watchers: RegisteredWatcher[] = [];
    let from = -1;
    // Each revision has at least one row.
    const windowMax = LIMITS.stepRowsMax;
    for (const watcher of this.#lagging) {
      const next = watcher.fromRevision;
      if (next < watchFloor) {
        compacted.push(watcher);
        continue;
      }
      if (watcher.isScanned) continue;
      watcher.refused = watcher.options.sink.isFull?.() === true;
      if (watcher.refused || watcher.fromSub !== undefined) continue;
      if (from < 0) from = next;
      if (next < from || next >= from + windowMax) continue;
      watchers.push(watcher);
      if (watchers.length === WATCHERS_PER_PASS_MAX) break;
    }
    for (const watcher of compacted) {
      this.cancel(watcher);
      watcher.options.sink.compacted(watcher, watchFloor);
    }
    if (watchers.length === 0) return undefined;
    return { watchers, window: { from, end: Math.min(from + windowMax, revision + 1) } };
  }

  #serve(watchers: readonly RegisteredWatcher[], window: Window): void {
    const { revision } = this.#source;
    const groups = new WatchGroups<RegisteredWatcher>();
    for (const watcher of watchers) {
      groups.add(watcher, watcher.options, watcher.options.filters, watcher.fromRevision);
    }
    const previousKv = watchers.some(({ options }) => options.previousKv === true);
    const wanted = watchers.map(({ options }) => options.sink.batchBytes?.() ?? Infinity);
    const step = { rows: this.#step.rows, bytes: Math.min(this.#step.bytes, ...wanted) };
    const { end, isLarge } = this.#matchHistory(groups, window, { previousKv, step });
    const refused = new Set<RegisteredWatcher>();
    for (const { group, match } of groups.takeMatches()) {
      const batch: WatchBatch = match.batch(end - 1);
      for (const watcher of group.members) {
        if (watcher.state !== "lagging") continue;
        if (!watcher.options.sink.deliver(watcher, batch)) refused.add(watcher);
      }
    }
    for (const watcher of watchers) {
      if (watcher.state !== "lagging") continue;
      if (isLarge && watcher.fromRevision <= end && !refused.has(watcher)) watcher.fromSub = 0;
      // A watcher past the end keeps its place in the queue: the pass stopped before reaching its
      // revision.
      if (watcher.fromRevision >= end && watcher.fromRevision <= revision) continue;
      if (!refused.has(watcher)) watcher.fromRevision = Math.max(watcher.fromRevision, end);
      this.#requeue(watcher, refused.has(watcher));
    }
  }

  /** Moves a watcher that was served to the end of the queue, unless it has caught up. */
  #requeue(watcher: RegisteredWatcher, refused: boolean): void {
    this.#lagging.delete(watcher);
    if (watcher.fromRevision > this.#source.revision) return this.#enterSynced(watcher);
    this.#enterLagging(watcher);
    watcher.refused = refused;
  }

  /**
   * Matches the window's changes. Returns the first revision that it didn't match, and whether that
   * one is too large for a window.
   */
  #matchHistory(
    groups: WatchGroups<RegisteredWatcher>,
    window: Window,
    { previousKv, step }: { readonly previousKv: boolean; readonly step: StepBudget },
  ): { readonly end: number; readonly isLarge: boolean } {
    const all = { rows: 0, bytes: 0 };
    let current = { main: window.from, rows: 0, bytes: 0, events: [] as Event[] };
    let stopped: { readonly end: number; readonly isLarge: boolean } | undefined;
    const start = revisionRow({ main: window.from, sub: 0, tombstone: false });
    const stop = revisionRow({ main: window.end, sub: 0, tombstone: false });
    this.#source.reader.scan("revision", { start, end: stop }, (row, key) => {
      const change = changeOfRevisionRow(row);
      if (change.main > current.main) {
        for (const event of current.events) groups.match(event);
        all.rows += current.rows;
        all.bytes += current.bytes;
        current = { main: change.main, rows: 0, bytes: 0, events: [] };
        if (reaches(all, step)) stopped = { end: change.main, isLarge: false };
      } else if (reaches(current, step)) stopped = { end: change.main, isLarge: true };
      if (stopped !== undefined) return false;
      current.rows += 1;
      if (!groups.covers(key)) return true;
      const plain = readEvent(this.#source, change, key);
      const event = previousKv ? withPrevious(this.#source, plain) : plain;
      current.rows += ROWS_PER_EVENT;
      current.bytes += key.length + event.kv.value.length + (event.previous?.value.length ?? 0);
      current.events.push(event);
      return true;
    });
    if (stopped !== undefined) return stopped;
    for (const event of current.events) groups.match(event);
    return { end: window.end, isLarge: false };
  }

  /** Opens a scan for the first watcher at a large revision, and all others at its position. */
  #openScan(): RevisionScan<RegisteredWatcher> | undefined {
    let scan: RevisionScan<RegisteredWatcher> | undefined;
    let sub: number | undefined;
    for (const watcher of this.#lagging) {
      const { fromRevision: main, fromSub, options } = watcher;
      if (fromSub === undefined) continue;
      watcher.refused = options.sink.isFull?.() === true;
      if (watcher.refused) continue;
      sub ??= fromSub;
      scan ??= new RevisionScan(this.#source, { main, sub });
      if (main !== scan.revision || fromSub !== sub) continue;
      scan.add(watcher);
      watcher.isScanned = true;
    }
    return scan;
  }

  #advanceScan(scan: RevisionScan<RegisteredWatcher>): void {
    // Rows of a compacted revision may be missing. The next passes tell the scan's watchers.
    const isCompacted = scan.revision < this.#source.watchFloor;
    if (!isCompacted) for (const each of scan.advance(this.#step)) this.#deliverScanned(scan, each);
    if (isCompacted || scan.isDone) this.#scan = undefined;
  }

  #deliverScanned(
    { revision }: RevisionScan<RegisteredWatcher>,
    { members, events, nextSub }: Scanned<RegisteredWatcher>,
  ): void {
    const batch: WatchBatch = {
      events,
      isPartial: nextSub !== undefined,
      headerRevision: revision,
      lastRevision: revision,
      encoded: new Map(),
    };
    for (const watcher of members) {
      if (watcher.state !== "lagging") continue;
      watcher.isScanned = false;
      const isTaken = events.length === 0 || watcher.options.sink.deliver(watcher, batch);
      // The sink may have cancelled it.
      if (!this.#lagging.has(watcher)) continue;
      if (isTaken) watcher.fromSub = nextSub;
      if (isTaken && nextSub === undefined) watcher.fromRevision = revision + 1;
      this.#requeue(watcher, !isTaken);
    }
  }
}

function reaches(spent: StepBudget, budget: StepBudget): boolean {
  return spent.rows >= budget.rows || spent.bytes >= budget.bytes;
}
