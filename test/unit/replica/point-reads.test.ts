/** Which transactions a replica serves, and that their gets share one revision. */
import { expect, test } from "vitest";
import { utf8 } from "../../../shared/base/bytes.ts";
import type { KeyValue } from "../../../shared/base/key-value.ts";
import type { CallContext } from "../../../shared/peer/services.ts";
import { pointReadsBy } from "../../../shared/replica/point-reads.ts";
import { KeySpace } from "../../../shared/sdk/client/data/keys.ts";
import { get, key, put, txnOp } from "../../../shared/sdk/client/data/operations.ts";
import type { Transaction } from "../../../shared/sdk/client/data/operations.ts";
import { text } from "../../../shared/sdk/client/data/values.ts";

/** Runs a transaction on a replica that advances by a revision with each read. */
async function served(transaction: Transaction<string>, value = utf8("v")) {
  const reads: [revision: number, serializable: boolean][] = [];
  const txn = pointReadsBy(async ({ revision }, { serializable }) => {
    const header = { clusterId: 1n, memberId: 1n, raftTerm: 1, revision: 7 + reads.length };
    reads.push([revision, serializable]);
    return { header, kvs: [{ value } as KeyValue], count: 1, more: false };
  });
  const op = txnOp({ space: new KeySpace(), codec: text }, transaction);
  const { header } = await txn(op, { serializable: false }, {} as CallContext);
  return { revision: header.revision, reads };
}

test("the first get is linearizable, and the others read at its revision", async () => {
  expect(await served({ do: [get("a"), get("b"), get("c")] })).toEqual({
    revision: 7,
    reads: [
      [0, false],
      [7, true],
      [7, true],
    ],
  });
});

test.each<[string, Transaction<string>, Uint8Array?]>([
  ["a write", { do: [get("a"), put("b", "")] }],
  ["a condition", { if: [key("a").exists()], do: [get("a")] }],
  ["a range", { do: [get({ prefix: "a" })] }],
  ["a past revision", { do: [get("a", { revision: 3 })] }],
  ["no operation", {}],
  ["too many gets", { do: Array.from({ length: 129 }, () => get("a")) }],
  ["too many bytes", { do: Array.from({ length: 6 }, () => get("a")) }, new Uint8Array(1 << 20)],
])("a transaction with %s is for the members", async (_, transaction, value) => {
  await expect(served(transaction, value)).rejects.toMatchObject({ status: "unimplemented" });
});
