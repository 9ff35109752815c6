/** Entries and events as plain data, which RPC over a service binding can carry. */
import { ownBytes } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { text } from "../../../shared/sdk/client/data/values.ts";
import type { Entry } from "../../../shared/sdk/client/data/values.ts";
import type { Message } from "../watch/watch-feed.ts";

export interface StoredEntry {
  readonly key: string;
  /** The exact key, for keys that are not UTF-8. */
  readonly keyBytes: Bytes;
  /** The value as a string. Use `bytes` for a value that is not UTF-8. */
  readonly value: string;
  readonly bytes: Bytes;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly lease: bigint;
}

export interface StoredEvent {
  /**
   * After `ready`, no change is missed. `compacted` means that changes were lost to compaction:
   * read the state again, and the watch continues with the remaining history.
   */
  readonly type: "ready" | "put" | "delete" | "compacted";
  /** Pass this as `after` to resume the watch. */
  readonly id: string;
  readonly revision: number;
  /** Set for puts and deletes. After a delete its value is empty. */
  readonly entry?: StoredEntry;
  /** Set if the watch asked for `previous` and the key existed. */
  readonly previous?: StoredEntry;
}

export function storedEntry(entry: Entry<Bytes>): StoredEntry {
  const { key, createRevision, modRevision, version, lease } = entry;
  const keyBytes = ownBytes(entry.keyBytes);
  const bytes = ownBytes(entry.bytes);
  const value = text.decode(bytes);
  return { key, keyBytes, value, bytes, createRevision, modRevision, version, lease };
}

/** Converts a message of a watch feed to plain data. */
export function storedEvent(
  type: StoredEvent["type"],
  { id = "", change }: Pick<Message, "id" | "change">,
): StoredEvent {
  const revision = Number.parseInt(id, 10);
  if (change === undefined) return { type, id, revision };
  const { entry, previous } = change;
  const before = previous === undefined ? {} : { previous: storedEntry(previous) };
  return { type, id, revision, entry: storedEntry(entry), ...before };
}
