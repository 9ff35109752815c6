/** Declared collections in local workerd: a deploy, an eviction, and the commands that write records. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { WORKER_NAME } from "../../../node-runner/cli/dev/edge.ts";
import type { Admin } from "../../../shared/sdk/client/functions/admin.ts";
import { collection, connect, functionsOf } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { PATIENT, startServerless } from "../../edge/edge.ts";
import type { StrictEdge } from "../../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { type newRelease, oldTasks, tasks } from "../../support/task-releases.ts";

const WAIT = { timeout: 60_000, interval: 250 };
const MODULE = `--module=${join(import.meta.dirname, "..", "..", "support", "task-releases.ts")}`;
const dataDir = makeTempDir("collections");
let edge: StrictEdge;
let store: Store<string>;

async function deploy(release: "old" | "new"): Promise<void> {
  store?.close();
  await edge?.stop();
  const entry = join(import.meta.dirname, "..", "..", "worker", "apps", `tasks-${release}-app.ts`);
  edge = await startServerless(dataDir, { ...PATIENT, QUORATE_VOTERS: "1" }, { entry });
  store = connect({ edge: edge.url, timeoutMilliseconds: 30_000 });
}

async function quorate(...words: string[]): Promise<[code: number | undefined, text: string]> {
  let text = "";
  const take = (piece: string | Uint8Array): void => void (text += Buffer.from(piece).toString());
  const flags = [`--edge=${edge.url}`, "--command-timeout=30s"];
  const code = await runCommand([...words, ...flags], { out: take, err: take });
  return [code, text];
}

function fileWith(...lines: string[]): string {
  const path = join(dataDir, "input");
  writeFileSync(path, lines.join("\n"));
  return path;
}

async function untilSound(namespace: string): Promise<void> {
  await expect
    .poll(() => tasks.in(store.namespace(namespace)).check(), WAIT)
    .toMatchObject({ problems: [] });
}

beforeAll(async () => {
  await deploy("old");
  for (const namespace of ["", "teams/a/"])
    await oldTasks.in(store.namespace(namespace)).put("1", { title: "Milk" });
  await vi.waitUntil(() => store.get("tasks/verified"), WAIT);
  await vi.waitUntil(
    async () => (await store.count({ prefix: "quorate.indexes/held/" })) === 0,
    WAIT,
  );
  await deploy("new");
}, 180_000);

afterAll(async () => {
  store?.close();
  await edge?.stop();
  removeTempDir(dataDir);
});

test("after a deploy, the store brings the indexes of each namespace up to date by itself", async () => {
  for (const namespace of ["", "teams/a/"]) {
    await untilSound(namespace);
    const records = tasks.in(store.namespace(namespace));
    expect(await records.query("byStatus", { equals: "open" }).count()).toBe(1);
    await expect(records.put("2", { title: "Milk", status: "open" })).rejects.toMatchObject({
      holder: "1",
    });
  }
});

test("so it does in a namespace that old code creates afterwards", async () => {
  await oldTasks.in(store.namespace("teams/late/")).put("1", { title: "Milk" });
  await untilSound("teams/late/");
  await collection("tasks/").in(store.namespace("teams/bare/")).put("1", { title: "Milk" });
  await untilSound("teams/bare/");
});

test("a function's last error outlasts an eviction", async () => {
  await expect(functionsOf<typeof newRelease>(store).fail("boom")).rejects.toThrow("boom");
  const voter = { name: "quorate/0", webSockets: "hibernate" } as const;
  await edge.runtime.unsafeEvictDurableObject(WORKER_NAME, "PeerObject", voter);
  const errors = await functionsOf<Admin>(store)["quorate.errors"]("fail");
  expect(errors).toMatchObject([{ message: "boom", stack: expect.stringMatching(/^at /) }]);
});

test.for([
  ["the store's declaration", "teams/csv/", ["--collection=teams/csv/tasks/"]],
  ["a module", "", ["--collection=tasks", MODULE]],
] as const)("an import through %s names a bad line, and resumes", async ([, namespace, flags]) => {
  const rows = [
    "id;title;points",
    ...Array.from({ length: 40 }, (_, row) => `r${row};${row};${row},5`),
  ];
  const run = (last: string, ...more: string[]) =>
    quorate("import", fileWith(...rows, last), ...flags, ...more);
  expect(await run("z;Tea;many")).toEqual([
    3,
    expect.stringMatching(/line 42 .*points.*"many".*\nNothing was written/),
  ]);
  expect(await run("z;7;1")).toEqual([3, expect.stringMatching(/line 42 .*unique index "bySlug"/)]);
  expect(await run("z;Tea;1", "--dry-run")).toEqual([
    0,
    expect.stringContaining("1 records would be written, 40 as they were\n"),
  ]);
  expect(await run("z;Tea;1")).toEqual([
    0,
    expect.stringContaining("1 records written, 40 as they were\n"),
  ]);
  const found = await tasks.in(store.namespace(namespace)).query("bySlug", { equals: "7" }).first();
  expect(found?.value).toEqual({ title: "7", points: 7.5, status: "open" });
});

test("the commands for plain keys refuse those of a collection, and say how", async () => {
  const commands = [
    ["put", "tasks/records/1", "{}"],
    ["del", "tasks/records/1"],
    ["del", "tasks/records/", "--prefix"],
    ["incr", "tasks/records/9"],
    ["restore", "tasks/records/1@2"],
    ["import", fileWith('{"key":"tasks/records/9","value":"{}"}')],
  ];
  for (const command of commands) {
    const [code, text] = await quorate(...command);
    expect(text).toContain('quorate import --collection "tasks/"');
    expect(code).not.toBe(0);
  }
  expect(await tasks.in(store).check()).toMatchObject({ problems: [] });
  expect(await quorate("put", "music/records/1", "plain")).toEqual([0, "OK\n"]);
});

test("--raw writes anyway, and `collection repair --module` mends it", async () => {
  await quorate("put", "tasks/records/1", '{"title":"Cream"}', "--raw");
  expect(await quorate("collection", "repair", "tasks", MODULE)).toEqual([
    0,
    "indexes built: 0, records repaired: 1\n",
  ]);
});

test.for(["subtasks/", "teams/*/tasks/"])(
  "`import` and `repair` with --module refuse the prefix %s",
  async (prefix) => {
    const result = await quorate(
      "import",
      fileWith("id,title", "1,Tea"),
      "--collection",
      prefix,
      MODULE,
    );
    const refusal = [128, expect.stringContaining("name one namespace")];
    expect(result).toEqual(refusal);
    expect(await quorate("collection", "repair", prefix, MODULE)).toEqual(refusal);
    expect(await store.count({ prefix })).toBe(0);
  },
);

test("an export imports whole, and over newer records it asks for a repair", async () => {
  const [, text] = await quorate("export", "teams/a/", "--prefix");
  const file = fileWith(...text.split("\n").filter((line) => line.startsWith("{")));
  expect((await quorate("del", "teams/a/tasks/", "--prefix"))[0]).toBe(0);
  expect((await quorate("import", file))[0]).toBe(0);
  await tasks.in(store.namespace("teams/a/")).put("1", { title: "Newer", status: "open" });
  expect(await quorate("import", file)).toEqual([
    1,
    expect.stringContaining('collection repair "teams/a/tasks/"'),
  ]);
  expect((await quorate("collection", "repair", "teams/a/tasks/"))[0]).toBe(0);
  await untilSound("teams/a/");
});

test("`run` prints a function's result or its error", async () => {
  const [, before] = await quorate("run", "countSlugs");
  expect(await quorate("run", "save", '["run", "From a shell"]')).toEqual([0, ""]);
  expect(await quorate("run", "countSlugs")).toEqual([0, `${Number(before) + 1}\n`]);
  expect(await quorate("run", "fail", '"boom"')).toEqual([1, expect.stringContaining("boom")]);
  expect(await quorate("run", "absent")).toEqual([1, expect.stringContaining("absent")]);
  expect(await quorate("run")).toEqual([0, "save\ncountSlugs (read-only)\nfail\n"]);
});

test("a copy from older code gets this release's indexes, and the app works after a reset", async () => {
  const source = oldTasks.in(store.namespace("source/"));
  await source.put("first", { title: "First" });
  await Promise.all(
    Array.from({ length: 150 }, (_, id) => source.put(`${id}`, { title: `T${id}` })),
  );
  const [, text] = await quorate("export", "source/", "--prefix");
  const file = fileWith(...(text.replaceAll("source/", "").match(/^\{.*/gm) ?? []));
  expect((await quorate("import", file, "--replace", "--without-jobs", "--yes"))[0]).toBe(0);
  await untilSound("");
  expect(await quorate("run", "countSlugs")).toEqual([0, "151\n"]);
  await quorate("reset", "--yes");
  expect(await quorate("run", "countSlugs")).toEqual([0, "0\n"]);
  await quorate("run", "save", '["1", "First"]');
  expect(await quorate("run", "countSlugs")).toEqual([0, "1\n"]);
});
