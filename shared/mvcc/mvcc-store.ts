/**
 * The multi-version store on top of a backend. In memory it holds only two revisions, the pending
 * compaction, key counts, a Bloom filter, a cache of recently used keys, and the watchers. Keys
 * and values stay in the backend (key-layout.ts), so a start takes a few reads, however large the
 * store is.
 */
import { assert } from "../base/assert.ts";
import { type Bytes, eightBytes, readUint64 } from "../base/bytes.ts";
import { Slab } from "../base/slab.ts";
import type { Backend, BackendReader, BatchWriter } from "../backend/backend.ts";
import { BackendCompaction } from "./backend-compaction.ts";
import { BackendTransaction, type TransactionOwner } from "./backend-transaction.ts";
import { HashWork } from "./hash-work.ts";
import {
  type ChangeId,
  changeOfRevisionRow,
  COMPACT_REVISION_ROW,
  decodeKeyValue,
  findKeyValue,
  findRow,
  FIRST_REVISION,
  isTombstoneRow,
  keyRow,
  KEYS_ALIVE_ROW,
  revisionRow,
  subOfKeyRow,
  UNPUBLISHED_ROW,
} from "./key-layout.ts";
import { KeyCounts } from "./key-counts.ts";
import { KeyFilter } from "./key-filter.ts";
import { LiveKeys } from "./live-keys.ts";
import { PageCounts } from "./page-counts.ts";
import { openCursor, SteppedWork } from "./pinned-work.ts";
import { RecentKeys } from "./recent-keys.ts";
import { RangeWork, runRange } from "./range-work.ts";
import type { RangeHelp } from "./range-work.ts";
import { StepMeter, type Steps } from "./step-meter.ts";
import { RevisionReader } from "./stepped-reads.ts";
import type {
  ChangeObserver,
  Compaction,
  Cursor,
  HashResult,
  KeyValueTaker,
  MvccStore,
  StepBudget,
  SteppedReader,
  WriteTransaction,
} from "./store.ts";
import { FIRST_KEY, OPEN_END, wholeRange } from "./types.ts";
import type {
  KeyState,
  KeyValue,
  MvccRefusal,
  RangeQuery,
  RangeResult,
  RevisionEvents,
} from "./types.ts";
import { Watchers } from "./watchers.ts";

/** The compacted revision before the first compaction. */
const UNCOMPACTED = -1;

/** Tests pass a smaller `watchStep`, the budget of one pass over history for watchers. */
export function createStore(backend: Backend, watchStep?: StepBudget): MvccStore {
  return new BackendStore(backend, watchStep);
}

class BackendStore implements MvccStore, TransactionOwner {
  readonly watches: Watchers;
  readonly slab = new Slab();
  observer: ChangeObserver | undefined;
  readonly #backend: Backend;
  readonly #pages = new PageCounts();
  #revision = FIRST_REVISION;
  #compactRevision = UNCOMPACTED;
  #removal: BackendCompaction;
  #keys = new KeyCounts(0);
  #live: LiveKeys;
  #filter: KeyFilter;
  #recent: RecentKeys;
  /** The key count that is stored in the backend. */
  #keysNoted = 0;
  #inTransaction = false;
  /** Whether the backend has rows of the next revision, from a suspended transaction. */
  #hasUnpublished = false;

  constructor(backend: Backend, watchStep: StepBudget | undefined) {
    this.#backend = backend;
    this.#removal = new BackendCompaction(backend);
    this.#recent = new RecentKeys(backend.recentKeysBytesMax);
    this.#live = new LiveKeys(backend, this);
    this.#load();
    this.#filter = new KeyFilter(this);
    this.watches = new Watchers(this, watchStep);
  }

  get reader(): BackendReader {
    return this.#backend;
  }

  get filter(): KeyFilter {
    return this.#filter;
  }

  get recent(): RecentKeys {
    return this.#recent;
  }

  get live(): LiveKeys {
    return this.#live;
  }

  get revision(): number {
    return this.#revision;
  }

  get hasUnpublished(): boolean {
    return this.#hasUnpublished;
  }

  get writtenRevision(): number {
    return this.#hasUnpublished ? this.#revision + 1 : this.#revision;
  }

  get compactRevision(): number {
    return this.#compactRevision;
  }

  get watchFloor(): number {
    return this.#compactRevision;
  }

  get keysAlive(): number {
    return this.#keys.all;
  }

  finishBatch(writer: BatchWriter): void {
    if (this.keysAlive === this.#keysNoted) return;
    writer.put("meta", KEYS_ALIVE_ROW, eightBytes(this.keysAlive));
    this.#keysNoted = this.keysAlive;
  }

  get(key: Bytes): KeyValue | undefined {
    if (this.#hasUnpublished) return findKeyValue(this.#backend, key, this.#revision);
    return this.getWritten(key);
  }

  stateOf(key: Bytes): KeyState | undefined {
    return (this.#hasUnpublished ? undefined : this.#recent.get(key)) ?? this.get(key);
  }

  getWritten(key: Bytes): KeyValue | undefined {
    if (!this.#filter.mayHave(key)) return undefined;
    return this.#lookUpRecent(key) ?? this.#searchAndRemember(key);
  }

  #lookUpRecent(key: Bytes): KeyValue | undefined {
    const change = this.#recent.changeOf(key);
    if (change === undefined) return undefined;
    const row = keyRow(key, change);
    const value = this.#backend.get("key", row);
    return value && decodeKeyValue(row, value, key);
  }

  #searchAndRemember(key: Bytes): KeyValue | undefined {
    const found = findRow(this.#backend, key);
    if (found === undefined || isTombstoneRow(found.row)) return undefined;
    const kv = decodeKeyValue(found.row, found.value, key);
    this.#recent.put(key, kv, subOfKeyRow(found.row));
    return kv;
  }

  range(query: RangeQuery): RangeResult | MvccRefusal {
    const revision = query.revision <= 0 ? this.#revision : query.revision;
    return this.#refusal(revision) ?? runRange(this.#backend, query, revision, this.#countHelp);
  }

  openRange(query: RangeQuery, taker?: KeyValueTaker): Cursor<RangeResult> | MvccRefusal {
    const revision = query.revision <= 0 ? this.#revision : query.revision;
    const refusal = this.#refusal(revision);
    if (refusal !== undefined) return refusal;
    return openCursor(
      this.#backend,
      (reader) => new RangeWork(reader, query, revision, { ...this.#countHelp, taker }),
    );
  }

  openReads<Result>(
    reads: (reader: SteppedReader, meter: StepMeter) => Steps<Result>,
    heldBytes: () => number,
  ): Cursor<Result> {
    return openCursor(this.#backend, (reader) => {
      const meter = new StepMeter();
      const source = { reader, revision: this.#revision, live: this.#live };
      const view = new RevisionReader(source, () => this.#countHelp);
      return new SteppedWork(reads(view, meter), meter, heldBytes);
    });
  }

  begin(writer: BatchWriter): WriteTransaction {
    assert(!this.#inTransaction, "one transaction at a time");
    this.#inTransaction = true;
    const changeCount = this.#hasUnpublished ? (this.#lastChange()?.sub ?? -1) + 1 : 0;
    return new BackendTransaction(this, writer, { revision: this.#revision + 1, changeCount });
  }

  leftUnpublished(): void {
    this.#hasUnpublished = true;
  }

  rangeHelpAt(newest: number): RangeHelp {
    return { keys: this.#keys, newest };
  }

  keyChanged(key: Bytes, revision: number, difference: 1 | -1): void {
    this.#keys.changed(key, revision, difference);
    if (difference === 1) this.#live.created(key);
  }

  commit(events: RevisionEvents | undefined): void {
    assert(this.#inTransaction, "a transaction ends after it began");
    this.#inTransaction = false;
    this.#hasUnpublished = false;
    if (events === undefined) return;
    assert(events.revision === this.#revision + 1, "revisions have no gaps");
    this.#revision = events.revision;
  }

  compact(revision: number, writer: BatchWriter): MvccRefusal | undefined {
    if (revision <= this.#compactRevision) return { code: "compacted" };
    if (revision > this.#revision) return { code: "futureRev" };
    this.#removal.owe({ previous: this.#compactRevision, target: revision }, writer);
    this.#compactRevision = revision;
    writer.put("meta", COMPACT_REVISION_ROW, eightBytes(revision));
    return undefined;
  }

  bump(revisions: number, writer: BatchWriter): void {
    assert(revisions > 0 && !this.#inTransaction, "a bump advances a published revision");
    this.#revision += revisions;
    this.compact(this.#revision, writer);
    this.watches.reload();
    this.watches.isCatchUpDue = true;
  }

  compaction(): Compaction | undefined {
    if (!this.#removal.isPending) return undefined;
    let removedRows = 0;
    return {
      get removedRows() {
        return removedRows;
      },
      step: (writer, budget) => {
        const before = this.#removal.removedRows;
        const isDone = this.#removal.step(writer, budget);
        removedRows += this.#removal.removedRows - before;
        return isDone;
      },
    };
  }

  openHash(
    revision: number,
    compactRevision = this.#compactRevision,
  ): Cursor<HashResult> | MvccRefusal {
    const at = revision <= 0 ? this.#revision : revision;
    const refusal = this.#refusal(at);
    if (refusal !== undefined) return refusal;
    return openCursor(this.#backend, (reader) => new HashWork(reader, at, compactRevision));
  }

  hasMoreChanges({
    than,
    revision,
  }: {
    readonly than: number;
    readonly revision: number;
  }): boolean {
    const end = revisionRow({ main: revision + 1, sub: 0, tombstone: false });
    let changes = 0;
    this.#backend.scan("revision", { end, keysOnly: true, lent: true }, () => {
      changes += 1;
      return changes <= than;
    });
    return changes > than;
  }

  newestTombstoneBytes(): number {
    let bytes = 0;
    this.#backend.scan("revision", { reverse: true, lent: true }, (row, key) => {
      const { sub, tombstone } = changeOfRevisionRow(row);
      // Each of the two rows of a change holds the key and the revision.
      if (tombstone) bytes = (sub + 1) * 2 * (row.length + key.length);
      return false;
    });
    return bytes;
  }

  reload(): void {
    this.#removal = new BackendCompaction(this.#backend);
    this.#inTransaction = false;
    this.#live.close();
    this.#live = new LiveKeys(this.#backend, this);
    this.#load();
    this.#filter = new KeyFilter(this);
    this.#recent = new RecentKeys(this.#backend.recentKeysBytesMax);
    this.#pages.clear();
    this.watches.reload();
  }

  #load(): void {
    const compacted = this.#backend.get("meta", COMPACT_REVISION_ROW);
    this.#compactRevision = compacted === undefined ? UNCOMPACTED : readUint64(compacted, 0);
    const written = this.#lastChange()?.main ?? FIRST_REVISION;
    const unpublished = this.#backend.get("meta", UNPUBLISHED_ROW);
    this.#hasUnpublished = unpublished !== undefined;
    assert(
      unpublished === undefined || readUint64(unpublished, 0) === written,
      "only the last revision is unpublished",
    );
    this.#revision = Math.max(written - Number(this.#hasUnpublished), this.#compactRevision);
    this.#keys = new KeyCounts(this.#loadKeysAlive(), this.#live);
    this.#keysNoted = this.keysAlive;
  }

  #lastChange(): ChangeId | undefined {
    let last: ChangeId | undefined;
    this.#backend.scan("revision", { reverse: true, keysOnly: true }, (row) => {
      last = changeOfRevisionRow(row);
      return false;
    });
    return last;
  }

  /**
   * Counts the keys only if no count is stored, as in a store that was filled without
   * `finishBatch`.
   */
  #loadKeysAlive(): number {
    const noted = this.#backend.get("meta", KEYS_ALIVE_ROW);
    if (noted !== undefined) return readUint64(noted, 0);
    if (this.writtenRevision === FIRST_REVISION) return 0;
    const all = { ...wholeRange(FIRST_KEY, OPEN_END), countOnly: true };
    return runRange(this.#backend, all, this.writtenRevision).count;
  }

  get #countHelp(): RangeHelp {
    return { pages: this.#pages, keys: this.#keys, live: this.#live, newest: this.writtenRevision };
  }

  #refusal(revision: number): MvccRefusal | undefined {
    if (revision > this.#revision) return { code: "futureRev" };
    if (revision < this.#compactRevision) return { code: "compacted" };
    return undefined;
  }
}
