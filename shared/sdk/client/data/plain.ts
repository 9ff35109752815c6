/** The plain form of results, in which a server passes them to a page, and the way back to entries. */
import { refuse } from "../../../api/arguments.ts";
import { EMPTY, utf8 } from "../../../base/bytes.ts";
import { KeySpace } from "./keys.ts";
import { Entry } from "./values.ts";
import type { Codec, EntryJson } from "./values.ts";

/** An entry without bytes, bigints, getters or methods. */
export interface PlainEntry<Value> extends Omit<EntryJson<Value>, "value" | "invalid"> {
  /** The decoded value. */
  readonly value: Value;
}

/** The plain form of a listing or a page, as a live range takes it for `initial`. */
export interface PlainListing<Value> {
  /** The entries, in order. */
  readonly entries: readonly PlainEntry<Value>[];
  /** The revision at which they were read. */
  readonly revision?: number | undefined;
  /** Whether the limit left entries out. */
  readonly more?: boolean | undefined;
}

/** The fields that an entry still has after RPC or a structured clone. */
type Fields<Value> = Pick<Entry<Value>, keyof PlainEntry<Value>>;

interface WithEntries {
  readonly entries: readonly Fields<unknown>[];
}

/**
 * Returns an entry as data that any serializer accepts, provided that it accepts the value.
 *
 * @example
 * ```ts
 * export const loader = async () => ({ posts: plain(await store.list({ prefix: "posts/" })) });
 * ```
 * @throws {ValueError} If the codec rejects a value.
 */
export function plain<Value>(entry: Fields<Value>): PlainEntry<Value>;
/** A missing entry becomes null, since JSON has no undefined. */
export function plain<Value>(entry: Fields<Value> | undefined): PlainEntry<Value> | null;
/** Converts each entry. */
export function plain<Value>(entries: readonly Fields<Value>[]): PlainEntry<Value>[];
/** Converts the result of `getMany`. */
export function plain<Value>(
  entries: readonly (Fields<Value> | undefined)[],
): (PlainEntry<Value> | null)[];
/** Converts the entries of a listing or a page, and keeps its other fields. */
export function plain<Result extends WithEntries>(
  listing: Result,
): Omit<Result, "entries"> & { entries: PlainEntry<Result["entries"][number]["value"]>[] };
export function plain(result: unknown): unknown {
  if (Array.isArray(result)) return result.map(plainEntry);
  const { entries } = Object(result) as { entries?: unknown };
  if (Array.isArray(entries)) return { ...(result as object), entries: entries.map(plainEntry) };
  return plainEntry(result);
}

function plainEntry(entry: unknown): PlainEntry<unknown> | null {
  if (entry === undefined || entry === null) return null;
  if (!("modRevision" in Object(entry))) {
    refuse("the argument of plain", "an entry, an array of entries or a listing", entry);
  }
  const { key, value, createRevision, modRevision, version, lease } = entry as Fields<unknown>;
  const fields = { key, value, createRevision, modRevision, version };
  return lease ? { ...fields, lease: `${lease}` } : fields;
}

/** Returns what a live range shows until its first read. */
export function restoreListing<Value>(
  listing: PlainListing<Value>,
  codec: Codec<Value>,
): { entries: Map<string, Entry<Value>>; revision: number; more: boolean } {
  const isListing = Array.isArray((Object(listing) as { entries?: unknown }).entries);
  if (!isListing) refuse("initial", "a listing, such as plain(await store.list(...))", listing);
  const entries = new Map(listing.entries.map((each) => [each.key, restoreEntry(each, codec)]));
  return { entries, revision: listing.revision ?? 0, more: listing.more ?? false };
}

function restoreEntry<Value>(entry: PlainEntry<Value>, codec: Codec<Value>): Entry<Value> {
  const fields = { ...entry, key: utf8(entry.key), lease: BigInt(entry.lease ?? 0) };
  // A schema may transform what it reads, so the server's value must not be decoded a second time.
  const decoded: Codec<Value> = {
    encode: (value) => codec.encode(value),
    decode: () => entry.value,
  };
  try {
    return new Entry({ ...fields, value: codec.encode(entry.value) }, new KeySpace(), decoded);
  } catch {
    // Such a schema may also refuse to encode its own output. The entry then has no bytes.
    return new Entry({ ...fields, value: EMPTY }, new KeySpace(), decoded);
  }
}
