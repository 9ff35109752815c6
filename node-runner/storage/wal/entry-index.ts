/**
 * Knows where each entry of the log is, and caches the newest ones.
 *
 *     base | evicted spans | cached spans | entries in no record yet |
 *                          |<--------------- #tail ----------------->|
 *
 * The spans follow each other without gaps, and the first may begin at or before the base. A span is evicted whole, and
 * only once its records are durable. Its terms and the indexes of its membership entries stay in memory, so elections
 * and the matching of logs never read the disk.
 */
import { assert } from "../../../shared/base/assert.ts";
import { MemoryLog } from "../../../shared/raft/memory-log.ts";
import type { Entry } from "../../../shared/raft/types.ts";
import type { LogPosition } from "./layout.ts";
import type { RecordPlace } from "./replay.ts";
import type { Span, SpanReader } from "./span-reader.ts";

const MIB = 1024 * 1024;
/** An entry's memory overhead. */
const ENTRY_BYTES = 200;
/** A span takes this share of the cache, or one record. Verifying a MiB blocks for a few milliseconds. */
const SPAN_SHARE = 1 / 4;

export interface CacheLimits {
  /** The newest entries that stay in memory, for followers and the backup. */
  readonly bytes: number;
  /** Entries that aren't applied yet will be read soon, so they stay up to this higher limit. */
  readonly unappliedBytes: number;
}

export const CACHE_LIMITS: CacheLimits = { bytes: 4 * MIB, unappliedBytes: 128 * MIB };

export class EntryIndex {
  readonly #limits: CacheLimits;
  readonly #tail = new MemoryLog();
  #base: LogPosition = { index: 0, term: 0 };
  #evicted: Span[] = [];
  #cached: Span[] = [];
  /** The first evicted entry of each term after the base. */
  #termStarts: LogPosition[] = [];
  /** The indexes of the evicted membership entries. */
  #memberships: number[] = [];
  #unreadableIndex = 0;

  constructor(limits: CacheLimits = CACHE_LIMITS) {
    this.#limits = limits;
  }

  get firstIndex(): number {
    return this.#base.index + 1;
  }

  get lastIndex(): number {
    return this.#tail.lastIndex;
  }

  /** The last entry of a damaged span, or 0. */
  get unreadableIndex(): number {
    return this.#unreadableIndex;
  }

  termOf(index: number): number | undefined {
    const term = this.#tail.termOf(index);
    if (term !== undefined || index < this.#base.index || index > this.lastIndex) return term;
    return (this.#termStarts.findLast((start) => start.index <= index) ?? this.#base).term;
  }

  hasMembership(low: number, high: number): boolean {
    if (this.#memberships.some((index) => low <= index && index < high)) return true;
    const from = Math.max(low, this.#tail.firstIndex);
    if (from >= high) return false;
    return this.#tail.slice(from, high, Infinity).some(({ kind }) => kind === "membership");
  }

  /** Returns undefined if the entry is in memory. */
  evictedSpanOf(index: number): Span | undefined {
    if (index >= this.#tail.firstIndex) return undefined;
    return this.#evicted.find(({ last }) => index <= last);
  }

  /** Implements `LogReader.slice`. Throws `WalDamageError`. */
  slice(low: number, high: number, bytesMax: number, reader: SpanReader): readonly Entry[] {
    if (low >= this.#tail.firstIndex) return this.#tail.slice(low, high, bytesMax);
    assert(this.firstIndex <= low && low <= high, "slice [{}, {})", low, high);
    assert(high <= this.lastIndex + 1, "slice up to {} of a log up to {}", high, this.lastIndex);
    const entries: Entry[] = [];
    let bytes = 0;
    for (const entry of this.#walk(low, high, reader)) {
      bytes += entry.data.length;
      if (bytes > bytesMax && entries.length > 0) break;
      entries.push(entry);
    }
    return entries;
  }

  /** Adds entries, and drops whatever the log holds from the first one's index on. */
  append(entries: readonly Entry[]): void {
    const { index } = entries[0] as Entry;
    if (index <= this.#tail.lastIndex) this.#truncateAfter(index - 1);
    this.#tail.append(entries);
  }

  /** Notes the record that holds all entries since the record before. Returns true if it begins a span. */
  recorded({ path, start, end, ordinal }: RecordPlace): boolean {
    const span = this.#cached.at(-1);
    const first = span === undefined ? this.#tail.firstIndex : span.last + 1;
    const last = this.#tail.lastIndex;
    if (last < first) return false;
    const bytesMax = this.#limits.bytes * SPAN_SHARE;
    if (span?.path === path && weightOf(span) + end - span.end <= bytesMax) {
      span.end = end;
      span.lastOrdinal = ordinal;
      span.last = last;
      return false;
    }
    this.#cached.push({
      path,
      start,
      end,
      firstOrdinal: ordinal,
      lastOrdinal: ordinal,
      first,
      last,
    });
    return true;
  }

  /** Evicts the oldest spans until the cache is within its limits. */
  evict(state: { readonly durableOrdinal: number; readonly appliedIndex: number }): void {
    const { bytes, unappliedBytes } = this.#limits;
    let weight = this.#cached.reduce((sum, span) => sum + weightOf(span), 0);
    for (let span = this.#cached[0]; span !== undefined; span = this.#cached[0]) {
      const weightMax = span.last <= state.appliedIndex ? bytes : unappliedBytes;
      if (weight <= weightMax || span.lastOrdinal > state.durableOrdinal) return;
      weight -= weightOf(span);
      this.#cached.shift();
      this.#evicted.push(span);
      this.#evictThrough(span.last);
    }
  }

  /** Drops the entries up to `index`, whose term stays known. */
  compact(index: number): void {
    if (index <= this.#base.index) return;
    const term = this.termOf(index);
    assert(term !== undefined, "compact({}) of a log up to {}", index, this.lastIndex);
    this.#base = { index, term };
    this.#tail.compact(index);
    this.#keepBetween(index + 1, Infinity);
  }

  /** Restarts the log after a snapshot. */
  reset(base: LogPosition): void {
    this.#base = base;
    this.#tail.reset(base);
    this.#keepBetween(Infinity, Infinity);
  }

  /** Updates `unreadableIndex`. */
  reviewDamage(): void {
    this.#unreadableIndex = this.#evicted.findLast(({ damage }) => damage !== undefined)?.last ?? 0;
  }

  *#walk(low: number, high: number, reader: SpanReader): Generator<Entry, void, undefined> {
    for (let next = low; next < high;) {
      const span = this.evictedSpanOf(next);
      if (span === undefined) return yield* this.#tail.slice(next, high, Infinity);
      const entries = reader.read(span);
      for (; next < high && next <= span.last; next += 1) yield entries[next - span.first] as Entry;
      // Readers go forward, so this one won't need the span again.
      if (next > span.last) reader.unload(span);
    }
  }

  #evictThrough(last: number): void {
    const tail = this.#tail;
    let termBefore = tail.termOf(tail.firstIndex - 1);
    for (const { index, term, kind } of tail.slice(tail.firstIndex, last + 1, Infinity)) {
      if (term !== termBefore) this.#termStarts.push({ index, term });
      if (kind === "membership") this.#memberships.push(index);
      termBefore = term;
    }
    tail.compact(last);
  }

  #truncateAfter(index: number): void {
    const term = this.termOf(index);
    assert(
      term !== undefined,
      "append at {} before the first index {}",
      index + 1,
      this.firstIndex,
    );
    if (index < this.#tail.firstIndex) this.#tail.reset({ index, term });
    this.#keepBetween(this.firstIndex, index);
  }

  /** Forgets the places of all entries outside [low, high]. */
  #keepBetween(low: number, high: number): void {
    const overlaps = ({ first, last }: Span): boolean =>
      Math.max(first, low) <= Math.min(last, high);
    this.#evicted = this.#evicted.filter(overlaps);
    this.#cached = this.#cached.filter(overlaps);
    this.#termStarts = this.#termStarts.filter(({ index }) => low <= index && index <= high);
    this.#memberships = this.#memberships.filter((index) => low <= index && index <= high);
    const newest = this.#cached.at(-1) ?? this.#evicted.at(-1);
    if (newest !== undefined) newest.last = Math.min(newest.last, high);
    this.reviewDamage();
  }
}

/** Estimates the memory of a span's entries. */
function weightOf({ start, end, first, last }: Span): number {
  return end - start + (last - first + 1) * ENTRY_BYTES;
}
