/** Counting the items of a request before it is decoded, as protobuf and as JSON. */
import { create, toBinary, toJsonString } from "@bufbuild/protobuf";
import { array, assert, jsonValue, property } from "fast-check";
import { describe, expect, test } from "vitest";
import {
  Compare_CompareResult,
  Compare_CompareTarget,
  MemberAddRequestSchema,
  PutRequestSchema,
  TxnRequestSchema,
  WatchRequestSchema,
} from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { requestFromJson } from "../../../shared/api/message-json.ts";
import { checkItems } from "../../../shared/api/protobuf-items.ts";
import { itemLimit, jsonExceeds } from "../../../shared/api/request-items.ts";
import { concatBytes, utf8 } from "../../../shared/base/bytes.ts";

const LIMIT = itemLimit(128, "--max-txn-ops");

function repeated(pattern: readonly number[], times: number): Uint8Array {
  return Uint8Array.from(
    { length: pattern.length * times },
    (_, at) => pattern[at % pattern.length] ?? 0,
  );
}

/** Wraps the content in a length-delimited field. */
function field(number: number, content: Uint8Array): Uint8Array {
  const bytes = toBinary(PutRequestSchema, create(PutRequestSchema, { key: content }));
  bytes[0] = (number << 3) | 2;
  return bytes;
}

const EMPTY_COMPARES = repeated([0x0a, 0], 100_001);

describe("a transaction", () => {
  test.each([
    ["of empty compares", EMPTY_COMPARES],
    ["that nests them", field(2, field(4, EMPTY_COMPARES))],
    ["of unknown fields", repeated([0x78, 0], 100_001)],
    ["as JSON", `{"compare":[${"{},".repeat(60_000)}{}]}`],
    ["as JSON in an unknown field", `{"a\\\\":[${"0,".repeat(100_000)}0]}`],
  ])("%s gets etcd's error, with the setting for links", (_, request) => {
    expect(() => checkItems(TxnRequestSchema, request, LIMIT)).toThrow(
      expect.objectContaining({
        code: "tooManyOps",
        detail: expect.stringMatching(/100000 items.*--max-txn-ops above 2000/),
      }),
    );
    expect(() => checkItems(TxnRequestSchema, request, itemLimit(3000))).not.toThrow();
  });

  test("can't hide its compares behind a wrong wire type, which the decoder would ignore", () => {
    const hidden = field(2, field(4, EMPTY_COMPARES));
    hidden[0] = 2 << 3;
    expect(() => checkItems(TxnRequestSchema, hidden, LIMIT)).toThrow("wrong wire type");
  });

  test("passes with every field of every operation set, at a raised limit of operations", () => {
    const [key, one] = [utf8("k"), 1n];
    const value = {
      key,
      rangeEnd: key,
      limit: one,
      revision: one,
      sortOrder: 1,
      sortTarget: 1,
      serializable: true,
      keysOnly: true,
      countOnly: true,
      minModRevision: one,
      maxModRevision: one,
      minCreateRevision: one,
      maxCreateRevision: one,
    };
    const ops = Array.from({ length: 3000 }, () => ({
      request: { case: "requestRange", value } as const,
    }));
    const targetUnion = { case: "value", value: key } as const;
    const compare = ops.map(() => ({
      result: Compare_CompareResult.LESS,
      target: Compare_CompareTarget.VALUE,
      key,
      rangeEnd: key,
      targetUnion,
    }));
    const txn = create(TxnRequestSchema, { compare, success: ops, failure: ops });
    for (const request of [toBinary(TxnRequestSchema, txn), toJsonString(TxnRequestSchema, txn)]) {
      expect(() => checkItems(TxnRequestSchema, request, itemLimit(3000))).not.toThrow();
      expect(() => checkItems(TxnRequestSchema, request, LIMIT)).toThrow("too many operations");
    }
  });
});

test.each([
  ["peer URLs", MemberAddRequestSchema, repeated([0x0a, 0], 5000)],
  ["a watch's packed filters", WatchRequestSchema, field(1, field(5, repeated([1], 5000)))],
  ["a field that is repeated", PutRequestSchema, repeated([0x0a, 0], 5000)],
])("other requests have few items: %s", (_, schema, request) => {
  expect(() => checkItems(schema, request, LIMIT)).toThrow("the limit of 4096 items");
});

test("a value is one item, whatever it holds", () => {
  const put = concatBytes(field(1, utf8("k")), field(2, EMPTY_COMPARES));
  expect(() => checkItems(PutRequestSchema, put, LIMIT)).not.toThrow();
  expect(jsonExceeds(JSON.stringify({ value: '\\",[{'.repeat(5000) }), 2)).toBe(false);
});

test("the count of JSON is at least its values, and at most twice that", async () => {
  const valuesIn = (value: unknown): number =>
    typeof value === "object" && value !== null
      ? Object.values(value).reduce((sum: number, each) => sum + valuesIn(each), 1)
      : 1;
  await assert(
    property(array(jsonValue()), (value) => {
      const [text, values] = [JSON.stringify(value), valuesIn(value)];
      expect([jsonExceeds(text, values - 1), jsonExceeds(text, 2 * values)]).toEqual([true, false]);
    }),
  );
});

test("a number of a million digits is refused unconverted, and not echoed", () => {
  expect(() => requestFromJson(PutRequestSchema, `{"lease":${"9".repeat(1e6)}}`)).toThrow(
    /lease is too long: 9{40}\.\.\.$/,
  );
});
