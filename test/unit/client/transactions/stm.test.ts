/** `atomically`: its range reads, and the round trips that its reads and retries take. */
import * as fc from "fast-check";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { atomically, connect, get, json, put } from "../../../../shared/sdk/client/index.ts";
import type { FetchLike, Store, StmRun } from "../../../../shared/sdk/client/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
let store: Store<string>;
let other: Store<string>;

beforeEach(() => {
  [store, other] = [cases.connect(), cases.connect()];
});

/** Runs `body`, and `interfere` before each of its first `conflicts` commits. */
async function raced(
  body: (run: StmRun<string>) => Promise<unknown>,
  interfere: (runs: number) => Promise<unknown>,
  conflicts = 1,
): Promise<{ runs: number; trips: number }> {
  const calls = vi.spyOn(store.scope.client, "call");
  let runs = 0;
  await atomically(store, async (run) => {
    await body(run);
    runs += 1;
    if (runs <= conflicts) await interfere(runs);
    run.put("done", "yes");
  });
  return { runs, trips: calls.mock.calls.length };
}

describe("round trips", () => {
  const sum = async (run: StmRun<string>): Promise<void> => {
    const [a, b, c] = [await run.get("a"), await run.get("b"), await run.get("c")];
    run.put("sum", `${a}${b}${c}`);
  };
  beforeEach(async () => {
    await other.putMany(Object.entries({ a: "a", b: "b", c: "c" }));
  });

  test("keys and ranges that are read together take one", async () => {
    const read = (run: StmRun<string>) =>
      Promise.all([run.get("a"), run.get("a"), run.get("none"), run.list({ from: "b" })]);
    expect(await raced(read, async () => undefined, 0)).toEqual({ runs: 1, trips: 2 });
  });

  test("a retry takes one, and sees the new values", async () => {
    const counts = await raced(sum, (runs) => other.put("b", `${runs}`), 2);
    expect(counts).toEqual({ runs: 3, trips: 4 + 1 + 1 });
    expect((await store.get("sum"))?.value).toBe("a2c");
  });

  test("a retry of a range read takes one", async () => {
    const count = async (run: StmRun<string>) =>
      run.put("n", `${(await run.list({ from: "a", to: "d" })).entries.length}`);
    expect(await raced(count, () => other.delete("b"))).toEqual({ runs: 2, trips: 2 + 1 });
    expect((await store.get("n"))?.value).toBe("2");
  });

  test("a retry takes two if a limit has cut a range short, and sees one revision", async () => {
    const first = async (run: StmRun<string>) => {
      const [{ entries }, a] = await Promise.all([
        run.list({ from: "a" }, { limit: 1 }),
        run.get("a"),
      ]);
      run.put("z", `${entries[0]?.value}${a}`);
    };
    expect(await raced(first, () => other.put("a", "A"))).toEqual({ runs: 2, trips: 2 + 2 });
    expect((await store.get("z"))?.value).toBe("AA");
  });

  test("a retry takes two after a backoff", async () => {
    const counts = await raced(sum, (runs) => other.put("b", `${runs}`), 3);
    expect(counts).toEqual({ runs: 4, trips: 4 + 1 + 1 + 2 });
  });

  test("a retry takes two if the values are too large for a replayed response", async () => {
    await other.put("a", "a".repeat(5000));
    expect(await raced(sum, () => other.put("b", "B"))).toEqual({ runs: 2, trips: 4 + 2 });
    expect((await store.get("sum"))?.value).toMatch(/aBc$/);
  });

  test("a key that only an earlier run has read causes no conflict", async () => {
    let runs = 0;
    await atomically(store, async (run) => {
      runs += 1;
      if ((await run.get("a")) === "a") await run.get("b");
      await other.put(runs === 1 ? "a" : "b", "changed");
      run.put("done", "yes");
    });
    expect(runs).toBe(2);
  });

  test("300 concurrent reads see one revision", async () => {
    const keys = Array.from({ length: 300 }, (_, n) => `many/${n}`);
    await other.putMany(keys.map((key) => [key, "old"]));
    const { result } = await atomically(store, async (run) => {
      const reads = keys.map((key) => run.get(key));
      await reads[0];
      await other.delete({ prefix: "many/" });
      return new Set([...(await Promise.all(reads)), await run.get("many/299")]);
    });
    expect(result).toEqual(new Set(["old"]));
  });
});

describe("a lost response that is too large to keep", () => {
  const LARGE = "x".repeat(10_000);

  /** Returns a client that loses its next response when told to. `meanwhile` precedes the retry. */
  function lossy(): {
    client: Store<string>;
    loseNext: (meanwhile: () => Promise<unknown>) => void;
  } {
    const member = cases.cluster.member(0);
    let pending: (() => Promise<unknown>) | undefined;
    const fetch: FetchLike = async (_, init) => {
      const [response, meanwhile] = [await member.fetch(init), pending];
      if (meanwhile === undefined) return response;
      pending = undefined;
      await meanwhile();
      throw new Error("the connection was reset");
    };
    const client = connect({ endpoints: [member.url], transport: "post", platform: { fetch } });
    onTestFinished(() => client.close());
    return {
      client: client.namespace(store.scope.prefix),
      loseNext: (meanwhile) => void (pending = meanwhile),
    };
  }

  test("is read again at its revision if it was a conflict", async () => {
    const { client, loseNext } = lossy();
    const seen: (number | undefined)[] = [];
    await atomically(client, async (run) => {
      const value = await run.get("k");
      if (seen.push(value?.length) === 1) {
        await other.put("k", LARGE);
        loseNext(() => other.put("k", "later"));
      }
      run.put("k", `${value}!`);
    });
    expect(seen).toEqual([undefined, LARGE.length, "later".length]);
    expect((await store.get("k"))?.value).toBe("later!");
  });

  test("is not taken for a conflict if the success branch may have run", async () => {
    const { client, loseNext } = lossy();
    await client.put("k", LARGE);
    loseNext(async () => undefined);
    const commit = client.txn({ do: [put("k", "new", { previous: true })], else: [get("k")] });
    await expect(commit).rejects.toMatchObject({ code: "writeForgotten", outcome: "unknown" });
  });
});

describe("list", () => {
  test.each([
    ["an insert", {}, () => other.put("r/25", "x"), 2],
    ["an insert at the end", {}, () => other.put("r/9", "x"), 2],
    ["a change", {}, () => other.put("r/2", "x"), 2],
    ["a delete", {}, () => other.delete("r/2"), 2],
    ["a write outside", {}, () => other.put("s", "x"), 1],
    ["an insert within the limit", { limit: 1 }, () => other.put("r/0", "x"), 2],
    ["an insert beyond the limit", { limit: 1 }, () => other.put("r/9", "x"), 1],
    ["the loss of all that follows", { limit: 3 }, () => other.delete("r/4"), 2],
    ["an insert within, reversed", { limit: 1, reverse: true }, () => other.put("r/9", "x"), 2],
    ["an insert beyond, reversed", { limit: 1, reverse: true }, () => other.put("r/0", "x"), 1],
  ] as const)("%s, with %j, is noticed or not", async (_, options, interfere, runs) => {
    await other.putMany([1, 2, 3, 4].map((n) => [`r/${n}`, "old"]));
    const counts = await raced((run) => run.list({ prefix: "r/" }, options), interfere);
    expect(counts.runs).toBe(runs);
  });

  test("concurrent runs can't exceed a bound that each has checked", async () => {
    const book = (guest: number) =>
      atomically(cases.connect(), async (run) => {
        const { entries } = await run.list({ prefix: "seats/" });
        if (entries.length < 3) run.put(`seats/${guest}`, "taken");
      });
    await Promise.all([0, 1, 2, 3, 4, 5, 6, 7].map(book));
    expect(await store.count({ prefix: "seats/" })).toBe(3);
  });

  test("it returns what a listing returns after the run's writes", async () => {
    const key = fc.constantFrom(..."abcdefg".split(""));
    const writes = fc.array(fc.tuple(key, fc.constantFrom("put", "delete", "increment")));
    const shape = fc.record({ limit: fc.integer({ min: 1, max: 8 }), reverse: fc.boolean() });
    const numbers = store.as(json<number>());
    const agrees = fc.property(writes, shape, key, async (changes, options, from) => {
      const { result } = await atomically(numbers, (run) => {
        for (const [name, kind] of changes) {
          if (kind === "put") run.put(name, 7);
          else if (kind === "delete") run.delete(name);
          else run.do(numbers.op.increment(name));
        }
        return run.list({ from }, options);
      });
      const page = await numbers.listPage({ from }, options);
      const shown = ({ entries, more }: typeof result) => [
        entries.map((e) => e.key + e.value),
        more,
      ];
      expect(shown(result)).toEqual(shown(page));
    });
    await fc.assert(agrees);
  });

  test("a run that only reads may list several pages, in both directions", async () => {
    const keys = Array.from({ length: 2100 }, (_, n) => `${10_000 + n}`);
    await other.putMany(keys.map((key) => [key, ""]));
    for (const reverse of [false, true]) {
      const { result } = await atomically(store, (run) => run.list({ all: true }, { reverse }));
      expect(result.entries.map(({ key }) => key)).toEqual(reverse ? keys.toReversed() : keys);
    }
  });
});
