/**
 * The storage engine's contract: an ordered byte store beneath MVCC, leases and membership. Three
 * engines pass one conformance suite (`test/unit/backend/conformance`): memory, LMDB, and a Durable
 * Object's SQLite.
 *
 * Guarantees
 * - All calls are synchronous. `apply` is atomic, and at once visible to `get`, `scan` and new pins.
 * - A table is in unsigned byte order (`compareBytes`). Keys have 1 to `KEY_BYTES_MAX` bytes,
 *   whatever the engine's own limits. Values may be empty.
 * - `visibleIndex` is the index of the last `apply`. `durableIndex <= visibleIndex` is what survives
 *   a machine crash: afterwards the store is exactly as it was after some `apply` whose index is at
 *   least the `durableIndex` last read. It never shows part of an `apply`.
 * - Inside the `fill` of an `apply`, reads see the writes made so far. If `fill` throws `StorageDamage`,
 *   its writes are undone. After any other error the store is unusable, and every later call throws.
 * - The store keeps the byte arrays that it is given, so the caller must not change them. Nor may
 *   it change those that the store returns.
 * - After an I/O fault, the next call and all later ones throw `BackendError`, and the member must
 *   stop.
 * - An engine with a disk verifies what it reads, also for pins and keys-only scans, and throws
 *   `StorageDamage` instead of returning a changed key or value. See `lacksChecksums` for older data.
 *   The other rows stay readable, and a shadow can be installed, unless the damage's extent is "structure".
 *
 * The backend and the Raft log
 * - The log is compacted only up to `durableIndex`, so the backend is never behind the log's start.
 * - The visible state may be ahead of the member's own durable log, because a quorum can commit an
 *   entry before this member has stored it.
 * - Consensus also accepts a durable state that is ahead of the log, or that disagrees with the
 *   log's entry at its index: `openRaft` restarts the log after the applied index. The simulator
 *   and the only voter of a serverless store rely on that.
 * - The Node host is stricter, so that it can detect a log that has lost durable entries. Its engines
 *   must not make an `apply` durable before the log is durable up to that index (`commitLimit` in
 *   `node-runner/storage/data-dir/engine.ts`). It refuses to start with a backend that is ahead of the log,
 *   unless an installed snapshot put it there.
 */
import type { Bytes } from "../base/bytes.ts";
import type { Reserve } from "../base/fair-share.ts";

/**
 * The tables, in the order of a snapshot. Stored journals and pages name a table by its position, so
 * a new one goes last. The module that owns a table describes its layout.
 */
export const TABLES = ["meta", "key", "revision", "lease", "member", "dedup", "auth"] as const;
export type Table = (typeof TABLES)[number];

/** Builds a record with one value for each table. */
export function byTable<Thing>(make: (table: Table, place: number) => Thing): Record<Table, Thing> {
  const things = TABLES.map((table, place) => [table, make(table, place)]);
  return Object.fromEntries(things) as Record<Table, Thing>;
}

/**
 * The longest key: an etcd key may fill a request (1.5 MiB), and layouts add escapes and suffixes.
 */
export const KEY_BYTES_MAX = 8 * 1024 * 1024;

export type Row = readonly [key: Bytes, value: Bytes];

/** The number and sizes of a set of rows. */
export interface RowSizes {
  readonly rows: number;
  /** The total of all keys and values. */
  readonly bytes: number;
  /** The longest row, key and value together. */
  readonly rowBytesMax: number;
  readonly keyBytesMax: number;
}

export type TableSize = Pick<RowSizes, "rows" | "bytes">;

/**
 * A half-open range of keys: from `start` (included; absent: the first) to `end` (excluded; absent:
 * past the last).
 */
export interface KeyRange {
  readonly start?: Bytes | undefined;
  readonly end?: Bytes | undefined;
}

export interface ScanOptions extends KeyRange {
  /** Scans from the end of the range to its start. */
  readonly reverse?: boolean;
  /** The visitor ignores values, so the store may pass empty ones to avoid reading them. */
  readonly keysOnly?: boolean;
  /**
   * The visitor returns false at once, and the range has both bounds, so the store may use a
   * faster lookup for that one row.
   */
  readonly firstOnly?: boolean;
  /**
   * With `firstOnly`: later writes to this range sort before earlier ones. A store that finds a row
   * among its latest writes need not look at older ones.
   */
  readonly newestFirst?: boolean;
  /**
   * The visitor copies what it keeps, so the store may reuse a row's memory as soon as the visitor
   * returns or reads something else.
   */
  readonly lent?: boolean;
}

/** Reads of one state of the store. */
export interface BackendReader {
  get(table: Table, key: Bytes): Bytes | undefined;
  /**
   * Calls `visit` for each row of the range, in order, until it returns false. It takes a
   * callback because this is the hot path. Nothing may be applied to the store inside `visit`.
   */
  scan(table: Table, options: ScanOptions, visit: (key: Bytes, value: Bytes) => boolean): void;
  /**
   * Counts the bytes of values that keys-only scans have passed over and that deletes have freed.
   * An engine provides it if such work takes time in proportion, so that compaction can bound it.
   */
  readonly touchedBytes?: number;
  /** Measures a table whose keys are short, exactly. An engine provides it if that is much faster than a scan. */
  sizeOf?(table: Table): TableSize;
  /**
   * A local value that is derived from the content, to speed up a restart. It is not replicated, and
   * installing a shadow discards it. The deduplication table uses it together with `sizeOf`.
   */
  readonly hint?: { read(): Bytes | undefined; write(value: Bytes): void };
}

/** The writing half of an `apply`; later writes to the same key win. */
export interface BatchWriter {
  put(table: Table, key: Bytes, value: Bytes): void;
  delete(table: Table, key: Bytes): void;
}

/** A request to pass over deleted keys. Its bounds are escaped keys (`shared/mvcc/key-layout.ts`). */
export interface Skip {
  /** Where the rest of a scan begins: the start of its range, or the end if it is `reverse`. */
  readonly from: Bytes;
  /** The range's other bound; undefined: past the last row. */
  readonly to: Bytes | undefined;
  readonly reverse: boolean;
  readonly revision: number;
  /** The budget, in rows of an ordinary scan. */
  readonly rowsMax: number;
}

export interface Skipped {
  /** The new `from`; undefined: no key is left in the range. */
  readonly bound: Bytes | undefined;
  /** What was spent of the budget. */
  readonly rows: number;
  /** The budget ran out, so more deleted keys may follow. */
  readonly isCut: boolean;
}

/**
 * What an engine knows about the existing keys in the table `key`, at revisions that aren't
 * compacted. It relies on the way in which the multi-version store writes: a key's changes are
 * added in their order and without gaps, except in a shadow, and its newest row is deleted last.
 */
export interface KeyIndex {
  /** Passes over keys that don't exist at the revision. It may stop early, but never late. */
  skip(skip: Skip): Skipped;
  /**
   * Counts the keys between two escaped keys. Returns undefined if too many have changed since
   * `revision`.
   */
  count(range: KeyRange, revision: number): number | undefined;
}

export interface BackendSizes {
  /** Bytes that the store occupies. */
  readonly totalBytes: number;
  /** Bytes that count against the quota. The rest is free for reuse, or holds the Raft log. */
  readonly inUseBytes: number;
}

/** What a read that passes over damage finds. */
export type Remnant =
  /**
   * A "stray" row is intact, but no tree leads to it, so it may have been deleted. Strays follow all
   * other remnants.
   */
  | {
      readonly kind: "row" | "stray";
      readonly table: Table;
      readonly key: Bytes;
      readonly value: Bytes;
    }
  /** Rows of this range may be missing. */
  | ({ readonly kind: "gap"; readonly table: Table } & KeyRange);

/** A stable view: the state at the time of `pin`, whatever is applied later. Must be released. */
export interface PinnedReader extends BackendReader {
  readonly index: number;
  /**
   * Provided by an engine with a disk. It reads all that is intact, in bounded steps and in any order. It
   * must be called in the same turn as `pin`.
   */
  remnants?(): Iterable<readonly Remnant[]>;
  release(): void;
}

/** What an engine's background work needs from its host. */
export interface BackgroundHost {
  /** Runs the callback in a later turn. Returns a function that cancels it. */
  schedule(milliseconds: number, callback: () => void): () => void;
  /** Called when the work has failed. Unless it has only met damaged rows, the turn must not become durable. */
  fatal(error: Error): void;
}

export interface Backend extends BackendReader {
  /** The index passed to the last `apply`; 0 for a new store. */
  readonly visibleIndex: number;
  /** The last index that survives a crash. It may advance between any two calls. */
  readonly durableIndex: number;
  /**
   * Makes the writes of `fill` visible together with `index` >= `visibleIndex`. An equal index is for
   * writes outside the log's order, such as physical compaction. If `index` is a function, it is
   * called after `fill`, which may have stopped early.
   */
  apply(index: number | (() => number), fill: (writer: BatchWriter) => void): void;
  /**
   * Backpressure: so many writes are unflushed that the caller should wait before it applies more.
   */
  readonly congested: boolean;
  /** Asks that everything visible become durable soon; `durableIndex` tells when. */
  flush(): void;
  /** A number that identifies the disk write in flight, if any. An engine provides it if its disk can hang. */
  readonly writeInFlight?: number | undefined;
  pin(): PinnedReader;
  /**
   * Provided by an engine whose pins keep overwritten and deleted rows in memory. While it is true,
   * physical compaction waits. If other writes grow a pin much further, its reads throw.
   */
  readonly pinsAreFull?: boolean;
  /** Provided by an engine whose host has little memory: the bound of the cache of recently used keys. */
  readonly recentKeysBytesMax?: number;
  /** Provided by an engine that shares its host's memory with other stores. The share is never 0. */
  readonly reserveForCompaction?: Reserve | undefined;
  /** Provided by an engine whose host restarts too often to keep such knowledge in memory. */
  readonly keyIndex?: KeyIndex | undefined;
  /**
   * Provided by an engine that reads from its memory, and whose storage a later instance may take
   * over. It accesses the storage, and returns true if another instance has written to it.
   */
  isSuperseded?(): boolean;
  /**
   * Provided by an engine that has no thread of its own. Until `stopBackground`, it spreads long work
   * over the host's turns. At other times it does that work within `apply`.
   */
  startBackground?(host: BackgroundHost): void;
  stopBackground?(): void;
  /**
   * Opens a second, empty store, to be filled with a received snapshot. `install` switches
   * this store to its content in one atomic, durable step: a crash leaves either the old
   * content or the new one, complete. `discard` removes it.
   */
  shadow(): ShadowBackend;
  sizes(): BackendSizes;
  /**
   * Provided by an engine that flushes in the background: the part of `inUseBytes` that is only an
   * estimate until then. Its `sizes` must be cheap enough for every write.
   */
  readonly unflushedBytes?: number;
  /**
   * Returns free space to the file system, if the engine holds any. Content and indexes don't change;
   * reads, pins and applies continue meanwhile, and a crash loses nothing. On failure it rejects
   * with `BackendError`, and the store continues unchanged.
   *
   * It joins a defragmentation in progress, whose file may keep the bytes of rows that were deleted since that began.
   * With `isFresh`, it begins another one afterwards.
   */
  defragment(options?: { readonly isFresh?: boolean }): Promise<void>;
  /** True while some data is in the format of release 0.4.0, which reads can't verify. */
  readonly lacksChecksums?: boolean;
  /**
   * Adds the missing checksums, after which 0.4.0 can't open the store. Reads, pins and applies
   * continue meanwhile. If other work is in the way, `lacksChecksums` stays true, and it may be called again.
   *
   * An engine that adds them to a copy rejects with `GrowthError` if that outgrows both the store and
   * `inUseBytesMax`. The store then continues unchanged.
   */
  addChecksums?(inUseBytesMax?: number): Promise<void>;
  /** Flushes, waits for the flush, and closes the files. */
  close(): Promise<void>;
}

export interface ShadowBackend {
  /** Backpressure, as in `Backend`. */
  readonly congested: boolean;
  /** Throws if the rows of an earlier call couldn't be written. No later rows are written then. */
  apply(fill: (writer: BatchWriter) => void): void;
  /**
   * `index` is the last log index whose effects the content holds. Calls `switched` synchronously when
   * the content becomes visible, so that nobody reads it with state cached from the old content; a
   * promise would be too late for that. Resolves once the switch is durable.
   */
  install(index: number, switched?: () => void): Promise<void>;
  discard(): Promise<void>;
}

/** A new format would make the store larger than its owner allows. */
export class GrowthError extends Error {
  override readonly name = "GrowthError";
  /** The size in the old format at that moment. */
  readonly inUseBytes: number;

  constructor(inUseBytes: number) {
    super(`the database of ${inUseBytes} bytes would grow too much in the new format`);
    this.inUseBytes = inUseBytes;
  }
}

/** An I/O fault of the store. */
export class BackendError extends Error {
  override readonly name = "BackendError";
}
