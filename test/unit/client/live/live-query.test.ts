/** Live ranges with an order and a limit, and live queries, beside what `list` returns. */
import * as fc from "fast-check";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { LiveRange, Store, put, remove } from "../../../../shared/sdk/client/index.ts";
import type { Entry, LiveQuery } from "../../../../shared/sdk/client/index.ts";
import { fixedWindow, rangeSource } from "../../../../shared/sdk/client/live/live-query.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const NEWEST = { by: "create", order: "descend" } as const;

let cluster: TestCluster;
let store: Store<string>;

beforeEach(async () => {
  cluster = await startTestCluster({ members: 1 });
  store = cluster.connect();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await cluster.stop();
});

const keysOf = (live: LiveRange<string>): string => [...live.current.keys()].join("");
const pairs = (entries: Iterable<Entry<string>>): string[] =>
  [...entries].map(({ key, value, modRevision }) => `${key}=${value}@${modRevision}`);

test("after each transaction a window equals the listing, in every order", async () => {
  const change = fc.tuple(
    fc.constantFrom(..."abcdefg".split("")),
    fc.constantFrom("1", "2", "3", undefined),
  );
  const transaction = fc.uniqueArray(change, { minLength: 1, selector: ([key]) => key });
  const shape = fc.record({
    limit: fc.constantFrom(1, 2, 4, undefined),
    sort: fc.record({
      by: fc.constantFrom("key", "create", "mod", "version", "value"),
      order: fc.constantFrom("ascend", "descend"),
    }),
  });
  let runs = 0;
  const property = fc.property(
    shape,
    fc.array(transaction, { minLength: 8, maxLength: 16 }),
    async (options, transactions) => {
      const view = store.namespace(`${(runs += 1)}/`);
      const source = rangeSource(view, { all: true }, options);
      let window = await source.read({}, fixedWindow(new Map(), { revision: 0, more: false }));
      const watch = view.watch({ all: true }, { fromRevision: window.revision + 1 });
      const events = watch[Symbol.asyncIterator]();
      let seen = window.revision;
      for (const changes of transactions) {
        const operations = changes.map(([key, value]) => (value ? put(key, value) : remove(key)));
        const { revision } = await view.txn({ do: operations });
        if (revision === seen) continue;
        seen = revision;
        const batch = [];
        do batch.push((await events.next()).value);
        while (batch.at(-1)?.more);
        const before = window.snapshot();
        const shownBefore = pairs(before.values());
        if (window.apply(batch.filter((each) => each !== undefined)) === "stale") {
          window = await source.read({}, window);
        }
        const { entries, more } = await view.list({ all: true }, options);
        expect([pairs(window.snapshot().values()), window.more]).toEqual([pairs(entries), more]);
        expect(pairs(before.values())).toEqual(shownBefore);
      }
      await events.return();
    },
  );
  await fc.assert(property, { numRuns: 40 });
});

test("the newest entries follow puts without a read, and a delete is refilled by one", async () => {
  for (const key of "cab") await store.put(key, "");
  const reads = vi.spyOn(Store.prototype, "list");
  const live = new LiveRange(store, { all: true }, { sort: NEWEST, limit: 2 });
  await live.ready;
  expect([keysOf(live), live.more]).toEqual(["ba", true]);
  const kept = live.current.get("b");
  await store.put("d", "");
  await expect.poll(() => keysOf(live)).toBe("db");
  expect(reads).toHaveBeenCalledTimes(1);
  await store.delete("d");
  await expect.poll(() => keysOf(live)).toBe("ba");
  expect(reads).toHaveBeenCalledTimes(2);
  expect(live.current.get("b")).toBe(kept);
  await store.delete("c");
  await expect.poll(() => live.more).toBe(false);
  live.close();
});

test("a new key takes its place in key order", async () => {
  await store.put("b", "");
  const live = new LiveRange(store, { all: true });
  await live.ready;
  await store.put("a", "");
  await expect.poll(() => keysOf(live)).toBe("ab");
  live.close();
});

test("a query is read again after changes, and a read that lags is never shown", async () => {
  const { revision: first } = await store.put("a", "open");
  let reads = 0;
  const query: LiveQuery<string> = {
    store,
    name: "open",
    watched: { all: true },
    read: async (options) => {
      reads += 1;
      const revision = reads === 2 ? first : undefined;
      const listing = await store.list({ all: true }, { ...options, revision });
      const entries = listing.entries.filter(({ value }) => value === "open").toReversed();
      return { entries, more: false, revision: revision ?? listing.revision };
    },
  };
  const live = new LiveRange(query);
  await live.ready;
  await store.putMany(Object.entries({ b: "open", c: "done", d: "open" }));
  await expect.poll(() => keysOf(live)).toBe("dba");
  expect(reads).toBe(3);
  live.close();
});

test.each([
  [{ limit: 0 }, "limit must be at least 1"],
  [{ limit: 1.5 }, "limit must be an integer"],
  [{ sort: { by: "age", order: "ascend" } }, 'sort.by must be "key"'],
  [{ sort: { by: "key", order: "desc" } }, 'sort.order must be "ascend" or "descend"'],
  [{ backwards: true }, 'unknown option "backwards"'],
])("the options %j are refused", (options, text) => {
  expect(() => new LiveRange(store, { all: true }, options as never)).toThrow(text);
});
