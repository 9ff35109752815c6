/** Reads any valid protobuf encoding without a schema, for the command line's responses and for etcd's snapshots. */
import type { Bytes } from "./bytes.ts";
import { LENGTH_DELIMITED, VARINT } from "./wire-format.ts";

const FIXED64 = 1;
const FIXED32 = 5;

/** Reads the tags and contents of a message's fields. It throws the error from `malformed` for any other input. */
export class ProtobufReader {
  readonly #source: Bytes;
  readonly #malformed: () => Error;
  #position = 0;

  constructor(source: Bytes, malformed: () => Error) {
    this.#source = source;
    this.#malformed = malformed;
  }

  get hasMore(): boolean {
    return this.#position < this.#source.length;
  }

  varint(): bigint {
    let value = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      const byte = this.#source[this.#position];
      if (byte === undefined) break;
      this.#position += 1;
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return BigInt.asUintN(64, value);
    }
    throw this.#malformed();
  }

  content(wireType: number): bigint | Bytes {
    if (wireType === VARINT) return this.varint();
    const sizes = { [FIXED64]: 8, [FIXED32]: 4 } as Readonly<Record<number, number>>;
    const length = wireType === LENGTH_DELIMITED ? Number(this.varint()) : sizes[wireType];
    const start = this.#position;
    if (length === undefined || length > this.#source.length - start) {
      throw this.#malformed();
    }
    this.#position += length;
    return this.#source.subarray(start, start + length);
  }
}
