/**
 * The writes of one revision. Each put or delete reads the key's previous state, and adds one row
 * to `key` and one to `revision` (key-layout.ts). Reads see the writes so far, because the
 * backend's reads do inside `apply`.
 *
 * A large transaction is written over several applies. Its rows have the next revision, so no reader
 * sees them before `end`. They are the same rows wherever the steps end, and so is the hash.
 */
import { assert } from "../base/assert.ts";
import { type Bytes, eightBytes, EMPTY } from "../base/bytes.ts";
import type { KeyRange } from "../base/key-value.ts";
import type { Slab } from "../base/slab.ts";
import type { BackendReader, BatchWriter } from "../backend/backend.ts";
import {
  encodeValueRow,
  findRow,
  isTombstoneRow,
  decodeKeyValue,
  keyRow,
  revisionRow,
  tombstoneKeyValue,
  UNPUBLISHED_ROW,
} from "./key-layout.ts";
import type { KeyFilter } from "./key-filter.ts";
import { KeyWalk } from "./key-walk.ts";
import type { LiveKeys } from "./live-keys.ts";
import type { RangeHelp } from "./range-work.ts";
import type { RecentKeys } from "./recent-keys.ts";
import type { StepMeter, Steps } from "./step-meter.ts";
import { rangeInSteps, someKeyValue } from "./stepped-reads.ts";
import type { ChangeObserver, RangeReading, WriteTransaction } from "./store.ts";
import type {
  Event,
  KeyState,
  KeyValue,
  RangeQuery,
  RangeResult,
  RevisionEvents,
} from "./types.ts";

/** What a transaction needs from its store. */
export interface TransactionOwner {
  readonly reader: BackendReader;
  /** Allocates rows. Rows that are written together are also committed and freed together. */
  readonly slab: Slab;
  readonly filter: KeyFilter;
  readonly recent: RecentKeys;
  readonly live: LiveKeys;
  readonly observer: ChangeObserver | undefined;
  /** Returns a key's newest version, including this transaction's writes. */
  getWritten(key: Bytes): KeyValue | undefined;
  /** The aids for a range while `newest` may be incomplete. */
  rangeHelpAt(newest: number): RangeHelp;
  /** Called when a step ends with rows of the transaction in the backend. */
  leftUnpublished(): void;
  /** Reports that a key was created (1) or deleted (-1). */
  keyChanged(key: Bytes, revision: number, difference: 1 | -1): void;
  /** Called once, at the end of a transaction. */
  commit(events: RevisionEvents | undefined): void;
}

export class BackendTransaction implements WriteTransaction {
  readonly revision: number;
  readonly #owner: TransactionOwner;
  /** Undefined between steps, and after the end. */
  #writer: BatchWriter | undefined;
  /** The events of this step. */
  #events: Event[] = [];
  /** The changes of all steps. */
  #changeCount: number;
  /** Whether the backend has the row that marks the revision as unpublished. */
  #isMarked: boolean;
  #ended = false;

  /** `changeCount` is above 0 if the transaction continues after a restart. */
  constructor(
    owner: TransactionOwner,
    writer: BatchWriter,
    { revision, changeCount }: { readonly revision: number; readonly changeCount: number },
  ) {
    assert(Number.isSafeInteger(revision) && revision >= 2, `a first write is revision 2`);
    this.#owner = owner;
    this.#writer = writer;
    this.revision = revision;
    this.#changeCount = changeCount;
    this.#isMarked = changeCount > 0;
  }

  get changed(): boolean {
    return this.#changeCount > 0;
  }

  get(key: Bytes): KeyValue | undefined {
    return this.#owner.getWritten(key);
  }

  stateOf(key: Bytes): KeyState | undefined {
    return this.#owner.recent.get(key) ?? this.get(key);
  }

  readRange(query: RangeQuery, reading: RangeReading): Steps<RangeResult | undefined> {
    assert(!this.#ended, "a read needs an open transaction");
    const source = { reader: this.#owner.reader, revision: this.#newest, live: this.#owner.live };
    return rangeInSteps(source, query, reading, this.#owner.rangeHelpAt(this.#newest));
  }

  some(range: KeyRange, test: (kv: KeyValue) => boolean, meter: StepMeter): Steps<boolean> {
    assert(!this.#ended, "a read needs an open transaction");
    const source = { reader: this.#owner.reader, revision: this.revision, live: this.#owner.live };
    return someKeyValue(source, range, test, meter);
  }

  get #newest(): number {
    return this.changed ? this.revision : this.revision - 1;
  }

  put(key: Bytes, value: Bytes, lease: bigint, previous?: KeyState | "none"): KeyValue {
    assert(!this.#ended && key.length > 0, "a put needs an open transaction and a key");
    const before = previous ?? this.stateOf(key) ?? "none";
    const main = this.revision;
    const createRevision = before === "none" ? main : before.createRevision;
    const version = before === "none" ? 1 : before.version + 1;
    const kv = { key, value, createRevision, modRevision: main, version, lease };
    this.#write("put", kv, encodeValueRow(kv, this.#owner.slab), before);
    if (before === "none") this.#owner.keyChanged(key, main, 1);
    this.#owner.filter.put(key, main, before === "none");
    return kv;
  }

  delete(key: Bytes): KeyValue | undefined {
    assert(!this.#ended, "a delete needs an open transaction");
    const found = findRow(this.#owner.reader, key);
    if (found === undefined || isTombstoneRow(found.row)) return undefined;
    const previous = decodeKeyValue(found.row, found.value);
    this.#write("delete", tombstoneKeyValue(key, this.revision), EMPTY, previous);
    this.#owner.keyChanged(key, this.revision, -1);
    return previous;
  }

  deleteRange(
    { key, rangeEnd }: KeyRange,
    meter: StepMeter,
    each: (kv: KeyValue) => void,
  ): Bytes | undefined {
    assert(
      !this.#ended && rangeEnd.length > 0 && !meter.isSpent,
      "a range delete needs an open transaction, a range and a budget",
    );
    const options = { key, rangeEnd, revision: this.revision, live: this.#owner.live };
    const walk = new KeyWalk(meter.charging(this.#owner.reader), options, true);
    // The keys are collected before they are deleted, because nothing may be written during a scan.
    const found: KeyValue[] = [];
    const isDone = walk.advance(meter.left, (row, value) => found.push(decodeKeyValue(row, value)));
    for (const kv of found) {
      this.#write("delete", tombstoneKeyValue(kv.key, this.revision), EMPTY, kv);
      this.#owner.keyChanged(kv.key, this.revision, -1);
      each(kv);
    }
    return isDone ? undefined : walk.nextKey;
  }

  suspend(): RevisionEvents | undefined {
    const writer = this.#takeWriter();
    const events = this.#events;
    if (events.length === 0) return undefined;
    this.#events = [];
    if (!this.#isMarked) writer.put("meta", UNPUBLISHED_ROW, eightBytes(this.revision));
    this.#isMarked = true;
    this.#owner.leftUnpublished();
    return { revision: this.revision, events, isUnpublished: true };
  }

  resume(writer: BatchWriter): void {
    assert(!this.#ended && this.#writer === undefined, "only a suspended transaction resumes");
    this.#writer = writer;
  }

  end(): RevisionEvents | undefined {
    const writer = this.#takeWriter();
    this.#ended = true;
    if (this.#isMarked) writer.delete("meta", UNPUBLISHED_ROW);
    const events = this.changed ? { revision: this.revision, events: this.#events } : undefined;
    this.#owner.commit(events);
    return events;
  }

  #takeWriter(): BatchWriter {
    const writer = this.#writer;
    assert(writer !== undefined, "a transaction ends once, and so does each step");
    this.#writer = undefined;
    return writer;
  }

  #write(
    type: "put" | "delete",
    kv: KeyValue,
    value: Bytes,
    before: KeyValue | KeyState | "none",
  ): void {
    const writer = this.#writer;
    assert(writer !== undefined, "a suspended transaction writes nothing");
    const { observer } = this.#owner;
    if (observer?.follows(kv.key) === true) {
      const isWhole = before !== "none" && "value" in before;
      observer.changed(
        type,
        kv,
        isWhole ? before : before === "none" ? undefined : this.get(kv.key),
      );
    }
    const change = { main: this.revision, sub: this.#changeCount, tombstone: type === "delete" };
    this.#changeCount += 1;
    const { slab } = this.#owner;
    writer.put("key", keyRow(kv.key, change, slab), value);
    // The key is copied: it may be a view of a large message, which the row would keep alive.
    writer.put("revision", revisionRow(change, slab), slab.copyOf(kv.key));
    if (type === "put") this.#owner.recent.put(kv.key, kv, change.sub);
    else this.#owner.recent.delete(kv.key);
    this.#events.push({ type, kv });
  }
}
