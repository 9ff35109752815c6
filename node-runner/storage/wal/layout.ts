/**
 * The byte layout of the write-ahead log, format 1. This header is enough to write a second reader.
 *
 * Files. The log's directory holds segments named `<sequence>-<first index>.wal`, each number in 16
 * lower-case hexadecimal digits. Sequences increase by one, without gaps, from the oldest segment
 * kept. The first index is that of the next entry at the time the segment was created. `spare.wal`
 * is an old segment kept for reuse, and has no meaning. Integers are little-endian.
 *
 * Segment. A 16-byte header, then records, then anything (zeros, or leftovers from the file's use
 * as another segment):
 *
 *     0   8   magic "QUORWAL1" (the last digit is the format)
 *     8   4   salt: random, chosen when the log was created, the same in all its segments
 *     12  4   CRC-32C of bytes [0, 12)
 *
 * Record. One group commit: one write and one flush. It starts at a multiple of 8.
 *
 *     0   4   marker "QREC"
 *     4   4   length of the items in bytes, > 0
 *     8   4   checksum: CRC-32C of bytes [12, 24 + length), seeded with the salt
 *     12  4   checksum of the preceding record, across segments; 0 in the log's first record
 *     16  8   ordinal: increases by one per record, across segments; the log's first record is 1
 *     24  n   items
 *             zeros up to the next multiple of 8 (not checked)
 *
 * Items. A kind byte, then fields; "varint" is the LEB128 of a safe integer.
 *
 *     1 segment      cluster id (8 bytes), member id (8 bytes), sequence, base index, base term
 *                    (varints). The first item of each segment's first record, and only there.
 *                    Entries continue after the base index. The base matters only in the oldest
 *                    segment kept: the log starts after it.
 *     2 hard state   term (varint), vote (varint length, 0 for none, then ASCII digits),
 *                    commit (varint)
 *     3 entry        term, index, length (varints), data; a "normal" entry
 *     4 entry        the same for a "membership" entry
 *     5 restart      index, term (varints): a snapshot was installed; the log restarts after it
 *     6 compacted    index, term (varints): entries up to it are no longer needed
 *
 * An entry whose index is not above the last one replaces that entry and all after it. The last
 * hard state wins; a segment's first record repeats the current one, so that older segments can be
 * deleted. An entry at or below the base of the log's first segment means that this segment is the
 * leftover of an interrupted deletion, and the log starts with the next one.
 *
 * Reading. The next record must directly follow the last one, or be the first of the next segment,
 * and its ordinal and preceding checksum must match. A record is written only after the previous
 * one is durable. So where no matching record is found:
 * - If a record with a higher ordinal exists anywhere later (each can be checked on its own), the
 *   missing one was durable: the log is damaged.
 * - Otherwise the log ends here. The remains of a torn record were never acknowledged, and are
 *   truncated.
 *
 * Damage to the last records can look like a torn write, and `tail.ts` tells them apart. The remaining
 * entries must also reach the hard state's commit index and the backend's applied index.
 */
import { assert } from "../../../shared/base/assert.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { crc32c } from "../../../shared/base/crc32c.ts";
import type { Entry, HardState } from "../../../shared/raft/types.ts";

export const WAL_FORMAT = "1";
export const SEGMENT_MAGIC = new TextEncoder().encode(`QUORWAL${WAL_FORMAT}`);
export const SEGMENT_HEADER_BYTES = 16;
export const RECORD_HEADER_BYTES = 24;
export const RECORD_ALIGNMENT = 8;
export const RECORD_MARKER = 0x43455251;
/** A vote is a member id: an unsigned 64-bit number in decimal. */
export const VOTE_BYTES_MAX = 20;
export const SPARE_NAME = "spare.wal";

export const ITEM = {
  segment: 1,
  hardState: 2,
  normal: 3,
  membership: 4,
  restart: 5,
  compacted: 6,
} as const;

/** Who the log belongs to. Ids are unsigned 64-bit numbers. */
export interface LogIdentity {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

/** A place in the log and the term of its entry. */
export interface LogPosition {
  readonly index: number;
  readonly term: number;
}

export interface SegmentStart {
  readonly identity: LogIdentity;
  readonly sequence: number;
  readonly base: LogPosition;
}

export type Item =
  | { readonly kind: "segment"; readonly start: SegmentStart }
  | { readonly kind: "hardState"; readonly hardState: HardState }
  | { readonly kind: "entry"; readonly entry: Entry }
  | { readonly kind: "restart" | "compacted"; readonly position: LogPosition };

export function segmentName(sequence: number, firstIndex: number): string {
  const digits = (value: number): string => value.toString(16).padStart(16, "0");
  return `${digits(sequence)}-${digits(firstIndex)}.wal`;
}

/** Returns the sequence in a segment's file name, or undefined for other files. */
export function sequenceOfName(name: string): number | undefined {
  const match = /^([0-9a-f]{16})-[0-9a-f]{16}\.wal$/.exec(name);
  return match === null ? undefined : Number.parseInt(match[1] as string, 16);
}

export function encodeSegmentHeader(salt: number): Bytes {
  const bytes = new Uint8Array(SEGMENT_HEADER_BYTES);
  bytes.set(SEGMENT_MAGIC);
  const view = new DataView(bytes.buffer);
  view.setUint32(8, salt, true);
  view.setUint32(12, crc32c(bytes, { end: 12 }), true);
  return bytes;
}

/** Returns the salt and the format, or undefined if the bytes aren't a segment header. */
export function decodeSegmentHeader(bytes: Bytes): { salt: number; format: string } | undefined {
  if (bytes.length < SEGMENT_HEADER_BYTES) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  if (view.getUint32(12, true) !== crc32c(bytes, { end: 12 })) return undefined;
  const name = SEGMENT_MAGIC.subarray(0, -1);
  if (name.some((byte, position) => bytes[position] !== byte)) return undefined;
  const format = String.fromCharCode(bytes[SEGMENT_MAGIC.length - 1] as number);
  return { salt: view.getUint32(8, true), format };
}

/** Returns the offset of the record after one that ends at `end`. */
export function alignRecord(end: number): number {
  return Math.ceil(end / RECORD_ALIGNMENT) * RECORD_ALIGNMENT;
}

export function recordChecksum(bytes: Bytes, start: number, end: number, salt: number): number {
  assert(end - start > RECORD_HEADER_BYTES, "a record holds items");
  return crc32c(bytes, { previous: salt, start: start + 12, end });
}
