/** A query's bounds have their index's types, for the compiler and at run time. */
import { expect, expectTypeOf, test } from "vitest";
import { atomically, collection, json } from "../../../../shared/sdk/client/index.ts";
import type {
  Collection,
  CollectionOptions,
  IndexKey,
  Query,
  QueryOptions,
  Records,
  TxQuery,
} from "../../../../shared/sdk/client/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();

type Part = null | boolean | number | string;
const PARTS: readonly Part[] = [null, null, false, true, -5, 0, 5, "", "5", "a"];
const mixed = collection("mixed/", {
  codec: json<Part>(),
  indexes: { byPart: (part) => ["all", part] },
});

async function readAll(query: Pick<TxQuery<Part>, "list" | "first" | "count">): Promise<object> {
  let page = await query.list();
  const firstPage = page.entries.map(({ value }) => value);
  const all = [...firstPage];
  for (let pages = 0; page.more && pages < PARTS.length; pages += 1) {
    page = await query.list({ cursor: page.cursor });
    all.push(...page.entries.map(({ value }) => value));
  }
  return { firstPage, all, first: (await query.first())?.value, count: await query.count() };
}

test.for<[QueryOptions, Part[]]>([
  [{ lt: 5 }, [null, null, -5, 0]],
  [{ lte: "5" }, [null, null, "", "5"]],
  [{ lt: "" }, [null, null]],
  [{ lt: true }, [null, null, false]],
  [{ lt: new Date(0) }, [null, null, ""]],
  [{ gte: null, lt: 0 }, [null, null, -5]],
  [{ gt: null, lt: "a" }, ["", "5"]],
  [{ gt: -5 }, [0, 5]],
  [{ gte: false }, [false, true]],
  [{ gt: 0, lt: "a" }, []],
  [{ gt: 0, lte: null }, []],
  [{ gt: null }, PARTS.slice(2)],
  [{ lte: null }, [null, null]],
])("%j selects %j", async ([bounds, ascending]) => {
  const store = cases.connect();
  await atomically(store, (tx) =>
    Promise.all(PARTS.map((part, id) => mixed.in(tx).put(`${id}`, part))),
  );
  for (const reverse of [false, true]) {
    for (const limit of [undefined, 1, 3, 5]) {
      const options = { ...bounds, equals: "all", reverse, limit };
      const all = reverse ? ascending.toReversed() : ascending;
      const expected = { firstPage: all.slice(0, limit), all, first: all[0], count: all.length };
      expect(await readAll(mixed.in(store).query("byPart", options))).toEqual(expected);
      const inRun = await atomically(store, (tx) => readAll(mixed.in(tx).query("byPart", options)));
      expect(inRun.result).toEqual(expected);
    }
  }
});

interface Task {
  status: "open" | "done";
  due?: number;
  at: Date;
  tags: string[];
}

const tasks = collection("tasks/", {
  codec: json<Task>(),
  indexes: {
    byDue: (task) => task.due,
    byStatus: (task) => [task.status, task.due],
    byOpen: (task) => (task.status === "open" ? [task.at, task.due] : undefined),
    byTime: { key: (task) => task.at, unique: true },
    byTag: { keys: (task) => task.tags },
  },
});

test("the compiler accepts bounds of the index's types, and untyped options", () => {
  const records = tasks.in(cases.connect());
  const parts = ["open", 5];
  records.query("byDue", { gt: null, lt: 5n, limit: 1 });
  records.query("byStatus", { equals: "any string", lt: 5 });
  records.query("byStatus", { equals: ["open", null] });
  records.query("byStatus", { equals: parts });
  records.query("byStatus", { gte: ["done", 5], lt: parts });
  records.query("byOpen", { equals: new Date(), lt: 5 });
  records.query("byTime", { gte: "2020", lt: new Date() });
  records.query("byTag", { startsWith: "a" });
  records.query("byTag", { equals: JSON.parse("5") as IndexKey });
  const passOn = (options?: QueryOptions): unknown => records.query("byDue", options);
  const inAny = <Name extends string>(any: Records<Task, Name>, name: Name): unknown =>
    any.query(name, { lt: 5 });
  const newest = <Name extends "byDue" | "byTime">(name: Name): [Name, unknown] => [
    name,
    records.query(name, { limit: 1 }),
  ];
  expect([passOn(), inAny(records, "byDue"), newest("byDue")]).not.toContain(undefined);
  expectTypeOf(tasks).toExtend<Collection<Task, "byDue">>();
  expectTypeOf(tasks).toExtend<Collection<Task>>();
  const declared: CollectionOptions<Task, "byDue"> = { indexes: { byDue: (task) => task.due } };
  collection("a/", declared)
    .in(cases.connect())
    .query("byDue", { equals: [1], lt: 5 });
  collection<Task, "byDue">("b/", declared).in(cases.connect()).query("byDue", { lt: 5 });
  const annotated = collection("c/", { indexes: { byDue: (task: Task): IndexKey => [task.due] } });
  annotated.in(cases.connect()).query("byDue", { equals: 1, lt: 5 });
  const byOwner = <Row extends { owner: string }>(): Query<Row> =>
    collection("d/", { codec: json<Row>(), indexes: { byOwner: (row) => row.owner } })
      .in(cases.connect())
      .query("byOwner", { equals: "ada" });
  const filtered = (status?: string): unknown =>
    records.query("byStatus", { ...(status !== undefined && { equals: status }), limit: 1 });
  expect([byOwner(), filtered()]).not.toContain(undefined);

  // @ts-expect-error the index holds numbers
  records.query("byDue", { lt: new Date() });
  // @ts-expect-error the index holds numbers
  records.query("byDue", { equals: "5" });
  // @ts-expect-error the index holds numbers
  records.query("byDue", { startsWith: "5" });
  // @ts-expect-error the part after the status is a number
  records.query("byStatus", { equals: "open", lt: new Date() });
  // @ts-expect-error the first part is a string
  records.query("byStatus", { lt: 5 });
  // @ts-expect-error the parts are swapped
  records.query("byStatus", { equals: [5, "open"] });
  // @ts-expect-error the part after the date is a number
  records.query("byOpen", { equals: new Date(), lt: "5" });
  // @ts-expect-error the index holds dates
  records.query("byTime", { lt: Date.now() });
  // @ts-expect-error the index holds strings
  records.query("byTag", { equals: 5 });
});

test.for([
  { gte: 3, lt: 3 },
  { gt: "z", lt: "a" },
  { gt: 0, lt: "a" },
])("the empty range %j can be watched, as a live query does", async (bounds) => {
  const query = mixed.in(cases.connect()).query("byPart", { ...bounds, equals: "all" });
  const watch = query.store.watch(query.watched);
  expect(await watch.ready).toBeGreaterThan(0);
  watch.close();
});
