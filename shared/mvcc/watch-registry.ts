/**
 * The interface for watching a store. Synced watchers get their events at `notify`. Lagging ones,
 * which started in the past or have a full sink, are served from history by `catchUp`, in bounded
 * passes, until they are synced again. Each watcher sees every matching revision once and in order,
 * or is told that it was compacted.
 */
import type { Bytes } from "../base/bytes.ts";
import type { StorageDamage } from "../base/storage-damage.ts";
import type { Event, KeyValue, RevisionEvents } from "./types.ts";

export interface WatchFilters {
  readonly noPut: boolean;
  readonly noDelete: boolean;
}

/** A start within a revision, at a registry that must ask another one whether that is possible. */
export interface Resumption {
  readonly afterKey: Bytes;
  /** Is called before the sink gets anything. With false, the watcher gets its first revision whole. */
  decided(isWithin: boolean): void;
}

/** The caller must have rejected empty ranges and negative start revisions. */
export interface WatcherOptions {
  readonly key: Bytes;
  readonly rangeEnd: Bytes;
  /**
   * The first revision to deliver; 0 means the one after the current revision. It may be in the
   * future.
   */
  readonly startRevision: number;
  /** The position in that revision at which to start, from `WatchRegistry.subAfter`. */
  readonly startSub?: number | undefined;
  /** In place of `startSub`, if `subAfter` has returned "later". */
  readonly resumption?: Resumption | undefined;
  readonly filters: WatchFilters;
  readonly sink: WatcherSink;
  /** The sink sends previous values, so they count towards the size of a batch. */
  readonly previousKv?: boolean;
  /**
   * A revision whose matching events have this many bytes (`keyValueBytes`) may be delivered in
   * parts. By default every revision is delivered whole.
   */
  readonly partBytes?: number;
}

/**
 * The matching events of one or more revisions. All watchers that match the same events get the
 * same object, so each encoder can cache its output in `encoded`, under its own name.
 */
export interface WatchBatch {
  /** Whole revisions, ascending, or a part of one; at least one event. */
  readonly events: readonly Event[];
  /** The watcher's next batch continues this revision, unless it is compacted before. */
  readonly isPartial?: boolean;
  /**
   * The header's revision: the last one that the batch covers, because some clients resume after it. As in
   * etcd, that is the events' own for a live batch, and the store's for history that is read to its end.
   */
  readonly headerRevision: number;
  readonly lastRevision: number;
  readonly encoded: Map<string, unknown>;
}

export interface WatcherSink {
  /**
   * Takes a batch, or returns false as backpressure. The watcher then lags, and `catchUp` delivers
   * the events again.
   */
  deliver(watcher: Watcher, batch: WatchBatch): boolean;
  /** Whether `deliver` would return false. If provided, it is checked before history is read. */
  isFull?(): boolean;
  /**
   * Returns the bytes that the sink wants in its next batch from history. That lowers the size of a pass,
   * and `partBytes`.
   */
  batchBytes?(): number;
  /** Reports that a revision that the watcher needs was compacted. The watcher is already cancelled. */
  compacted(watcher: Watcher, compactRevision: number): void;
  /** Reports that the read of its events has met damage. The watcher is already cancelled. */
  damaged?(damage: StorageDamage): void;
}

export interface Watcher {
  readonly options: WatcherOptions;
  /** True when everything up to the store's revision was delivered, or didn't match. */
  readonly synced: boolean;
  /** The next revision to deliver. */
  readonly nextRevision: number;
  cancel(): void;
}

export interface WatchRegistry {
  watch(options: WatcherOptions): Watcher;
  /**
   * Delivers new events. Each revision must be passed once, in order, after it is visible in the
   * backend, and before that the events of each of its earlier steps.
   */
  notify(revisions: readonly RevisionEvents[]): void;
  /**
   * Serves some lagging watchers from history. Returns true if another pass has work to do now.
   * Watchers with full sinks don't count as work, so call it again when a sink has room, or
   * periodically.
   */
  catchUp(): boolean;
  /** True if watchers began to lag because of a revision that was written in steps. `catchUp` resets it. */
  readonly isCatchUpDue: boolean;
  readonly watcherCount: number;
  readonly laggingCount: number;
  /**
   * Returns the key-value before `revision` (prev_kv), or undefined if there was none or it was
   * compacted.
   */
  previous(key: Bytes, revision: number): KeyValue | undefined;
  /**
   * Returns the position after a key's change in a revision. Undefined if history doesn't hold that
   * revision, or the key didn't change exactly once in it. "later" asks for a `Resumption`.
   */
  subAfter(key: Bytes, revision: number): number | "later" | undefined;
}
