/** Tests the paging of the console's folders, over a sorted list of keys that counts the calls. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { readFolder } from "../../../shared/console/page/keys/folder-page.ts";
import type { ReadKeys } from "../../../shared/app-health/key-reader.ts";
import type { Child, PageLimits } from "../../../shared/console/page/keys/folder-page.ts";
import { parseSearch, readMatches } from "../../../shared/console/page/keys/key-pattern.ts";

function storeOf(names: readonly string[]) {
  const sorted = [...new Set(names)].sort();
  const store = { calls: 0, keys: 0, read: undefined as unknown as ReadKeys };
  store.read = async (from, to, limit) => {
    const range = sorted.filter((name) => name >= from && (to === undefined || name < to));
    store.calls += 1;
    store.keys += Math.min(limit, range.length);
    return { names: range.slice(0, limit), more: range.length > limit };
  };
  return store;
}

/** Reads all pages in sequence. */
async function wholeFolder(
  read: ReadKeys,
  folder: { prefix: string; separator: string },
  limits?: PageLimits,
): Promise<Child[]> {
  const children: Child[] = [];
  let from: string | undefined;
  do {
    const page = await readFolder(read, { ...folder, ...(from !== undefined && { from }) }, limits);
    children.push(...page.children);
    from = page.next;
  } while (from !== undefined);
  return children;
}

test("a folder has each key and each folder below it once, in order, whatever the pages", async () => {
  const name = fc.string({ unit: fc.constantFrom("a", "b", "/", "\xff"), maxLength: 6 });
  const limits = fc.record({
    children: fc.integer({ min: 1, max: 4 }),
    reads: fc.integer({ min: 1, max: 3 }),
    keys: fc.integer({ min: 1, max: 4 }),
  });
  const prefixes = fc.constantFrom("", "a", "a/", "/");
  await fc.assert(
    fc.property(fc.array(name), prefixes, limits, async (names, prefix, limits) => {
      const { read } = storeOf(names);
      const expected = [
        ...new Set(
          names
            .toSorted()
            .filter((each) => each.startsWith(prefix))
            .map((each) => {
              const at = each.indexOf("/", prefix.length);
              return at === -1 ? `key ${each}` : `folder ${each.slice(0, at + 1)}`;
            }),
        ),
      ];
      const children = await wholeFolder(read, { prefix, separator: "/" }, limits);
      expect(children.map(({ kind, name }) => `${kind} ${name}`)).toEqual(expected);
    }),
  );
});

test("a scan for a pattern finds each match once, in steps that stay within their reads", async () => {
  const names = Array.from({ length: 1000 }, (_, n) => `users/${n}/${n % 100 ? "name" : "email"}`);
  const store = storeOf([...names, "other/1/email", "v/1/email"]);
  const { prefix, matches = () => false } = parseSearch("users/*/email");
  const limits = { matches: 3, reads: 4, keys: 50 };
  const found: string[] = [];
  let [from, scanned]: [string | undefined, number] = [undefined, 0];
  do {
    const { calls } = store;
    const step = await readMatches(store.read, { prefix, matches, from }, limits);
    expect(store.calls - calls).toBeLessThanOrEqual(limits.reads);
    found.push(...step.children.map(({ name }) => name));
    [from, scanned] = [step.next, scanned + (step.scanned ?? 0)];
  } while (from !== undefined);
  expect(found).toEqual(names.filter((name) => name.endsWith("email")).toSorted());
  expect([scanned, store.keys]).toEqual([1000, 1000]);
});

test("a folder with many keys costs one call, and few of its keys are read", async () => {
  const names = ["a", "b", "c"].flatMap((folder) =>
    Array.from({ length: 50_000 }, (_, number) => `${folder}/${number}`),
  );
  const store = storeOf([...names, "d"]);
  const children = await wholeFolder(store.read, { prefix: "", separator: "/" });
  expect(children.map(({ name }) => name)).toEqual(["a/", "b/", "c/", "d"]);
  expect(store.calls).toBeLessThanOrEqual(4);
  expect(store.keys).toBeLessThanOrEqual(400);
});

test("the first page finds a folder behind 5000 keys, in a few calls", async () => {
  const store = storeOf([...Array.from({ length: 5000 }, (_, number) => `k${number}`), "z/a"]);
  const { children, next } = await readFolder(store.read, { prefix: "", separator: "/" });
  expect([children.at(-1), next]).toEqual([{ kind: "folder", name: "z/" }, undefined]);
  expect(store.calls).toBeLessThanOrEqual(5);
});

test("without a separator the list is flat, and a page of it is bounded", async () => {
  const store = storeOf(Array.from({ length: 50_000 }, (_, number) => `a/${number}`));
  const { children, next } = await readFolder(store.read, { prefix: "", separator: "" });
  expect(children).toHaveLength(20_000);
  expect(store.calls).toBeLessThanOrEqual(12);
  expect(children.every(({ kind }) => kind === "key")).toBe(true);
  expect(next).toBeDefined();
});
