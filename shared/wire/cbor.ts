/**
 * The subset of CBOR (RFC 8949) that links speak: definite arrays, integers, float64, byte and
 * text strings, booleans and null. Integers past 32 bits travel as float64. A bigint is a 64-bit id:
 * 8 bytes, big-endian, two's complement, and 0n the integer 0.
 * Tags, maps, indefinite lengths, deep nesting and lengths beyond the input are refused before
 * anything of their size is made. Decoded byte strings are views of the input.
 *
 * A general codec is many times this size, and browsers download this file.
 */
import { textOf, utf8 } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import * as LIMITS from "../base/link-limits.ts";

/** A protocol violation. The connection is closed with this message; the process continues. */
export class WireError extends Error {
  override readonly name = "WireError";
}

/** CBOR's simple values from 20 on. */
const SIMPLE_VALUES: readonly unknown[] = [false, true, null, undefined];
const FIRST_SIMPLE = 20;
const FLOAT64 = 0xfb;

/** The upper three bits of an item's first byte, as the functions below write and read them. */
type Major =
  /** An unsigned integer. */
  | 0
  /** A negative one: -1 less the argument. */
  | 1
  /** A byte string. */
  | 2
  /** A text. */
  | 3
  /** An array. */
  | 4;

/** A scratch buffer that has grown past this is not kept. */
const SCRATCH_BYTES = 4096;
const SCRATCH_BYTES_MAX = 1_048_576;

let writer: Writer | undefined;

/** Encodes a value of the subset into a buffer that the caller owns. */
export function encodeCbor(value: unknown): Bytes {
  writer ??= new Writer();
  return writer.encode(value);
}

/** An encoder with a scratch buffer, which is reused so that an encoding allocates only its result. */
class Writer {
  #scratch = new Uint8Array(SCRATCH_BYTES);
  #view = new DataView(this.#scratch.buffer);
  #length = 0;

  encode(value: unknown): Bytes {
    this.#length = 0;
    if (this.#scratch.length > SCRATCH_BYTES_MAX) this.#resize(SCRATCH_BYTES);
    this.#write(value);
    return this.#scratch.slice(0, this.#length);
  }

  /** Makes room for `count` more bytes, and returns the buffer. */
  #reserve(count: number): Uint8Array {
    const needed = this.#length + count;
    if (needed > this.#scratch.length) this.#resize(Math.max(needed, this.#scratch.length * 2));
    return this.#scratch;
  }

  #resize(size: number): void {
    const resized = new Uint8Array(size);
    resized.set(this.#scratch.subarray(0, this.#length));
    this.#view = new DataView(resized.buffer);
    this.#scratch = resized;
  }

  #write(value: unknown): void {
    if (typeof value === "number") {
      this.#writeNumber(value);
    } else if (typeof value === "string") {
      this.#writeString(3, utf8(value));
    } else if (value instanceof Uint8Array) {
      this.#writeString(2, value);
    } else if (Array.isArray(value)) {
      this.#writeHead(4, value.length);
      for (const item of value) this.#write(item);
    } else if (typeof value === "bigint") {
      this.#writeInt64(value);
    } else {
      const simple = SIMPLE_VALUES.indexOf(value);
      if (simple < 0) throw new WireError("no CBOR for this value");
      this.#reserve(1)[this.#length++] = 0xe0 | (FIRST_SIMPLE + simple);
    }
  }

  #writeNumber(value: number): void {
    // The shifts tell whether the number has 32 bits; -0 is no integer here.
    if (value >>> 0 === value && !Object.is(value, -0)) this.#writeHead(0, value);
    else if (value < 0 && ~value >>> 0 === -1 - value) this.#writeHead(1, -1 - value);
    else {
      this.#reserve(9)[this.#length] = FLOAT64;
      this.#view.setFloat64(this.#length + 1, value);
      this.#length += 9;
    }
  }

  #writeInt64(value: bigint): void {
    if (value === 0n) {
      this.#writeHead(0, 0);
    } else {
      this.#writeHead(2, 8);
      this.#reserve(8);
      this.#view.setBigInt64(this.#length, value);
      this.#length += 8;
    }
  }

  /** `argument` is below 2^32. */
  #writeHead(major: Major, argument: number): void {
    const bytes = this.#reserve(5);
    const initial = major << 5;
    if (argument < 24) {
      bytes[this.#length++] = initial | argument;
    } else if (argument < 0x100) {
      bytes[this.#length++] = initial | 24;
      bytes[this.#length++] = argument;
    } else if (argument < 0x1_0000) {
      bytes[this.#length] = initial | 25;
      this.#view.setUint16(this.#length + 1, argument);
      this.#length += 3;
    } else {
      bytes[this.#length] = initial | 26;
      this.#view.setUint32(this.#length + 1, argument);
      this.#length += 5;
    }
  }

  #writeString(major: 2 | 3, content: Bytes): void {
    this.#writeHead(major, content.length);
    this.#reserve(content.length).set(content, this.#length);
    this.#length += content.length;
  }
}

/** The value of exactly these bytes; throws `WireError` on anything outside the subset. */
export function decodeCbor(input: Bytes): unknown {
  // Not Node's Buffer: its `subarray` makes Buffers, whose `slice` does not copy.
  const bytes =
    input.constructor === Uint8Array
      ? input
      : new Uint8Array(input.buffer, input.byteOffset, input.length);
  const reader = new CborReader(bytes);
  const value = reader.item(0);
  if (reader.position !== bytes.length) throw new WireError("malformed CBOR");
  return value;
}

class CborReader {
  position = 0;
  readonly #bytes: Bytes;
  readonly #view: DataView;

  constructor(bytes: Bytes) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  item(depth: number): unknown {
    const initial = this.#view.getUint8(this.#past(1));
    const info = initial & 31;
    switch (initial >> 5) {
      case 0:
        return this.#argument(info);
      case 1:
        return -1 - this.#argument(info);
      case 2:
        return this.#string(info);
      case 3:
        return textOf(this.#string(info));
      case 4:
        return this.#array(info, depth);
      case 7:
        if (initial === FLOAT64) return this.#view.getFloat64(this.#past(8));
        if (info >= FIRST_SIMPLE && info < FIRST_SIMPLE + SIMPLE_VALUES.length) {
          return SIMPLE_VALUES[info - FIRST_SIMPLE];
        }
    }
    throw new WireError(`CBOR's ${initial} is not part of the protocol`);
  }

  /** Skips `count` bytes, and returns where they start. */
  #past(count: number): number {
    const start = this.position;
    if (count > this.#bytes.length - start) throw new WireError("malformed CBOR");
    this.position = start + count;
    return start;
  }

  /** A length, or an integer; past 2^53 it is not exact, which `integerOf` refuses. */
  #argument(info: number): number {
    if (info < 24) return info;
    if (info > 27) throw new WireError("malformed CBOR");
    const start = this.#past(1 << (info - 24));
    if (info === 24) return this.#view.getUint8(start);
    if (info === 25) return this.#view.getUint16(start);
    if (info === 26) return this.#view.getUint32(start);
    return Number(this.#view.getBigUint64(start));
  }

  #string(info: number): Bytes {
    const start = this.#past(this.#argument(info));
    return this.#bytes.subarray(start, this.position);
  }

  #array(info: number, depth: number): unknown[] {
    const count = this.#argument(info);
    // Each item takes at least a byte, so an oversized count is rejected before any allocation.
    if (count > this.#bytes.length - this.position) throw new WireError("malformed CBOR");
    if (count > 0 && depth >= LIMITS.frameDepthMax) {
      throw new WireError("CBOR nests too deeply");
    }
    const items: unknown[] = [];
    while (items.length < count) items.push(this.item(depth + 1));
    return items;
  }
}
