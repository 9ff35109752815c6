/**
 * The key-values of a range's answer, encoded while they are read: a large answer takes no long stretch at its end, and
 * no object for each key. They lie in parts, as how long they will be isn't known.
 */
import { fromBinary } from "@bufbuild/protobuf";
import { RangeResponseSchema } from "../../api/gen/etcdserverpb/rpc_pb.js";
import type { KeyValue as KeyValueMessage } from "../../api/gen/mvccpb/kv_pb.js";
import { sizeOfField, WireWriter } from "../../api/wire-format.ts";
import { type Bytes, concatBytes } from "../../base/bytes.ts";
import type { KeyValueTaker } from "../../mvcc/store.ts";
import type { KeyValue } from "../../mvcc/types.ts";
import { sizeOfKeyValue, writeKeyValue } from "./encode.ts";

/** Each part is twice as long as the one before: little is left over of a short answer, a long one has few parts. */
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
    writeKeyValue(this.#part, 2, kv, size);
  }

  /** Fields `kvs` of a RangeResponse. `rest`: those that the range's result has, which weren't taken before. */
  parts(rest: readonly KeyValue[] = []): readonly Bytes[] {
    for (const kv of rest) this.take(kv);
    return [...this.#full, this.#filled()];
  }

  #filled(): Bytes {
    return this.#part.bytes.subarray(0, this.#part.position);
  }
}

/** What `parts` encode, for doors that don't speak protobuf. */
export function keyValueMessages(parts: readonly Bytes[]): KeyValueMessage[] {
  return fromBinary(RangeResponseSchema, concatBytes(...parts)).kvs;
}

/** The same part by part; none ends within a key-value. */
export function* keyValuesByParts(parts: readonly Bytes[]): Iterable<readonly KeyValueMessage[]> {
  for (const part of parts) yield keyValueMessages([part]);
}
