/** Tests that a streamed long response is exactly the JSON of its whole message. */
import { create, toJson } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { NODE_RUNTIME } from "../../../../node-runner/member/http/gateway.ts";
import { sendLongJson } from "../../../../shared/peer/gateway/long-json.ts";
import type { HttpResponse } from "../../../../node-runner/network/http2/http-handler.ts";
import { TxnResponseSchema } from "../../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { utf8 } from "../../../../shared/base/bytes.ts";
import { longTxn } from "../../../../shared/peer/proto/long-messages.ts";
import { headerMessage, opResultMessage } from "../../../../shared/peer/proto/replies.ts";
import type { OpResult } from "../../../../shared/peer/services.ts";

const header = { clusterId: 1n, memberId: 2n, revision: 9, raftTerm: 4 };
const kvOf = (length: number) => ({
  key: utf8(`[{}] ${length}`),
  value: new Uint8Array(length).fill(length),
  createRevision: 2,
  modRevision: 3,
  version: 1,
  lease: BigInt(length % 2),
});
const kv = fc.constantFrom(0, 1, 300, 70_000).map(kvOf);
const kvs = fc.array(kv, { maxLength: 4 });
const { result } = fc.letrec<{ result: OpResult }>((tie) => ({
  result: fc.oneof(
    { maxDepth: 2 },
    kv.map((previous) => ({ kind: "put" as const, revision: 9, previous })),
    kvs.map((previous) => ({ kind: "deleteRange" as const, revision: 9, deleted: 4, previous })),
    kvs.map((list) => ({
      kind: "range" as const,
      revision: 8,
      result: { kvs: list, count: 7, more: true },
    })),
    fc
      .array(tie("result"), { maxLength: 3 })
      .map((results) => ({ kind: "txn" as const, succeeded: false, results })),
  ),
}));

/** Returns a response that records what is written to it. */
function recorder(texts: string[]): HttpResponse {
  const ignore = (): void => undefined;
  const write = (text: string): boolean => texts.push(text) > 0;
  return { write, end: ignore, onDrain: ignore, onAbort: ignore } as unknown as HttpResponse;
}

test("transactions that write, with lists at any depth", async () => {
  const previous = [kvOf(70_000), kvOf(1), kvOf(70_000)];
  const long: OpResult = { kind: "deleteRange", revision: 9, deleted: 3, previous };
  const some = fc.array(result, { maxLength: 3 });
  await fc.assert(
    fc.property(some, some, async (before, behind) => {
      const results = [...before, long, ...behind];
      const message = longTxn({ header, succeeded: true, results });
      if (message === undefined) throw new Error("a long answer counts as short");
      const texts: string[] = [];
      await sendLongJson(TxnResponseSchema, message, recorder(texts), NODE_RUNTIME);
      const whole = create(TxnResponseSchema, {
        header: headerMessage(header),
        succeeded: true,
        responses: results.map(opResultMessage),
      });
      const expected = toJson(TxnResponseSchema, whole, { useProtoFieldName: true });
      expect(texts.join("") === JSON.stringify(expected)).toBe(true);
    }),
    { numRuns: 40 },
  );
});

test("a response of single keys stays whole, however long their values are", () => {
  const found = { kvs: [kvOf(70_000)], count: 1, more: false };
  const results: OpResult[] = [{ kind: "range", revision: 9, result: found }];
  expect(longTxn({ header, succeeded: true, results })).toBeUndefined();
});
