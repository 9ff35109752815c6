/**
 * Splits responses that have too many key-values to convert at once, for protocols other than
 * protobuf.
 */
import { create } from "@bufbuild/protobuf";
import {
  DeleteRangeResponseSchema,
  RangeResponseSchema,
  TxnResponseSchema,
} from "../../api/gen/etcdserverpb/rpc_pb.js";
import { type KeyValue as KeyValueMessage, KeyValueSchema } from "../../api/gen/mvccpb/kv_pb.js";
import { sizeOfKeyValue } from "../../mvcc/key-value-proto.ts";
import { type Bytes, EMPTY, lengthOf } from "../../base/bytes.ts";
import type { KeyValue } from "../../mvcc/types.ts";
import type { OpResult } from "../services.ts";
import type { RangeReply } from "./encode.ts";
import type { DeleteRangeReply, TxnReply } from "./encode-txn.ts";
import { keyValuesByParts } from "./encoded-key-values.ts";
import type { LongMessage } from "./method.ts";
import {
  deleteRangeMessage,
  headerMessage,
  keyValueMessage,
  opResultMessage,
  rangeMessage,
} from "./replies.ts";

/** Converting this many bytes of key-values to JSON takes a few milliseconds. */
const SHORT_BYTES_MAX = 64 * 1024;

/** The placeholder for a list in the frame. */
const PLACE: KeyValue = {
  key: EMPTY,
  value: EMPTY,
  createRevision: 0,
  modRevision: 0,
  version: 0,
  lease: 0n,
};

/** Returns undefined if the response is short. */
export function longRange(
  response: RangeReply,
): LongMessage<typeof RangeResponseSchema> | undefined {
  const taken = new TakenLists();
  const kvs = taken.take(response.kvs, response.encoded);
  if (taken.areShort) return undefined;
  const frame = rangeMessage(headerMessage(response.header), { ...response, kvs });
  return { frame: create(RangeResponseSchema, frame), lists: taken.lists };
}

/** Returns undefined if the response is short. */
export function longDeleteRange(
  response: DeleteRangeReply,
): LongMessage<typeof DeleteRangeResponseSchema> | undefined {
  const taken = new TakenLists();
  const previous = taken.take(response.previous);
  if (taken.areShort) return undefined;
  const frame = deleteRangeMessage(headerMessage(response.header), { ...response, previous });
  return { frame: create(DeleteRangeResponseSchema, frame), lists: taken.lists };
}

/** Returns undefined if the response is short. */
export function longTxn(response: TxnReply): LongMessage<typeof TxnResponseSchema> | undefined {
  const { header, succeeded, results, encoded } = response;
  const taken = new TakenLists();
  const rests = results.map((result, position) => taken.takeFrom(result, encoded?.[position]));
  if (taken.areShort) return undefined;
  const frame = { header: headerMessage(header), succeeded, responses: rests.map(opResultMessage) };
  return { frame: create(TxnResponseSchema, frame), lists: taken.lists };
}

/** The lists of key-values that were taken out of a response, in order. */
class TakenLists {
  readonly lists: Iterable<readonly KeyValueMessage[]>[] = [];
  #bytes = 0;

  get areShort(): boolean {
    return this.#bytes <= SHORT_BYTES_MAX;
  }

  /**
   * Takes a list and returns its placeholder; a single key stays in place. `encoded`, if given,
   * holds the whole list.
   */
  take(kvs: readonly KeyValue[], encoded?: readonly Bytes[]): readonly KeyValue[] {
    if (encoded === undefined && kvs.length <= 1) return kvs;
    const bytes =
      encoded === undefined
        ? kvs.reduce((sum, kv) => sum + sizeOfKeyValue(kv), 0)
        : lengthOf(encoded);
    if (bytes === 0) return [];
    this.#bytes += bytes;
    this.lists.push(encoded === undefined ? shortParts(kvs) : keyValuesByParts(encoded));
    return [PLACE];
  }

  /** Returns the result without its lists. */
  takeFrom(result: OpResult, encoded?: readonly Bytes[]): OpResult {
    switch (result.kind) {
      case "range": {
        const kvs = this.take(result.result.kvs, encoded);
        return { ...result, result: { ...result.result, kvs } };
      }
      case "deleteRange":
        return { ...result, previous: this.take(result.previous) };
      case "txn":
        return { ...result, results: result.results.map((each) => this.takeFrom(each)) };
      case "put":
        return result;
    }
  }
}

function* shortParts(kvs: readonly KeyValue[]): Iterable<readonly KeyValueMessage[]> {
  let part: KeyValueMessage[] = [];
  let bytes = 0;
  for (const kv of kvs) {
    part.push(create(KeyValueSchema, keyValueMessage(kv)));
    bytes += sizeOfKeyValue(kv);
    if (bytes < SHORT_BYTES_MAX) continue;
    yield part;
    part = [];
    bytes = 0;
  }
  yield part;
}
