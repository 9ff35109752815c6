/**
 * Examines what follows the log's last intact record. A torn write was never acknowledged, and may be
 * dropped. A damaged record may have been, and either of two things proves one:
 *
 * - The receipt names a later record (`receipt.ts`).
 * - The next record is intact but for one bit. A power cut loses whole sectors.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { flippedByteFromEnd } from "../../../shared/base/crc32c.ts";
import { RECORD_HEADER_BYTES, recordChecksum } from "./layout.ts";
import type { Receipt } from "./receipt.ts";
import { nextRecord, recordAt } from "./record-reader.ts";
import type { LogEnd } from "./replay.ts";

const SECTOR_BYTES = 512;
/** The checksum of a torn record of this length looks like that of one flipped bit once in 8000 times. */
const EXAMINED_BYTES_MAX = 64 * 1024;
/** If a sector holds less of a record, its earlier content may differ by one bit by chance. */
const PIECE_BYTES_MIN = 4;
const ZEROS = Buffer.alloc(4096);

/** Returns the proof that a durable record is missing at the log's end, if there is one. */
export function proofOfLoss(end: LogEnd, receipt: Receipt | undefined): string | undefined {
  const isOfThisLog = receipt !== undefined && receipt.salt === (end.salt ?? receipt.salt);
  if (isOfThisLog && receipt.ordinal > end.ordinal) {
    return `it ends with record ${end.ordinal}, yet record ${receipt.ordinal} was durable`;
  }
  if (end.salt === undefined || end.tail.length <= RECORD_HEADER_BYTES) return undefined;
  const hasFlip = hasFlipInHeader(end, end.salt) || hasFlipInItems(end, end.salt);
  return hasFlip ? `one bit of record ${end.ordinal + 1} has flipped` : undefined;
}

/** Returns the remains of an unfinished record, or undefined if the log ends cleanly. */
export function tornRemains(end: LogEnd): Bytes | undefined {
  const { tail, salt } = end;
  const length = lengthWithoutZeros(tail);
  if (salt === undefined || length === 0) return undefined;
  const declared = lengthOfNextRecord(end);
  if (declared !== undefined) return tail.subarray(0, Math.min(declared, length));
  // A reused segment ends with the records of its earlier use.
  const isReused = nextRecord(tail, { from: 0, salt, ordinal: 0 }) !== undefined;
  return isReused ? undefined : tail.subarray(0, length);
}

function lengthWithoutZeros(bytes: Bytes): number {
  let length = bytes.length;
  while (length >= ZEROS.length && ZEROS.equals(bytes.subarray(length - ZEROS.length, length))) {
    length -= ZEROS.length;
  }
  return bytes.subarray(0, length).findLastIndex((byte) => byte !== 0) + 1;
}

/** Returns undefined unless the tail begins with the header of the next record. */
function lengthOfNextRecord({ tail, ordinal }: LogEnd): number | undefined {
  if (tail.length < RECORD_HEADER_BYTES) return undefined;
  const view = new DataView(tail.buffer, tail.byteOffset, tail.length);
  if (view.getBigUint64(16, true) !== BigInt(ordinal + 1)) return undefined;
  return RECORD_HEADER_BYTES + view.getUint32(4, true);
}

function hasFlipInHeader({ tail, ordinal }: LogEnd, salt: number): boolean {
  const copy = Uint8Array.from(tail.subarray(0, EXAMINED_BYTES_MAX));
  for (const [place, byte] of tail.subarray(0, RECORD_HEADER_BYTES).entries()) {
    for (let bit = 0; bit < 8; bit += 1) {
      copy[place] = byte ^ (1 << bit);
      if (recordAt(copy, 0, salt)?.ordinal === ordinal + 1) return true;
    }
    copy[place] = byte;
  }
  return false;
}

function hasFlipInItems(end: LogEnd, salt: number): boolean {
  const { tail, position } = end;
  const length = lengthOfNextRecord(end) ?? 0;
  const itemBytes = length - RECORD_HEADER_BYTES;
  if (itemBytes <= 0 || length > Math.min(tail.length, EXAMINED_BYTES_MAX)) return false;
  const stored = new DataView(tail.buffer, tail.byteOffset).getUint32(8, true);
  const fromEnd = flippedByteFromEnd(stored ^ recordChecksum(tail, 0, length, salt), itemBytes);
  if (fromEnd === undefined) return false;
  const place = length - fromEnd;
  const sector = place - ((position + place) % SECTOR_BYTES);
  const piece = tail.subarray(Math.max(sector, 0), Math.min(sector + SECTOR_BYTES, length));
  // A sector of zeros may never have been written.
  return piece.length >= PIECE_BYTES_MIN && piece.some((byte) => byte !== 0);
}
