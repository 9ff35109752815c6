/**
 * An index changes while old code still runs: no query gets wrong records, and no duplicate stops the others.
 *
 * @module-tag slow
 */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { applyEdits } from "../../../../shared/sdk/client/collections/edits.ts";
import { queueIn } from "../../../../shared/sdk/client/functions/index-upkeep.ts";
import {
  atomically,
  bytes,
  collection,
  defineFunctions,
  json,
  runJobs,
} from "../../../../shared/sdk/client/index.ts";
import type {
  Codec,
  IndexDefinition,
  Records,
  Store,
} from "../../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

interface User {
  readonly mail: string;
  readonly team?: string;
}
type Index = IndexDefinition<User>;

const QUIET = { onError: () => undefined };
const MISMATCH = { code: "indexMismatch", message: expect.stringContaining("call build()") };
const BY_MAIL = { fields: ["mail"], unique: true } as const;
const exact = (version?: number): Index => ({ key: ({ mail }) => mail, version, unique: true });
const lower = (version: number): Index => ({
  key: ({ mail }) => mail.toLowerCase(),
  version,
  unique: true,
});
const usersBy = (index: Index, name = "index") =>
  collection("users/", { codec: json<User>(), indexes: { [name]: index } });

async function startWith(index: Index, mail = "Ada"): Promise<[Store<string>, Store<string>]> {
  const cluster = await startTestCluster({ members: 1 });
  onTestFinished(() => cluster.stop());
  const store = cluster.connect();
  await usersBy(index).in(store).put("ada", { mail, team: "red" });
  return [store, cluster.connect()];
}

describe("outside defineFunctions", () => {
  test.for<[string, Index, Index]>([
    ["another field", BY_MAIL, { fields: ["team"], unique: true }],
    ["another field that becomes unique", { fields: ["team"] }, BY_MAIL],
    ["one more field", BY_MAIL, { fields: ["mail", "team"], unique: true }],
    ["a version with other keys", exact(1), lower(2)],
    ["a function with other keys", BY_MAIL, lower(1)],
  ])("%s needs a build, and so does the rollback", async ([, first, second]) => {
    const [store] = await startWith(first);
    for (const index of [second, first]) {
      const users = usersBy(index).in(store);
      const inRun = () => atomically(store, (tx) => usersBy(index).in(tx).query("index").list());
      await expect(inRun()).rejects.toMatchObject(MISMATCH);
      await expect(users.query("index").count()).rejects.toMatchObject(MISMATCH);
      await expect(users.put("twin", { mail: "Ada" })).rejects.toMatchObject(MISMATCH);
      expect(await users.get("ada")).toBeDefined();
      await users.build();
      await users.put("bob", { mail: "bob", team: "blue" });
      expect((await inRun()).result.entries).toHaveLength(2);
      expect(await users.check()).toMatchObject({ problems: [] });
    }
  });

  test.for([false, true])(
    "other fields of a plain index fail no put before the build, and old code finds those records (idsOnly: %s)",
    async (idsOnly) => {
      const [store] = await startWith({ fields: ["team"], idsOnly });
      const old = usersBy({ fields: ["team"], idsOnly }).in(store);
      const users = usersBy({ fields: ["mail"], idsOnly }).in(store);
      const found = async (among: typeof users, equals: string) =>
        (await among.query("index", { equals }).list()).entries.map(({ key }) => key);
      await users.put("bob", { mail: "red", team: "blue" });
      await users.put("ada", { mail: "Ada", team: "green" });
      await expect(found(users, "red")).rejects.toMatchObject(MISMATCH);
      expect([await found(old, "red"), await found(old, "blue")]).toEqual([[], ["bob"]]);
      expect(await old.check()).toMatchObject({ entries: 2, problems: [] });

      await users.build();
      expect([await found(users, "red"), await found(users, "blue")]).toEqual([["bob"], []]);
      await expect(old.put("eve", { mail: "eve" })).rejects.toMatchObject(MISMATCH);
      expect(await users.check()).toMatchObject({ entries: 2, problems: [] });
    },
  );

  test("a unique index that becomes a plain one of other fields guards the old keys until the build", async () => {
    const [store] = await startWith(BY_MAIL);
    const old = usersBy(BY_MAIL).in(store);
    const users = usersBy({ fields: ["team"] }).in(store);
    await users.put("bob", { mail: "bob", team: "red" });
    await expect(users.put("twin", { mail: "Ada" })).rejects.toMatchObject({ holder: "ada" });
    await expect(old.put("twin", { mail: "bob" })).rejects.toMatchObject({ holder: "bob" });
    await users.build();
    await users.put("twin", { mail: "Ada", team: "red" });
    expect(await users.check()).toMatchObject({ entries: 3, problems: [] });
  });

  test("old code finds the records that new code writes with a renamed field", async () => {
    const [store] = await startWith({ fields: ["team"] });
    const codec = {
      encode: ({ group }: { group: string }) => json().encode({ group, team: group }),
      decode: (stored: Uint8Array) => ({ group: json<User>().decode(stored).team as string }),
    };
    const users = collection("users/", { codec, indexes: { index: { fields: ["group"] } } });
    await users.in(store).put("bob", { group: "red" });
    const old = usersBy({ fields: ["team"] }).in(store);
    expect(await old.query("index", { equals: "red" }).count()).toBe(2);
  });

  test("new code finds old code's records in a place that it has created after a rename", async () => {
    const [store] = await startWith({ fields: ["team"] });
    const codec = {
      encode: ({ group }: { group: string }) => json().encode({ group, team: group }),
      decode: (stored: Uint8Array) => ({ group: json<User>().decode(stored).team as string }),
    };
    const place = store.namespace("new/");
    const indexes = { index: { fields: ["group"] } } as const;
    const users = collection("users/", { codec, indexes }).in(place);
    await users.build();
    const old = usersBy({ fields: ["team"] }).in(place);
    for (const mail of ["ada", "bob"]) await old.put(mail, { mail, team: "red" });
    expect(await users.query("index", { equals: "red" }).count()).toBe(2);
    expect(await users.check()).toMatchObject({ entries: 2, problems: [] });
  });

  test("a record that lacks the old field gets no entry under another field's value", async () => {
    const [store] = await startWith({ fields: ["team"] });
    await usersBy({ fields: ["mail"] })
      .in(store)
      .put("bob", { mail: "red" });
    const old = usersBy({ fields: ["team"] }).in(store);
    expect(await old.check()).toMatchObject({ records: 2, entries: 1, problems: [] });
  });

  test("before the build, a put is refused if the new fields can't be indexed", async () => {
    const [store] = await startWith({ fields: ["team"] });
    const users = collection("users/", { indexes: { index: { fields: ["mail"] } } }).in(store);
    const value = { mail: { at: "home" }, team: "red" };
    await expect(users.put("bob", value)).rejects.toMatchObject({ code: "invalidValue" });
    await users.build();
    expect(await users.check()).toMatchObject({ records: 1, problems: [] });
  });

  test("before the build, an old field may lose its type, and an import may be repeated", async () => {
    const [store] = await startWith({ fields: ["team"] });
    const users = collection("users/", { indexes: { index: { fields: ["mail"] } } });
    const value = { mail: "bob", team: { name: "red" } };
    await users.in(store).put("bob", value);
    const { result } = await atomically(store.namespace("users/").as(bytes), (run) =>
      applyEdits(users.inEach("").declared, run, { edits: [{ id: "bob", value }] }),
    );
    expect(result.written).toBe(0);
    await users.in(store).build();
    expect(await users.in(store).check()).toMatchObject({ entries: 2, problems: [] });
  });

  test.for<[string, Index, Index]>([
    ["a raised version", exact(1), exact(2)],
    ["a move from a version to fields", exact(1), BY_MAIL],
    ["a move from a plain function to fields", exact(), BY_MAIL],
  ])("%s with equal keys fails no call", async ([, first, second]) => {
    const [store] = await startWith(first);
    let count = 1;
    for (const built of [second, first, second]) {
      for (const users of [first, second].map((index) => usersBy(index).in(store))) {
        count += 1;
        await users.put(`${count}`, { mail: `User${count}` });
        expect(await users.query("index").count()).toBe(count);
      }
      expect(await usersBy(built).in(store).build()).toEqual({ indexes: [], records: 0 });
    }
  });

  test("a build finds other keys beyond the sample, and then refuses the old code", async () => {
    const [store] = await startWith(exact(1));
    const old = usersBy(exact(1)).in(store);
    for (let id = 0; id < 20; id += 1) await old.put(`${id}`, { mail: `${id}` });
    await usersBy(lower(2)).in(store).build();
    await expect(old.put("twin", { mail: "Ada" })).rejects.toMatchObject(MISMATCH);
  });
});

describe("other fields outside defineFunctions", () => {
  interface Task {
    readonly owner?: string | undefined;
    readonly assignee?: string | undefined;
  }
  /** The recipe of docs/client/value-shapes.md. */
  const renaming = {
    encode: (task: Task) => json().encode({ ...task, owner: task.assignee }),
    decode: (stored: Uint8Array): Task => {
      const { owner, assignee } = json<Task>().decode(stored);
      return { assignee: owner ?? assignee };
    },
  };
  const tasksBy = (field: keyof Task, { unique = false, codec = json<Task>() } = {}) =>
    collection("tasks/", { codec, indexes: { index: { fields: [field], unique } } });
  type Tasks = Records<Task, "index">;
  const found = async (tasks: Tasks, equals: string) =>
    (await tasks.query("index", { equals }).list()).entries.map(({ key }) => key);
  const fill = async (tasks: Tasks, count: number, taskOf: (name: string) => Task) => {
    for (let id = 10; id < 10 + count; id += 1) await tasks.put(`${id}`, taskOf(`user${id}`));
  };
  const both = (name: string): Task => ({ owner: name, assignee: name });

  /** Returns a store whose index of `owner` has no records left. */
  async function startEmptied(unique = false): Promise<Store<string>> {
    const [store] = await startWith(BY_MAIL);
    await tasksBy("owner", { unique }).in(store).put("gone", { owner: "ada" });
    await tasksBy("owner", { unique }).in(store).delete("gone");
    return store;
  }

  test.for([0, 3, 20].flatMap((count) => [false, true].map((unique) => ({ count, unique }))))(
    "a rename fails no call of either release (records: $count, unique: $unique)",
    async ({ count, unique }) => {
      const store = await startEmptied(unique);
      const old = tasksBy("owner", { unique }).in(store);
      const renamed = tasksBy("assignee", { unique, codec: renaming });
      const tasks = renamed.in(store);
      await fill(old, count, (owner) => (owner === "user11" ? {} : { owner }));
      await fill(tasks, count, (assignee) => (assignee === "user11" ? {} : { assignee }));
      for (const [step, built] of [tasks, old, tasks, tasks].entries()) {
        await tasks.put(`new${step}`, { assignee: `ada${step}` });
        await old.update(`new${step}`, (task) => ({ ...task, owner: `bob${step}` }));
        await old.put(`old${step}`, { owner: `eve${step}` });
        for (const each of [old, tasks]) {
          expect(await found(each, `bob${step}`)).toEqual([`new${step}`]);
          expect(await found(each, `eve${step}`)).toEqual([`old${step}`]);
        }
        await atomically(store, (tx) => renamed.in(tx).query("index").count());
        const twin = () => tasks.put("twin", { assignee: "eve0" });
        if (unique) await expect(twin()).rejects.toMatchObject({ holder: "old0" });
        expect(await built.build()).toEqual({ indexes: [], records: 0 });
      }
    },
  );

  test.for([false, true])("an emptied collection needs no build (unique: %s)", async (unique) => {
    const store = await startEmptied(unique);
    const tasks = tasksBy("assignee", { unique }).in(store);
    expect(await found(tasks, "ada")).toEqual([]);
    await fill(tasks, 20, (assignee) => ({ owner: `not ${assignee}`, assignee }));
    expect(await found(tasks, "user29")).toEqual(["29"]);
    expect(await tasks.check()).toMatchObject({ entries: 20, problems: [] });
    const old = tasksBy("owner", { unique }).in(store);
    await expect(found(old, "user29")).rejects.toMatchObject(MISMATCH);
  });

  test.for<[string, (name: string) => Task]>([
    ["equal values", both],
    ["neither field", () => ({})],
  ])("first records with %s are no sign of a rename", async ([, taskOf]) => {
    const store = await startEmptied();
    const old = tasksBy("owner").in(store);
    const tasks = tasksBy("assignee").in(store);
    await fill(old, 20, taskOf);
    await old.put("last", { owner: "ada", assignee: "bob" });
    await tasks.put("0", { assignee: "eve" });
    await expect(found(tasks, "ada")).rejects.toMatchObject(MISMATCH);
    await tasks.delete("0");
    await expect(found(tasks, "ada")).rejects.toMatchObject(MISMATCH);
    await tasks.put("new", { owner: "bob", assignee: "ada" });
    expect(await found(old, "ada")).toEqual(["last"]);
    expect(await tasks.build()).toMatchObject({ indexes: ["index"] });
    expect(await found(tasks, "ada")).toEqual(["new"]);
    await expect(found(old, "ada")).rejects.toMatchObject(MISMATCH);
  });

  test.for([false, true])(
    "two fields that were equal in all records may part later (built: %s)",
    async (isBuilt) => {
      const store = await startEmptied();
      const old = tasksBy("owner").in(store);
      const tasks = tasksBy("assignee").in(store);
      await fill(old, 3, both);
      expect(await found(tasks, "user10")).toEqual(["10"]);
      if (isBuilt) await tasks.build();
      await fill(tasks, 20, both);
      await old.put("last", { owner: "ada", assignee: "bob" });
      expect([await found(tasks, "ada"), await found(tasks, "bob")]).toEqual([[], ["last"]]);
      await expect(found(old, "bob")).rejects.toMatchObject(MISMATCH);
    },
  );

  test("a record that the new fields can't index doesn't count as equal", async () => {
    const store = await startEmptied();
    await tasksBy("owner")
      .in(store)
      .put("1", { owner: "ada", assignee: {} as string });
    await expect(found(tasksBy("assignee").in(store), "ada")).rejects.toMatchObject(MISMATCH);
  });

  test.for(
    ["new", "built", "emptied"].flatMap((place) =>
      [false, true].map((unique) => ({ place, unique })),
    ),
  )(
    "after a rename, old code works among many records of new code (place: $place, unique: $unique)",
    async ({ place, unique }) => {
      const emptied = await startEmptied(unique);
      const store = place === "emptied" ? emptied : emptied.namespace("other/");
      const old = tasksBy("owner", { unique }).in(store);
      const tasks = tasksBy("assignee", { unique, codec: renaming }).in(store);
      if (place === "built") await tasks.build();
      await fill(tasks, 20, (assignee) => (assignee === "user10" ? {} : { assignee }));
      expect(await found(old, "user29")).toEqual(["29"]);
      await tasks.build();
      await old.put("last", { owner: "ada" });
      expect([await found(old, "ada"), await found(tasks, "ada")]).toEqual([["last"], ["last"]]);
    },
  );

  test("after a rename in records that are no JSON, new code finds old code's put", async () => {
    const [store] = await startWith(BY_MAIL);
    const reversed = (inner: Codec<Task>): Codec<Task> => ({
      encode: (task) => inner.encode(task).toReversed(),
      decode: (stored) => inner.decode(stored.toReversed()),
    });
    const tasks = tasksBy("assignee", { codec: reversed(renaming) }).in(store);
    await fill(tasks, 20, (assignee) => ({ assignee }));
    const old = tasksBy("owner", { codec: reversed(json()) }).in(store);
    await old.put("last", { owner: "ada" });
    expect(await found(tasks, "ada")).toEqual(["last"]);
  });

  test("old code notices a rename of a field that only updates set", async () => {
    const [store] = await startWith(BY_MAIL);
    const tasks = tasksBy("assignee", { codec: renaming }).in(store);
    await fill(tasks, 20, () => ({}));
    await fill(tasks, 20, (assignee) => ({ assignee }));
    expect(await found(tasksBy("owner").in(store), "user29")).toEqual(["29"]);
  });

  test("a hidden field that equals the indexed one in some records is no rename", async () => {
    const [store] = await startWith(BY_MAIL);
    const codec = {
      encode: (task: Task) => json().encode({ ...task, owner: "user10" }),
      decode: (stored: Uint8Array) => ({ assignee: json<Task>().decode(stored).assignee }),
    };
    await fill(tasksBy("assignee", { codec }).in(store), 20, (assignee) => ({ assignee }));
    await expect(found(tasksBy("owner").in(store), "user10")).rejects.toMatchObject(MISMATCH);
  });

  test("an update after a rename keeps a record's TTL, even if its writer's clock is ahead", async () => {
    const [store] = await startWith(BY_MAIL);
    const tasks = tasksBy("assignee", { codec: renaming }).in(store);
    await tasks.put("0", { assignee: "bob" });
    await tasksBy("owner").in(store).put("1", { owner: "ada" }, { ttl: 60 });
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 120_000 });
    onTestFinished(() => void vi.useRealTimers());
    await tasks.update("1", (task) => task);
    expect(await found(tasks, "ada")).toEqual(["1"]);
  });

  test("a put after a rename doesn't write the catalog, which its user may only read", async () => {
    const [store] = await startWith(BY_MAIL);
    const tasks = tasksBy("assignee", { codec: renaming }).in(store);
    await tasks.build();
    await fill(tasks, 2, (assignee) => ({ assignee }));
    expect(await store.get("tasks/catalog")).toMatchObject({ version: 1 });
  });

  test("a user who can't read the sample can put, but not query", async () => {
    const own = ["catalog", "index/", "records/bob", "manifests/bob"].map((key) => `tasks/${key}`);
    const users = { root: { password: "root" }, bob: { password: "bob", read: own, write: own } };
    await using cluster = await startTestCluster({ users });
    const old = tasksBy("owner").in(cluster.connect({ user: "root", password: "root" }));
    await old.put("1", { owner: "ada", assignee: "bob" });
    const tasks = tasksBy("assignee").in(cluster.connect({ user: "bob", password: "bob" }));
    await expect(found(tasks, "ada")).rejects.toMatchObject(MISMATCH);
    await tasks.put("bob", { owner: "bob", assignee: "ada" });
    expect(await found(old, "bob")).toEqual(["bob"]);
  });
});

test("a page with other fields than a declared collection's can't put", async () => {
  const [store] = await startWith({ fields: ["team"] });
  const functions = defineFunctions({ users: usersBy({ fields: ["team"] }) });
  const jobs = await runJobs(store, functions, { ...QUIET, untilEmpty: true });
  await jobs.done;
  const page = usersBy({ fields: ["mail"] }).in(store);
  await expect(page.put("bob", { mail: "bob" })).rejects.toMatchObject({ code: "indexMismatch" });
});

test("a duplicate from an old page is reported until it is corrected, and lookups work", async () => {
  const [store] = await startWith(exact(), "ada");
  const users = usersBy(lower(1)).in(store);
  await users.put("eve", { mail: "eve" });
  await using _jobs = await runJobs(store, defineFunctions({ users: usersBy(lower(1)) }), QUIET);
  await new Promise((resolve) => setTimeout(resolve, 8000));
  await usersBy(exact()).in(store).put("twin", { mail: "Ada" });
  await expect
    .poll(() => queueIn(store).counts(), { timeout: 30_000, interval: 1000 })
    .toMatchObject({ dead: 1 });

  expect(await users.query("index", { equals: "eve" }).count()).toBe(1);
  await users.put("bob", { mail: "Bob" });
  await expect(users.put("third", { mail: "ADA" })).rejects.toMatchObject({ code: "notUnique" });
  expect((await users.check()).problems).toMatchObject([{ kind: "duplicate", id: "twin" }]);
  await expect(users.build()).rejects.toMatchObject({ id: "ada", holder: "twin" });
  await users.delete("twin");
  await users.build();
  expect(await users.check()).toMatchObject({ entries: 3, problems: [] });
});

test.for<[string, Index, string]>([
  ["renamed", BY_MAIL, "byMail"],
  ["made idsOnly", { ...BY_MAIL, idsOnly: true }, "index"],
])(
  "a unique index that is %s admits no duplicate at any step, or on the way back",
  async ([, index, name]) => {
    const [store, worker] = await startWith(BY_MAIL);
    const pages = [usersBy(BY_MAIL).in(store), usersBy(index, name).in(store)];
    const { client } = worker.scope;
    const call = client.call.bind(client);
    const calls = vi.spyOn(client, "call").mockImplementation(async (request, options) => {
      await Promise.allSettled(pages.map((page) => page.put("twin", { mail: "Ada" })));
      return call(request, options);
    });
    for (const users of [usersBy(index, name), usersBy(BY_MAIL)]) {
      const jobs = await runJobs(worker, defineFunctions({ users }), {
        ...QUIET,
        untilEmpty: true,
      });
      await jobs.done;
      expect(await users.in(store).check()).toMatchObject({ records: 1, entries: 1, problems: [] });
    }
    expect(calls.mock.calls.length).toBeGreaterThan(20);
  },
);

test("a put whose index key is cut inside an emoji leaves the record as it was", async () => {
  const index: Index = { key: ({ mail }) => mail.slice(0, 3), version: 1 };
  const [store] = await startWith(index);
  await atomically(store, async (tx) => {
    await expect(usersBy(index).in(tx).put("ada", { mail: "Ad😀" })).rejects.toThrow("emoji");
  });
  const users = usersBy(index).in(store);
  await users.put("bob", { mail: "B😀" });
  expect(await users.get("ada")).toMatchObject({ mail: "Ada" });
  expect(await users.check()).toMatchObject({ entries: 2, problems: [] });
});
