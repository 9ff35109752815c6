/**
 * The parts of protobuf's wire format (protobuf.dev, "Encoding") that the hand-written codecs of
 * hot, hashed or stored messages need. An encoder first adds up sizes, then writes into an array of exactly that
 * size. It writes fields in number order and omits zero values, so its bytes equal those of
 * protobuf-es. A decoder reads the usual encodings and leaves everything else, including malformed
 * input, to protobuf-es.
 */
import { EMPTY, type Bytes } from "./bytes.ts";
import { Slab } from "./slab.ts";

/** The wire types in a field's tag. */
export const VARINT = 0;
export const LENGTH_DELIMITED = 2;

const INT64_BYTES_MAX = 10;
/** Each gRPC message is preceded by a compression flag and its length. */
export const GRPC_PREFIX_BYTES = 5;

/**
 * Scratch space to split a bigint into 32-bit numbers. Bigint arithmetic would allocate at each
 * step.
 */
const cell = new DataView(new ArrayBuffer(8));

/** Returns the varint size of a non-negative safe integer. */
export function sizeOfVarint(value: number): number {
  if (value < 0x4000) return value < 0x80 ? 1 : 2;
  let size = 1;
  for (let rest = value; rest >= 0x80; rest = Math.floor(rest / 0x80)) size += 1;
  return size;
}

/** Returns the varint size of a 64-bit integer. Negative ones take ten bytes. */
export function sizeOfInt64(value: bigint): number {
  // Comparing numbers is several times faster than comparing bigints.
  const number = Number(value);
  if (number < 0) return INT64_BYTES_MAX;
  if (number <= Number.MAX_SAFE_INTEGER) return sizeOfVarint(number);
  cell.setBigInt64(0, value);
  const high = cell.getUint8(0);
  if (high === 0) return 8;
  return high < 0x80 ? 9 : INT64_BYTES_MAX;
}

/** Returns the size of a length-delimited field with a one-byte tag. */
export function sizeOfField(length: number): number {
  return 1 + sizeOfVarint(length) + length;
}

/** This and the next two return the size of a whole field, which is 0 for a zero value. */
export function sizeOfNumber(value: number): number {
  return value === 0 ? 0 : 1 + sizeOfVarint(value);
}

export function sizeOfBigint(value: bigint): number {
  return value === 0n ? 0 : 1 + sizeOfInt64(value);
}

export function sizeOfBytes(value: Bytes): number {
  return value.length === 0 ? 0 : sizeOfField(value.length);
}

/** Messages are sent or hashed roughly in the order of their encoding, so they can share slabs. */
const slab = new Slab();

/** Writes into an array that the caller has sized; `position` is where the next byte goes. */
export class WireWriter {
  readonly bytes: Bytes;
  position = 0;

  /** A message that is kept or holds a secret must not share a slab, so its caller passes the array. */
  constructor(size: number, bytes: Bytes = slab.take(size)) {
    this.bytes = bytes;
  }

  varint(value: number): void {
    const { bytes } = this;
    let { position } = this;
    let rest = value;
    for (; rest >= 0x80; position += 1) {
      bytes[position] = rest | 0x80;
      rest = rest > 0x7fff_ffff ? Math.floor(rest / 0x80) : rest >> 7;
    }
    bytes[position] = rest;
    this.position = position + 1;
  }

  int64(value: bigint): void {
    const number = Number(value);
    if (number >= 0 && number <= Number.MAX_SAFE_INTEGER) return this.varint(number);
    cell.setBigInt64(0, value);
    const high = cell.getUint32(0);
    const low = cell.getUint32(4);
    this.#fourBytes(low & 0xfffffff);
    this.#fourBytes(((high & 0xffffff) << 4) | (low >>> 28));
    if (high >= 1 << 24) return this.varint(high >>> 24);
    const last = this.position - 1;
    this.bytes[last] = (this.bytes[last] as number) & 0x7f;
  }

  /** Writes the lowest 28 bits of a varint that has more. */
  #fourBytes(bits: number): void {
    for (let shift = 0; shift < 28; shift += 7) {
      this.bytes[this.position] = (bits >> shift) | 0x80;
      this.position += 1;
    }
  }

  /** Writes the one-byte tag of a field below 16. */
  tag(field: number, wireType: typeof VARINT | typeof LENGTH_DELIMITED): void {
    this.bytes[this.position] = (field << 3) | wireType;
    this.position += 1;
  }

  /** Writes a number field, unless it is zero. */
  number(field: number, value: number): void {
    if (value === 0) return;
    this.tag(field, VARINT);
    this.varint(value);
  }

  bigint(field: number, value: bigint): void {
    if (value === 0n) return;
    this.tag(field, VARINT);
    this.int64(value);
  }

  /** Writes a bytes field, unless it is empty. */
  data(field: number, value: Bytes): void {
    if (value.length === 0) return;
    this.tag(field, LENGTH_DELIMITED);
    this.varint(value.length);
    this.raw(value);
  }

  /** Writes the tag and length of an embedded message. Its content follows. */
  message(field: number, length: number): void {
    this.tag(field, LENGTH_DELIMITED);
    this.varint(length);
  }

  /** Fills in the gRPC prefix of the uncompressed message that starts at `start` and ends here. */
  grpcPrefix(start: number): void {
    const length = this.position - start - GRPC_PREFIX_BYTES;
    this.bytes[start] = 0;
    this.bytes[start + 1] = length >>> 24;
    this.bytes[start + 2] = length >>> 16;
    this.bytes[start + 3] = length >>> 8;
    this.bytes[start + 4] = length;
  }

  raw(value: Bytes): void {
    this.bytes.set(value, this.position);
    this.position += value.length;
  }
}

/**
 * Reads fields as long as they have the usual encoding. After the first that doesn't, `hasField`
 * and `isUsual` are false, and everything read so far must be discarded.
 */
export class WireReader {
  readonly #bytes: Bytes;
  #position = 0;
  #isUsual = true;

  constructor(bytes: Bytes) {
    this.#bytes = bytes;
  }

  get isUsual(): boolean {
    return this.#isUsual;
  }

  get hasField(): boolean {
    return this.#isUsual && this.#position < this.#bytes.length;
  }

  /** Reads one byte below 128: a tag, a boolean or an enum value. */
  small(): number {
    const byte = this.#byte();
    if (byte >= 0x80) this.#isUsual = false;
    return byte;
  }

  flag(): boolean {
    return this.small() !== 0;
  }

  /** Reads a bytes field as a view, which is a plain `Uint8Array` even if the source is a `Buffer`. */
  data(): Bytes {
    const length = this.#length();
    const start = this.#position;
    if (length > this.#bytes.length - start) this.#isUsual = false;
    if (!this.#isUsual) return EMPTY;
    this.#position += length;
    return new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset + start, length);
  }

  int64(): bigint {
    let low = 0;
    let middle = 0;
    let high = 0;
    for (let shift = 0; shift < 7 * INT64_BYTES_MAX; shift += 7) {
      const byte = this.#byte();
      const bits = byte & 0x7f;
      if (shift < 28) low |= bits << shift;
      else if (shift < 56) middle |= bits << (shift - 28);
      else high |= bits << (shift - 56);
      if (byte >= 0x80) continue;
      if (middle === 0 && high === 0) return BigInt(low);
      return BigInt.asIntN(64, BigInt(low) | (BigInt(middle) << 28n) | (BigInt(high) << 56n));
    }
    this.#isUsual = false;
    return 0n;
  }

  /** Reads a length of at most four bytes, which covers every permitted message. */
  #length(): number {
    let length = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = this.#byte();
      length |= (byte & 0x7f) << shift;
      if (byte < 0x80) return length;
    }
    this.#isUsual = false;
    return 0;
  }

  #byte(): number {
    if (this.#position >= this.#bytes.length) {
      this.#isUsual = false;
      return 0;
    }
    const byte = this.#bytes[this.#position] as number;
    this.#position += 1;
    return byte;
  }
}
