/**
 * The stamps of the rows that the deduplication table has evicted. They let a client that knows no
 * floor write at once. Its id contains a stamp (`wire/stamped-id.ts`), and its first attempt is
 * *floorless*. Its retries have the same id and sequence, and a floor that it has learned since.
 *
 * A table *tracks stamps* if it has cluster version 9, and evicted nothing before that version. Once
 * that holds, it holds for good, so a member that lags may rely on it. The write applies at most once:
 *
 * 1. In a table that tracks stamps, a few spans cover the stamp of every evicted row. If the write
 *    has no row and no span covers its stamp, it was never applied. If one does, it is refused as
 *    forgotten. Its floor is ignored, because the floorless copy may have been applied below it.
 * 2. With any other table, a member refuses the floorless copy before proposing it, and a member of
 *    0.4.0 can't decode it. All other copies were sent after their floor, so the usual rule holds.
 * 3. A table that starts to track stamps between two copies still has all its rows.
 *
 * If a table has evicted rows at version 8, one of them may be from a retry whose floorless copy is
 * still on its way. Only a clock could rule that out, so such a table never tracks stamps.
 *
 * No step compares a stamp with a clock. Good clocks only keep new stamps outside the spans. A single
 * highest stamp would let one from the future cover the present. Here that one gets a span of its own,
 * and when there are too many, the two nearest are joined. With room for two spans:
 *
 *   evicted 10, 900   spans 10, 900
 *   evicted 14        spans 10-14, 900    12 is refused, and 15 is new
 *
 * meta   "peer.stamps" -> for each span, ascending: 8-byte first stamp, 8-byte last stamp.
 *                         The table's first eviction creates it, if that is at version 9 or later.
 */
import type { BackendReader, BatchWriter } from "../../backend/backend.ts";
import { eightBytes, readUint64, utf8 } from "../../base/bytes.ts";

/** Every member must use the same bound, so changing it needs a new cluster version. */
const SPANS_MAX = 16;
const SPAN_BYTES = 16;
const SPANS_KEY = utf8("peer.stamps");

export type Span = readonly [first: number, last: number];

export function readSpans(backend: BackendReader): Span[] | undefined {
  const value = backend.get("meta", SPANS_KEY);
  if (value === undefined) return undefined;
  const spans: Span[] = [];
  for (let offset = 0; offset < value.length; offset += SPAN_BYTES) {
    spans.push([readUint64(value, offset), readUint64(value, offset + 8)]);
  }
  return spans;
}

export function storeSpans(spans: readonly Span[], to: BatchWriter): void {
  to.put("meta", SPANS_KEY, eightBytes(...spans.flat()));
}

export function coversStamp(spans: readonly Span[], stamp: number): boolean {
  return spans.some(([first, last]) => first <= stamp && stamp <= last);
}

/** Returns spans that cover this stamp too. */
export function withStamp(spans: readonly Span[], stamp: number): readonly Span[] {
  if (coversStamp(spans, stamp)) return spans;
  const all: Span[] = [...spans, [stamp, stamp]];
  all.sort(([a], [b]) => a - b);
  if (all.length <= SPANS_MAX) return all;
  const gaps = all.slice(1).map(([first], before) => first - (all[before] as Span)[1]);
  const nearest = gaps.indexOf(Math.min(...gaps));
  const [first] = all[nearest] as Span;
  const [, last] = all[nearest + 1] as Span;
  all.splice(nearest, 2, [first, last]);
  return all;
}
