/** Answers with too many key-values to become messages at once, for doors that don't speak protobuf. */
import { create } from "@bufbuild/protobuf";
import { RangeResponseSchema, TxnResponseSchema } from "../../api/gen/etcdserverpb/rpc_pb.js";
import { KeyValueSchema } from "../../api/gen/mvccpb/kv_pb.js";
import { assert } from "../../base/assert.ts";
import { lengthOf, type Bytes } from "../../base/bytes.ts";
import type { RangeReply } from "./encode.ts";
import type { TxnReply } from "./encode-txn.ts";
import { keyValuesByParts } from "./encoded-key-values.ts";
import type { LongMessage } from "./method.ts";
import { headerMessage, rangeMessage } from "./replies.ts";

/** Key-values that become JSON in some milliseconds. */
const SHORT_BYTES_MAX = 64 * 1024;

/** Stands for a list in the frame. */
const PLACE = create(KeyValueSchema);

/** Undefined: the answer is short. */
export function longRange(answer: RangeReply): LongMessage<typeof RangeResponseSchema> | undefined {
  const { header, more, count, encoded = [] } = answer;
  if (lengthOf(encoded) <= SHORT_BYTES_MAX) return undefined;
  const rest = rangeMessage(headerMessage(header), { kvs: [], more, count });
  return {
    frame: create(RangeResponseSchema, { ...rest, kvs: [PLACE] }),
    lists: [keyValuesByParts(encoded)],
  };
}

/** Undefined: the answer is short, or its transaction writes. */
export function longTxn(answer: TxnReply): LongMessage<typeof TxnResponseSchema> | undefined {
  const { header, succeeded, results, encoded = [] } = answer;
  if (lengthOf(encoded.flat()) <= SHORT_BYTES_MAX) return undefined;
  const hasKeys = (parts: readonly Bytes[] = []): boolean => lengthOf(parts) > 0;
  const responses = results.map((each, position) => {
    assert(each.kind === "range", "only ranges are encoded while they are read");
    const rest = rangeMessage({ revision: BigInt(each.revision) }, { ...each.result, kvs: [] });
    const value = { ...rest, kvs: hasKeys(encoded[position]) ? [PLACE] : [] };
    return { response: { case: "responseRange" as const, value } };
  });
  return {
    frame: create(TxnResponseSchema, { header: headerMessage(header), succeeded, responses }),
    lists: encoded.filter((parts) => hasKeys(parts)).map(keyValuesByParts),
  };
}
