/**
 * The interface of the multi-version store, as used by apply, the services, the edge's replica and
 * the simulator. `createStore(backend)` in `mvcc-store.ts` creates one. It keeps no key index in
 * memory and rebuilds nothing at a start.
 *
 * Cursors work at a pinned revision, in steps bounded by rows and bytes, so that the caller can
 * yield to the event loop between them. A write may take several steps too. Its rows are
 * invisible until its revision is published by the last one.
 */
import type { BatchWriter } from "../backend/backend.ts";
import type { Bytes } from "../base/bytes.ts";
import type { KeyRange } from "../base/key-value.ts";
import type {
  KeyState,
  KeyValue,
  MvccRefusal,
  RangeQuery,
  RangeResult,
  RevisionEvents,
} from "./types.ts";
import type { StepBudget, StepMeter, Steps } from "./step-meter.ts";
import type { WatchRegistry } from "./watch-registry.ts";

export type { StepBudget } from "./step-meter.ts";

/**
 * Incremental work on one state of the store, unaffected by writes and compactions between the
 * steps. The first step must follow the opening before anything changes. Most work needs no second
 * step, and then nothing is pinned.
 */
export interface Cursor<Result> {
  /** Works within the budget. Returns true once the result is complete. */
  advance(budget: StepBudget): boolean;
  /** An upper bound of the bytes collected so far; absent if that is always small. */
  readonly heldBytes?: number;
  /** The size of a range's result so far; absent for other work. */
  readonly gathered?: Gathered | undefined;
  /** Asserts that `advance` has returned true. */
  result(): Result;
  /** Must be called, also after the result. */
  close(): void;
}

/** Consumes the key-values of a range as they are read, so that they needn't all be in memory. */
export interface KeyValueTaker {
  /** The byte arrays are valid only during the call; the consumer copies what it keeps. */
  take(kv: KeyValue): void;
}

export interface HashResult {
  readonly hash: number;
  readonly hashRevision: number;
  readonly compactRevision: number;
}

/** The size of a range's result so far. It counts the bytes of keys and values. */
export interface Gathered {
  readonly keys: number;
  /** An estimate while a sort has yet to decide which key-values are returned. */
  readonly bytes: number;
  /** The final result has at least this many bytes. */
  readonly bytesAtLeast: number;
  /** An estimate of what a sort holds, which may be more than it returns; absent in key order. */
  readonly sorting?: { readonly keys: number; readonly bytes: number };
}

export interface RangeReading {
  readonly meter: StepMeter;
  /** See `MvccStore.openRange`. */
  readonly taker?: KeyValueTaker | undefined;
  /** Asked after each step. If it returns false, the range is abandoned. */
  readonly fits: (gathered: Gathered) => boolean;
}

/** Reads single keys at the newest revision. */
export interface KeyReader {
  get(key: Bytes): KeyValue | undefined;
  /** Like `get` without the value, which is much cheaper for recently used keys. */
  stateOf(key: Bytes): KeyState | undefined;
}

/** The reads of a transaction. All see one state, except for the transaction's own writes. */
export interface SteppedReader extends KeyReader {
  /**
   * Whether any key-value of a range (not a single key) passes the test. It stops at the first one.
   * The tested bytes are valid only during the call.
   */
  some(range: KeyRange, test: (kv: KeyValue) => boolean, meter: StepMeter): Steps<boolean>;
  /** Returns undefined if the range was abandoned. The caller has checked the query's revision. */
  readRange(query: RangeQuery, reading: RangeReading): Steps<RangeResult | undefined>;
}

/**
 * The writes of one revision, made inside `Backend.apply`. All puts and deletes share the revision
 * `store.revision + 1`, and the order of the calls is the order of the events. Reads see the writes
 * so far.
 */
export interface WriteTransaction extends SteppedReader {
  /** The revision that the writes get. */
  readonly revision: number;
  /** True once something was written. */
  readonly changed: boolean;
  /**
   * Returns the new key-value. A caller that has already called `get` or `stateOf` passes the
   * result as `previous`.
   */
  put(key: Bytes, value: Bytes, lease: bigint, previous?: KeyState | "none"): KeyValue;
  /**
   * Deletes one key and returns its last version. If the key doesn't exist, it changes nothing and
   * returns undefined.
   */
  delete(key: Bytes): KeyValue | undefined;
  /**
   * Deletes the keys of a range (not a single key) in key order, until the meter is spent. `each`
   * gets each key's last version. Returns the key at which to continue, or undefined at the end.
   */
  deleteRange(range: KeyRange, meter: StepMeter, each: (kv: KeyValue) => void): Bytes | undefined;
  /**
   * Ends a step before its `Backend.apply` ends. The rows so far stay invisible, also after a
   * restart. Returns the step's events, if any, for `watches.notify`.
   */
  suspend(): RevisionEvents | undefined;
  /** Begins the next step, inside another `Backend.apply`. */
  resume(writer: BatchWriter): void;
  /**
   * Ends the transaction: if anything changed, the store's revision grows by one. Returns the
   * events of the last step, or undefined if the transaction changed nothing. The caller hands them
   * to `watches.notify` after `Backend.apply` has returned.
   */
  end(): RevisionEvents | undefined;
}

/** Replicated accounting that must see every change together with the key's previous version. */
export interface ChangeObserver {
  /** Whether it needs the changes of this key, which cost a read of the previous value. */
  follows(key: Bytes): boolean;
  changed(type: "put" | "delete", kv: KeyValue, previous: KeyValue | undefined): void;
}

export interface CompactionBudget extends StepBudget {
  /** Whether a write waits for space. The removal then sorts less, so that it frees rows sooner. */
  readonly isUrgent?: boolean;
}

export interface Compaction {
  /** The number of rows that its steps have removed. */
  readonly removedRows: number;
  /**
   * Removes rows within the budget, and returns true when none are left. Open cursors read pins and
   * are unaffected. `catchUp` notifies the watchers that still need compacted revisions.
   */
  step(writer: BatchWriter, budget: CompactionBudget): boolean;
}

export interface MvccStore extends KeyReader {
  /** The newest revision; 1 for an empty store. */
  readonly revision: number;
  /** Earlier revisions can't be read. It is -1 before the first compaction. */
  readonly compactRevision: number;
  readonly watches: WatchRegistry;
  observer: ChangeObserver | undefined;

  /**
   * If the range is returned in key order, `taker` gets the key-values one by one and the result
   * has none. Otherwise they must be sorted first, and are in the result.
   */
  openRange(query: RangeQuery, taker?: KeyValueTaker): Cursor<RangeResult> | MvccRefusal;

  /** Reads a range in one step, also at an earlier revision. For ranges of unknown size use `openRange`. */
  range(query: RangeQuery): RangeResult | MvccRefusal;
  /** Opens several reads of the current revision, which charge their steps to `meter`. */
  openReads<Result>(
    reads: (reader: SteppedReader, meter: StepMeter) => Steps<Result>,
    heldBytes: () => number,
  ): Cursor<Result>;

  /** Begins the next revision, or continues the one that a restart has left unpublished. */
  begin(writer: BatchWriter): WriteTransaction;

  /**
   * The replicated part of a compaction: from now on, revisions below `revision` are refused.
   * `compaction()` removes the rows later.
   */
  compact(revision: number, writer: BatchWriter): MvccRefusal | undefined;

  /**
   * Advances the revision without a change, and compacts at the new one, so that every watcher of an
   * earlier revision is cancelled. The watchers must have been notified of all earlier changes.
   */
  bump(revisions: number, writer: BatchWriter): void;
  /** Returns the pending removal, if there is one. It resumes after a restart. */
  compaction(): Compaction | undefined;

  /**
   * Opens etcd's HashKV (a CRC-32C) at a revision; 0 means the current one. With `compactRevision`,
   * it hashes the store as it was after that compaction. The removal for a later one must not have
   * begun.
   */
  openHash(revision: number, compactRevision?: number): Cursor<HashResult> | MvccRefusal;
  /**
   * Whether more than `than` changes up to `revision` are stored; a hash reads them all. It reads
   * at most `than` + 1 rows.
   */
  hasMoreChanges(bound: { readonly than: number; readonly revision: number }): boolean;

  /** Estimates the bytes of the newest revision's rows if its last change is a delete; otherwise 0. */
  newestTombstoneBytes(): number;

  /** The number of keys that exist now. */
  readonly keysAlive: number;
  /** Called at the end of a batch, to store what a restart would otherwise have to count. */
  finishBatch(writer: BatchWriter): void;
  /**
   * Reloads the state from the backend after a snapshot was installed. Watchers then catch up from
   * history, or fail as compacted. A suspended transaction must not be used again.
   */
  reload(): void;
}
