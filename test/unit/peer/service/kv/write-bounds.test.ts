/** Writes that would return or scan more than a member allows. */
import { expect, test } from "vitest";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import type { WriteBounds } from "../../../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type { Compare, Op } from "../../../../../shared/wire/command.ts";
import {
  compare,
  deleteOp,
  put,
  putOp,
  rangeOp,
  startDriven,
  txnOp,
} from "../../driven-cluster.ts";

const WRITE = deleteOp("x");
const read = (more = {}): Op => rangeOp("a", "b", more);
const over = (text: string) => ({
  code: "requestTooLarge",
  outcome: "none",
  detail: expect.stringContaining(text),
});

/** Starts a member with three keys of `valueBytes` each. */
async function start(bounds: Partial<WriteBounds["response"] & WriteBounds>, valueBytes = 0) {
  const { keys = Infinity, bytes = Infinity, scannedRows = Infinity } = bounds;
  const config = { writeBounds: { response: { keys, bytes }, scannedRows } };
  const { cluster, settled } = await startDriven({ config });
  const member = cluster.member(0);
  for (const key of ["a1", "a2", "a3"]) await settled(put(member, key, "v".repeat(valueBytes)));
  const { kv } = member.peer.services;
  const txn = (success: Op[], failure: Op[] = [], compares: Compare[] = []) =>
    kv.txn(txnOp(compares, success, failure), { serializable: false }, OWN_CALL);
  const run: typeof txn = (...parts) => settled(txn(...parts));
  return { member, kv, settled, txn, run };
}

test("a delete of any size is accepted, unless it must return too many keys", async () => {
  const { member, kv, settled } = await start({ keys: 2 });
  const returning = kv.deleteRange(deleteOp("a", "b", true), OWN_CALL);
  await expect(settled(returning)).rejects.toMatchObject(over("2 keys"));
  expect((await settled(kv.deleteRange(deleteOp("a", "b"), OWN_CALL))).deleted).toBe(3);
  expect(member.peer.counts().keys).toBe(0);
});

test("what a write reads counts as far as it is returned, by the larger branch", async () => {
  const { kv, settled, run } = await start({ keys: 3 });
  await expect(run([WRITE, read(), read({ limit: 1 })])).rejects.toMatchObject(over("3 keys"));
  await expect(run([txnOp([], [read(), read()])])).rejects.toMatchObject(over("3 keys"));
  await run([read(), read()]);
  await run([WRITE, read()], [read()]);
  await run([WRITE, read({ limit: 2 }), read({ limit: 1 }), read({ countOnly: true })]);
  await run([WRITE], [read({ revision: 1000 })]);

  const { revision } = (await settled(kv.deleteRange(deleteOp("a", "b"), OWN_CALL))).header;
  const before = read({ revision: revision - 1 });
  await expect(run([WRITE, before, before])).rejects.toMatchObject(over("3 keys"));
  await run([WRITE, read(), read()]);
});

test("one large value counts each time that it is read", async () => {
  const { run } = await start({ bytes: 25_000 }, 10_000);
  const one = rangeOp("a1");
  await run([WRITE, one, one, read({ keysOnly: true })]);
  const limit = over("--max-write-response-bytes");
  await expect(run([WRITE, one, one, one])).rejects.toMatchObject(limit);
  await expect(run([one, one, putOp("a2", "", { previousKv: true })])).rejects.toMatchObject(limit);
});

test("a transaction that only reads may return the whole store, but not many times", async () => {
  const { run } = await start({ bytes: 25_000 }, 10_000);
  await run([read()]);
  const reads = Array.from({ length: 20 }, () => read());
  await expect(run(reads)).rejects.toMatchObject(over("the store's size"));
});

test("a write may scan two ranges of any size, and a bounded number of rows besides", async () => {
  const { run } = await start({ scannedRows: 10 });
  const all = { ...compare("a", "version", "greater", 0n), rangeEnd: utf8("b") };
  const compares = (length: number): Compare[] => Array.from({ length }, () => all);
  await run([WRITE], [], compares(4));
  const limit = over("--max-write-scanned-rows");
  await expect(run([WRITE], [], compares(5))).rejects.toMatchObject(limit);
  await expect(run([txnOp(compares(5), [])])).rejects.toMatchObject(limit);
  expect((await run([read()], [], compares(100))).succeeded).toBe(true);
});

test("a response that has grown too large since the check fails, and says that the write was applied", async () => {
  const { member, settled, txn } = await start({ bytes: 25_000 });
  const value = "v".repeat(10_000);
  const growing = txn([putOp("a1", value), putOp("a2", value), putOp("a3", value), read()]);
  await expect(settled(growing)).rejects.toMatchObject({
    outcome: "unknown",
    message: expect.stringContaining("was applied at revision 5"),
  });
  expect(member.peer.counts().puts).toBe(6);
});
