/** Indexes that are lists of fields: their keys, their types, and mistakes in their declarations. */
import { expect, test } from "vitest";
import { z } from "zod";
import { collection, json, schema } from "../../../../shared/sdk/client/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();

const codec = schema(
  z.looseObject({
    owner: z.string(),
    due: z.number().optional(),
    tags: z.array(z.string()).optional(),
  }),
);
const tasks = collection("tasks/", {
  codec,
  indexes: {
    byOwner: { fields: ["owner", "due"] },
    byDue: { fields: ["due"], unique: true, idsOnly: true },
    byTag: { keys: (task) => task.tags, version: 1 },
  },
});

test("a missing field is null among several, and alone leaves its record out", async () => {
  const records = tasks.in(cases.connect());
  await records.put("late", { owner: "ada", due: 10 });
  await records.put("soon", { owner: "ada", due: 9 });
  await records.put("never", { owner: "ada" });
  const { entries } = await records.query("byOwner", { equals: "ada", lt: 11 }).list();
  expect(entries.map(({ key }) => key)).toEqual(["never", "soon", "late"]);
  expect(await records.query("byDue").count()).toBe(2);
  await expect(records.put("twin", { owner: "bob", due: 9 })).rejects.toMatchObject({
    holder: "soon",
  });
});

test("the compiler checks fields and queries", async () => {
  const store = cases.connect();
  // @ts-expect-error The record has no such field.
  collection("a/", { codec, indexes: { byOwner: { fields: ["onwer"] } } });
  // @ts-expect-error The owner is a string.
  tasks.in(store).query("byOwner", { equals: 1 });
  // @ts-expect-error The due date is a number.
  tasks.in(store).query("byOwner", { equals: "ada", lt: "9" });
  // @ts-expect-error A tag is a string.
  tasks.in(store).query("byTag", { equals: 1 });
  collection("a/", { indexes: { byAny: { fields: ["any"] } } })
    .in(store)
    .query("byAny", { gt: 1 });
  const shapes = json<{ kind: "dot" } | { kind: "line"; length: number }>();
  collection("a/", { codec: shapes, indexes: { bySize: { fields: ["kind", "length"] } } })
    .in(store)
    .query("bySize", { equals: "line", gt: 1 });
  // @ts-expect-error An array needs `keys`.
  const byArray = collection("a/", { codec, indexes: { byTag: { fields: ["tags"] } } });
  await expect(byArray.in(store).put("1", { owner: "ada", tags: ["a"] })).rejects.toThrow(
    "has no key",
  );
});

test.for<[object, string]>([
  [{ fields: [] }, "the fields of the index"],
  [{ fields: "owner" }, "the fields of the index"],
  [{ fields: ["owner.name"] }, "nested field"],
  [{ fields: ["owner"], version: 1 }, "remove its version"],
  [{ fields: ["owner"], key: String }, "{ fields }"],
  [{ key: String, version: "1" }, "an integer"],
])("the index %j is refused", ([index, message]) => {
  expect(() => collection("a/", { indexes: { index: index as never } })).toThrow(message);
});
