/**
 * The backup's position: how far the bucket holds the log. It is replicated (`state/backup-row.ts`), so a
 * new leader continues from it, and every member knows which entries to keep. It is stored as JSON.
 */
import { textOf, utf8 } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";

/** A state of the store. */
export interface Point {
  /** The last log entry that the state includes. */
  readonly index: number;
  readonly revision: number;
  /** When that entry was applied, in milliseconds since 1970. */
  readonly time: number;
}

export interface Position {
  readonly timeline: string;
  /** The last entry that is uploaded, and the log's digest up to it (`segment-format.ts`). */
  readonly index: number;
  readonly digest: number;
  /** The store's revision at `index`, or an earlier one if that isn't known. */
  readonly revision: number;
  /** The name of the newest segment. */
  readonly segment?: string | undefined;
  /** The newest base from which the uploaded log has no gap. Without it, a restore can't reach `index`. */
  readonly base?: UploadedBase | undefined;
  /** The size of the segments since that base. */
  readonly logBytes: number;
  /** While uploads fail or a base is lacking: the time of the oldest write that can't be restored. */
  readonly behindSince?: number | undefined;
  /** The leader lacks the entries after this index, and asks for their upload (`missing-entries.ts`). */
  readonly request?: { readonly index: number; readonly id: string } | undefined;
}

export interface UploadedBase {
  readonly name: string;
  readonly time: number;
  readonly bytes: number;
}

export function encodePosition(position: Position): Bytes {
  return utf8(JSON.stringify(position));
}

export function decodePosition(bytes: Bytes): Position | undefined {
  return bytes.length === 0 ? undefined : (JSON.parse(textOf(bytes)) as Position);
}
