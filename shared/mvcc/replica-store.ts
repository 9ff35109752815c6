/**
 * The multi-version store of a replica: a copy of one key range of another store, fed by that
 * store's events. Its rows are those of `key-layout.ts`, with the source's revisions, versions and
 * leases.
 *
 *     base              the revision at which the range was copied; nothing older is known
 *     revision          the watermark: all events of the range up to it are here. It may advance without events
 *     compactRevision   the oldest revision that can be read; at first the base
 *     watchFloor        the oldest that can be watched; at first base + 1, because a copy
 *                       doesn't say what its own revision changed
 *
 * There may be rows above the watermark while a revision arrives in parts. Reads never look above
 * it, and a feed that restarts at the watermark rewrites the same rows. So a crash between any two
 * batches is harmless.
 *
 * Each event must continue its key's known state: the next version, with the same create revision.
 * Otherwise an event was lost. `add` reports that, and the range must be copied again.
 *
 * Between `HISTORY_EVENTS` and twice as many events stay readable; older ones are compacted.
 *
 *     meta      "mvcc/replica": watermark | base | mark | events since the mark, 8 bytes each
 */
import { assert } from "../base/assert.ts";
import { type Bytes, eightBytes, EMPTY, readUint64, utf8 } from "../base/bytes.ts";
import { Slab } from "../base/slab.ts";
import type { Backend, BackendReader, BatchWriter } from "../backend/backend.ts";
import { BackendCompaction } from "./backend-compaction.ts";
import {
  COMPACT_REVISION_ROW,
  decodeKeyValue,
  encodeValueRow,
  findKeyValue,
  findRow,
  isTombstoneRow,
  keyRow,
  mainOfKeyRow,
  revisionRow,
} from "./key-layout.ts";
import { LiveKeys } from "./live-keys.ts";
import { PageCounts } from "./page-counts.ts";
import { openCursor } from "./pinned-work.ts";
import { RangeWork, runRange } from "./range-work.ts";
import type { RangeHelp } from "./range-work.ts";
import type { Cursor, StepBudget } from "./store.ts";
import type { Event, KeyValue, MvccRefusal, RangeQuery, RangeResult } from "./types.ts";
import { Watchers, type WatchSource } from "./watchers.ts";

const REPLICA_ROW: Bytes = utf8("mvcc/replica");
/** At least this many events of the range stay readable. */
const HISTORY_EVENTS = 10_000;

/** Writes a page of the range as it was at the base, into an empty store; the keys of all pages are distinct. */
export function writeCopy(kvs: readonly KeyValue[], writer: BatchWriter, slab: Slab): void {
  for (const kv of kvs) {
    const change = { main: kv.modRevision, sub: 0, tombstone: false };
    // No row is added to `revision`, because watches start after the base.
    writer.put("key", keyRow(kv.key, change), encodeValueRow(kv, slab));
  }
}

/** Completes the copy. From now on the store is at revision `base`. */
export function sealCopy(base: number, writer: BatchWriter): void {
  writer.put("meta", REPLICA_ROW, eightBytes(base, base, base, 0));
  writer.put("meta", COMPACT_REVISION_ROW, eightBytes(base));
}

/** How an event relates to the stored state: it is new, already stored, or follows a lost event. */
export type Fit = "new" | "known" | "gap";

export class ReplicaStore implements WatchSource {
  readonly watches: Watchers;
  readonly slab = new Slab();
  readonly #backend: Backend;
  readonly #historyEvents: number;
  readonly #pages = new PageCounts();
  #live: LiveKeys;
  #base = 0;
  #revision = 0;
  #compactRevision = 0;
  #removal: BackendCompaction;
  /** The watermark at which `#eventsSinceMark` began to count. It is the next compaction's target. */
  #mark = 0;
  #eventsSinceMark = 0;
  /** The watermark that is stored in the backend. */
  #noted = 0;
  /** The revision that is being added, and how many of its changes have been added. */
  #adding = { revision: 0, changes: 0 };

  constructor(backend: Backend, options: { readonly historyEvents?: number } = {}) {
    this.#backend = backend;
    this.#removal = new BackendCompaction(backend);
    this.#historyEvents = options.historyEvents ?? HISTORY_EVENTS;
    this.#live = new LiveKeys(backend, this);
    this.#load();
    this.watches = new Watchers(this);
  }

  /** False until the range was copied; nothing can be read before. */
  get isCopied(): boolean {
    return this.#base > 0;
  }

  get reader(): BackendReader {
    return this.#backend;
  }

  get revision(): number {
    return this.#revision;
  }

  get compactRevision(): number {
    return this.#compactRevision;
  }

  get watchFloor(): number {
    return Math.max(this.#compactRevision, this.#base + 1);
  }

  /** Returns a key's version at the watermark. */
  get(key: Bytes): KeyValue | undefined {
    return findKeyValue(this.#backend, key, this.#revision);
  }

  range(query: RangeQuery): RangeResult | MvccRefusal {
    const revision = query.revision <= 0 ? this.#revision : query.revision;
    return this.#refusal(revision) ?? runRange(this.#backend, query, revision, this.#countHelp);
  }

  openRange(query: RangeQuery): Cursor<RangeResult> | MvccRefusal {
    const revision = query.revision <= 0 ? this.#revision : query.revision;
    const refusal = this.#refusal(revision);
    if (refusal !== undefined) return refusal;
    return openCursor(
      this.#backend,
      (reader) => new RangeWork(reader, query, revision, this.#countHelp),
    );
  }

  /** Starts a feed after the watermark. Rows that an earlier feed left there are rewritten. */
  beginFeed(): void {
    this.#adding = { revision: this.#revision, changes: 0 };
  }

  /**
   * Adds one event, in the source's order. It becomes visible once `seal` has reached its revision.
   * At a gap, nothing is written.
   */
  add(event: Event, writer: BatchWriter): Fit {
    const { kv } = event;
    if (kv.modRevision <= this.#revision) return this.#isKnown(kv) ? "known" : "gap";
    if (kv.modRevision < this.#adding.revision || !this.#continues(event)) return "gap";
    if (kv.modRevision > this.#adding.revision) {
      this.#adding = { revision: kv.modRevision, changes: 0 };
    }
    const tombstone = event.type === "delete";
    const change = { main: kv.modRevision, sub: this.#adding.changes, tombstone };
    this.#adding.changes += 1;
    writer.put("key", keyRow(kv.key, change), tombstone ? EMPTY : encodeValueRow(kv, this.slab));
    writer.put("revision", revisionRow(change), this.slab.copyOf(kv.key));
    if (kv.version === 1) this.#live.created(kv.key);
    this.#eventsSinceMark += 1;
    return "new";
  }

  /**
   * Makes the events up to `revision` visible, which must all have been added, and stores the
   * watermark.
   */
  seal(revision: number, writer: BatchWriter): void {
    this.advance(revision);
    this.note(writer);
  }

  /**
   * Advances the watermark when the source has no more events up to `revision`. Only `note` stores
   * it.
   */
  advance(revision: number): void {
    assert(Number.isSafeInteger(revision), `revision ${revision}`);
    this.#revision = Math.max(this.#revision, revision);
  }

  /** How far the watermark is ahead of the stored one. */
  get unnoted(): number {
    return this.#revision - this.#noted;
  }

  /**
   * Stores the watermark, so that the next start begins there, and starts a compaction if one is
   * due.
   */
  note(writer: BatchWriter): void {
    if (this.#eventsSinceMark >= this.#historyEvents) {
      if (this.#mark > this.#compactRevision) this.#compact(this.#mark, writer);
      this.#mark = this.#revision;
      this.#eventsSinceMark = 0;
    }
    const row = eightBytes(this.#revision, this.#base, this.#mark, this.#eventsSinceMark);
    writer.put("meta", REPLICA_ROW, row);
    this.#noted = this.#revision;
  }

  /** True while compacted rows remain for `compactStep` to remove. */
  get owesCompaction(): boolean {
    return this.#removal.isPending;
  }

  compactStep(writer: BatchWriter, budget: StepBudget): void {
    this.#removal.step(writer, budget);
  }

  /** Reloads the state after another copy has replaced this one. */
  reload(): void {
    this.#removal = new BackendCompaction(this.#backend);
    this.#live.close();
    this.#live = new LiveKeys(this.#backend, this);
    this.#load();
    this.#pages.clear();
    this.watches.reload();
  }

  #load(): void {
    const row = this.#backend.get("meta", REPLICA_ROW);
    const [revision, base, mark, events] =
      row === undefined ? [0, 0, 0, 0] : [0, 8, 16, 24].map((offset) => readUint64(row, offset));
    this.#revision = revision ?? 0;
    this.#noted = this.#revision;
    this.#base = base ?? 0;
    this.#mark = mark ?? 0;
    this.#eventsSinceMark = events ?? 0;
    const compacted = this.#backend.get("meta", COMPACT_REVISION_ROW);
    this.#compactRevision = compacted === undefined ? 0 : readUint64(compacted, 0);
    this.beginFeed();
  }

  #compact(revision: number, writer: BatchWriter): void {
    this.#removal.owe({ previous: this.#compactRevision, target: revision }, writer);
    this.#compactRevision = revision;
    writer.put("meta", COMPACT_REVISION_ROW, eightBytes(revision));
  }

  get #countHelp(): RangeHelp {
    return { pages: this.#pages, live: this.#live, newest: this.#revision };
  }

  #refusal(revision: number): MvccRefusal | undefined {
    if (revision > this.#revision) return { code: "futureRev" };
    if (revision < this.#compactRevision) return { code: "compacted" };
    return undefined;
  }

  /** Whether a change at or below the watermark is stored. A compacted one counts as stored. */
  #isKnown({ key, modRevision }: KeyValue): boolean {
    if (modRevision < this.watchFloor) return true;
    const found = findRow(this.#backend, key, modRevision);
    return found !== undefined && mainOfKeyRow(found.row) === modRevision;
  }

  /** Whether the event follows from the key's state before its revision. */
  #continues({ type, kv }: Event): boolean {
    const found = findRow(this.#backend, kv.key, kv.modRevision - 1);
    const before =
      found === undefined || isTombstoneRow(found.row)
        ? undefined
        : decodeKeyValue(found.row, found.value);
    if (type === "delete") return before !== undefined;
    if (before === undefined) return kv.version === 1 && kv.createRevision === kv.modRevision;
    return kv.version === before.version + 1 && kv.createRevision === before.createRevision;
  }
}
