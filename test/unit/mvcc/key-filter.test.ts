/**
 * The Bloom filter spares puts of new keys a lookup, and never hides an existing key: after
 * restarts, while it is being filled, and while compaction removes the rows that it is filled from.
 *
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { FILTERED_KEYS_MIN } from "../../../shared/mvcc/key-filter.ts";
import { Prng } from "../../../shared/base/prng.ts";
import { SearchedBackend, TestStore, utf8 } from "./support.ts";

const seed = Number(process.env["SEED"] ?? 311);
const replay = `replay: SEED=${seed} npx vitest run key-filter`;

function putAll(store: TestStore, names: readonly string[]): void {
  store.write((transaction) => {
    for (const name of names) transaction.put(utf8(name), utf8("v"), 0n);
  });
}

const namesOf = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, number) => `${prefix}${number}`);

/** Returns how many of 1000 new keys are looked up. */
function searchesForNew(store: TestStore, backend: SearchedBackend, prefix: string): number {
  const before = backend.searches;
  putAll(store, namesOf(prefix, 1000));
  return backend.searches - before;
}

test("new keys aren't searched for, in a store that began with none", () => {
  const backend = new SearchedBackend();
  const store = new TestStore(backend);
  expect(searchesForNew(store, backend, "first/")).toBeLessThan(10);
  putAll(store, namesOf("many/", 4 * FILTERED_KEYS_MIN));
  expect(searchesForNew(store, backend, "last/")).toBeLessThan(100);
  expect(store.store.get(utf8("first/7"))).toMatchObject({ version: 1 });
});

test("new keys aren't looked up after a restart, once the filter is filled", () => {
  const backend = new SearchedBackend();
  putAll(new TestStore(backend), namesOf("old/", 20_000));
  const store = new TestStore(backend);
  expect(searchesForNew(store, backend, "a/")).toBe(1000);
  expect(searchesForNew(store, backend, "b/")).toBeLessThan(1000);
  expect(searchesForNew(store, backend, "c/")).toBeLessThan(100);
});

test("keys that come and go leave room for others", () => {
  const backend = new SearchedBackend();
  const store = new TestStore(backend);
  for (let round = 0; round < 3; round += 1) {
    const names = namesOf(`${round}/`, FILTERED_KEYS_MIN / 2);
    putAll(store, names);
    store.write((transaction) => names.forEach((name) => transaction.delete(utf8(name))));
    store.compact(store.store.revision);
    store.finishCompaction({ rows: 100_000, bytes: 100_000_000 });
  }
  putAll(store, namesOf("lasting/", 10_000));
  expect(searchesForNew(store, backend, "new/")).toBeLessThan(100);
});

test("what exists is found, whatever happens while the filter is filled", () => {
  const prng = new Prng(seed);
  const backend = new SearchedBackend();
  let store = new TestStore(backend);
  const versions = new Map<string, number>();
  const put = (name: string): void => {
    store.write((transaction) => {
      const { version } = transaction.put(utf8(name), utf8("v"), 0n);
      const expected = (versions.get(name) ?? 0) + 1;
      if (version !== expected) expect(version, `${name}; ${replay}`).toBe(expected);
      versions.set(name, expected);
    });
  };
  const first = namesOf("", 6000);
  putAll(store, first);
  for (const name of first) versions.set(name, 1);
  for (let restart = 0; restart < 4; restart += 1) {
    store = new TestStore(backend);
    for (let step = 0; step < 1500; step += 1) {
      put(`new/${restart}/${step}`);
      // The next compaction removes its older row, which the filter may not have read yet.
      put(String(prng.below(6000)));
      const gone = String(prng.below(6000));
      store.delete(gone);
      versions.delete(gone);
      if (prng.chance(0.02)) store.compactFully(store.store.revision - prng.below(3));
    }
    const missing = [...versions.keys()].filter(
      (name) => store.store.get(utf8(name)) === undefined,
    );
    expect(missing, replay).toEqual([]);
  }
});
