/** Reads watch events from the rows of a store's history (`key-layout.ts`). */
import type { Bytes } from "../base/bytes.ts";
import { checkStored } from "../base/storage-damage.ts";
import type { BackendReader } from "../backend/backend.ts";
import {
  type ChangeId,
  decodeKeyValue,
  findKeyValue,
  keyRow,
  keyRowsAtMost,
  subOfKeyRow,
  tombstoneKeyValue,
} from "./key-layout.ts";
import type { Event, KeyValue } from "./types.ts";

/** Looking up and decoding an event from history costs as much as skipping this many unwatched rows. */
export const ROWS_PER_EVENT = 9;

export interface History {
  readonly reader: BackendReader;
  readonly compactRevision: number;
}

export function readEvent({ reader }: History, change: ChangeId, key: Bytes): Event {
  if (change.tombstone) return { type: "delete", kv: tombstoneKeyValue(key, change.main) };
  const row = keyRow(key, change);
  const value = reader.get("key", row);
  checkStored(value !== undefined, "a change lacks its row in the table of keys");
  return { type: "put", kv: decodeKeyValue(row, value) };
}

/** Returns the position of a key's change within a revision, if it has exactly one there. */
export function findSub({ reader }: History, key: Bytes, revision: number): number | undefined {
  const subs: number[] = [];
  const start = keyRowsAtMost(key, revision);
  const end = keyRowsAtMost(key, revision - 1);
  reader.scan("key", { start, end, keysOnly: true }, (row) => subs.push(subOfKeyRow(row)) < 2);
  return subs.length === 1 ? subs[0] : undefined;
}

/** Returns the key-value before `revision`, or undefined if there was none or it was compacted. */
export function readPrevious(history: History, key: Bytes, revision: number): KeyValue | undefined {
  if (revision - 1 < history.compactRevision) return undefined;
  return findKeyValue(history.reader, key, revision - 1);
}

/** Adds the previous key-value to an event, so that its size counts towards a step. */
export function withPrevious(history: History, { type, kv }: Event): Event {
  const isCreation = type === "put" && kv.createRevision === kv.modRevision;
  const previous = isCreation ? undefined : readPrevious(history, kv.key, kv.modRevision);
  return { type, kv, previous };
}
