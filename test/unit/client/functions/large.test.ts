/**
 * Functions that change many records, and counts in transactions.
 *
 * @module-tag slow
 */
import { describe, expect, test } from "vitest";
import {
  atomically,
  defineFunctions,
  functionsOf,
  key,
  put,
} from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { cardFunctions, cards } from "../../../support/card-functions.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();

async function withSeats(count: number): Promise<Store<string>> {
  const store = cases.connect();
  await store.putMany(Array.from({ length: count }, (_, seat) => [`seats/${seat}`, ""] as const));
  return store;
}

test("a function adds, moves and deletes a thousand indexed records, each at one revision", async () => {
  await using cluster = await startTestCluster({ functions: cardFunctions });
  const store = cluster.connect();
  const api = functionsOf<typeof cardFunctions>(store);
  await api.addCards("open", 1000);
  await api.addCards("done", 200);
  expect(await api.moveCards("open", "done")).toBe(200);
  expect(await cards.in(store).query("byOrder", { gte: 200 }).count()).toBe(1000);
  await api.deleteCards("done");
  expect(await store.list({ all: true })).toMatchObject({ count: 1, revision: 5 });
}, 60_000);

test("a function's commit has a limit of bytes, and each value that of a request", async () => {
  const functions = defineFunctions({
    write(tx, sizes: number[]) {
      for (const [position, size] of sizes.entries()) tx.put(`${position}`, "x".repeat(size));
    },
  });
  await using cluster = await startTestCluster({ functions });
  const api = functionsOf<typeof functions>(cluster.connect());
  await expect(api.write([2e6])).rejects.toThrow("the limit is 1572864");
  await expect(api.write([1e6, 1e6, 1e6, 1e6])).rejects.toThrow("split its work");
  await api.write([1e6, 1e6, 1e6]);
});

describe.each([200, 1500])("a count of %i keys", (seats) => {
  test.for([
    ["a delete", (store: Store<string>) => store.delete("seats/99"), [0, -1]],
    ["a new key", (store: Store<string>) => store.put("seats/new", ""), [0, 1]],
    ["a changed value", (store: Store<string>) => store.put("seats/99", "changed"), [0]],
  ] as const)("leaves room for 127 writes, and is exact beside %s", async ([, change, seen]) => {
    const store = await withSeats(seats);
    const differences: number[] = [];
    await atomically(store, async (tx) => {
      differences.push((await tx.count({ prefix: "seats/" })) - seats);
      if (differences.length === 1) await change(store);
      for (let write = 0; write < 127; write += 1) tx.put(`other/${write}`, "");
    });
    expect(differences).toEqual(seen);
  });

  test("includes the run's own writes", async () => {
    const { result } = await atomically(await withSeats(seats), (tx) => {
      for (const name of ["1", "new", "newer"]) tx.put(`seats/${name}`, "");
      for (const name of ["99", "absent"]) tx.delete(`seats/${name}`);
      return tx.count({ prefix: "seats/" });
    });
    expect(result).toBe(seats + 1);
  });
});

test("compares of keys outside the preceding range count as operations", async () => {
  const outside = Array.from({ length: 128 }, (_, at) => key(`b/${at}`).isMissing());
  const conditions = [key({ prefix: "a/" }).isMissing(), ...outside];
  const commit = cases.connect().txn({ if: conditions, do: [put("c", "")] });
  await expect(commit).rejects.toMatchObject({ code: "tooManyOps" });
});
