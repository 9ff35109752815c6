/** Writes that delete or read more keys than a member holds at once. */
import { expect, test } from "vitest";
import { errorText } from "../../../shared/api/errors.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import { wholeRange } from "../../../shared/mvcc/types.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { Op, RangeOp } from "../../../shared/wire/command.ts";
import { deleteOp, put, startDriven, txnOp } from "./driven-cluster.ts";

test("a request that would delete more keys than one may is refused, also inside a transaction", async () => {
  const { cluster, settled } = await startDriven({
    config: { heldKeysMax: { deleted: 3, read: 3 } },
  });
  const member = cluster.member(0);
  const { kv } = member.peer.services;
  for (const key of ["a1", "a2", "a3", "b1"]) await settled(put(member, key, ""));
  const all = deleteOp("a", "c");
  const parts = [deleteOp("a", "b"), deleteOp("b", "c")];
  const refused = errorText("requestTooLarge");
  await expect(settled(kv.deleteRange(all, OWN_CALL))).rejects.toThrow(refused);
  for (const txn of [txnOp([], parts), txnOp([], [txnOp([], parts)])]) {
    await expect(settled(kv.txn(txn, { serializable: false }, OWN_CALL))).rejects.toThrow(refused);
  }
  for (const part of parts) await settled(kv.deleteRange(part, OWN_CALL));
  expect(member.peer.counts().keys).toBe(0);
});

test("what a write reads counts too, as far as it is returned", async () => {
  const { cluster, settled } = await startDriven({
    config: { heldKeysMax: { deleted: 3, read: 3 } },
  });
  const member = cluster.member(0);
  const { kv } = member.peer.services;
  for (const key of ["a1", "a2", "a3"]) await settled(put(member, key, ""));
  const read = (more: Partial<RangeOp> = {}): RangeOp => ({
    kind: "range",
    ...wholeRange(utf8("a"), utf8("b")),
    ...more,
  });
  const write = deleteOp("x", "y");
  const run = (success: Op[], failure: Op[] = []) =>
    settled(kv.txn({ ...txnOp([], success), failure }, { serializable: false }, OWN_CALL));
  const refused = errorText("requestTooLarge");

  await expect(run([write, read(), read({ limit: 1 })])).rejects.toThrow(refused);
  await expect(run([read(), deleteOp("a1", "a2")])).rejects.toThrow(refused);
  await expect(run([txnOp([], [read(), read()])])).rejects.toThrow(refused);
  await run([read(), read()]);
  await run([write, read()], [read()]);
  await run([write, read({ limit: 2 }), read({ limit: 1 }), read({ countOnly: true })]);
  await run([write], [read({ revision: 1000 })]);

  const { revision } = (await settled(kv.deleteRange(deleteOp("a", "b"), OWN_CALL))).header;
  const before = read({ revision: revision - 1 });
  await expect(run([write, before, before])).rejects.toThrow(refused);
  await run([write, read(), read()]);
});

test("deleted and read keys share the room, each by its own weight", async () => {
  const { cluster, settled } = await startDriven({
    config: { heldKeysMax: { deleted: 2, read: 6 } },
  });
  const member = cluster.member(0);
  for (const key of ["a1", "a2", "a3", "b1"]) await settled(put(member, key, ""));
  const three: RangeOp = { kind: "range", ...wholeRange(utf8("a"), utf8("b")) };
  const one = { ...three, limit: 1 };
  const run = (...success: Op[]) =>
    settled(member.peer.services.kv.txn(txnOp([], success), { serializable: false }, OWN_CALL));
  const refused = errorText("requestTooLarge");

  await run(deleteOp("x", "y"), three, three);
  await expect(run(deleteOp("x", "y"), three, three, one)).rejects.toThrow(refused);
  await expect(run(deleteOp("b", "c"), three, one)).rejects.toThrow(refused);
  await run(deleteOp("b", "c"), three);
  await expect(run(deleteOp("a", "b"))).rejects.toThrow(refused);
});
