/**
 * Tests that the hand-written encoders write the same bytes as protobuf-es, for random responses of
 * all shapes.
 */
import { create, toBinary } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  DeleteRangeResponseSchema,
  LeaseKeepAliveResponseSchema,
  LeaseLeasesResponseSchema,
  PutResponseSchema,
  RangeResponseSchema,
  TxnResponseSchema,
  WatchResponseSchema,
} from "../../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { type BytesInParts, wholeOf } from "../../../../shared/base/bytes.ts";
import type { KeyValue } from "../../../../shared/mvcc/types.ts";
import {
  encodeKeepAliveResponse,
  encodeLeasesResponse,
  encodePutResponse,
  encodeRangeResponse,
  encodeWatchResponse,
  encodeWatchRow,
} from "../../../../shared/peer/proto/encode.ts";
import {
  EncodedKeyValues,
  keyValueMessages,
} from "../../../../shared/peer/proto/encoded-key-values.ts";
import {
  encodeDeleteRangeResponse,
  encodeTxnResponse,
} from "../../../../shared/peer/proto/encode-txn.ts";
import {
  headerMessage,
  keyValueMessage,
  opResultMessage,
  rangeMessage,
  watchMessage,
} from "../../../../shared/peer/proto/replies.ts";
import type { OpResult, WatchResponse } from "../../../../shared/peer/services.ts";
import { grpcMessage } from "../../node-runner/network/http2/raw-client.ts";

const count = fc.oneof(fc.constantFrom(0, 1, 127, 128, 2 ** 32, Number.MAX_SAFE_INTEGER), fc.nat());
const id = fc.bigInt({ min: 0n, max: 2n ** 64n - 1n });
const int64 = fc.oneof(fc.constant(0n), fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }));
const bytes = fc.uint8Array({ maxLength: 300 });
const header = fc.record({ clusterId: id, memberId: id, revision: count, raftTerm: count });
const keyValue: fc.Arbitrary<KeyValue> = fc.record({
  key: bytes,
  value: bytes,
  createRevision: count,
  modRevision: count,
  version: count,
  lease: int64,
});

function agree(ours: BytesInParts, theirs: Uint8Array): void {
  expect(Buffer.from(wholeOf(ours)).toString("hex")).toBe(Buffer.from(theirs).toString("hex"));
}

test("put", async () => {
  const answers = fc.record({ header, previous: fc.option(keyValue, { nil: undefined }) });
  await fc.assert(
    fc.property(answers, (answer) => {
      const message = create(PutResponseSchema, {
        header: headerMessage(answer.header),
        ...(answer.previous === undefined ? {} : { prevKv: keyValueMessage(answer.previous) }),
      });
      agree(encodePutResponse(answer), toBinary(PutResponseSchema, message));
    }),
  );
});

test("range", async () => {
  const answers = fc.record({ header, kvs: fc.array(keyValue), count, more: fc.boolean() });
  await fc.assert(
    fc.property(answers, (answer) => {
      const message = create(
        RangeResponseSchema,
        rangeMessage(headerMessage(answer.header), answer),
      );
      agree(encodeRangeResponse(answer), toBinary(RangeResponseSchema, message));
      const encoded = new EncodedKeyValues();
      for (const kv of answer.kvs) encoded.take(kv);
      const whileRead = { ...answer, kvs: [], encoded: encoded.parts() };
      agree(encodeRangeResponse(whileRead), toBinary(RangeResponseSchema, message));
      expect(keyValueMessages(encoded.parts())).toEqual(message.kvs);
    }),
  );
});

test("a range whose key-values fill several parts, one of them larger than any", () => {
  const encoded = new EncodedKeyValues();
  const one = { createRevision: 1, modRevision: 2, version: 2, lease: 0n };
  const kvs = [10_000, 10, 700_000, 300, 0].map((length, at) => ({
    ...one,
    key: Uint8Array.of(at),
    value: new Uint8Array(length).fill(at),
  }));
  const answer = {
    header: { clusterId: 1n, memberId: 2n, revision: 3, raftTerm: 4 },
    kvs,
    count: 5,
    more: false,
  };
  for (const kv of kvs) encoded.take(kv);
  const parts = encodeRangeResponse({ ...answer, kvs: [], encoded: encoded.parts() });
  expect(parts.length).toBeGreaterThan(3);
  agree(parts, wholeOf(encodeRangeResponse(answer)));
});

test("a single key with a long value, which is sent as it is", async () => {
  const value = fc
    .integer({ min: 16_384, max: 17_000 })
    .map((length) => new Uint8Array(length).fill(length));
  const long = fc.tuple(keyValue, value).map(([kv, value]) => ({ ...kv, value }));
  const answers = fc.record({ header, kvs: fc.tuple(long), count, more: fc.boolean() });
  await fc.assert(
    fc.property(answers, (answer) => {
      const message = create(
        RangeResponseSchema,
        rangeMessage(headerMessage(answer.header), answer),
      );
      const parts = encodeRangeResponse(answer);
      agree(parts, toBinary(RangeResponseSchema, message));
      expect(Array.isArray(parts) && parts.includes(answer.kvs[0].value)).toBe(true);
    }),
  );
});

test("delete range", async () => {
  const answers = fc.record({ header, deleted: count, previous: fc.array(keyValue) });
  await fc.assert(
    fc.property(answers, (answer) => {
      const message = create(DeleteRangeResponseSchema, {
        header: headerMessage(answer.header),
        deleted: BigInt(answer.deleted),
        prevKvs: answer.previous.map(keyValueMessage),
      });
      agree(encodeDeleteRangeResponse(answer), toBinary(DeleteRangeResponseSchema, message));
    }),
  );
});

test("transactions, nested ones too", async () => {
  const kvs = fc.array(keyValue, { maxLength: 4 });
  const { result } = fc.letrec<{ result: OpResult }>((tie) => ({
    result: fc.oneof(
      { depthSize: "small", withCrossShrink: true },
      fc.record({
        kind: fc.constant("put" as const),
        revision: count,
        previous: fc.option(keyValue, { nil: undefined }),
      }),
      fc.record({
        kind: fc.constant("deleteRange" as const),
        revision: count,
        deleted: count,
        previous: kvs,
      }),
      fc.record({
        kind: fc.constant("range" as const),
        revision: count,
        result: fc.record({ kvs, count, more: fc.boolean() }),
      }),
      fc.record({
        kind: fc.constant("txn" as const),
        succeeded: fc.boolean(),
        results: fc.array(tie("result"), { maxLength: 4 }),
      }),
    ),
  }));
  const answers = fc.record({ header, succeeded: fc.boolean(), results: fc.array(result) });
  await fc.assert(
    fc.property(answers, (answer) => {
      const message = create(TxnResponseSchema, {
        header: headerMessage(answer.header),
        succeeded: answer.succeeded,
        responses: answer.results.map(opResultMessage),
      });
      agree(encodeTxnResponse(answer), toBinary(TxnResponseSchema, message));
    }),
  );
});

test("transactions whose ranges were encoded while they were read", async () => {
  const range = fc.record({
    kind: fc.constant("range" as const),
    revision: count,
    result: fc.record({ kvs: fc.array(keyValue, { maxLength: 30 }), count, more: fc.boolean() }),
  });
  const answers = fc.record({ header, succeeded: fc.boolean(), results: fc.array(range) });
  await fc.assert(
    fc.property(answers, (answer) => {
      const encoded = answer.results.map(({ result }) => new EncodedKeyValues().parts(result.kvs));
      const results = answer.results.map((each) => ({
        ...each,
        result: { ...each.result, kvs: [] },
      }));
      agree(encodeTxnResponse({ ...answer, results, encoded }), wholeOf(encodeTxnResponse(answer)));
    }),
  );
});

test("lease keepalive", async () => {
  await fc.assert(
    fc.property(fc.record({ header, id: int64, ttlSeconds: count }), (answer) => {
      const message = create(LeaseKeepAliveResponseSchema, {
        header: headerMessage(answer.header),
        ID: answer.id,
        TTL: BigInt(answer.ttlSeconds),
      });
      agree(encodeKeepAliveResponse(answer), toBinary(LeaseKeepAliveResponseSchema, message));
    }),
  );
});

test("list of leases", async () => {
  const edges = [53n, 56n, 63n].flatMap((bits) => [2n ** bits - 1n, -(2n ** bits)]);
  const leaseId = fc.oneof(int64, fc.constantFrom(...edges, 2n ** 53n, 2n ** 56n));
  await fc.assert(
    fc.property(fc.record({ header, ids: fc.array(leaseId) }), (answer) => {
      const message = create(LeaseLeasesResponseSchema, {
        header: headerMessage(answer.header),
        leases: answer.ids.map((ID) => ({ ID })),
      });
      const ids = BigInt64Array.from(answer.ids);
      agree(encodeLeasesResponse({ ...answer, ids }), toBinary(LeaseLeasesResponseSchema, message));
    }),
  );
});

test("watch, for the first watcher and for later ones that share its events", async () => {
  const events = fc.array(
    fc.record({
      type: fc.constantFrom("put" as const, "delete" as const),
      kv: keyValue,
      previous: fc.option(keyValue, { nil: undefined }),
    }),
  );
  const responses = fc.record({
    header,
    watchId: int64,
    created: fc.boolean(),
    canceled: fc.boolean(),
    compactRevision: count,
    cancelReason: fc.string(),
    fragment: fc.boolean(),
    events,
  });
  await fc.assert(
    fc.property(responses, id, (shape, otherId) => {
      const first: WatchResponse = { ...shape, encoded: new Map() };
      const second: WatchResponse = { ...first, watchId: BigInt.asIntN(64, otherId) };
      for (const response of [first, second]) {
        const message = create(WatchResponseSchema, watchMessage(response));
        agree(encodeWatchResponse(response), toBinary(WatchResponseSchema, message));
      }
      const row = [first, second].map((response) => grpcMessage(encodeWatchResponse(response)));
      agree(encodeWatchRow([first, second]), new Uint8Array(Buffer.concat(row)));
    }),
  );
});
