/** The most common range: the newest version of one key. It needs neither a cursor nor steps. */
import { hasFilters } from "./range-work.ts";
import type { KeyReader, RangeReading } from "./store.ts";
import type { KeyValue, RangeQuery, RangeResult } from "./types.ts";

const NOTHING: RangeResult = { kvs: [], count: 0, more: false };

/** Whether the query asks for the newest version of one key, without filters or projections. */
export function isPlainGet(query: RangeQuery): boolean {
  const { rangeEnd, revision, keysOnly, countOnly } = query;
  return rangeEnd.length === 0 && revision <= 0 && !keysOnly && !countOnly && !hasFilters(query);
}

export function resultOfGet(kv: KeyValue | undefined): RangeResult {
  return kv === undefined ? NOTHING : { kvs: [kv], count: 1, more: false };
}

/** Like `SteppedReader.readRange`, for a plain get in a transaction. */
export function readPlainGet(
  reader: KeyReader,
  { key }: RangeQuery,
  { meter, fits }: RangeReading,
): RangeResult | undefined {
  const kv = reader.get(key);
  const result = resultOfGet(kv);
  const bytes = kv === undefined ? 0 : key.length + kv.value.length;
  meter.spend(1, bytes);
  return fits({ keys: result.count, bytes, bytesAtLeast: bytes }) ? result : undefined;
}
