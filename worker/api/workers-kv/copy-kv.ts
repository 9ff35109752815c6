/** Copies a Workers KV namespace with its metadata and expiries, one page for each call. */
import { inTurns } from "../../../shared/sdk/client/store/concurrent-map.ts";
import { metadataJson } from "./kv-arguments.ts";
import { WorkersKv, failingAs } from "./kv-namespace.ts";
import type { KvBody } from "./kv-storage.ts";
import { bodyOf, chunksOf, streamOf } from "./streams.ts";

/** A key takes a read and a write, and a Worker may make 1000 such calls for one request. */
const PAGE_KEYS = 200;
/** A Worker has six connections at a time. */
const CONCURRENT_KEYS = 6;
/** Values are gathered up to this size, and then written together. */
const GATHERED_BYTES_MAX = 4 * 1024 * 1024;
/** A key that expires sooner isn't worth the risk that its time passes during the write. */
const SECONDS_LEFT_MIN = 2;

/** The result of one call of `copyKv`. */
export interface CopiedPage {
  readonly copied: number;
  /** The keys that the target refused for their size. Only a lowered request size causes that. */
  readonly tooLarge: readonly string[];
  /** Pass it to the next call. It is absent after the last page. */
  readonly cursor?: string;
}

/**
 * Copies the next page of keys. It overwrites those that the target has, except the ones that the
 * app has written or deleted with `movingFrom`. A page can be repeated.
 *
 * @example
 * ```ts
 * const { copied, cursor } = await copyKv(env.OLD_SESSIONS, kvBinding(env.SESSIONS));
 * ```
 */
export async function copyKv(
  from: KVNamespace,
  to: KVNamespace,
  options: KVNamespaceListOptions = {},
): Promise<CopiedPage> {
  if ([from, to].some((kv) => typeof kv?.getWithMetadata !== "function")) {
    throw new TypeError("copyKv needs two KV namespaces. Are both in the wrangler configuration?");
  }
  const page = await from.list({ ...options, limit: options.limit ?? PAGE_KEYS });
  let copied = 0;
  const tooLarge: string[] = [];
  const gathered: (() => Promise<void>)[] = [];
  let gatheredBytes = 0;
  const flush = async (): Promise<void> => {
    gatheredBytes = 0;
    await Promise.all(gathered.splice(0).map((write) => write()));
  };
  await inTurns(page.keys, CONCURRENT_KEYS, async ({ name, expiration }) => {
    const { value, metadata } = await from.getWithMetadata(name, "stream");
    if (value === null) return;
    const body = await bodyOf(chunksOf(value));
    const write = async (): Promise<void> => {
      if ((expiration ?? Infinity) < Date.now() / 1000 + SECONDS_LEFT_MIN) return;
      try {
        if (await putCopy(to, name, body, { metadata, expiration })) copied += 1;
      } catch (error) {
        if (!String(error).includes("KV PUT failed: 413")) throw error;
        tooLarge.push(name);
      }
    };
    if (!(body instanceof Uint8Array)) return write();
    gathered.push(write);
    gatheredBytes += body.length;
    if (gatheredBytes > GATHERED_BYTES_MAX) await flush();
  });
  await flush();
  return { copied, tooLarge, ...(!page.list_complete && { cursor: page.cursor }) };
}

/** Returns false if the app's own write or delete stands. */
export async function putCopy(
  to: KVNamespace | WorkersKv,
  name: string,
  body: KvBody,
  {
    metadata,
    expiration,
  }: { readonly metadata?: unknown; readonly expiration?: number | undefined },
): Promise<boolean> {
  const storage = WorkersKv.storageOf(to);
  if (storage !== undefined) {
    const write = { metadata: metadataJson(metadata), expiration, role: "copy" } as const;
    return failingAs("PUT", storage.put(name, body, write));
  }
  const value = body instanceof Uint8Array ? body : streamOf(body);
  // A bare binding to `KVEntrypoint` heeds `isCopy`, and any other namespace ignores it.
  const options = { metadata, isCopy: true, ...(expiration !== undefined && { expiration }) };
  const isCopied: unknown = await to.put(name, value, options);
  return isCopied !== false;
}

/**
 * Deletes the record of which keys the app has written during a move. Call it once no Worker passes
 * `movingFrom` any more: one that does would read deleted keys from the old namespace again.
 *
 * @example
 * ```ts
 * await finishKvMove(kvBinding(env.SESSIONS));
 * ```
 */
export async function finishKvMove(kv: KVNamespace): Promise<void> {
  const storage = WorkersKv.storageOf(kv);
  if (storage === undefined) {
    throw new TypeError("finishKvMove needs the result of kvBinding() or kvNamespace().");
  }
  await failingAs("DELETE", storage.finishMove());
}
