/**
 * `build()` after writes around a collection, and after changes of its declaration.
 *
 * @module-tag slow
 */
import { beforeEach, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { z as z3 } from "zod/v3";
import {
  UniqueError,
  atomically,
  collection,
  json,
  schema,
} from "../../../../shared/sdk/client/index.ts";
import type { StandardSchema, Store } from "../../../../shared/sdk/client/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const Task = z.object({ title: z.string(), status: z.string().optional() });
type Task = z.infer<typeof Task>;

function tasksWith(
  shape: StandardSchema<Task> = Task,
  titleKey = (title: string) => title,
  version = 0,
) {
  return collection("tasks/", {
    codec: schema(shape),
    version,
    indexes: {
      byStatus: (task) => task.status,
      byTitle: { key: (task) => titleKey(task.title), unique: true },
    },
  });
}
const tasks = tasksWith();

const cases = caseStores();
let store: Store<string>;
beforeEach(() => {
  store = cases.connect();
});

/** Writes the records "x" and "y" after `others` more, and builds. */
async function fill(others = 0): Promise<void> {
  for (let first = 0; first < others; first += 26) {
    const ids = Array.from({ length: 26 }, (_, offset) => `${first + offset}`);
    await atomically(store, (tx) =>
      Promise.all(ids.map((id) => tasks.in(tx).put(id, { title: id }))),
    );
  }
  for (const id of ["x", "y"]) await tasks.in(store).put(id, { title: id.toUpperCase() });
  await tasks.in(store).build();
}

async function titles(): Promise<string[]> {
  const { entries } = await tasks.in(store).query("byTitle", { gte: "A" }).list();
  return entries.map(({ value }) => value.title);
}

/** Rewrites all keys below the prefix as if they were records. */
async function rewriteEveryKey(): Promise<void> {
  const all = store.namespace("tasks/").as(schema(z.object({ title: z.string().default("") })));
  for await (const { key } of all.entries({ all: true })) await all.update(key, (task) => task);
}

const ENTRY = "tasks/index/byTitle/sX!/#x";

describe("after a write around the collection", () => {
  test.for([
    ["an edited record", () => store.put("tasks/records/x", '{"title":"Z"}'), ["Y", "Z"]],
    ["a deleted record", () => store.delete("tasks/records/x"), ["Y"]],
    ["an added record", () => store.put("tasks/records/z", '{"title":"Z"}'), ["X", "Y", "Z"]],
    ["an edited entry", () => store.put(ENTRY, '{"title":"Z"}'), ["X", "Y"]],
    ["a stray entry", () => store.put("tasks/index/byTitle/sZ!/#x", "{}"), ["X", "Y"]],
    ["an overwritten manifest", () => store.put("tasks/manifests/x", "{"), ["X", "Y"]],
    ["a stray manifest", () => store.put("tasks/manifests/z", '{"entries":[]}'), ["X", "Y"]],
  ] as const)("build repairs %s beyond its sample", async ([, damage, expected]) => {
    await fill(130);
    await damage();
    expect((await tasks.in(store).check()).problemCount).toBeGreaterThan(0);
    await tasks.in(store).build();
    expect(await titles()).toEqual(expected);
    expect((await tasks.in(store).check()).problems).toEqual([]);
  });

  test("a full build finds a deleted entry", async () => {
    await fill(130);
    await store.delete(ENTRY);
    expect(await tasks.in(store).build({ full: true })).toMatchObject({ repaired: 1 });
  });

  test("delete removes what is left of a record, and frees its unique key", async () => {
    await fill();
    await store.delete("tasks/records/x");
    expect(await tasks.in(store).delete("x")).toBe(true);
    await tasks.in(store).put("z", { title: "X" });
    expect((await tasks.in(store).check()).problems).toEqual([]);
  });

  test("a rewrite of every key is reported, and repaired", async () => {
    await fill();
    await rewriteEveryKey();
    await expect(titles()).rejects.toThrow("was overwritten: call build()");
    expect((await tasks.in(store).check()).problems).toMatchObject([{ kind: "invalid" }]);
    await tasks.in(store).build();
    expect(await titles()).toEqual(["X", "Y"]);
    expect((await tasks.in(store).check()).problems).toEqual([]);
  });

  test("a record keeps the expiry that its last write gave it", async () => {
    for (const id of ["kept", "lost"]) await tasks.in(store).put(id, { title: id }, { ttl: 500 });
    await store.put("tasks/records/kept", '{"title":"A"}', { keepLease: true });
    await store.put("tasks/records/lost", '{"title":"B"}');
    await store.put("tasks/records/new", '{"title":"C"}', { ttl: 500 });
    await tasks.in(store).build();
    const { entries } = await tasks.in(store).query("byTitle").list();
    expect(entries.map(({ lease }) => lease !== 0n)).toEqual([true, false, true]);
    expect((await tasks.in(store).check()).problems).toEqual([]);
  });

  test.for(["{", '{"title":"Y"}'])(
    "the record %s is named each time, and holds up no other",
    async (value) => {
      await fill();
      await store.put("tasks/records/bad", value);
      await store.put("tasks/records/z", '{"title":"Z"}');
      await expect(tasks.in(store).build()).rejects.toThrow('"bad"');
      expect(await titles()).toEqual(["X", "Y", "Z"]);
      await expect(tasks.in(store).build()).rejects.toThrow('"bad"');
      await tasks.in(store).delete("bad");
      await tasks.in(store).build();
    },
  );
});

describe("after a change of the declaration", () => {
  test("a query finds a new default", async () => {
    await fill();
    const records = tasksWith(Task.extend({ status: z.string().default("open") })).in(store);
    expect(await records.build()).toEqual({ indexes: [], records: 0, repaired: 2 });
    expect(await records.query("byStatus", { equals: "open" }).count()).toBe(2);
  });

  test("a unique index with another function has the old records, and takes no duplicate", async () => {
    await fill(130);
    const records = tasksWith(Task, (title) => title.toLowerCase()).in(store);
    await records.build();
    expect((await records.query("byTitle", { equals: "x" }).first())?.key).toBe("x");
    await expect(records.put("z", { title: "x" })).rejects.toBeInstanceOf(UniqueError);
  });

  test("the sample reveals what the fingerprint misses, and unique keys may swap", async () => {
    await fill();
    const records = tasksWith(Task, (title) => ({ X: "Y", Y: "X" })[title] ?? title).in(store);
    await records.build();
    expect(await titles()).toEqual(["Y", "X"]);
  });

  test("records that a stricter schema rejects fail no build", async () => {
    await fill();
    const records = tasksWith(Task.extend({ title: z.string().min(5) })).in(store);
    expect(await records.build()).toEqual({ indexes: [], records: 0 });
  });
});

test("a pass resumes, and then a build without changes takes few requests and writes nothing", async () => {
  await fill(520);
  const records = tasksWith(Task, undefined, 1).in(store);
  const stop = new AbortController();
  const begun = records.build({ signal: stop.signal, onProgress: () => stop.abort() });
  await expect(begun).rejects.toMatchObject({ status: "canceled" });
  expect((await store.as(json()).get("tasks/verified"))?.value).toHaveProperty("pass.after");
  const onProgress = vi.fn<() => void>();
  await records.build({ onProgress });
  // Seven of its fifteen pages were left, and a step has eight.
  expect(onProgress).not.toHaveBeenCalled();

  const { revision } = await store.put("mark", "");
  const calls = vi.spyOn(store.scope.client, "call");
  await records.build();
  expect(calls.mock.calls.length).toBeLessThanOrEqual(10);
  expect((await store.list("mark")).revision).toBe(revision);
});

describe.each([
  ["zod 4", z],
  ["zod 3", z3 as unknown as typeof z],
])("the fingerprint with %s", (_, zod) => {
  const shapeWith = (status: z.ZodType<string | undefined>) =>
    zod.object({ title: zod.string(), status });
  const fingerprintOf = (shape: StandardSchema<Task>) =>
    tasksWith(shape).inEach("").declared.fingerprint;

  test("changes with a default, its value and a transform", () => {
    const text = zod.string();
    const fields = [
      text,
      text.default("a"),
      text.default("b"),
      text.transform((given) => given.trim()),
      text.transform((given) => given.slice(1)),
    ];
    const fingerprints = new Set(fields.map((field) => fingerprintOf(shapeWith(field))));
    expect(fingerprints.size).toBe(fields.length);
  });

  test("ignores which of a few values a random default has picked", () => {
    const field = zod.string().default(() => (Math.random() < 0.5 ? "heads" : "tails"));
    const fingerprints = Array.from({ length: 30 }, () => fingerprintOf(shapeWith(field)));
    expect(new Set(fingerprints).size).toBe(1);
  });

  test.for([() => "open", () => crypto.randomUUID(), () => new Date().toISOString()])(
    "depends neither on time, chance nor use: %#",
    async (byDefault) => {
      const first = fingerprintOf(shapeWith(zod.string().default(byDefault)));
      await new Promise((resolve) => setTimeout(resolve, 3));
      const used = shapeWith(zod.string().default(byDefault));
      used.parse({ title: "" });
      expect(fingerprintOf(used)).toBe(first);
    },
  );
});
