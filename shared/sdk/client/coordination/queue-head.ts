/**
 * Finds the oldest items directly below a prefix. Their keys are random, so the store must scan the whole backlog
 * for that. But no later item can precede those that a scan has found. So a client that meets a backlog keeps a
 * page of the oldest keys in its cache, and reads them by name until they are gone.
 */
import { toBinaryString, type Bytes } from "../../../base/bytes.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { get, type GetResult } from "../data/operations.ts";
import type { Entry } from "../data/values.ts";
import type { Slot } from "../store/cache/slots.ts";
import type { Store } from "../store/store.ts";
import { firstMatching } from "./wait-queue.ts";

/** The oldest items, in order. If there are none, the queue was empty at `revision`. */
export interface Head<Value> {
  readonly entries: readonly Entry<Value>[];
  readonly revision: number;
  /** Reports that the first `count` entries are gone, so that the next read starts after them. */
  readonly skip?: (count: number) => void;
}

export interface HeadRead {
  /** The most items to return. */
  readonly limit: number;
  /** Whether a transaction may read many keys. */
  readonly mayBatch: boolean;
  readonly signal: AbortSignal | undefined;
}

interface Page {
  readonly items: readonly { readonly key: Bytes; readonly createRevision: number }[];
  readonly revision: number;
  /** All items before this position are gone. */
  next: number;
}

/** The values that a consumer reads in order to take one of them. */
export const HEAD_BYTES_MAX = 64 * 1024;
/** A shorter backlog is cheaper to scan than to remember. */
const BACKLOG_ITEMS_MIN = 32;
/** Only a client that has used up a page gets a large one. */
const PAGE_KEYS = { first: 1024, later: 16_384 };
const PAGE_BYTES_MAX = 1024 * 1024;
/** The memory of a page's item, besides its key. */
const ITEM_BYTES = 150;
/** If other consumers are further ahead than this many reads reach, the client scans again. */
const PAGE_READS_MAX = 12;

const ITEM = /^[^/]+$/;
const OLDEST = { by: "create", order: "ascend" } as const;

export async function headOf<Value>(
  store: Store<Value>,
  prefix: string,
  read: HeadRead,
): Promise<Head<Value>> {
  const slot = read.mayBatch ? slotOf(store, prefix) : undefined;
  let page = slot?.value;
  if (page === "backlog" || (page !== undefined && isUsedUp(page))) {
    const limit = page === "backlog" ? PAGE_KEYS.first : PAGE_KEYS.later;
    page = await readPage(store, prefix, { ...read, limit });
    const bytes = page.items.reduce((sum, { key }) => sum + key.length + ITEM_BYTES, 0);
    slot?.store(page.items.length < BACKLOG_ITEMS_MIN ? undefined : page, bytes);
  }
  const remembered = page && (await headInPage(store, page, read));
  if (remembered !== undefined) return remembered;
  // The page is left to the next dequeue, so that a client that takes only one item doesn't pay for it.
  const { count, ...head } = await scan(store, prefix, read);
  if (count < BACKLOG_ITEMS_MIN || head.entries.length === 0) slot?.store(undefined, 0);
  else if (page === undefined || !isUsedUp(page)) slot?.store("backlog", 0);
  return head;
}

/** "backlog" means that the last scan has found many items. */
function slotOf<Value>(
  { scope, view }: Store<Value>,
  prefix: string,
): Slot<Page | "backlog" | undefined> | undefined {
  return scope.core.cache?.memo(`queue head ${toBinaryString(view.space.range(prefix).key)}`);
}

function isUsedUp({ items, next }: Page): boolean {
  return next >= items.length;
}

async function readPage<Value>(
  store: Store<Value>,
  prefix: string,
  { limit, signal }: HeadRead,
): Promise<Page> {
  const { entries, revision } = await store.list(
    { prefix },
    { sort: OLDEST, limit, limitBytes: PAGE_BYTES_MAX, keysOnly: true, skipsCount: true, signal },
  );
  const items = itemsAmong(entries, prefix).map(({ keyBytes, createRevision }) => ({
    key: new Uint8Array(keyBytes),
    createRevision,
  }));
  return { items, revision, next: 0 };
}

/** Returns the first items of the page that still exist, if it finds any. */
async function headInPage<Value>(
  store: Store<Value>,
  page: Page,
  { limit, signal }: HeadRead,
): Promise<Head<Value> | undefined> {
  let keysOnly = false;
  for (let reads = 0; reads < PAGE_READS_MAX && !isUsedUp(page); reads += 1) {
    const start = page.next;
    const items = page.items.slice(start, start + (keysOnly ? LIMITS.clientTxnOps : limit));
    const gets = items.map(({ key }) => get(key, { keysOnly }));
    const { results, revision } = await store.txn({ do: gets }, { signal });
    // A restore from a backup may have brought older items back.
    if (revision < page.revision) return undefined;
    const found = (results as readonly GetResult<Value>[]).map(({ entry }, position) =>
      entry?.createRevision === items[position]?.createRevision ? entry : undefined,
    );
    const first = found.findIndex((entry) => entry !== undefined);
    page.next = Math.max(page.next, start + (first < 0 ? items.length : first));
    if (first >= 0 && !keysOnly) {
      const skip = (count: number): void => {
        page.next = Math.max(page.next, start + first + count);
      };
      return { entries: found.filter((entry) => entry !== undefined), revision, skip };
    }
    // If others have taken all of these, the next read skips ahead without the values.
    keysOnly = first < 0;
  }
  return undefined;
}

async function scan<Value>(
  store: Store<Value>,
  prefix: string,
  { limit, signal }: HeadRead,
): Promise<Head<Value> & { readonly count: number }> {
  for (;;) {
    const read = { sort: OLDEST, limit, limitBytes: HEAD_BYTES_MAX, signal };
    const { entries, more, count, revision } = await store.list({ prefix }, read);
    const items = itemsAmong(entries, prefix);
    if (items.length > 0 || !more) return { entries: items, count, revision };
    const keyRead = { sort: OLDEST, limit: 1, keysOnly: true, signal };
    const found = await firstMatching(store, { prefix, form: ITEM }, keyRead);
    const [first] = found.entries;
    if (first === undefined) return { ...found, count };
    const whole = await store.get(first.keyBytes, { signal });
    // If it is gone, another consumer has taken it.
    if (whole !== undefined) return { entries: [whole], count, revision: found.revision };
  }
}

function itemsAmong<Value>(entries: readonly Entry<Value>[], prefix: string): Entry<Value>[] {
  return entries.filter(({ key }) => ITEM.test(key.slice(prefix.length)));
}
