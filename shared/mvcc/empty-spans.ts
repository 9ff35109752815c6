/**
 * A cache of the spans of the table `key` that hold only deleted keys, as locks, queues and TTLs
 * leave them until the next compaction. The first range after a start reads such a span, and later
 * ones jump over it. With `x` for a deleted key:
 *
 *     skip from a       a [x x x x x x x x] b       reads them all
 *     create c          a [x x x x] c [x x x x] b   divides the span
 *     delete c, skip    a [x x x x x x x x x] b     reads c, and joins the spans
 */
import { type Bytes, compareBytes } from "../base/bytes.ts";
import type { BackendReader, KeyIndex, Skip, Skipped } from "../backend/backend.ts";
import { beforeRowsOf, escapeKey, isDeletedBy, mainOfKeyRow, pastRowsOf } from "./key-layout.ts";
import { scanNewestRows, type ScanRows } from "./newest-rows.ts";

/** A range that has read this many rows without finding a key tries to skip the deleted ones. */
export const DELETED_ROWS_MAX = 32;

/** Beyond this many spans, the half that was used least recently is forgotten. */
const SPANS_MAX = 4096;
/** The most bytes in the two bounds of a span. */
const BOUNDS_BYTES_MAX = 4096;

/** No key from `start` to `end` exists at any revision from `since` on. Both are escaped keys. */
interface Span {
  readonly start: Bytes;
  readonly end: Bytes;
  readonly since: number;
  readonly usedAt: number;
}

export class EmptySpans implements Pick<KeyIndex, "skip"> {
  readonly #scan: ScanRows;
  /** Disjoint, and in ascending order. */
  #spans: Span[] = [];
  #skips = 0;

  constructor(reader: BackendReader) {
    this.#scan = (options, visit) => reader.scan("key", options, visit);
  }

  skip({ from, to, reverse, revision, rowsMax }: Skip): Skipped {
    const isBefore = (a: Bytes, b: Bytes | undefined): boolean =>
      b === undefined || compareBytes(a, b) === (reverse ? 1 : -1);
    let bound = from;
    let since = 0;
    let rows = 0;
    let hasJumped = false;
    let stop: "end" | "key" | "budget" | undefined;
    while (stop === undefined) {
      const span = this.#nextSpan(bound, reverse);
      const [near, far] = reverse ? [span?.end, span?.start] : [span?.start, span?.end];
      if (!isBefore(bound, to)) stop = "end";
      else if (span !== undefined && !isBefore(bound, near)) {
        if (span.since > revision) break;
        [bound, since, hasJumped] = [far as Bytes, Math.max(since, span.since), true];
        rows += 1;
        if (rows >= rowsMax) stop = "budget";
      } else {
        const limit = near !== undefined && isBefore(near, to) ? near : to;
        const range = reverse ? { start: limit, end: bound } : { start: bound, end: limit };
        let passed: Bytes | undefined;
        scanNewestRows(this.#scan, { ...range, reverse }, (row) => {
          if (isDeletedBy(row, revision)) {
            [passed, since] = [row, Math.max(since, mainOfKeyRow(row))];
            rows += 2;
            if (rows >= rowsMax) stop = "budget";
          } else stop = "key";
          return stop === undefined;
        });
        if (passed !== undefined) bound = reverse ? beforeRowsOf(passed) : pastRowsOf(passed);
        if ((stop as string | undefined) !== undefined) break;
        if (limit === undefined) stop = "end";
        else bound = limit;
      }
    }
    if (hasJumped || rows >= DELETED_ROWS_MAX) {
      const [start, end] = reverse ? [bound, from] : [from, bound];
      this.#note({ start, end, since, usedAt: (this.#skips += 1) });
    }
    return { bound: stop === "end" ? undefined : bound, rows, isCut: stop === "budget" };
  }

  /** Must be called for every key that is created, and not within a scan. */
  created(key: Bytes): void {
    if (this.#spans.length === 0) return;
    const start = escapeKey(key);
    const position = this.#firstEndingAfter(start);
    const span = this.#spans[position];
    if (span === undefined || compareBytes(start, span.start) < 0) return;
    const past = escapeKey(key, 2);
    past[past.length - 1] = 0xff;
    const parts = [
      { ...span, end: start },
      { ...span, start: past },
    ];
    this.#spans.splice(position, 1, ...parts.filter((part) => this.#isWorthKeeping(part)));
    this.#trim();
  }

  #isWorthKeeping({ start, end }: Span): boolean {
    if (start.length + end.length > BOUNDS_BYTES_MAX || compareBytes(start, end) >= 0) return false;
    let rows = 0;
    this.#scan({ start, end, keysOnly: true, lent: true }, () => {
      rows += 1;
      return rows < DELETED_ROWS_MAX;
    });
    return rows === DELETED_ROWS_MAX;
  }

  /** Returns the span that a scan from `bound` is in, or reaches first. */
  #nextSpan(bound: Bytes, reverse: boolean): Span | undefined {
    const position = this.#firstEndingAfter(bound);
    const span = this.#spans[position];
    if (!reverse || (span !== undefined && compareBytes(span.start, bound) < 0)) return span;
    return this.#spans[position - 1];
  }

  #firstEndingAfter(bound: Bytes): number {
    let low = 0;
    let high = this.#spans.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compareBytes((this.#spans[middle] as Span).end, bound) > 0) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  /** Adds a span, joined with those that it overlaps. */
  #note(span: Span): void {
    let { start, end, since } = span;
    const first = this.#firstEndingAfter(start);
    let past = first;
    for (; past < this.#spans.length; past += 1) {
      const other = this.#spans[past] as Span;
      if (compareBytes(other.start, end) >= 0) break;
      if (compareBytes(other.start, start) < 0) start = other.start;
      if (compareBytes(other.end, end) > 0) end = other.end;
      since = Math.max(since, other.since);
    }
    if (start.length + end.length > BOUNDS_BYTES_MAX) return;
    this.#spans.splice(first, past - first, { ...span, start, end, since });
    this.#trim();
  }

  #trim(): void {
    if (this.#spans.length <= SPANS_MAX) return;
    const byUse = this.#spans.toSorted((a, b) => b.usedAt - a.usedAt);
    const kept = new Set(byUse.slice(0, SPANS_MAX / 2));
    this.#spans = this.#spans.filter((span) => kept.has(span));
  }
}
