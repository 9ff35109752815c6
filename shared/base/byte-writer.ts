/**
 * A growable buffer with the encodings that this project's codecs share: varints (seven bits per
 * byte, least significant first, as in protobuf), fixed 8-byte numbers, and length-prefixed byte
 * strings. One writer serves many messages: `finish` returns an exact copy and resets it. So does a
 * number that doesn't fit. A writer that a module keeps must also `begin` each message, because the
 * code that wrote the previous one may have been stopped at any line, as at Cloudflare's CPU limit.
 */
import { unreachable } from "./assert.ts";
import type { Bytes } from "./bytes.ts";
import { utf8 } from "./bytes.ts";
import { CUT_BYTES_MAX, Slab } from "./slab.ts";

const FIRST_CAPACITY = 1024;
/** A buffer that has grown past this for one huge message isn't kept for the small ones that follow. */
const KEPT_CAPACITY = 1024 * 1024;

export class ByteWriter {
  #buffer: Uint8Array<ArrayBuffer>;
  #view: DataView;
  #length = 0;
  readonly #slab = new Slab();

  /** A large message of a known size is written fastest with that capacity. */
  constructor(capacity = FIRST_CAPACITY) {
    this.#buffer = new Uint8Array(capacity);
    this.#view = new DataView(this.#buffer.buffer);
  }

  get length(): number {
    return this.#length;
  }

  /** A view of what was written, without a copy. It is valid until the writer is used again. */
  get written(): Bytes {
    return this.#buffer.subarray(0, this.#length);
  }

  /** Starts a message, and discards an unfinished one. */
  begin(): void {
    this.#length = 0;
  }

  byte(value: number): void {
    this.#reserve(1);
    this.#buffer[this.#length++] = value;
  }

  /** Writes a safe integer >= 0 in base 128. */
  varint(value: number): void {
    this.#reserve(8);
    const buffer = this.#buffer;
    let rest = value;
    if (rest > 0x7fff_ffff) {
      if (!Number.isSafeInteger(rest)) this.#refuse(`not a safe integer: ${value}`);
      while (rest > 0x7fff_ffff) {
        buffer[this.#length++] = (rest % 128) | 0x80;
        rest = Math.floor(rest / 128);
      }
    }
    if (!(rest >= 0)) this.#refuse(`a negative number: ${value}`);
    while (rest > 0x7f) {
      buffer[this.#length++] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
    }
    buffer[this.#length++] = rest;
  }

  /**
   * Writes a signed safe integer: first the sign and six bits of the magnitude, then the rest in
   * base 128.
   */
  signedVarint(value: number): void {
    if (!Number.isSafeInteger(value)) this.#refuse(`not a safe integer: ${value}`);
    const magnitude = Math.abs(value);
    const first = (magnitude % 64) | (value < 0 ? 0x40 : 0);
    if (magnitude < 64) return this.byte(first);
    this.byte(first | 0x80);
    this.varint(Math.floor(magnitude / 64));
  }

  /** Writes the 64 bits of a signed or unsigned number, big-endian. */
  fixed64(value: bigint): void {
    this.#reserve(8);
    this.#view.setBigUint64(this.#length, BigInt.asUintN(64, value));
    this.#length += 8;
  }

  /** Writes a safe integer >= 0 like `fixed64`, but without a bigint. */
  fixedCount(value: number): void {
    this.#reserve(8);
    this.#view.setUint32(this.#length, Math.floor(value / 0x1_0000_0000));
    this.#view.setUint32(this.#length + 4, value >>> 0);
    this.#length += 8;
  }

  /** Writes bytes without a length. */
  raw(bytes: Bytes): void {
    this.#reserve(bytes.length);
    this.#buffer.set(bytes, this.#length);
    this.#length += bytes.length;
  }

  /** Writes length-prefixed bytes. */
  bytes(bytes: Bytes): void {
    this.varint(bytes.length);
    this.raw(bytes);
  }

  /** Writes UTF-8 text, prefixed with its length in bytes. */
  text(text: string): void {
    this.bytes(utf8(text));
  }

  /**
   * Like `finish`, but small messages share a block of memory: a separate allocation is most of a
   * short message's cost. Use it for messages that are freed in the order of their creation, as log
   * entries are.
   */
  finishShared(): Bytes {
    if (this.#length > CUT_BYTES_MAX) return this.finish();
    const written = this.#buffer.subarray(0, this.#length);
    this.#length = 0;
    return this.#slab.copyOf(written);
  }

  /** Returns a copy of what was written, and resets the writer. */
  finish(): Uint8Array<ArrayBuffer> {
    const length = this.#length;
    this.#length = 0;
    const whole = this.#buffer.slice(0, length);
    if (this.#buffer.length > KEPT_CAPACITY) this.#resize(FIRST_CAPACITY);
    return whole;
  }

  #refuse(reason: string): never {
    this.#length = 0;
    unreachable(reason);
  }

  #reserve(count: number): void {
    const needed = this.#length + count;
    if (needed <= this.#buffer.length) return;
    this.#resize(Math.max(needed, this.#buffer.length * 2));
  }

  #resize(capacity: number): void {
    const written = this.#buffer.subarray(0, this.#length);
    this.#length = 0; // There may be no memory for it.
    const buffer = new Uint8Array(capacity);
    buffer.set(written);
    this.#view = new DataView(buffer.buffer);
    this.#buffer = buffer;
    this.#length = written.length;
  }
}
