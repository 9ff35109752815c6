/** Pagination: in both directions, at one revision, and resumed from a cursor. */
import { beforeEach, expect, test } from "vitest";
import { LIMITS } from "../../../../shared/base/limits.ts";
import { bytes, listPage, listPages } from "../../../../shared/sdk/client/index.ts";
import type { Page, PageOptions, Selector, Store } from "../../../../shared/sdk/client/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
let store: Store<string>;

beforeEach(async () => {
  store = cases.connect();
  for (const name of ["a/1", "a/2", "a/3", "a/4", "a/5", "b/1", "b/2"]) await store.put(name, name);
});

/** Returns the keys of all pages, each fetched from its cursor alone, as after a restart. */
async function keysOf(selector: Selector, options: PageOptions): Promise<string[][]> {
  const pages: string[][] = [];
  let cursor: string | null | undefined = null;
  do {
    const page: Page<string> = await listPage(store, selector, { ...options, cursor });
    pages.push(page.entries.map((entry) => entry.key));
    expect(page.more).toBe(page.cursor !== undefined);
    ({ cursor } = page);
  } while (cursor !== undefined);
  return pages;
}

test.each<[Selector, PageOptions, string[][]]>([
  [{ prefix: "a/" }, { limit: 2 }, [["a/1", "a/2"], ["a/3", "a/4"], ["a/5"]]],
  [{ prefix: "a/" }, { limit: 2, reverse: true }, [["a/5", "a/4"], ["a/3", "a/2"], ["a/1"]]],
  [{ prefix: "a/" }, { limit: 5, reverse: true }, [["a/5", "a/4", "a/3", "a/2", "a/1"]]],
  [
    { all: true },
    { limit: 4, reverse: true },
    [
      ["b/2", "b/1", "a/5", "a/4"],
      ["a/3", "a/2", "a/1"],
    ],
  ],
  [{ all: true }, { limit: 6 }, [["a/1", "a/2", "a/3", "a/4", "a/5", "b/1"], ["b/2"]]],
  [{ from: "a/4" }, { limit: 3 }, [["a/4", "a/5", "b/1"], ["b/2"]]],
  [{ from: "a/4", to: "b/2" }, { limit: 2, reverse: true }, [["b/1", "a/5"], ["a/4"]]],
  [{ prefix: "c/" }, {}, [[]]],
  ["a/1", {}, [["a/1"]]],
])("%j %j", async (selector, options, pages) => {
  expect(await keysOf(selector, options)).toEqual(pages);
});

test("all pages are read at the first one's revision, and `listPages` iterates over them", async () => {
  for (const reverse of [false, true]) {
    const values: string[] = [];
    const revisions = new Set<number>();
    for await (const page of listPages(store, { prefix: "a/" }, { limit: 2, reverse })) {
      revisions.add(page.revision);
      values.push(...page.entries.map((entry) => entry.value));
      await store.put("a/3", `changed ${reverse}`);
      await store.put(`a/0${reverse}`, "new");
    }
    expect(revisions.size).toBe(1);
    expect(values).not.toContain(`changed ${reverse}`);
    expect(values).not.toContain("new");
    await store.put("a/3", "a/3");
    await store.delete({ prefix: "a/0" });
  }
});

test("cursors work for binary keys and for the smallest key", async () => {
  const whole = cases.cluster.connect();
  const keys = [Uint8Array.of(0), Uint8Array.of(0, 0), Uint8Array.of(255), Uint8Array.of(255, 255)];
  for (const key of keys) await whole.put(key, "edge");
  for (const reverse of [false, true]) {
    const seen: Uint8Array[] = [];
    for await (const { entries } of listPages(whole, { all: true }, { limit: 1, reverse })) {
      seen.push(
        ...entries.filter((entry) => entry.value === "edge").map((entry) => entry.keyBytes),
      );
    }
    expect(seen).toEqual(reverse ? keys.toReversed() : keys);
  }
  for (const key of keys) await whole.delete(key);
});

test("a page of large values has fewer entries", async () => {
  const large = store.as(bytes).namespace("large/");
  const value = new Uint8Array(LIMITS.linkReplyBytesMax / 12);
  const names = Array.from({ length: 13 }, (_, n) => `${n + 10}`);
  for (const name of names) await large.put(name, value);
  for (const reverse of [false, true]) {
    const keys: string[] = [];
    for await (const { entries } of listPages(large, { all: true }, { reverse })) {
      expect(entries.length).toBeLessThan(names.length);
      keys.push(...entries.map((entry) => entry.key));
    }
    expect(keys).toEqual(reverse ? names.toReversed() : names);
  }
});

test("a cursor never leads out of its range, and an invalid one is rejected", async () => {
  const { cursor = "" } = await listPage(store, { prefix: "b/" }, { limit: 1 });
  const refused: readonly [RegExp, () => Promise<unknown>][] = [
    [/another range/, () => listPage(store, { prefix: "a/" }, { cursor })],
    [/another range/, () => listPage(store, { prefix: "c/" }, { cursor, reverse: true })],
    [/another range/, () => listPage(store, "b/1", { cursor })],
    [/the cursor is invalid/, () => listPage(store, { prefix: "b/" }, { cursor: "b/1" })],
    [/the cursor is invalid/, () => listPage(store, { prefix: "b/" }, { cursor: "5.abcde" })],
    [/limit must be at least 1/, () => listPage(store, { prefix: "b/" }, { limit: 0 })],
  ];
  for (const [message, call] of refused) {
    await expect(call()).rejects.toMatchObject({ status: "invalidArgument" });
    await expect(call()).rejects.toThrow(message);
  }
});
