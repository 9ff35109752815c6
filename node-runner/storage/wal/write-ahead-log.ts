/**
 * The durable `LogStore` on Node, on segment files. `layout.ts` specifies their bytes, and
 * `recovery.ts` reads them at startup.
 *
 * Group commit. `append` encodes into the open record, and makes the writes readable at once. As
 * soon as no write is in flight, the open record is sealed and written durably in one write; what
 * arrives meanwhile collects in the next record. A record is atomic across a restart, and so is a
 * `LogWrite`. A write that needs no flush (`mustSync` is false), with nothing else to flush, is
 * reported at once and goes out with the next record.
 *
 * On a loaded two-core machine, with 320-byte entries and each writer waiting for its own
 * (`test/bench/members/storage.ts`), 1 writer gets 1200 appends/s at 170 us of CPU each; 100 writers 59
 * 000/s at 5 us; 1000 writers 540 000/s at 1.3 us (0.8 us on the main thread). An entry takes its
 * data plus 7 bytes.
 *
 * Faults. The first disk error is final: `onFault` is called once, and nothing more is written or
 * reported. A failed flush leaves the disk in an unknown state, so it is never retried; a restart
 * reads what is really there.
 *
 * Segments. The record after a full segment starts a new one, which takes a few synchronous calls
 * (about a millisecond). `compact` deletes the oldest segments that hold nothing needed, and keeps
 * one as the next segment's file, since overwriting blocks is cheaper than allocating them.
 *
 * Memory. Only the newest entries stay in memory (`entry-index.ts`), and older ones are read back (`span-reader.ts`).
 */
import { assert } from "../../../shared/base/assert.ts";
import { concatBytes } from "../../../shared/base/bytes.ts";
import type { LogStore, LogWrite } from "../../../shared/raft/log-store.ts";
import type { Entry, Fetch, HardState } from "../../../shared/raft/types.ts";
import type { OpenFile } from "../../system/files/files.ts";
import type { EntryIndex } from "./entry-index.ts";
import type { LogPosition } from "./layout.ts";
import { SPARE_NAME, encodeSegmentHeader, segmentName } from "./layout.ts";
import { RecordWriter } from "./record-writer.ts";
import { noteRewritten, recoverLog } from "./recovery.ts";
import type { RecoveredLog, RecoveryOptions, Segment } from "./recovery.ts";
import { ReceiptWriter } from "./receipt.ts";
import { SpanReader } from "./span-reader.ts";

/**
 * The size of a write-ahead log segment. Compaction removes whole segments, and a restart reads
 * all that remain: 64 MiB (etcd: SegmentSizeBytes) cost it 0.6 s, and twice their size in memory.
 */
const SEGMENT_BYTES = 16 * 1024 * 1024;

export interface WalOptions extends RecoveryOptions {
  /** A random unsigned 32-bit number, used when the log is made. */
  readonly salt: number;
  /** Called at the first disk fault; the member must stop. */
  readonly onFault: (fault: Error) => void;
  /**
   * Schedules a group commit after the caller's current work; a microtask by default.
   * `setImmediate` would add an event-loop iteration before a single write reaches the disk.
   */
  readonly schedule?: (run: () => void) => void;
  readonly segmentBytes?: number;
  /** Called when entries can't be read back. The log goes on, and only a `slice` of those entries throws. */
  readonly onUnreadable?: (damage: Error) => void;
}

/** Counters, for metrics. */
export interface WalFacts {
  readonly records: number;
  readonly bytes: number;
  readonly segments: number;
  /** The last sequence appended, minus the last one reported as durable. */
  readonly unreported: number;
}

/** Bytes of writes that needed no flush, past which they are flushed all the same. */
const UNFLUSHED_BYTES_MAX = 64 * 1024;

const IN_MEMORY: Fetch = { kind: "ready", lastIndex: Infinity };

type WriteDone = (fault: Error | undefined) => void;

/** Returns the callback for two writes. It calls `done` once: at the first fault, or else after both. */
function afterBoth(done: WriteDone): WriteDone {
  let awaited = 2;
  return (fault) => {
    if (awaited === 0) return;
    awaited = fault === undefined ? awaited - 1 : 0;
    if (awaited === 0) done(fault);
  };
}

export class WriteAheadLog implements LogStore {
  onDurable: (sequence: number) => void = () => {};
  onFetched: () => void = () => {};

  readonly #options: WalOptions;
  readonly #segmentBytes: number;
  readonly #schedule: (run: () => void) => void;
  readonly #entries: EntryIndex;
  readonly #reader: SpanReader;
  #appliedIndex = 0;
  #hardState: HardState | undefined;
  readonly #salt: number;
  readonly #receipt: ReceiptWriter | undefined;

  readonly #segments: Segment[];
  #file: OpenFile | undefined;
  /** Where the next record goes in the last segment. */
  #position = 0;
  #ordinal: number;
  #previous: number;
  #bytesWritten = 0;
  /** The files of the segments up to this sequence number are not reused. */
  #retiredThrough = 0;

  /** `#open` collects the next record, while `#closed` may be in flight. */
  #open = new RecordWriter();
  #closed = new RecordWriter();
  #scheduled = false;
  #writing = false;
  #mustSync = false;
  /** The lowest index that the open record replaces or appends; `Infinity` without entries. */
  #openLowest = Infinity;
  /** The last sequence appended, the last one in flight, and the last one reported. */
  #appended = 0;
  #inFlight = 0;
  #reported = 0;
  /** The state at the last closed record: what a new segment repeats. */
  #sealedHardState: HardState | undefined;
  #sealedLast: LogPosition;
  /** The last index in records that are in flight; lowered when entries are replaced. */
  #inFlightIndex: number;
  #durableIndex: number;

  #faulted = false;
  #finished: (() => void) | undefined;

  /**
   * Reads what is there, or begins a new log. Throws `WalDamageError`, `WalMismatchError` or the
   * disk's errors.
   */
  static open(options: WalOptions): WriteAheadLog {
    return new WriteAheadLog(options, recoverLog(options));
  }

  private constructor(options: WalOptions, { entries, hardState, segments, end }: RecoveredLog) {
    this.#options = options;
    this.#segmentBytes = options.segmentBytes ?? SEGMENT_BYTES;
    this.#schedule = options.schedule ?? queueMicrotask;
    assert(this.#segmentBytes >= 4096, "a segment holds its first record and more");
    this.#entries = entries;
    this.#hardState = hardState;
    this.#segments = segments;
    this.#salt = end.salt ?? options.salt;
    this.#previous = end.previous;
    this.#ordinal = end.ordinal;
    this.#sealedHardState = hardState;
    this.#sealedLast = this.#lastPosition();
    this.#durableIndex = entries.lastIndex;
    this.#inFlightIndex = entries.lastIndex;
    this.#reader = new SpanReader({
      files: options.files,
      salt: this.#salt,
      onFetched: () => this.onFetched(),
      onDamage: (damage) => {
        entries.reviewDamage();
        options.onUnreadable?.(damage);
      },
    });
    for (const { path } of segments) this.#reader.openSegment(path);
    const last = segments.at(-1);
    if (last === undefined) this.#beginSegment();
    else this.#continueSegment(last.path, end.position);
    if (options.receiptPath === undefined) return;
    const { term = 0, vote } = hardState ?? {};
    const receipt = { salt: this.#salt, ordinal: this.#ordinal, term, vote };
    this.#receipt = new ReceiptWriter(options.files, options.receiptPath, receipt);
  }

  get writeInFlight(): number | undefined {
    return this.#writing ? this.#ordinal : undefined;
  }

  get hardState(): HardState | undefined {
    return this.#hardState;
  }

  get firstIndex(): number {
    return this.#entries.firstIndex;
  }

  get lastIndex(): number {
    return this.#entries.lastIndex;
  }

  /** The current entries up to this index survive a crash. */
  get durableIndex(): number {
    return this.#durableIndex;
  }

  /** Where the next record goes. */
  get end(): { readonly path: string; readonly offset: number } {
    return { path: this.#segments.at(-1)?.path ?? "", offset: this.#position };
  }

  get facts(): WalFacts {
    return {
      records: this.#ordinal,
      bytes: this.#bytesWritten,
      segments: this.#segments.length,
      unreported: this.#appended - this.#reported,
    };
  }

  get unreadableIndex(): number {
    return this.#entries.unreadableIndex;
  }

  termOf(index: number): number | undefined {
    return this.#entries.termOf(index);
  }

  slice(low: number, high: number, bytesMax: number): readonly Entry[] {
    return this.#entries.slice(low, high, bytesMax, this.#reader);
  }

  hasMembership(low: number, high: number): boolean {
    return this.#entries.hasMembership(low, high);
  }

  fetch(index: number): Fetch {
    const span = this.#entries.evictedSpanOf(index);
    if (span === undefined) return IN_MEMORY;
    if (span.damage !== undefined) return { kind: "unreadable" };
    if (this.#reader.fetch(span)) return { kind: "ready", lastIndex: span.last };
    return { kind: this.#reader.isHung && index <= this.#appliedIndex ? "unreadable" : "loading" };
  }

  ticked(appliedIndex: number): void {
    this.#appliedIndex = appliedIndex;
    this.#evict();
    this.#reader.ticked();
  }

  append(write: LogWrite): void {
    assert(write.sequence > this.#appended, "sequences count up");
    assert(this.#finished === undefined, "the log is open");
    if (write.snapshot !== undefined) this.#restart(write.snapshot);
    if (write.hardState !== undefined) {
      this.#hardState = write.hardState;
      this.#open.hardState(write.hardState);
    }
    const first = write.entries[0];
    if (first !== undefined) {
      this.#replaceFrom(first.index);
      this.#entries.append(write.entries);
      for (const entry of write.entries) this.#open.entry(entry);
    }
    this.#appended = write.sequence;
    this.#mustSync ||= write.mustSync || write.snapshot !== undefined || first !== undefined;
    this.#startSoon();
  }

  compact(index: number): void {
    // An installed snapshot may be durable in the backend before it is here; keep those entries for
    // now.
    const last = Math.min(index, this.#durableIndex);
    if (last < this.#entries.firstIndex || this.#faulted) return;
    const term = this.#entries.termOf(last);
    assert(term !== undefined, "compacts what the log holds");
    this.#entries.compact(last);
    this.#open.position("compacted", { index: last, term });
    this.#guard(() => this.#removeSegments(last));
  }

  rotate(index: number): () => boolean {
    const { files, directory } = this.#options;
    const spare = `${directory}/${SPARE_NAME}`;
    const { sequence } = this.#segments.at(-1) as Segment;
    this.#retiredThrough = sequence;
    // The next group finds the segment full.
    this.#position = Math.max(this.#position, this.#segmentBytes);
    this.#guard(() => files.exists(spare) && files.remove(spare));
    return () =>
      this.#segments.every((each) => each.sequence > sequence && each.base.index >= index);
  }

  /** At startup, restarts the log after a snapshot that the backend has installed. */
  restartBehind(position: LogPosition): void {
    assert(this.#appended === 0, "nothing was appended since the start");
    assert(position.index > this.#entries.lastIndex, "the log ends before the snapshot");
    this.#restart(position);
    this.#mustSync = true;
    this.#startSoon();
  }

  /** Flushes pending writes and closes the files. Resolves even after a fault. */
  close(): Promise<void> {
    assert(this.#finished === undefined, "closed once");
    return new Promise((resolve) => {
      this.#finished = () => {
        if (this.#file !== undefined) this.#receipt?.close();
        this.#file?.close();
        this.#file = undefined;
        this.#reader.close();
        resolve();
      };
      this.#mustSync ||= this.#open.itemBytes > 0;
      if (!this.#writing) this.#startGroup();
    });
  }

  #evict(): void {
    if (this.#faulted) return;
    const durableOrdinal = this.#writing ? this.#ordinal - 1 : this.#ordinal;
    this.#entries.evict({ durableOrdinal, appliedIndex: this.#appliedIndex });
  }

  #restart(position: LogPosition): void {
    this.#entries.reset(position);
    this.#open.position("restart", position);
    this.#replaceFrom(0);
  }

  /** Entries from `index` on are about to be replaced, so they no longer count as durable. */
  #replaceFrom(index: number): void {
    this.#inFlightIndex = Math.min(this.#inFlightIndex, Math.max(0, index - 1));
    this.#durableIndex = Math.min(this.#durableIndex, Math.max(0, index - 1));
    this.#openLowest = Math.min(this.#openLowest, index);
    noteRewritten(this.#segments, index);
  }

  #startSoon(): void {
    if (this.#scheduled || this.#writing || this.#faulted) return;
    this.#scheduled = true;
    this.#schedule(() => {
      this.#scheduled = false;
      if (!this.#writing) this.#startGroup();
    });
  }

  /** Seals and writes the open record, or reports writes that need no flush. Nothing is in flight. */
  #startGroup(): void {
    assert(!this.#writing, "one group at a time");
    if (this.#faulted) return this.#finish();
    if (!this.#mustSync && this.#open.itemBytes <= UNFLUSHED_BYTES_MAX) {
      this.#report(this.#appended);
      return this.#finish();
    }
    this.#guard(() => this.#writeGroup());
  }

  #writeGroup(): void {
    if (this.#position >= this.#segmentBytes) this.#beginSegment();
    const file = this.#file;
    assert(file !== undefined, "the log is open");
    const sealed = this.#seal(this.#open);
    [this.#open, this.#closed] = [this.#closed, this.#open];
    this.#mustSync = false;
    this.#openLowest = Infinity;
    this.#inFlight = this.#appended;
    this.#inFlightIndex = this.#entries.lastIndex;
    this.#sealedHardState = this.#hardState;
    this.#sealedLast = this.#lastPosition();
    this.#writing = true;
    const position = this.#position;
    this.#position += sealed.length;
    const place = { path: file.path, start: position, end: this.#position, ordinal: this.#ordinal };
    if (this.#entries.recorded(place)) this.#evict();
    let done: WriteDone = (fault) => this.#writeReceipt(fault);
    if (this.#hardState !== undefined && this.#receipt?.holdsVote(this.#hardState) === false) {
      done = afterBoth(done);
      this.#receipt.storeVote(this.#hardState, done);
    }
    file.writeDurable(position, sealed, done);
  }

  /** The group stays in flight until the receipt covers it, so that no acknowledged record can vanish unnoticed. */
  #writeReceipt(fault: Error | undefined): void {
    if (fault !== undefined || this.#receipt === undefined) return this.#endGroup(fault);
    this.#receipt.noteDurable(this.#ordinal, (receiptFault) => this.#endGroup(receiptFault));
  }

  #endGroup(fault: Error | undefined): void {
    assert(this.#writing, "a group was in flight");
    this.#writing = false;
    this.#closed.clear();
    if (fault !== undefined) return this.#fail(fault);
    if (this.#faulted) return this.#finish();
    this.#durableIndex = this.#inFlightIndex;
    this.#report(this.#inFlight);
    // The callback may have appended, and what came meanwhile starts at once.
    if (!this.#writing && (this.#appended > this.#reported || this.#finished !== undefined)) {
      this.#startGroup();
    }
  }

  #report(sequence: number): void {
    if (sequence <= this.#reported) return;
    this.#reported = sequence;
    this.onDurable(sequence);
  }

  #finish(): void {
    this.#finished?.();
  }

  /** Runs synchronous disk work; an error of the disk stops the log. */
  #guard(work: () => void): void {
    try {
      work();
    } catch (cause) {
      if (!(cause instanceof Error) || !("code" in cause)) throw cause;
      this.#fail(cause);
    }
  }

  #fail(fault: Error): void {
    if (!this.#faulted) {
      this.#faulted = true;
      const place = this.#file?.path ?? this.#options.directory;
      const text = `the write-ahead log failed at ${place}: ${fault.message}`;
      this.#options.onFault(new Error(text, { cause: fault }));
    }
    this.#finish();
  }

  #lastPosition(): LogPosition {
    const index = this.#entries.lastIndex;
    const term = this.#entries.termOf(index);
    assert(term !== undefined, "the last entry's term is known");
    return { index, term };
  }

  #seal(record: RecordWriter): Uint8Array {
    const ordinal = this.#ordinal + 1;
    const link = { salt: this.#salt, previous: this.#previous, ordinal };
    const { bytes, crc } = record.seal(link);
    this.#ordinal = ordinal;
    this.#previous = crc;
    this.#bytesWritten += bytes.length;
    return bytes;
  }

  /** At startup, continues the log where it ended. */
  #continueSegment(path: string, position: number): void {
    const file = this.#options.files.open(path, { create: false });
    this.#file = file;
    this.#position = position;
    // Truncate the remains of a torn write, which was never acknowledged.
    file.truncate(position);
    file.truncate(Math.max(position, this.#segmentBytes));
    file.sync();
  }

  /** Starts a new segment, which is durable when this returns. Nothing is in flight. */
  #beginSegment(): void {
    const { files, directory, identity } = this.#options;
    const base = this.#sealedLast;
    const sequence = (this.#segments.at(-1)?.sequence ?? 0) + 1;
    const path = `${directory}/${segmentName(sequence, base.index + 1)}`;
    const spare = `${directory}/${SPARE_NAME}`;
    const reused = files.exists(spare);
    if (reused) {
      files.rename(spare, path);
      // Sync before any byte changes: a crash must not restore the old name, which could start the
      // log, over the new content.
      files.syncDirectory(directory);
    }
    const file = files.open(path, { create: !reused });
    if (file.size() < this.#segmentBytes) file.truncate(this.#segmentBytes);
    const record = new RecordWriter();
    record.segment({ identity, sequence, base });
    if (this.#sealedHardState !== undefined) record.hardState(this.#sealedHardState);
    const bytes = concatBytes(encodeSegmentHeader(this.#salt), this.#seal(record));
    file.write(0, bytes);
    file.sync();
    if (!reused) files.syncDirectory(directory);
    this.#file?.close();
    this.#file = file;
    this.#reader.openSegment(path);
    this.#position = bytes.length;
    // The first record of this segment was opened while the base was still the last entry.
    this.#segments.push({ path, sequence, base, rewritten: this.#openLowest <= base.index });
  }

  /** Removes the segments before the last one that the log can begin with. */
  #removeSegments(index: number): void {
    const start = this.#segments.findLastIndex((s) => s.base.index <= index && !s.rewritten);
    if (start <= 0) return;
    const { files, directory } = this.#options;
    const spare = `${directory}/${SPARE_NAME}`;
    for (const segment of this.#segments.splice(0, start)) {
      this.#reader.closeSegment(segment.path);
      if (files.exists(spare) || segment.sequence <= this.#retiredThrough)
        files.remove(segment.path);
      else files.rename(segment.path, spare);
      // A power failure must not bring back what a purge has removed.
      if (segment.sequence === this.#retiredThrough) files.syncDirectory(directory);
    }
  }
}
