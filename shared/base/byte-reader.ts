/**
 * Reads what `ByteWriter` wrote. The input comes from disks and networks, so every read is
 * bounds-checked, and a fault throws `MalformedError`, never an assertion. Byte strings are
 * returned as views of the source, not as copies.
 */
import { type Bytes, ofHalves, strictText } from "./bytes.ts";

/** The input is not a valid encoding. */
export class MalformedError extends Error {
  override readonly name = "MalformedError";
}

export class ByteReader {
  readonly #source: Bytes;
  #offset: number;
  readonly #end: number;

  /** Reads `source[start, end)`. */
  constructor(source: Bytes, start = 0, end = source.length) {
    this.#source = source;
    this.#offset = start;
    this.#end = end;
  }

  get offset(): number {
    return this.#offset;
  }

  get atEnd(): boolean {
    return this.#offset >= this.#end;
  }

  byte(): number {
    this.#need(1);
    return this.#source[this.#offset++] as number;
  }

  /** Reads a safe integer >= 0 in base 128. */
  varint(): number {
    let value = this.byte();
    if (value < 0x80) return value;
    value &= 0x7f;
    let scale = 128;
    for (let count = 1; count < 8; count += 1) {
      const byte = this.byte();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        if (!Number.isSafeInteger(value)) break;
        return value;
      }
      scale *= 128;
    }
    throw new MalformedError(`a number exceeds 53 bits at ${this.#offset}`);
  }

  signedVarint(): number {
    const first = this.byte();
    const rest = first < 0x80 ? 0 : this.varint();
    const magnitude = rest * 64 + (first & 0x3f);
    if (!Number.isSafeInteger(magnitude)) {
      throw new MalformedError(`a number exceeds 53 bits at ${this.#offset}`);
    }
    return (first & 0x40) === 0 || magnitude === 0 ? magnitude : -magnitude;
  }

  /** Reads a signed big-endian number of 8 bytes. */
  int64(): bigint {
    return BigInt.asIntN(64, this.uint64());
  }

  /** Reads an unsigned big-endian number of 8 bytes. */
  uint64(): bigint {
    const high = this.#uint32();
    return (BigInt(high) << 32n) | BigInt(this.#uint32());
  }

  /** Reads a safe integer >= 0 from 8 big-endian bytes. */
  fixedCount(): number {
    const value = ofHalves(this.#uint32(), this.#uint32());
    if (!Number.isSafeInteger(value)) {
      throw new MalformedError(`a number exceeds 53 bits at ${this.#offset}`);
    }
    return value;
  }

  /** Returns a view of the next `length` bytes. */
  raw(length: number): Bytes {
    this.#need(length);
    const start = this.#offset;
    this.#offset += length;
    return this.#source.subarray(start, this.#offset);
  }

  skip(length: number): void {
    this.#need(length);
    this.#offset += length;
  }

  /** Returns a view of a length-prefixed byte string. */
  bytes(): Bytes {
    return this.raw(this.varint());
  }

  text(): string {
    const text = strictText(this.bytes());
    if (text === undefined) throw new MalformedError(`invalid UTF-8 before ${this.#offset}`);
    return text;
  }

  #uint32(): number {
    this.#need(4);
    const source = this.#source;
    const start = this.#offset;
    this.#offset += 4;
    return (
      (source[start] as number) * 0x100_0000 +
      (((source[start + 1] as number) << 16) |
        ((source[start + 2] as number) << 8) |
        (source[start + 3] as number))
    );
  }

  #need(count: number): void {
    if (this.#offset + count > this.#end) {
      throw new MalformedError(`${count} bytes needed at ${this.#offset}, end at ${this.#end}`);
    }
  }
}
