/** KV Connect's `snapshot_read`: up to ten ranges at one revision. */
import type { ReadRange } from "../../../shared/api/gen/denokv/datapath_pb.js";
import { type Bytes, compareBytes, equalBytes, keyAfter } from "../../../shared/base/bytes.ts";
import { clientPageBytes } from "../../../shared/base/link-limits.ts";
import type { Selector } from "../../../shared/sdk/client/data/keys.ts";
import { fitting } from "../../../shared/transport/shrink-page.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import type { Entry } from "../../../shared/sdk/client/data/values.ts";
import { HttpError } from "../../http/problem.ts";

/** Deno's own limits, which its clients check too. */
const RANGES_MAX = 10;
const ENTRIES_MAX = 1000;
/** The largest batch of Deno's largest values, with room for their keys. */
const BYTES_MAX = 34 * 1024 * 1024;

/** Returns each range's entries. Clients take a short result for the range's end, so none is cut. */
export async function readRanges(
  store: Store<Bytes>,
  ranges: readonly ReadRange[],
): Promise<Entry<Bytes>[][]> {
  const total = ranges.reduce((sum, { limit }) => sum + limit, 0);
  if (ranges.length > RANGES_MAX || total > ENTRIES_MAX || ranges.some(({ limit }) => limit < 1)) {
    throw new HttpError(
      400,
      `a read has up to ${RANGES_MAX} ranges, with limits from 1 that add up to ${ENTRIES_MAX} at most`,
    );
  }
  // `getMany` asks for each of its keys with a range.
  if (ranges.length > 1 && ranges.every(isOneKey)) {
    const found = await store.getMany(ranges.map(({ start }) => start));
    return found.map((entry) => (entry === undefined ? [] : [entry]));
  }
  const snapshot: Snapshot = { revision: undefined, bytes: 0 };
  const results: Entry<Bytes>[][] = [];
  for (const range of ranges) results.push(await readRange(store, range, snapshot));
  return results;
}

/** What the reads of one request share. The first read fixes the revision. */
interface Snapshot {
  revision: number | undefined;
  bytes: number;
}

async function readRange(
  store: Store<Bytes>,
  range: ReadRange,
  snapshot: Snapshot,
): Promise<Entry<Bytes>[]> {
  const sort = range.reverse ? ({ by: "key", order: "descend" } as const) : undefined;
  const entries: Entry<Bytes>[] = [];
  let { start, end } = range;
  while (compareBytes(start, end) < 0 && entries.length < range.limit) {
    const selector: Selector = isOneKey(range) ? start : { from: start, to: end };
    const page = await fitting(range.limit - entries.length, (limit) =>
      store.list(selector, {
        limit,
        limitBytes: clientPageBytes,
        skipsCount: true,
        sort,
        revision: snapshot.revision,
      }),
    );
    snapshot.revision ??= page.revision;
    entries.push(...page.entries);
    for (const { value } of page.entries) snapshot.bytes += value.length;
    if (snapshot.bytes > BYTES_MAX)
      throw new HttpError(413, "the result is too large: lower batchSize");
    const last = page.entries.at(-1)?.keyBytes;
    if (!page.more || last === undefined) break;
    if (range.reverse) end = last;
    else start = keyAfter(last);
  }
  return entries;
}

function isOneKey({ start, end }: ReadRange): boolean {
  return start.length > 0 && equalBytes(keyAfter(start), end);
}
