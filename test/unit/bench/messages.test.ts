/**
 * The benchmark's hand-written messages against protobuf-es: a generator that misreads responses
 * measures nothing.
 */
import { Event_EventType } from "../../../shared/api/gen/mvccpb/kv_pb.js";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { describe, expect, test } from "vitest";
import {
  PutRequestSchema,
  PutResponseSchema,
  RangeRequestSchema,
  RangeResponseSchema,
  LeaseKeepAliveRequestSchema,
  LeaseKeepAliveResponseSchema,
  TxnRequestSchema,
  TxnResponseSchema,
  WatchRequestSchema,
  WatchResponseSchema,
} from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import {
  firstRange,
  isWholeReply,
  keepAliveRequest,
  KEY_BYTES,
  KEY_OFFSET,
  keyOffsets,
  keyValueAt,
  listRequest,
  putsTemplate,
  putTemplate,
  rangeReply,
  rangeTemplate,
  readTemplate,
  remainingTtl,
  revisionOfReply,
  succeededRevision,
  swapTemplate,
  VALUE_BYTES,
  watchReply,
  watchRequest,
  writeKey,
  writeModRevision,
} from "../../bench/load/messages.ts";

const header = {
  clusterId: 0xffff_ffff_ffff_fff0n,
  memberId: 0x8000_0000_0000_0001n,
  revision: 1n << 40n,
  raftTerm: 7n,
};
const keyOf = (message: Buffer, offset = KEY_OFFSET) =>
  new Uint8Array(message.subarray(offset, offset + KEY_BYTES));
const VALUE = Uint8Array.from({ length: VALUE_BYTES }, (_, at) => at);

describe("requests", () => {
  test("a put template is a framed PutRequest with the key written into it", () => {
    const message = putTemplate(VALUE);
    writeKey(message, KEY_OFFSET, 5, 9);
    expect(message.readUInt32BE(1)).toBe(message.length - 5);
    const request = fromBinary(PutRequestSchema, new Uint8Array(message.subarray(5)));
    expect([...request.value]).toEqual([...VALUE]);
    expect([...request.key]).toEqual([...keyOf(message)]);
    expect(request.key.length).toBe(32);
  });

  test("range templates encode their options", () => {
    const decode = (message: Buffer) =>
      fromBinary(RangeRequestSchema, new Uint8Array(message.subarray(5)));
    expect(decode(rangeTemplate({}))).toMatchObject({ serializable: false, limit: 0n });
    expect(decode(rangeTemplate({ serializable: true }))).toMatchObject({ serializable: true });
    const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
    const count = rangeTemplate({ all: true, limit: 300, countOnly: true });
    expect(decode(count)).toMatchObject({ ...all, limit: 300n, countOnly: true });
    const list = decode(listRequest(Buffer.from("list/")));
    expect([list.key, list.rangeEnd].map((key) => Buffer.from(key).toString())).toEqual([
      "list/",
      "list0",
    ]);
  });

  test("keys of distinct numbers are distinct", () => {
    const key = Buffer.alloc(KEY_BYTES);
    const seen = new Set<string>();
    for (let number = 0; number < 20_000; number += 1) {
      writeKey(key, 0, 77, number);
      seen.add(key.toString("latin1"));
    }
    expect(seen.size).toBe(20_000);
  });

  test("a transaction's keys are found in it, and its compares have the given revisions", () => {
    const message = swapTemplate(2, VALUE);
    const offsets = keyOffsets(message);
    for (const [number, offset] of offsets.entries()) writeKey(message, offset, 5, number);
    const keys = offsets.map((offset) => keyOf(message, offset));
    for (const revision of [0, 1, 127, 128, 2 ** 31, 2 ** 35 - 1]) {
      writeModRevision(message, offsets[1] as number, revision);
      const { compare, success, failure } = fromBinary(
        TxnRequestSchema,
        new Uint8Array(message.subarray(5)),
      );
      const expected = (value: bigint) => ({ case: "modRevision", value });
      expect(compare).toMatchObject([
        { result: 0, target: 2, key: keys[0], targetUnion: expected(0n) },
        { result: 0, target: 2, key: keys[1], targetUnion: expected(BigInt(revision)) },
      ]);
      expect(success).toMatchObject([{ request: { case: "requestPut", value: { key: keys[2] } } }]);
      const read = { case: "requestRange", value: { key: keys[3] } };
      expect(failure).toMatchObject([{ request: read }]);
    }
    expect(() => writeModRevision(message, offsets[0] as number, 2 ** 35)).toThrow("doesn't fit");
  });

  test("transactions of puts and of a read have no compares", () => {
    const puts = putsTemplate(8, VALUE);
    expect(keyOffsets(puts)).toHaveLength(8);
    const { compare, success } = fromBinary(TxnRequestSchema, new Uint8Array(puts.subarray(5)));
    expect([compare.length, success.length]).toEqual([0, 8]);
    const read = fromBinary(
      TxnRequestSchema,
      new Uint8Array(readTemplate({ limit: 10 }).subarray(5)),
    );
    expect(read.success).toMatchObject([{ request: { case: "requestRange" } }]);
  });

  test("keepalive and watch requests carry the lease, the key and the watch's id", () => {
    const id = 0x7fff_ffff_ffff_fff1n;
    const renewal = fromBinary(
      LeaseKeepAliveRequestSchema,
      new Uint8Array(keepAliveRequest(id).subarray(5)),
    );
    expect(renewal.ID).toBe(id);
    const key = Uint8Array.of(1, 2, 3);
    const watch = fromBinary(
      WatchRequestSchema,
      new Uint8Array(watchRequest(key, 300).subarray(5)),
    );
    const value = { key, watchId: 300n };
    expect(watch.requestUnion).toMatchObject({ case: "createRequest", value });
  });
});

describe("replies", () => {
  test("a txn's revision counts only when it succeeded", () => {
    for (const succeeded of [true, false]) {
      const reply = Buffer.from(
        toBinary(TxnResponseSchema, create(TxnResponseSchema, { header, succeeded })),
      );
      expect(succeededRevision(reply, 0, reply.length)).toBe(succeeded ? 2 ** 40 : 0);
    }
  });

  test("a renewal's time and a watch's events are read in place", () => {
    const renewal = create(LeaseKeepAliveResponseSchema, { header, ID: 7n, TTL: 3600n });
    const bytes = Buffer.from(toBinary(LeaseKeepAliveResponseSchema, renewal));
    expect(remainingTtl(bytes, 0, bytes.length)).toBe(3600);
    const kv = (modRevision: bigint) => ({
      key: Uint8Array.of(1),
      createRevision: 4n,
      modRevision,
    });
    const events = [{ kv: kv(300n) }, { type: Event_EventType.DELETE, kv: kv(2n ** 40n) }];
    const watch = create(WatchResponseSchema, { header, watchId: 3n, events });
    const message = Buffer.from(toBinary(WatchResponseSchema, watch));
    expect(watchReply(message, 0, message.length)).toEqual({
      watchId: 3,
      created: false,
      canceled: false,
      revisions: [300, 2 ** 40],
    });
  });

  const request = rangeTemplate({});
  writeKey(request, KEY_OFFSET, 1, 2);
  const kv = { key: keyOf(request), value: VALUE, modRevision: 3n };
  type RangeInit = Parameters<typeof create<typeof RangeResponseSchema>>[1];
  const accepts = (init: RangeInit) => {
    const bytes = toBinary(RangeResponseSchema, create(RangeResponseSchema, init));
    const source = Buffer.concat([Buffer.of(1, 2, 3), bytes, Buffer.of(9)]);
    return isWholeReply(source, rangeReply(source, 3, 3 + bytes.length), request);
  };

  test("the revision of a put reply is read past 64-bit ids", () => {
    const bytes = Buffer.from(toBinary(PutResponseSchema, create(PutResponseSchema, { header })));
    expect(revisionOfReply(bytes, 0, bytes.length)).toBe(2 ** 40);
    expect(revisionOfReply(bytes, 0, 0)).toBe(0);
  });

  test("a range reply counts only with the requested key, the full value and count 1", () => {
    expect(accepts({ header, kvs: [kv], count: 1n })).toBe(true);
    expect(accepts({ header, kvs: [], count: 1n })).toBe(false);
    expect(accepts({ header, kvs: [kv], count: 0n })).toBe(false);
    expect(accepts({ kvs: [kv], count: 1n })).toBe(false);
    expect(accepts({ header, kvs: [{ ...kv, value: new Uint8Array(8) }], count: 1n })).toBe(false);
    expect(accepts({ header, kvs: [{ ...kv, key: new Uint8Array(32) }], count: 1n })).toBe(false);
  });

  test("the range of a transaction reports the positions of its values", () => {
    const value = { header, kvs: [kv], count: 9n, more: true };
    const responses = [{ response: { case: "responseRange", value } as const }];
    const reply = create(TxnResponseSchema, { header, succeeded: true, responses });
    const source = Buffer.from(toBinary(TxnResponseSchema, reply));
    const found = firstRange(source, 0, source.length);
    expect(found).toMatchObject({ count: 9, more: true });
    const [place = { start: 0, end: 0 }] = found?.kvs ?? [];
    const { valueStart, valueBytes, modRevision } = keyValueAt(source, place);
    expect(modRevision).toBe(3);
    expect([...source.subarray(valueStart, valueStart + valueBytes)]).toEqual([...VALUE]);
    expect(firstRange(source, 0, 0)).toBeUndefined();
  });
});
