/**
 * Encodes a range's key-values while they are read, so that a large response neither blocks the
 * event loop at its end nor needs an object per key. They are stored in parts, because their total
 * length isn't known in advance.
 */
import { fromBinary } from "@bufbuild/protobuf";
import { RangeResponseSchema } from "../../api/gen/etcdserverpb/rpc_pb.js";
import type { KeyValue as KeyValueMessage } from "../../api/gen/mvccpb/kv_pb.js";
import { sizeOfKeyValue, writeKeyValue } from "../../mvcc/key-value-proto.ts";
import { sizeOfField, WireWriter } from "../../base/wire-format.ts";
import { type Bytes, concatBytes } from "../../base/bytes.ts";
import type { KeyValueTaker } from "../../mvcc/store.ts";
import type { KeyValue } from "../../mvcc/types.ts";

/**
 * Each part is twice as long as the last: a short response wastes little, and a long one has few
 * parts.
 */
const PART_BYTES_MIN = 4 * 1024;
const PART_BYTES_MAX = 256 * 1024;

export class EncodedKeyValues implements KeyValueTaker {
  readonly #full: Bytes[] = [];
  #part = new WireWriter(0);

  take(kv: KeyValue): void {
    const size = sizeOfKeyValue(kv);
    const needed = sizeOfField(size);
    if (this.#part.position + needed > this.#part.bytes.length) {
      const next = Math.min(2 * this.#part.bytes.length, PART_BYTES_MAX);
      if (this.#part.position > 0) this.#full.push(this.#filled());
      this.#part = new WireWriter(Math.max(next, PART_BYTES_MIN, needed));
    }
    this.#part.message(2, size);
    writeKeyValue(this.#part, kv);
  }

  /**
   * Returns the `kvs` fields of a RangeResponse. `rest` are the result's key-values that weren't
   * taken before.
   */
  parts(rest: readonly KeyValue[] = []): readonly Bytes[] {
    for (const kv of rest) this.take(kv);
    return [...this.#full, this.#filled()];
  }

  #filled(): Bytes {
    return this.#part.bytes.subarray(0, this.#part.position);
  }
}

/** Decodes `parts`, for protocols other than protobuf. */
export function keyValueMessages(parts: readonly Bytes[]): KeyValueMessage[] {
  return fromBinary(RangeResponseSchema, concatBytes(...parts)).kvs;
}

/** Decodes `parts` one at a time. No key-value spans two parts. */
export function* keyValuesByParts(parts: readonly Bytes[]): Iterable<readonly KeyValueMessage[]> {
  for (const part of parts) yield keyValueMessages([part]);
}
