/**
 * Batch reads and writes. A transaction holds 128 operations, so longer lists are split. `Store`
 * offers both functions as methods, and documents them there.
 */
import { RpcError } from "../../../api/errors.ts";
import { textOf, toBinaryString } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { bytesFrom, checkOptions, invalid, refuse } from "../../../api/arguments.ts";
import { pickCallOptions } from "../../../transport/caller.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import { fitting } from "../../../transport/shrink-page.ts";
import type { Key } from "../data/keys.ts";
import { get, put } from "../data/operations.ts";
import type { ExpiryOptions } from "../data/operations.ts";
import type { BasicStore } from "../data/basic-store.ts";
import { bytes, encodeValue } from "../data/values.ts";
import type { Entry } from "../data/values.ts";

/** Options of `Store.getMany`. */
export interface GetManyOptions extends CallOptions {
  /** Reads at this past revision. */
  readonly revision?: number | undefined;
}

/** @deprecated Use the method `store.getMany`. */
export async function getMany<Value>(
  store: BasicStore<Value>,
  keys: readonly Key[],
  options: GetManyOptions = {},
): Promise<(Entry<Value> | undefined)[]> {
  checkOptions(options, ["revision"]);
  if (!Array.isArray(keys)) refuse("keys", "an array", keys);
  const wanted = keys.map((key) => bytesFrom(key, "a key"));
  let { revision } = options;
  const entries: (Entry<Value> | undefined)[] = [];
  while (entries.length < wanted.length) {
    const left = wanted.slice(entries.length, entries.length + LIMITS.clientTxnOps);
    const page = await fitting(left.length, (count) =>
      store.txn(
        { do: left.slice(0, count).map((key) => get(key, { revision })) },
        pickCallOptions(options),
      ),
    );
    revision ??= page.revision;
    for (const result of page.results) entries.push(result.entry);
  }
  return entries;
}

/**
 * `putMany` failed after it had written some entries. `cause` is the error of the batch that
 * failed.
 */
export class PartlyWrittenError extends RpcError {
  /**
   * The number of leading entries that were certainly written. The next batch may have been written
   * too if `cause` has the outcome `unknown`. Continue with `entries.slice(written)`.
   */
  readonly written: number;

  constructor(written: number, total: number, cause: RpcError) {
    const text = `${written} of ${total} entries were written, then: ${cause.message}`;
    super(cause.status, text, { code: cause.code, outcome: "unknown", cause });
    this.written = written;
  }
}

/** @deprecated Use the method `store.putMany`. */
export async function putMany<Value>(
  store: BasicStore<Value>,
  entries: Iterable<readonly [key: Key, value: Value]>,
  options: ExpiryOptions & CallOptions = {},
): Promise<{ readonly revision: number }> {
  checkOptions(options, ["lease", "ttl"]);
  const encoded = encodeEntries(store, entries);
  const { inTurn } = store.scope.client;
  if (!inTurn) return putPages(store, encoded, options);
  return inTurn(options, (signal) => putPages(store, encoded, { ...options, signal }));
}

async function putPages<Value>(
  store: BasicStore<Value>,
  encoded: readonly Encoded[],
  options: ExpiryOptions & CallOptions,
): Promise<{ readonly revision: number }> {
  const { lease, ttl } = options;
  let revision = 0;
  for (let written = 0; written < encoded.length;) {
    const page = pageFrom(encoded, written);
    const operations = page.map(([key, value]) => put(key, value, { lease, ttl }));
    try {
      const call = pickCallOptions(options);
      ({ revision } = await store.as(bytes).txn({ do: operations }, call));
    } catch (error) {
      if (written === 0 || !(error instanceof RpcError)) throw error;
      throw new PartlyWrittenError(written, encoded.length, error);
    }
    written += page.length;
  }
  return { revision };
}

type Encoded = readonly [key: Bytes, value: Bytes];

function encodeEntries<Value>(
  store: BasicStore<Value>,
  entries: Iterable<readonly [Key, Value]>,
): readonly Encoded[] {
  const names = new Set<string>();
  // `Array.from` would silently turn a plain object into an empty list.
  if (!(Symbol.iterator in (Object(entries) as object))) {
    refuse("the list of entries", "pairs, as Object.entries() returns them", entries);
  }
  return Array.from(entries, (entry) => {
    const [given, value] = Array.isArray(entry) ? entry : refuse("an entry", "[key, value]", entry);
    const key = bytesFrom(given, "a key");
    if (key.length === 0) throw invalid("a key must not be empty");
    if (names.size === names.add(toBinaryString(key)).size) {
      throw invalid(`the key ${JSON.stringify(textOf(key))} is given twice`);
    }
    return [key, encodeValue(store.codec, value)] as const;
  });
}

/** Returns as many entries as fit one transaction, and at least one. */
function pageFrom(entries: readonly Encoded[], start: number): readonly Encoded[] {
  let end = start;
  for (let size = 0; end < entries.length && end - start < LIMITS.clientTxnOps; end += 1) {
    const [key, value] = entries[end] as Encoded;
    size += key.length + value.length;
    if (size > LIMITS.clientTxnBytes && end > start) break;
  }
  return entries.slice(start, end);
}
