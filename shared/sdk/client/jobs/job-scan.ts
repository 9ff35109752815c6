/**
 * Reads a queue's own keys. An app may keep others among them, such as `orders/ready/A17` beside the
 * queue `orders`. **A key that is not the queue's is never run, moved, deleted or waited for.**
 */
import { type Bytes, keyAfter } from "../../../base/bytes.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { ONE_RESPONSE, fitting } from "../../../transport/shrink-page.ts";
import type { Store } from "../store/store.ts";
import type { Entry } from "../data/values.ts";
import { isJobKey, isWorkerKey } from "./job-layout.ts";

export interface QueueRange {
  readonly from: string;
  readonly to: string;
}

export interface ScanOptions {
  readonly limit: number;
  /** It suits only jobs, because a worker's key is recognized by its value too. */
  readonly keysOnly?: boolean;
  readonly revision?: number;
  readonly signal?: AbortSignal;
}

export interface Scanned {
  readonly entries: readonly Entry<Bytes>[];
  /** Whether further keys of the queue may follow. */
  readonly more: boolean;
  /** The revision of the first read. Later changes may be missing. */
  readonly revision: number;
}

/** A page grows by this factor while the app's keys fill it. */
const PAGE_GROWTH = 8;

/** Returns the range of the keys in one folder of a queue, such as "held". */
export function folder(name: string): QueueRange {
  return { from: `${name}/`, to: `${name}0` };
}

export function isQueueKey(entry: Entry<unknown>): boolean {
  return isJobKey(entry.key) || isWorkerKey(entry);
}

/** Returns the first keys of a range that are the queue's. Without others, that takes one read. */
export async function scanQueue(
  keys: Store<Bytes>,
  range: QueueRange,
  options: ScanOptions,
): Promise<Scanned> {
  const found: Entry<Bytes>[] = [];
  let from: string | Bytes = range.from;
  let pageKeys = options.limit;
  let revision: number | undefined;
  for (;;) {
    const rest: { from: string | Bytes; to: string } = { from, to: range.to };
    const page = await fitting(pageKeys, (limit) =>
      keys.list(rest, { ...options, ...ONE_RESPONSE, limit, skipsCount: true }),
    );
    const own = page.entries.filter(isQueueKey);
    const last = page.entries.at(-1);
    revision ??= page.revision;
    found.push(...own);
    const isEnough = found.length >= options.limit || own.length === page.entries.length;
    if (isEnough || !page.more || last === undefined) {
      const more = page.more || found.length > options.limit;
      return { entries: found.slice(0, options.limit), more, revision };
    }
    from = keyAfter(last.keyBytes);
    pageKeys = Math.min(PAGE_GROWTH * pageKeys, LIMITS.clientPageKeys);
  }
}
