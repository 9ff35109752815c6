/**
 * Physical compaction: removes the rows that a compaction made obsolete, in bounded, resumable steps.
 *
 * Each key keeps only its newest row at the compacted revision X. A tombstone is kept only if its
 * revision is exactly X (etcd: key_index.go, `compact`). Only a key that has changed since the previous
 * compaction can have obsolete rows, so the cost depends on those changes, not on the size of the store.
 *
 * Neighbours in one table are scattered in the other. So the removal takes a window of changes at a
 * time, and visits each table in its own order, which lets many removed rows share a page:
 *
 * 1. It reads the window from the table `revision`, and sorts its keys.
 * 2. It looks those keys up in the table `key`, and collects their obsolete rows.
 * 3. It deletes the superseded changes from `revision`.
 * 4. It deletes them from `key`. An obsolete tombstone follows its key's older rows, which it hides,
 *    and leaves both tables at once.
 *
 * Progress is stored in the `meta` row `mvcc/compaction`: X, then the position (main, sub) where the
 * window begins, 8 bytes each. The last step deletes that row. Two rules hold after every step:
 *
 * - Every row of `revision` has its row in `key`. The reverse is not true of superseded rows.
 * - If a key has obsolete rows, its newest change up to X is in `revision`, at or after the position.
 *
 * So after a crash or from a snapshot, a walk from the position finds all that is left. Release 0.4.0,
 * which removes one change at a time, needs no more than these rules either.
 */
import { assert } from "../base/assert.ts";
import { type Bytes, eightBytes, EMPTY, readUint64 } from "../base/bytes.ts";
import type { OrderedMapCursor } from "../base/ordered-map.ts";
import { checkStored } from "../base/storage-damage.ts";
import type { Backend, BackendReader, BatchWriter } from "../backend/backend.ts";
import { Overlay } from "../backend/overlay.ts";
import {
  changeOfRevisionRow,
  COMPACTION_ROW,
  isDeletedBy,
  isTombstoneRow,
  keyRowsAtMost,
  mainOfKeyRow,
  pastRowsOf,
  revisionRow,
  subOfKeyRow,
} from "./key-layout.ts";
import { StepMeter, type Steps } from "./step-meter.ts";
import type { CompactionBudget } from "./store.ts";

/** The memory of a removal, in bytes. The more rows it sorts at once, the more of them share a page. */
export interface CompactionMemory {
  /** A window ends when its keys take this much. */
  readonly windowBytes: number;
  /** The collected rows are deleted when they take this much, and the lookups then continue. */
  readonly obsoleteBytes: number;
}

/** With keys of 30 bytes, a window has 100 000 changes. */
const MEMORY: CompactionMemory = { windowBytes: 6 * 1024 * 1024, obsoleteBytes: 6 * 1024 * 1024 };
/** What a sorted row takes in memory besides its own bytes. */
const SORTED_ROW_BYTES = 32;
/** With this part of its memory, a removal frees rows and stores its progress within a few steps. */
const PROMPT_PART = 1 / 64;
/**
 * What a row takes of a step's budget, in which a lookup counts as 1. A version is scanned and deleted in
 * both tables, so it counts as 1 too, as in etcd's `--compaction-batch-limit`.
 */
const ROW_COSTS = { scanned: 1 / 8, deleted: 3 / 8 };
/** An engine that counts `touchedBytes` decodes pages for these rows, while requests wait. */
const PAGED_ROW_COSTS = { scanned: 1 / 4, deleted: 1 };

export interface OwedCompaction {
  readonly target: number;
  readonly main: number;
  readonly sub: number;
}

export function readOwedCompaction(reader: BackendReader): OwedCompaction | undefined {
  const row = reader.get("meta", COMPACTION_ROW);
  if (row === undefined) return undefined;
  checkStored(row.length === 24, `the compaction row has ${row.length} bytes`);
  return { target: readUint64(row, 0), main: readUint64(row, 8), sub: readUint64(row, 16) };
}

export function writeOwedCompaction(writer: BatchWriter, owed: OwedCompaction | undefined): void {
  if (owed === undefined) {
    writer.delete("meta", COMPACTION_ROW);
    return;
  }
  writer.put("meta", COMPACTION_ROW, eightBytes(owed.target, owed.main, owed.sub));
}

type Position = Pick<OwedCompaction, "main" | "sub">;

/**
 * Returns where a removal that is at `position` continues for a later target. Its work stays valid,
 * except that the tombstones at exactly its own target are now obsolete too.
 */
function rewound({ main, sub }: Position, target: number): Position {
  return main < target ? { main, sub } : { main: target, sub: 0 };
}

/** The pending removal of one content of a backend. A snapshot's content needs a new instance. */
export class BackendCompaction {
  /** The number of versions that were removed so far. */
  removedRows = 0;
  readonly #backend: Backend;
  readonly #costs: typeof ROW_COSTS;
  readonly #memory: CompactionMemory;
  readonly #meter = new StepMeter();
  /** Equals the stored row. */
  #owed: OwedCompaction | undefined;
  /** The removal in progress, which holds the window. */
  #steps: Steps<void> | undefined;
  /** The writer of the running step. */
  #stepWriter: BatchWriter | undefined;
  /** The backend's `touchedBytes` that are accounted for. */
  #touched = 0;
  /** The part of `#memory` that the next window asks for. */
  #wantedPart: number;
  /** The part that the current window has got. */
  #reservedPart = 1;
  #isUrgent = false;

  constructor(backend: Backend, memory: CompactionMemory = MEMORY) {
    this.#backend = backend;
    this.#costs = backend.touchedBytes === undefined ? ROW_COSTS : PAGED_ROW_COSTS;
    this.#memory = memory;
    this.#owed = readOwedCompaction(backend);
    // What has interrupted a removal may happen again before a whole window ends, so its windows start small.
    this.#wantedPart = this.isPending ? PROMPT_PART : 1;
  }

  get isPending(): boolean {
    return this.#owed !== undefined;
  }

  /** Records a compaction to `target`. `previous` is the last compacted revision, or -1. */
  owe(
    { previous, target }: { readonly previous: number; readonly target: number },
    writer: BatchWriter,
  ): void {
    assert(target > previous, "the compacted revision must increase");
    const owed = this.#owed;
    const position = owed ? rewound(owed, owed.target) : { main: Math.max(previous, 0), sub: 0 };
    this.#store({ target, ...position }, writer);
  }

  /** Works within the budget, and makes progress with any. Returns true if nothing is pending. */
  step(writer: BatchWriter, budget: CompactionBudget): boolean {
    this.#isUrgent = budget.isUrgent === true;
    this.#meter.refill(budget);
    this.#touched = this.#backend.touchedBytes ?? 0;
    this.#stepWriter = writer;
    this.#steps ??= this.#run();
    if (this.#steps.next().done === true) this.#steps = undefined;
    this.#stepWriter = undefined;
    return !this.isPending;
  }

  get #writer(): BatchWriter {
    assert(this.#stepWriter !== undefined, "a compaction writes only within a step");
    return this.#stepWriter;
  }

  /** A window keeps its target, because frequent compactions would otherwise never let one finish. */
  *#run(): Steps<void> {
    while (this.#owed !== undefined) {
      const { target } = this.#owed;
      this.#reserveWindow();
      const keys = new SortedRows();
      const end = yield* this.#readWindow(this.#owed, keys);
      yield* this.#cleanKeys(keys, target);
      const latest = this.#owed.target;
      const next = latest > target ? rewound(end, target) : end;
      this.#store(next.main > latest ? undefined : { target: latest, ...next }, this.#writer);
    }
    this.#wantedPart = 1;
    this.#backend.reserveForCompaction?.(0);
  }

  #reserveWindow(): void {
    const wholeBytes = this.#memory.windowBytes + this.#memory.obsoleteBytes;
    const share = this.#backend.reserveForCompaction?.(this.#wantedPart * wholeBytes) ?? Infinity;
    this.#reservedPart = Math.min(this.#wantedPart, share / wholeBytes);
    this.#wantedPart = Math.min(2 * this.#wantedPart, 1);
  }

  /** The part of `#memory` that the running step may fill. */
  get #part(): number {
    return Math.min(this.#reservedPart, this.#isUrgent ? PROMPT_PART : 1);
  }

  /** Collects the keys of a window. Returns the position after it, which is past the target at the end. */
  *#readWindow({ target, main, sub }: OwedCompaction, keys: SortedRows): Steps<Position> {
    const end = revisionRow({ main: target + 1, sub: 0, tombstone: false });
    const isFull = (): boolean => keys.bytes >= this.#part * this.#memory.windowBytes;
    let start: Bytes | undefined = revisionRow({ main, sub, tombstone: false });
    while (start !== undefined && !isFull()) {
      if (this.#meter.isSpent) yield;
      start = this.#scan("revision", { start, end, isFull }, (_row, key) => keys.add("key", key));
    }
    const next = changeOfRevisionRow(start ?? end);
    return { main: next.main, sub: next.sub };
  }

  /** Removes all obsolete rows of these keys. */
  *#cleanKeys(keys: SortedRows, target: number): Steps<void> {
    let obsolete = new SortedRows();
    const isFull = (): boolean => obsolete.bytes >= this.#part * this.#memory.obsoleteBytes;
    for (const cursor = keys.cursor("key"); cursor.next();) {
      let start: Bytes | undefined = keyRowsAtMost(cursor.key, target);
      const end = pastRowsOf(start);
      let newest: Bytes | undefined;
      const collect = (row: Bytes): void => {
        if (newest === undefined) {
          newest = row.slice();
          return;
        }
        obsolete.add("revision", revisionRowOf(row));
        obsolete.add("key", row);
      };
      while (start !== undefined) {
        if (isFull()) {
          yield* this.#remove(obsolete);
          obsolete = new SortedRows();
        }
        if (this.#meter.isSpent) yield;
        start = this.#scan("key", { start, end, isFull }, collect);
      }
      checkStored(newest !== undefined, "a change lacks its row in the table of keys");
      // The tombstone is filed as the value of a bound, so that it comes after its key's older rows.
      if (isDeletedBy(newest, target - 1)) obsolete.add("key", end, newest);
    }
    yield* this.#remove(obsolete);
  }

  *#remove(obsolete: SortedRows): Steps<void> {
    for (const cursor = obsolete.cursor("revision"); cursor.next();) {
      if (this.#meter.isSpent) yield;
      this.#delete("revision", cursor.key);
    }
    for (const cursor = obsolete.cursor("key"); cursor.next();) {
      if (this.#meter.isSpent) yield;
      const isLastOfKey = cursor.value.length > 0;
      const row = isLastOfKey ? cursor.value : cursor.key;
      if (isLastOfKey) this.#delete("revision", revisionRowOf(row));
      this.#delete("key", row);
      this.removedRows += 1;
    }
  }

  /** Lends at least one row, and more while budget and memory last. Returns the first row left over. */
  #scan(
    table: ChangeTable,
    { start, end, isFull }: { start: Bytes; end: Bytes; isFull: () => boolean },
    visit: (row: Bytes, value: Bytes) => void,
  ): Bytes | undefined {
    let rest: Bytes | undefined;
    let isFirst = true;
    const keysOnly = table === "key";
    this.#backend.scan(table, { start, end, keysOnly, lent: true }, (row, value) => {
      if (!isFirst && (this.#meter.isSpent || isFull())) {
        rest = row.slice();
        return false;
      }
      visit(row, value);
      this.#spend(isFirst ? 1 : this.#costs.scanned, keysOnly ? row.length : value.length);
      isFirst = false;
      return true;
    });
    return rest;
  }

  #delete(table: ChangeTable, row: Bytes): void {
    // A backend may keep the array, and a view would keep its whole block in memory.
    this.#writer.delete(table, row.slice());
    this.#spend(this.#costs.deleted, row.length);
  }

  #spend(rows: number, bytes: number): void {
    const touched = this.#backend.touchedBytes ?? 0;
    this.#meter.spend(rows, bytes + touched - this.#touched);
    this.#touched = touched;
  }

  #store(owed: OwedCompaction | undefined, writer: BatchWriter): void {
    this.#owed = owed;
    writeOwedCompaction(writer, owed);
  }
}

type ChangeTable = "key" | "revision";

/** Copies of rows, packed in blocks and sorted as they arrive, so that no step has to sort them all. */
class SortedRows {
  /** The memory that the rows take. */
  bytes = 0;
  readonly #rows = new Overlay();

  add(table: ChangeTable, key: Bytes, value: Bytes = EMPTY): void {
    this.#rows.maps[table].set(key, value);
    this.bytes += SORTED_ROW_BYTES + key.length + value.length;
  }

  cursor(table: ChangeTable): OrderedMapCursor<Bytes> {
    return this.#rows.maps[table].cursor();
  }
}

/** Returns the row of `revision` that belongs to a row of `key`. */
function revisionRowOf(row: Bytes): Bytes {
  return revisionRow({
    main: mainOfKeyRow(row),
    sub: subOfKeyRow(row),
    tombstone: isTombstoneRow(row),
  });
}
