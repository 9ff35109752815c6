/**
 * The initial copy of a range. It is read page by page at one revision into a shadow store, which
 * then replaces the live one atomically. Memory holds one page, and an aborted copy leaves nothing
 * behind.
 */
import type { Backend, BatchWriter } from "../backend/backend.ts";
import { keyAfter } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import { Slab } from "../base/slab.ts";
import type { Caller } from "../transport/caller.ts";
import { fitting } from "../transport/shrink-page.ts";
import { sealCopy, writeCopy } from "../mvcc/replica-store.ts";
import { wholeRange } from "../mvcc/types.ts";
import type { LinkResponseOf } from "../wire/link.ts";

/** The first and the largest page size in keys. In between, pages adapt toward `PAGE_BYTES`. */
const PAGE_KEYS_FIRST = 16;
const PAGE_KEYS_MAX = 4096;
const PAGE_BYTES = 1024 * 1024;

export interface CopyOptions {
  readonly key: Bytes;
  readonly rangeEnd: Bytes;
  readonly backend: Backend;
  /** Throws if the copy is no longer wanted. It is called before each write. */
  check(): void;
  /** Writes extra rows into the new store. */
  also(writer: BatchWriter): void;
  /** Called synchronously when readers start to see the copy. */
  switched(): void;
}

/**
 * Copies the range, and resolves with its revision once it is installed. Rejects if the source or
 * `check` fails.
 */
export async function copyRange(source: Caller, options: CopyOptions): Promise<number> {
  const { backend, rangeEnd } = options;
  const shadow = backend.shadow();
  const slab = new Slab();
  try {
    let { key } = options;
    let base = 0;
    let limit = PAGE_KEYS_FIRST;
    for (let more = true; more;) {
      const page = await pageFrom(source, { key, rangeEnd, revision: base, limit });
      options.check();
      if (base === 0) base = page.header.revision;
      shadow.apply((writer) => writeCopy(page.kvs, writer, slab));
      const last = page.kvs.at(-1);
      more = page.more && last !== undefined;
      if (last !== undefined) key = keyAfter(last.key);
      limit = nextLimit(page.asked, page.kvs);
    }
    shadow.apply((writer) => {
      sealCopy(base, writer);
      options.also(writer);
    });
    await shadow.install(base, () => options.switched());
    return base;
  } catch (error) {
    await shadow.discard();
    throw error;
  }
}

type Page = LinkResponseOf<"range"> & { readonly asked: number };

/** Reads one page. For the first page, the source chooses the revision. */
async function pageFrom(
  source: Caller,
  at: { key: Bytes; rangeEnd: Bytes; revision: number; limit: number },
): Promise<Page> {
  const { key, rangeEnd, revision } = at;
  return fitting(at.limit, async (limit) => {
    const response = await source.call({
      method: "range",
      op: {
        kind: "range",
        ...wholeRange(key, rangeEnd),
        revision,
        limit,
        limitBytes: 4 * PAGE_BYTES,
        skipsCount: true,
      },
      // Later pages need no read index, only a member that has reached the revision.
      ...(revision === 0
        ? { serializable: false }
        : { serializable: true, fresh: { atLeastRevision: revision } }),
    });
    return { ...response, asked: limit };
  });
}

function nextLimit(asked: number, kvs: Page["kvs"]): number {
  const bytes = kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  const fitting = Math.floor((asked * PAGE_BYTES) / Math.max(1, bytes));
  return Math.max(1, Math.min(fitting, 4 * asked, PAGE_KEYS_MAX));
}
