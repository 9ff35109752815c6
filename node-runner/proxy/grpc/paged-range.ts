/**
 * Reads a range in pages at one revision. A link's message and a voter's memory hold a few MiB, and
 * etcd's clients expect a response of any size.
 */
import { keyAfter } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { hasFilters } from "../../../shared/mvcc/range-work.ts";
import type { KeyValue, RangeQuery } from "../../../shared/mvcc/types.ts";
import {
  FIRST_CHUNK_KEYS,
  allButLast,
  checkStreamable,
  type RangeChunk,
} from "../../../shared/peer/service/kv/range-stream.ts";
import { responseTooLarge } from "../../../shared/peer/service/kv/read-bounds.ts";
import { keyValueBytes } from "../../../shared/peer/service/kv/request-size.ts";
import type { RangeResponse } from "../../../shared/peer/services.ts";

/** Kubernetes' largest page, which thus takes one round trip unless its values are large. */
const PAGE_KEYS_MAX = 10_000;
/** The bounds of a response that is joined from pages. Decoded, it takes under 1 GiB. */
const JOINED_BYTES_MAX = 512 * 1024 * 1024;
const JOINED_KEYS_MAX = 1_000_000;

export type ReadPage = (query: RangeQuery) => Promise<RangeResponse>;

/** Serves Range. It fails as compacted if a compaction passes its revision between two pages. */
export async function readWhole(query: RangeQuery, read: ReadPage): Promise<RangeResponse> {
  if (!isPageable(query)) return read(query);
  const kvs: KeyValue[] = [];
  let bytes = 0;
  for await (const page of pagesOf(query, read)) {
    for (const kv of page.kvs) {
      kvs.push(kv);
      bytes += keyValueBytes(kv);
    }
    if (page.last !== undefined) return { ...page.last, kvs };
    if (bytes > JOINED_BYTES_MAX || kvs.length > JOINED_KEYS_MAX) break;
  }
  throw responseTooLarge(`the proxy holds ${JOINED_KEYS_MAX} keys or ${JOINED_BYTES_MAX} bytes`);
}

/** Serves RangeStream. It reads a page only when the client has taken the one before. */
export async function* readChunks(query: RangeQuery, read: ReadPage): AsyncGenerator<RangeChunk> {
  checkStreamable(query);
  let isFirst = true;
  for await (const page of pagesOf(query, read)) {
    let { kvs } = page;
    if (isFirst && kvs.length > FIRST_CHUNK_KEYS) {
      const start = yield* allButLast(kvs.slice(0, FIRST_CHUNK_KEYS));
      yield { kvs: start, last: undefined };
      kvs = kvs.slice(FIRST_CHUNK_KEYS);
    }
    isFirst = false;
    const rest = yield* allButLast(kvs);
    yield { kvs: rest, last: page.last };
  }
}

/** Whether a page's last key says where the next page begins. */
function isPageable(query: RangeQuery): boolean {
  const isInKeyOrder = query.sortTarget === "key" && query.sortOrder !== "descend";
  return query.rangeEnd.length > 0 && isInKeyOrder && !query.countOnly && !hasFilters(query);
}

async function* pagesOf(query: RangeQuery, read: ReadPage): AsyncGenerator<RangeChunk> {
  if (!isPageable(query)) {
    const whole = await read(query);
    yield { kvs: whole.kvs, last: whole };
    return;
  }
  let keysLeft = query.limit > 0 ? query.limit : Infinity;
  let rest: RangeQuery = { ...query, limitBytes: LIMITS.clientPageBytes, isPage: true };
  let first: Pick<RangeResponse, "header" | "count"> | undefined;
  for (;;) {
    const limit = Math.min(keysLeft, PAGE_KEYS_MAX);
    const { header, count, kvs, more } = await read({ ...rest, limit });
    first ??= { header, count };
    keysLeft -= kvs.length;
    const lastKey = kvs.at(-1)?.key;
    if (!more || keysLeft === 0 || lastKey === undefined) {
      yield { kvs, last: { ...first, kvs, more } };
      return;
    }
    yield { kvs, last: undefined };
    const revision = query.revision > 0 ? query.revision : first.header.revision;
    rest = { ...rest, key: keyAfter(lastKey), revision, skipsCount: true };
  }
}
