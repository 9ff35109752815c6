/**
 * A local hint that lists the oldest rows of the deduplication table, so that a member can evict
 * from a full table without loading it.
 *
 * The list stays valid as the table changes, because every later row has a higher log index than
 * all listed ones. So the table's oldest row is the first listed one that still has its listed
 * index.
 *
 * Layout: for each row, oldest first, a varint log index and the length-prefixed client id.
 */
import { ByteReader } from "../../base/byte-reader.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { type Bytes, fromBinaryString, toBinaryString } from "../../base/bytes.ts";

/** The table is loaded, and the hint rewritten, at most once per this many evictions. */
const HINTED_ROWS_MAX = 4096;

export interface HintedRow {
  /** The client id as a binary string. */
  readonly name: string;
  readonly index: number;
}

/** `rows` must be sorted by log index. */
export function encodeHint(rows: readonly HintedRow[]): Bytes {
  const writer = new ByteWriter();
  for (const { name, index } of rows.slice(0, HINTED_ROWS_MAX)) {
    writer.varint(index);
    writer.bytes(fromBinaryString(name));
  }
  return writer.finish();
}

export function* decodeHint(hint: Bytes): Generator<HintedRow, undefined, undefined> {
  const reader = new ByteReader(hint);
  while (!reader.atEnd) yield { index: reader.varint(), name: toBinaryString(reader.bytes()) };
}
