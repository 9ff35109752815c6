/** RangeStream of a member on memory storage: chunks, their common revision, orders. */
import { expect, test } from "vitest";
import { textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { LIMITS } from "../../../../../shared/base/limits.ts";
import { wholeRange } from "../../../../../shared/mvcc/types.ts";
import { CHUNK_KEYS_MAX } from "../../../../../shared/peer/service/kv/range-stream.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import { put, putOp, startDriven, txnOp } from "../../driven-cluster.ts";

test("streams a range in chunks at one revision; the last one alone has count and header", async () => {
  const { cluster, settled, clock } = await startDriven();
  const member = cluster.member(0);
  const count = 40;
  for (let key = 0; key < count; key += 1) {
    await settled(put(member, `k${String(key).padStart(2, "0")}`, "v"));
  }
  const query = wholeRange(utf8("k"), utf8("l"));
  const stream = member.peer.services.kv.rangeStream(query, { serializable: false }, OWN_CALL);
  const chunks: number[] = [];
  const keys: string[] = [];
  const lasts: unknown[] = [];
  let over = false;
  const pull = (async () => {
    for await (const chunk of stream) {
      chunks.push(chunk.kvs.length);
      keys.push(...chunk.kvs.map((kv) => textOf(kv.key)));
      if (chunk.last !== undefined) lasts.push(chunk.last);
      await put(member, "k999", "not seen");
    }
    over = true;
  })();
  await clock.until(() => over);
  await pull;
  expect(chunks).toEqual([10, 20, 10]);
  expect(keys).toEqual(keys.toSorted());
  expect(lasts).toMatchObject([{ count, more: false, header: { revision: count + 1 } }]);
  const sorted = { ...query, sortTarget: "mod" as const, sortOrder: "ascend" as const };
  const refused = member.peer.services.kv.rangeStream(sorted, { serializable: true }, OWN_CALL);
  const first = refused[Symbol.asyncIterator]().next();
  await expect(settled(first)).rejects.toMatchObject({ code: "rangeStreamSort" });
});

test("chunks of small keys grow up to what one step may send", async () => {
  const { cluster, settled } = await startDriven();
  const { kv } = cluster.member(0).peer.services;
  const all = Array.from({ length: 1800 }, (_, at) => `k${String(at).padStart(4, "0")}`);
  for (let at = 0; at < all.length; at += 100) {
    const puts = all.slice(at, at + 100).map((key) => putOp(key, "v"));
    await settled(kv.txn(txnOp([], puts), { serializable: false }, OWN_CALL));
  }
  const chunks: string[][] = [];
  const pull = async (): Promise<void> => {
    const query = wholeRange(utf8("k"), utf8("l"));
    for await (const { kvs } of kv.rangeStream(query, { serializable: true }, OWN_CALL)) {
      chunks.push(kvs.map(({ key }) => textOf(key)));
    }
  };
  await settled(pull());
  expect(chunks.flat()).toEqual(all);
  expect(Math.max(...chunks.map(({ length }) => length))).toBe(CHUNK_KEYS_MAX);
});

test("sorts a stream's chunks by a target without an order, and each key comes once", async () => {
  const { cluster, settled } = await startDriven();
  const member = cluster.member(0);
  const all = Array.from({ length: 25 }, (_, at) => `k${String(at).padStart(2, "0")}`);
  // The values fall while the keys rise: a chunk's first by value is its last key.
  for (const [at, key] of all.entries()) await settled(put(member, key, String(99 - at)));
  const { kv } = member.peer.services;
  for (const keysOnly of [false, true]) {
    const query = { ...wholeRange(utf8("k"), utf8("l")), sortTarget: "value" as const, keysOnly };
    const chunks: string[][] = [];
    const pull = async (): Promise<void> => {
      for await (const { kvs } of kv.rangeStream(query, { serializable: true }, OWN_CALL)) {
        chunks.push(kvs.map(({ key, value }) => `${textOf(key)} ${textOf(value)}`));
      }
    };
    await settled(pull());
    const shown = all.map((key, at) => `${key} ${keysOnly ? "" : String(99 - at)}`);
    expect(chunks).toEqual([shown.slice(0, 10).toReversed(), shown.slice(10).toReversed()]);
  }
});

test("large values are spread over chunks that gRPC clients accept", async () => {
  const { cluster, settled } = await startDriven();
  const member = cluster.member(0);
  const names = "abcdefghijkl".split("");
  for (const name of names) await settled(put(member, name, "v".repeat(700_000)));
  const chunks: { names: string; bytes: number; isLast: boolean }[] = [];
  const pull = async (): Promise<void> => {
    const query = wholeRange(utf8("a"), utf8("z"));
    const { kv } = member.peer.services;
    for await (const { kvs, last } of kv.rangeStream(query, { serializable: true }, OWN_CALL)) {
      const bytes = kvs.reduce((sum, each) => sum + each.value.length, 0);
      chunks.push({ names: kvs.map(({ key }) => textOf(key)).join(""), bytes, isLast: !!last });
    }
  };
  await settled(pull());
  expect(chunks.map((chunk) => chunk.names).join("")).toBe(names.join(""));
  for (const { bytes } of chunks) expect(bytes).toBeLessThan(LIMITS.streamedBytesMax);
  expect(chunks.filter(({ isLast }) => isLast)).toEqual([chunks.at(-1)]);
});
