/** create, replace, update, increment, getAndDelete and secondsLeft, over a cluster in memory. */
import { beforeEach, describe, expect, expectTypeOf, test, vi } from "vitest";
import {
  ConflictError,
  create,
  getAndDelete,
  increment,
  json,
  put,
  replace,
  secondsLeft,
  update,
} from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { untyped } from "../../../support/untyped.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
let store: Store<string>;

beforeEach(() => {
  store = cases.connect();
});

const NOTHING = { outcome: "none", retryable: false };

describe("increment", () => {
  test("every call counts once, and a bigint yields a bigint", async () => {
    const sums = await Promise.all(Array.from({ length: 20 }, () => increment(store, "n")));
    expect(new Set(sums)).toEqual(new Set(Array.from({ length: 20 }, (_, at) => at + 1)));
    expect(await increment(store, "n", -25)).toBe(-5);
    expect(await increment(store.as(json<number>()), "n", 2n ** 60n)).toBe(2n ** 60n - 5n);
    expect((await store.get("n"))?.value).toBe(`${2n ** 60n - 5n}`);
    const inexact = increment(store, "n");
    await expect(inexact).rejects.toThrow(`the sum ${2n ** 60n - 4n} needs a bigint`);
  });

  test("a value that is not an integer, or a sum that overflows, is left unchanged", async () => {
    await store.put("k", "five");
    const refused = { ...NOTHING, status: "failedPrecondition", code: "notANumber" };
    await expect(increment(store, "k")).rejects.toMatchObject(refused);
    await store.put("n", `${2n ** 63n - 1n}`);
    await expect(increment(store, "n")).rejects.toMatchObject({ ...NOTHING, code: "sumTooLarge" });
    await expect(increment(store, "n", 0.5)).rejects.toThrow("by must be an integer, not 0.5");
    expect((await store.list({ all: true })).entries.map((entry) => entry.version)).toEqual([1, 1]);
  });

  test("a counter's TTL counts from its first call", async () => {
    await increment(store, "n", 1, { ttl: 60 });
    const first = await store.get("n");
    await increment(store, "n", 1, { ttl: 5 });
    await increment(store, "n");
    expect(first?.lease).not.toBe(0n);
    expect(await store.get("n")).toMatchObject({ value: "3", lease: first?.lease });
  });
});

describe("values with a TTL", () => {
  test("a value expires; a later put without ttl removes the expiry", async () => {
    const watch = store.watch({ all: true }, { only: "delete" });
    await watch.ready;
    await store.txn({ do: [put("a", "1", { ttl: 1 }), put("b", "1", { ttl: 1 })] });
    await store.put("c", "1", { ttl: 1 });
    await store.put("b", "2");
    const ended: string[] = [];
    for await (const { key } of watch) if (ended.push(key) === 2) break;
    expect(ended.sort()).toEqual(["a", "c"]);
    expect((await store.list({ all: true })).entries.map((entry) => entry.key)).toEqual(["b"]);
  });

  test("replace and update keep a TTL, unless they are given another", async () => {
    await create(store, "k", "1", { ttl: 60 });
    const created = await store.get("k");
    await update(store, "k", () => "2");
    const kept = await store.get("k");
    expect(kept?.lease).toBe(created?.lease);
    if (kept === undefined) expect.unreachable("it was put");
    await replace(store, kept, "3", { ttl: 30 });
    expect([0n, kept.lease]).not.toContain((await store.get("k"))?.lease);
  });

  test("an invalid TTL, or one next to a lease, is rejected", async () => {
    const lease = await store.lease(60);
    for (const ttl of [0, -1, 1.5, Number.NaN, Infinity, untyped("60")]) {
      await expect(store.put("k", "v", { ttl })).rejects.toThrow(/^ttl must be .*, not /);
    }
    for (const more of [{ lease }, { keepLease: true }]) {
      const both = store.put("k", "v", { ttl: 60, ...more });
      await expect(both).rejects.toThrow(
        "ttl must be at least 1 second, and not combined with a lease, not 60",
      );
    }
    await expect(store.put("k", "v", { ttl: 1e10 })).rejects.toMatchObject({
      ...NOTHING,
      code: "leaseTtlTooLarge",
      message: expect.stringContaining("at most 9000000000 seconds"),
    });
    expect(await store.get("k")).toBeUndefined();
  });
});

describe("create and replace", () => {
  test("one of several concurrent callers creates the key; the others get its revision", async () => {
    const all = await Promise.allSettled(["a", "b", "c"].map((value) => create(store, "k", value)));
    const [winner, ...others] = all.flatMap((each) =>
      each.status === "fulfilled" ? each.value.revision : [],
    );
    expect(others).toEqual([]);
    for (const each of all) {
      if (each.status === "fulfilled") continue;
      expect(each.reason).toBeInstanceOf(ConflictError);
      expect(each.reason).toMatchObject({
        ...NOTHING,
        status: "alreadyExists",
        modRevision: winner,
        message: "the key exists: nothing was written",
      });
    }
    expect(await store.get("k")).toMatchObject({ version: 1, modRevision: winner });
  });

  test("an unchanged entry is replaced, and keeps its lease", async () => {
    const lease = await store.lease(60);
    await create(store, "k", "one", { lease });
    const seen = await store.get("k");
    if (seen === undefined) expect.unreachable("it was put");
    const { revision, previous } = await replace(store, seen, "two", { previous: true });
    expect(previous?.value).toBe("one");
    const now = await store.get("k");
    expect(now).toMatchObject({ value: "two", lease: lease.id, modRevision: revision });
    const late = replace(store, JSON.parse(JSON.stringify(seen)), "three");
    await expect(late).rejects.toMatchObject({
      ...NOTHING,
      status: "failedPrecondition",
      modRevision: revision,
    });
    await lease.revoke();
    await expect(replace(store, seen, "three")).rejects.toMatchObject({ modRevision: 0 });
    expect(await store.get("k")).toBeUndefined();
  });

  test("a key that is not UTF-8 is replaced, not one with the same decoding", async () => {
    const key = Uint8Array.of(0xff, 0xfe);
    await store.put(key, "one");
    const [seen] = (await store.list({ all: true })).entries;
    if (seen === undefined) expect.unreachable("it was put");
    await replace(store, seen, "two");
    expect((await store.get(key))?.value).toBe("two");
    expect(await store.count({ all: true })).toBe(1);
  });

  test("invalid arguments are rejected", async () => {
    const wrong: readonly (() => Promise<unknown>)[] = [
      () => replace(store, untyped(undefined), "v"),
      () => replace(store, { key: "k", modRevision: untyped(undefined) }, "v"),
      () => replace(store, { key: "k", modRevision: untyped("5") }, "v"),
      () => create(store, untyped({ prefix: "" }), "v"),
      () => create(store, "k", "v", { ttl: 0 }),
      () => create(store, "k", "v", untyped(5000)),
      () => getAndDelete(store, untyped({ prefix: "" })),
      () => getAndDelete(store, "k", untyped({ previous: false })),
      () => update(store, "k", () => "v", { ttl: 1.5 }),
      () => update(store, untyped({ all: true }), () => "v"),
    ];
    for (const call of wrong) {
      await expect(call()).rejects.toMatchObject({ ...NOTHING, status: "invalidArgument" });
    }
    expect(await store.count({ all: true })).toBe(0);
  });
});

describe("update", () => {
  test("that writes nothing returns the stored value, even if its function has modified it", async () => {
    const lists = cases.connect().as(json<number[]>());
    await lists.put("k", [1]);
    expect((await update(lists, "k", (list) => void list?.push(2))).value).toEqual([1]);
  });

  test("concurrent updates from several clients are all applied", async () => {
    const clients = [1, 2, 3].map(() => cases.connect().as(json<number>()));
    const calls = Array.from({ length: 30 }, (_, n) => {
      const client = clients[n % 3] as Store<number>;
      return update(client, "visits", (visits = 0) => visits + 1);
    });
    const values = (await Promise.all(calls)).map(({ value }) => value);
    expectTypeOf(values).toEqualTypeOf<(number | undefined)[]>();
    expect(values.toSorted((a, b) => Number(a) - Number(b))).toEqual(
      Array.from({ length: 30 }, (_, n) => n + 1),
    );
  });

  test("keeps the key's lease, or takes another; undefined leaves the key as it is", async () => {
    const [one, two] = [await store.lease(60), await store.lease(60)];
    await store.put("k", "a", { lease: one });
    const { value, revision } = await update(store, "k", async (before) => `${before}b`);
    expect(value).toBe("ab");
    expect(await store.get("k")).toMatchObject({ lease: one.id, modRevision: revision });
    await update(store, "k", (before) => `${before}c`, { lease: two });
    expect(await store.get("k")).toMatchObject({ value: "abc", lease: two.id, version: 3 });
    expect((await update(store, "k", () => undefined)).value).toBe("abc");
    expect((await update(store, "none", () => undefined)).value).toBeUndefined();
    expect(await store.get("k")).toMatchObject({ version: 3 });
    expect(await store.count({ all: true })).toBe(1);
  });

  test("fails after too many conflicts, and says that nothing was written", async () => {
    // The backoff between runs is scaled by a random number.
    const random = vi.spyOn(Math, "random").mockReturnValue(0);
    let runs = 0;
    const outrun = update(store, "k", async () => {
      runs += 1;
      await store.put("k", `by somebody else ${runs}`);
      return "mine";
    });
    await expect(outrun).rejects.toMatchObject({
      status: "aborted",
      outcome: "none",
      retryable: true,
      message: "the transaction conflicted 100 times: nothing was written, try again later",
    });
    random.mockRestore();
    expect((await store.get("k"))?.value).toBe("by somebody else 100");
  });
});

test("getAndDelete gives an entry to exactly one caller", async () => {
  await store.put("job", "work");
  const taken = await Promise.all([1, 2, 3].map(() => getAndDelete(store, "job")));
  expect(taken.flatMap((entry) => entry?.value ?? [])).toEqual(["work"]);
  expect(await store.get("job")).toBeUndefined();
});

test("secondsLeft reports the remaining TTL, and `lease: 0n` removes the expiry", async () => {
  const left = (): Promise<number | undefined> => secondsLeft(store, "k");
  expect(await left()).toBeUndefined();
  const { revision: modRevision } = await store.put("k", "1", { ttl: 600 });
  expect(await left()).toBeGreaterThan(500);
  await replace(store, { key: "k", modRevision }, "2");
  expect(await left()).toBeLessThan(700);
  await update(store, "k", () => "3", { lease: 0n });
  expect(await left()).toBe(Infinity);
  const { revision } = await store.put("k", "4", { ttl: 600 });
  await replace(store, { key: "k", modRevision: revision }, "5", { lease: 0n });
  expect(await left()).toBe(Infinity);
  await expect(secondsLeft(store, "k", untyped({ ttl: 5 }))).rejects.toThrow("unknown option");
});
