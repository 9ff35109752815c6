/**
 * CRC-32C (Castagnoli polynomial 0x1EDC6F41, reflected; RFC 3720 section 12.1), the checksum of the
 * write-ahead log, of snapshot chunks and of HashKV. It uses slicing-by-8, which processes eight
 * bytes per step.
 */
import type { Bytes } from "./bytes.ts";

const POLYNOMIAL = 0x82f63b78;
/**
 * V8 keeps arrays up to this length on its heap. Creating a view of one costs more than a bytewise
 * checksum.
 */
const SHORT_BYTES_MAX = 64;
const TABLES = makeTables();

function makeTables(): readonly Int32Array[] {
  const first = new Int32Array(256);
  for (let byte = 0; byte < 256; byte += 1) {
    let value = byte;
    for (let bit = 0; bit < 8; bit += 1) {
      value = value & 1 ? (value >>> 1) ^ POLYNOMIAL : value >>> 1;
    }
    first[byte] = value;
  }
  const tables = [first];
  for (let slice = 1; slice < 8; slice += 1) {
    const previous = tables[slice - 1] as Int32Array;
    tables.push(previous.map((value) => (value >>> 8) ^ (first[value & 0xff] as number)));
  }
  return tables;
}

const [T0, T1, T2, T3, T4, T5, T6, T7] = TABLES as [
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
  Int32Array,
];

/**
 * Returns the checksum of `bytes[start, end)` as an unsigned 32-bit number. `previous` continues an
 * earlier checksum: crc32c(b, { previous: crc32c(a) }) is the checksum of a followed by b.
 */
export function crc32c(
  bytes: Bytes,
  options: { previous?: number; start?: number; end?: number } = {},
): number {
  const end = options.end ?? bytes.length;
  let position = options.start ?? 0;
  let crc = ~(options.previous ?? 0);
  const words = end - position > SHORT_BYTES_MAX ? (end - position) >>> 3 : 0;
  if (words > 0)
    crc = ofWords(crc, new DataView(bytes.buffer, bytes.byteOffset + position, 8 * words));
  for (position += 8 * words; position < end; position += 1) {
    crc = (crc >>> 8) ^ (T0[(crc ^ (bytes[position] as number)) & 0xff] as number);
  }
  return ~crc >>> 0;
}

function ofWords(before: number, view: DataView): number {
  const { byteLength } = view;
  let crc = before;
  for (let position = 0; position < byteLength; position += 8) {
    crc ^= view.getInt32(position, true);
    const high = view.getInt32(position + 4, true);
    crc =
      (T7[crc & 0xff] as number) ^
      (T6[(crc >>> 8) & 0xff] as number) ^
      (T5[(crc >>> 16) & 0xff] as number) ^
      (T4[crc >>> 24] as number) ^
      (T3[high & 0xff] as number) ^
      (T2[(high >>> 8) & 0xff] as number) ^
      (T1[(high >>> 16) & 0xff] as number) ^
      (T0[high >>> 24] as number);
  }
  return crc;
}

/**
 * Takes the XOR of an expected and a computed checksum. If one flipped bit in the last `bytesMax` bytes
 * explains it, returns that byte's distance from the end, which is 1 for the last byte.
 */
export function flippedByteFromEnd(difference: number, bytesMax: number): number | undefined {
  let effect = 1;
  for (let bits = 1; bits <= 8 * bytesMax; bits += 1) {
    effect = effect & 1 ? (effect >>> 1) ^ POLYNOMIAL : effect >>> 1;
    if (effect === (difference | 0)) return Math.ceil(bits / 8);
  }
  return undefined;
}
