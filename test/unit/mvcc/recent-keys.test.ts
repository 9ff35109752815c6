/** The cache of recently used keys spares a write its lookup, and always agrees with the backend. */
import { expect, test } from "vitest";
import { Prng } from "../../../shared/base/prng.ts";
import { keyHash, spread } from "../../../shared/mvcc/key-hash.ts";
import { findKeyValue } from "../../../shared/mvcc/key-layout.ts";
import {
  RECENT_KEYS_BYTES_MAX,
  RECENT_KEYS_MIN,
  RECENT_KEY_BYTES_MAX,
  RecentKeys,
} from "../../../shared/mvcc/recent-keys.ts";
import type { KeyState } from "../../../shared/mvcc/types.ts";
import { deleteAll, SearchedBackend, TestStore, utf8 } from "./support.ts";

const seed = Number(process.env["SEED"] ?? 402);
const replay = `replay: SEED=${seed} npx vitest run recent-keys`;

const namesOf = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, number) => `${prefix}${number}`);

const versionText = (state: KeyState | undefined): string | undefined =>
  state && `${state.createRevision}/${state.modRevision}/${state.version} ${state.lease}`;

function searchesForPuts(store: TestStore, backend: SearchedBackend, names: readonly string[]) {
  const before = backend.searches;
  for (const name of names) store.put(name, "v");
  return backend.searches - before;
}

test("keys that are written again aren't searched for", () => {
  const backend = new SearchedBackend();
  const store = new TestStore(backend);
  const names = namesOf("", 1000);
  searchesForPuts(store, backend, names);
  expect(searchesForPuts(store, backend, names)).toBeLessThan(50);
  expect(store.store.stateOf(utf8("7"))).toEqual({
    createRevision: 9,
    modRevision: 1009,
    version: 2,
    lease: 0n,
  });
});

test("the cache grows with the set of keys that are written in rotation", () => {
  const backend = new SearchedBackend();
  const store = new TestStore(backend);
  const names = namesOf("", 8 * RECENT_KEYS_MIN);
  searchesForPuts(store, backend, names);
  expect(searchesForPuts(store, backend, names)).toBeLessThan(names.length / 1000);
});

const stateAt = (version: number) => ({
  createRevision: 2,
  modRevision: 2 ** 40,
  version,
  lease: -3n,
});

test("past its memory the oldest keys are forgotten, and none gets another's state", () => {
  const bytesMax = RECENT_KEYS_BYTES_MAX / 4;
  const recent = new RecentKeys(bytesMax);
  const names = namesOf("k".repeat(240), bytesMax / 256);
  for (const [number, name] of names.entries()) recent.put(utf8(name), stateAt(number + 1), 0);
  const versions = names.map((name) => recent.get(utf8(name))?.version);
  expect(versions[0]).toBeUndefined();
  expect(versions.at(-1)).toBe(names.length);
  expect(versions.filter((each, number) => each !== undefined && each !== number + 1)).toEqual([]);
});

test("keys that come and go under new names don't make the cache grow", () => {
  const recent = new RecentKeys();
  const key = new Uint8Array(100);
  const name = new DataView(key.buffer);
  const before = process.memoryUsage().arrayBuffers;
  for (let number = 0; number < 80_000; number += 1) {
    name.setUint32(0, number);
    recent.put(key, stateAt(1), 0);
    recent.delete(key);
  }
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(2 * 1024 * 1024);
});

test("keys that are deleted and put again stay cached while it grows", () => {
  const recent = new RecentKeys();
  const keys = namesOf("k".repeat(200), 10_000).map(utf8);
  for (const key of keys) {
    recent.put(key, stateAt(1), 0);
    recent.delete(key);
    recent.put(key, stateAt(1), 0);
  }
  expect(keys.filter((key) => recent.get(key) === undefined)).toHaveLength(0);
});

test("of many keys with one hash some are known, each with its newest state", () => {
  const recent = new RecentKeys();
  // The second word undoes what the first has done to the hash.
  const keys = Array.from(
    { length: 100 },
    (_, word) => new Uint8Array(Int32Array.of(word, spread(spread(8) ^ word)).buffer),
  );
  expect(new Set(keys.map(keyHash)).size).toBe(1);
  for (let round = 0; round <= 50; round += 1) {
    for (const [number, key] of keys.entries()) {
      recent.put(key, stateAt(1000 * round + number + 1), 0);
    }
  }
  const known = [...keys.entries()].filter(([, key]) => recent.get(key) !== undefined);
  expect(known).toHaveLength(32);
  for (const [number, key] of known) expect(recent.get(key)).toEqual(stateAt(50_001 + number));
});

test("keys may be longer than the cache's capacity", () => {
  const store = new TestStore();
  const longest = "k".repeat(RECENT_KEY_BYTES_MAX);
  for (const name of [longest, `${longest}k`, `${longest}l`, longest, `${longest}k`]) {
    store.put(name, "v");
  }
  const versions = ["", "k", "l", "m"].map((end) => store.store.stateOf(utf8(longest + end)));
  expect(versions.map((state) => state?.version)).toEqual([2, 2, 1, undefined]);
});

test("it is always what the backend has", () => {
  const prng = new Prng(seed);
  const store = new TestStore();
  // There are more keys than the initial capacity, so that the table grows.
  const names = namesOf("", 2 * RECENT_KEYS_MIN);
  const check = (name: string): void => {
    const key = utf8(name);
    const stored = versionText(findKeyValue(store.backend, key));
    for (const cached of [store.store.stateOf(key), store.store.get(key)].map(versionText)) {
      if (cached !== stored) expect(cached, `${name}; ${replay}`).toBe(stored);
    }
  };
  for (let step = 0; step < 10_000; step += 1) {
    const name = prng.pick(names);
    if (prng.chance(0.8)) store.put(name, "v", BigInt(prng.below(3)) - 1n);
    else if (prng.chance(0.95)) store.delete(name);
    else store.write((txn) => deleteAll(txn, [name, `${name}9`]));
    // After a reload, the gets fill the cache.
    if (step === 5000) store.store.reload();
    check(name);
    check(prng.pick(names));
  }
  const found = store.texts("0", "\0").length;
  expect(found, replay).toBeGreaterThan(1000);
  for (const name of names) check(name);
});

test("a snapshot clears the cache", async () => {
  const backend = new SearchedBackend();
  const store = new TestStore(backend);
  store.put("k", "v", 5n);
  const other = new TestStore();
  other.put("other", "v");
  const shadow = backend.shadow();
  shadow.apply((writer) => {
    for (const table of ["key", "revision", "meta"] as const) {
      other.backend.scan(table, {}, (row, value) => (writer.put(table, row, value), true));
    }
  });
  await shadow.install(100);
  store.store.reload();
  expect(store.store.stateOf(utf8("k"))).toBeUndefined();
  expect(store.store.stateOf(utf8("other"))?.version).toBe(1);
});

test("the cache of a store with one key is small, because an isolate may hold hundreds", () => {
  const state = { createRevision: 2, modRevision: 2, version: 1, lease: 0n };
  const before = process.memoryUsage().arrayBuffers;
  const caches = Array.from({ length: 2000 }, () => new RecentKeys());
  for (const cache of caches) cache.put(utf8("flag"), state, 0);
  expect((process.memoryUsage().arrayBuffers - before) / caches.length).toBeLessThan(48 * 1024);
});
