/**
 * A codec for CBOR values (RFC 8949): smaller and faster than JSON, with bytes, dates, maps and
 * bigints. It is a separate entry point, `quorate/client/cbor`, because the library is about as
 * large as the client.
 */
import { Encoder } from "cbor-x/index-no-eval";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { invalid, kindOf } from "../../api/arguments.ts";
import type { Codec } from "./data/values.ts";

const MARK = utf8("\uFEFF");

/**
 * The decoder's input. cbor-x strips a leading U+FEFF from long strings, so this class prepends a
 * second one. Only strings are read through `subarray`; byte strings are copied by `slice`.
 */
class Source extends Uint8Array {
  /** Makes slices plain `Uint8Array`s. */
  static get [Symbol.species](): Uint8ArrayConstructor {
    return Uint8Array;
  }

  override subarray(start?: number, end?: number): Uint8Array<ArrayBuffer> {
    const text = super.subarray(start, end);
    const isMarked = MARK.every((byte, position) => text[position] === byte);
    return (isMarked ? concatBytes(MARK, text) : text) as Uint8Array<ArrayBuffer>;
  }
}

/**
 * Stores values as CBOR. `Value` is not checked at run time; `schema(validator, cbor())` does that.
 *
 * @example
 * ```ts
 * const seen = store.as(cbor<Map<string, Date>>());
 * await seen.put("last-seen", new Map([["ada", new Date()]]));
 * ```
 */
export function cbor<Value>(): Codec<Value> {
  const codec = new Encoder({ useRecords: false, tagUint8Array: false, copyBuffers: true });
  return {
    encode: (value) => {
      if (kindOf(value) === "Promise") throw invalid("the value is a Promise: await it");
      return Uint8Array.from(codec.encode(value) as Uint8Array);
    },
    decode: ({ buffer, byteOffset, length }) =>
      codec.decode(new Source(buffer as ArrayBuffer, byteOffset, length)) as Value,
  };
}
