/**
 * Range counts, compared with a plain set of keys: under churn, at earlier revisions, and in steps
 * with writes between them. Blocks have their production size, so the sets have thousands of keys.
 *
 * @module-tag slow
 */
import { describe, expect, test } from "vitest";
import { EMPTY } from "../../../shared/base/bytes.ts";
import { Prng } from "../../../shared/base/prng.ts";
import { BLOCK_KEYS, KeyCounts } from "../../../shared/mvcc/key-counts.ts";
import {
  deleteAll,
  rangeIn,
  asResult,
  CountedBackend,
  query,
  TestStore,
  textOf,
  utf8,
} from "./support.ts";

const seed = Number(process.env["SEED"] ?? 4021);
const replay = `replay: SEED=${seed} npx vitest run key-counts`;

const nameOf = (number: number): string => `k/${String(number).padStart(5, "0")}`;

/** A store with keys 0 to `count - 1`, each with two versions. */
function filled(count: number, backend = new CountedBackend()) {
  const store = new TestStore(backend);
  const put = (numbers: Iterable<number>): void => {
    store.write((transaction) => {
      for (const number of numbers) transaction.put(utf8(nameOf(number)), utf8("v"), 0n);
    });
  };
  const all = Array.from({ length: count }, (_, number) => number);
  put(all);
  put(all);
  return { store, backend, put };
}

test("a page of a range that was counted before reads no more rows than its blocks have", () => {
  const { store, backend } = filled(20_000);
  const page = query("k/", "k0", { limit: 10 });
  const first = asResult(store.store.range(page));
  expect(first).toMatchObject({ count: 20_000, more: true });
  store.delete(nameOf(7));
  backend.rows = 0;
  // The keys before each start; one of them was deleted.
  for (const [start, before] of [
    ["k/", 0],
    ["k/00003", 3],
    ["k/1", 9999],
    ["k/19999", 19_998],
  ] as const) {
    const { count } = asResult(store.store.range(query(start, "k0", { limit: 10 })));
    expect(count).toBe(19_999 - before);
  }
  // Two versions a key, and a block at either end.
  expect(backend.rows).toBeLessThan(4 * 2 * 2 * 2 * BLOCK_KEYS);
});

test("pages downwards read no more rows than pages upwards", () => {
  const { store, backend } = filled(20_000);
  asResult(store.store.range(query("k/", "k0", { countOnly: true })));
  const rowsOf = (sortOrder: "ascend" | "descend"): number => {
    backend.rows = 0;
    let [start, end] = ["k/", "k0"];
    for (let before = 0; before < 1000; before += 100) {
      const page = asResult(store.store.range(query(start, end, { limit: 100, sortOrder })));
      expect([page.kvs.length, page.count]).toEqual([100, 20_000 - before]);
      const last = textOf(page.kvs.at(-1)?.key ?? EMPTY);
      if (sortOrder === "ascend") start = `${last}\0`;
      else end = last;
    }
    return backend.rows;
  };
  expect(rowsOf("descend")).toBeLessThan(1.1 * rowsOf("ascend"));
});

test("all keys are counted without a walk, also right after a start", () => {
  const { store, backend } = filled(5000);
  const again = new TestStore(backend);
  again.apply((writer) => store.store.finishBatch(writer));
  const restarted = new TestStore(backend);
  backend.rows = 0;
  const all = query("\0", "\0", { limit: 5 });
  expect(asResult(restarted.store.range(all)).count).toBe(5000);
  expect(backend.rows).toBeLessThan(50);
});

test("a transaction counts what it has written itself", () => {
  const { store } = filled(1000);
  const range = query("k/", "k0", { countOnly: true });
  const counts: number[] = [];
  store.write((transaction) => {
    const count = (): void => void counts.push(rangeIn(transaction, range).count);
    count();
    transaction.delete(utf8(nameOf(3)));
    count();
    transaction.put(utf8("k/new"), utf8(""), 0n);
    transaction.put(utf8("k/newer"), utf8(""), 0n);
    count();
    deleteAll(transaction, ["k/00", "k/01"]);
    count();
  });
  counts.push(asResult(store.store.range(range)).count);
  expect(counts).toEqual([1000, 999, 1001, 2, 2]);
});

test("keys that came and went while a range was counted leave its blocks as they were", () => {
  const store = new TestStore();
  store.put("k/0", "");
  store.put("k/1", "");
  const cursor = store.store.openRange(query("k/", "k0", { countOnly: true }));
  if ("code" in cursor) throw new Error(cursor.code);
  expect(cursor.advance({ rows: 1, bytes: 1000 })).toBe(false);
  store.put("k/c", "");
  for (const key of ["k/a", "k/b"]) {
    store.put(key, "");
    store.delete(key);
  }
  expect(cursor.advance({ rows: 10, bytes: 1000 })).toBe(true);
  expect(cursor.result().count).toBe(2);
  cursor.close();
  expect(asResult(store.store.range(query("k/", "k0", { countOnly: true }))).count).toBe(3);
});

describe("random keys that come and go", () => {
  // Mostly creations, mostly deletions, and both: blocks fill up, shrink, and are merged.
  test.each([0.9, 0.1, 0.5])("creations: %f of the writes", (creations) => {
    const prng = new Prng(seed);
    const { store } = filled(3000);
    const alive = new Set(Array.from({ length: 3000 }, (_, number) => nameOf(number)));
    const history: { revision: number; keys: ReadonlySet<string> }[] = [];
    const expectedOf = (keys: ReadonlySet<string>, from: string, to: string): number =>
      [...keys].filter((key) => key >= from && (to === "\0" || key < to)).length;
    const bound = (): string => nameOf(prng.below(6000));
    for (let round = 0; round < 300; round += 1) {
      store.write((transaction) => {
        for (let count = prng.pick([1, 20, 200]); count > 0; count -= 1) {
          const key = nameOf(prng.below(6000));
          if (prng.chance(creations)) {
            transaction.put(utf8(key), utf8(""), 0n);
            alive.add(key);
          } else {
            transaction.delete(utf8(key));
            alive.delete(key);
          }
        }
      });
      history.push({ revision: store.store.revision, keys: new Set(alive) });
      const [from, to] = [bound(), prng.pick([bound(), "\0", "k0"])];
      const past = prng.chance(0.3) ? prng.pick(history) : undefined;
      const options = prng.pick([{ countOnly: true }, { limit: 1 }, { limit: 40, keysOnly: true }]);
      const asked = query(from, to, { ...options, revision: past?.revision ?? 0 });
      const expected = expectedOf(past?.keys ?? alive, from, to);
      if (round % 3 > 0) {
        expect(asResult(store.store.range(asked)).count, replay).toBe(expected);
        continue;
      }
      // The count runs in steps. It must not see the writes between them, but the blocks must.
      const cursor = store.store.openRange(asked);
      if ("code" in cursor) throw new Error(cursor.code);
      while (!cursor.advance({ rows: 150, bytes: 1_000_000 })) {
        const key = bound();
        if (alive.has(key)) store.delete(key);
        else store.put(key, "");
        if (!alive.delete(key)) alive.add(key);
        history.push({ revision: store.store.revision, keys: new Set(alive) });
      }
      expect(cursor.result().count, replay).toBe(expected);
      cursor.close();
    }
    expect(store.store.keysAlive).toBe(alive.size);
  });
});

test("ever new ranges leave a bounded number of blocks", () => {
  const counts = new KeyCounts(0);
  const backend = new CountedBackend();
  for (let order = 0; order < 10_000; order += 1) {
    const range = { key: utf8(`locks/${order}/`), rangeEnd: utf8(`locks/${order}0`) };
    const work = counts.open(backend, range, { revision: 1, newest: 1 });
    expect(work?.advance({ rows: 1000, bytes: 1e6 })).toBe(true);
  }
  expect(counts.blockCount).toBeLessThan(1500);
});

test("counts stay right while their blocks are pruned", () => {
  const { store } = filled(3000);
  const countOf = (from: string, to: string) =>
    asResult(store.store.range(query(from, to, { countOnly: true }))).count;
  // Long bounds cause a pruning every few counts.
  const after = (number: number): string => nameOf(number) + "x".repeat(20_000);
  const deleted = new Set<number>();
  for (let turn = 0; turn < 300; turn += 1) {
    const from = (turn * 997) % 2800;
    const to = from + 1 + (turn % 10 === 0 ? 190 : turn % 5);
    const missing = [...deleted].filter((number) => number > from && number <= to).length;
    expect(countOf(after(from), after(to))).toBe(to - from - missing);
    store.delete(nameOf(to));
    deleted.add(to);
  }
  expect(countOf("k/", "k0")).toBe(3000 - deleted.size);
});
