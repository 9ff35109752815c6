/** What the code says is what is stored: a write takes its value at the call, and a run commits whole. */
import { beforeEach, describe, expect, test } from "vitest";
import { z } from "zod";
import {
  JobQueue,
  UniqueError,
  atomically,
  collection,
  defineFunctions,
  functionsOf,
  json,
  schema,
} from "../../../../shared/sdk/client/index.ts";
import type { StmRun, Store } from "../../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

interface Letter {
  to: string;
}

const NAMES = ["a", "b", "c"];
const letters = collection("letters/", {
  codec: json<Letter>(),
  indexes: { byTo: { key: ({ to }) => to, unique: true } },
});
const cases = caseStores();
let store: Store<Letter>;
beforeEach(() => {
  store = cases.connect().as(json<Letter>());
});

/** Calls `write` for each name, with one object that it changes in between. */
function reusing<Result>(write: (letter: Letter) => Result): Result[] {
  const letter = { to: "" };
  return NAMES.map((to) => write(Object.assign(letter, { to })));
}

describe("a value is taken at the call", () => {
  const mails = (): JobQueue<Letter> => new JobQueue(store, "mails");

  test.for<[string, string, () => Promise<unknown>]>([
    ["tx.put", "", () => atomically(store, (tx) => reusing((each) => tx.put(each.to, each)))],
    ["job", "", () => store.txn({ do: reusing((each) => mails().job(each)) })],
    [
      "a delayed add",
      "",
      () => Promise.all(reusing((each) => mails().add(each, { delaySeconds: 9 }))),
    ],
    [
      "a collection's put that conflicts",
      "letters/records/",
      () => Promise.all(reusing((each) => letters.in(store).put(each.to, each))),
    ],
    [
      "a collection's create that conflicts",
      "letters/records/",
      () => Promise.all(reusing((each) => letters.in(store).create(each.to, each))),
    ],
  ])("of %s", async ([, prefix, write]) => {
    await write();
    const { entries } = await store.list({ prefix });
    expect(entries.map(({ value }) => value.to).sort()).toEqual(NAMES);
  });

  test("and what a run reads back is a copy", async () => {
    await atomically(store, async (tx) => {
      tx.put("k", { to: "a" });
      Object.assign((await tx.get("k")) ?? {}, { to: "b" });
    });
    expect((await store.get("k"))?.value).toEqual({ to: "a" });
  });
});

test("a value that its codec can't read back is refused", async () => {
  const codec = schema(z.object({ at: z.date() }));
  const value = { at: new Date() };
  const dated = store.as(codec);
  const writes = [
    () => dated.put("k", value),
    () => dated.update("k", () => value),
    () => atomically(dated, (tx) => tx.put("k", value)),
    () => new JobQueue(dated, "jobs").add(value),
    () => collection("dated/", { codec }).in(store).put("1", value),
  ];
  for (const write of writes)
    await expect(write()).rejects.toThrow("can't read the value back: at:");
  expect(await store.count({ all: true })).toBe(0);
});

describe("a forgotten await", () => {
  type Read = (tx: StmRun<Letter>) => Promise<unknown>;

  /** Does what `forEach(async ...)` does. */
  function forgetful(tx: StmRun<Letter>, read: Read): void {
    void NAMES.map(async (to) => {
      await read(tx);
      await tx.get(to);
      tx.put(to, { to });
    });
    tx.put("done", { to: "all" });
  }

  test.for<[string, Read]>([
    ["get", (tx) => tx.get("k")],
    ["entry in another view", (tx) => tx.in(store.namespace("n/")).entry("k")],
    ["list", (tx) => tx.list({ prefix: "k" })],
    ["a collection's get", (tx) => letters.in(tx).get("k")],
    ["a query's list", (tx) => letters.in(tx).all().list()],
    ["a query's first", (tx) => letters.in(tx).all().first()],
    ["a query's count", (tx) => letters.in(tx).all().count()],
  ])("around %s commits nothing, also if the run has read it before", async ([, read]) => {
    await expect(atomically(store, (tx) => forgetful(tx, read))).rejects.toThrow("read in flight");
    const cached = atomically(store, async (tx) => {
      await read(tx);
      forgetful(tx, read);
    });
    await expect(cached).rejects.toThrow("read in flight");
    expect(await store.count({ all: true })).toBe(0);
  });

  test.for([false, true])("fails a function's call (read before: %s)", async (isCached) => {
    const functions = defineFunctions({
      async mailAll(tx) {
        if (isCached) await tx.get("k");
        forgetful(tx.as(json<Letter>()), (run) => run.get("k"));
      },
    });
    await using cluster = await startTestCluster({ functions });
    const client = cluster.connect();
    await expect(functionsOf<typeof functions>(client).mailAll()).rejects.toThrow("must await");
    expect(await client.count({ all: true })).toBe(0);
  });

  test("is told from a lost race by the write that follows", async () => {
    const race = (late: (tx: StmRun<Letter>) => void) =>
      atomically(store, async (tx) => {
        await tx.get("near");
        await Promise.any([tx.get("near"), tx.get("far").then(() => late(tx))]);
        tx.put("done", { to: "all" });
      });
    await expect(race((tx) => tx.delete("late"))).rejects.toThrow("read in flight");
    expect(await store.count({ all: true })).toBe(0);
    await race(() => undefined);
    expect(await store.count({ all: true })).toBe(1);
  });

  test("is noticed while a finished read is still on its way to the callback", async () => {
    for (let ticks = 0; ticks < 12; ticks += 1) {
      const run = atomically(store, async (tx) => {
        await tx.get("k");
        forgetful(tx, async () => (await tx.get("k"))?.to);
        for (let tick = 0; tick < ticks; tick += 1) await Promise.resolve();
      });
      await expect(run).rejects.toThrow("read in flight");
    }
  });

  test("of a write that fails commits nothing, and names the failure", async () => {
    await letters.in(store).put("1", { to: "a" });
    const run = atomically(store, async (tx) => {
      void letters.in(tx).put("2", { to: "a" });
      await letters.in(tx).put("3", { to: "c" });
    });
    await expect(run).rejects.toMatchObject({ cause: expect.any(UniqueError) as unknown });
    expect(await letters.in(store).all().count()).toBe(1);
  });

  test("is neither a failure that is caught later, nor an unused prefetch", async () => {
    await letters.in(store).put("1", { to: "a" });
    await atomically(store, async (tx) => {
      const duplicate = letters.in(tx).put("2", { to: "a" });
      await letters.in(tx).put("3", { to: "c" });
      await duplicate.catch(() => undefined);
      void tx.get("unused");
    });
    expect(await letters.in(store).all().count()).toBe(2);
  });
});
