/** The log of the latest creations and deletions of keys, against a plain list. */
import { expect, test } from "vitest";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import {
  CHANGES_MAX,
  CHANGE_BYTES_MAX,
  RecentChanges,
} from "../../../shared/mvcc/recent-changes.ts";

/** Adds three changes per revision, and returns what is kept after checking it against the list. */
function fill(count: number, keyOf: (number: number) => string) {
  const changes = new RecentChanges(1);
  const all = Array.from({ length: count }, (_, number) => ({
    key: keyOf(number),
    revision: 2 + Math.floor(number / 3),
    difference: number % 5 === 0 ? (-1 as const) : (1 as const),
  }));
  for (const { key, revision, difference } of all) changes.add(utf8(key), revision, difference);
  const after = (revision: number) =>
    [...changes.after(revision)].map(({ key, difference }) => `${difference} ${textOf(key)}`);
  for (const since of [changes.floor, changes.floor + 1, count]) {
    const wanted = all.filter(({ revision }) => revision > since);
    expect(after(since)).toEqual(wanted.map(({ key, difference }) => `${difference} ${key}`));
  }
  return after(changes.floor);
}

test("the latest changes are kept, up to twice their limit", () => {
  expect(fill(100, String)).toHaveLength(100);
  const { length } = fill(5.5 * CHANGES_MAX, String);
  expect(length).toBeGreaterThan(CHANGES_MAX);
  expect(length).toBeLessThan(2 * CHANGES_MAX);
});

test("long keys are forgotten sooner", () => {
  const kept = fill(100, (number) => `${number}`.padEnd(100_000, "k"));
  expect(kept.length).toBeGreaterThan(10);
  expect(kept.length * 100_000).toBeLessThan(CHANGE_BYTES_MAX);
});

test("a key past the limit of bytes is not kept", () => {
  const changes = new RecentChanges(1);
  changes.add(new Uint8Array(CHANGE_BYTES_MAX + 1), 2, 1);
  changes.add(utf8("k"), 3, 1);
  expect([changes.floor, [...changes.after(2)]]).toEqual([2, [{ key: utf8("k"), difference: 1 }]]);
});
