/** The commands for an app's jobs and data, at a member. `test/package/day-two.ts` runs them through an edge. */
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { calledBy, runCommand } from "../../../node-runner/cli/commands.ts";
import { cbor } from "../../../shared/sdk/client/cbor.ts";
import { JobQueue, collection, connect, schedule } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { scores } from "../../support/scores.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");
const SCORES = ["--collection=scores", `--module=${join(ROOT, "test/support/scores.ts")}`];
const WAIT = { timeout: 30_000 };
const NEXT_YEAR = { nextRun: (after: Date) => new Date(after.getFullYear() + 2, 0) };
/** The app's own keys, which resemble a queue's. */
const LOOKALIKES = ["mail/ids/7", "mail/ready/A17", "settings/cron", "staff/workers/12"];
const folder = makeTempDir("app-tasks");
let cluster: Cluster;
let store: Store<string>;

beforeAll(async () => {
  cluster = await startQuorate({ members: 1 });
  store = connect({ endpoints: `http://${cluster.addresses[0]}`, timeoutMilliseconds: 30_000 });
});
beforeEach(() => store.delete({ all: true }));
afterAll(async () => {
  store?.close();
  await cluster?.stop();
  removeTempDir(folder);
});

interface Ran {
  readonly code: number | undefined;
  readonly out: string;
  readonly err: string;
}

async function run(words: readonly string[]): Promise<Ran> {
  const texts = { out: "", err: "" };
  const code = await runCommand([...words, "--command-timeout=30s"], {
    out: (piece) => void (texts.out += Buffer.from(piece).toString()),
    err: (piece) => void (texts.err += piece),
  });
  return { code, ...texts };
}

function quorate(...words: string[]): Promise<Ran> {
  return run([...words, `--endpoints=${cluster.addresses[0]}`]);
}

function fileWith(text: string, name = "input"): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

async function keys(): Promise<string[]> {
  return (await store.list({ all: true })).entries.map(({ key }) => key);
}

async function addDeadLetters(name: string, errors: readonly string[]): Promise<void> {
  const queue = new JobQueue(store, name);
  await store.txn({ do: errors.map((error) => queue.job(error)) });
  const options = { attempts: 1, untilEmpty: true, onError: () => undefined };
  await queue.work(({ value }) => Promise.reject(new Error(value)), options).done;
}

test("dead letters are grouped by error, and retried by error, by queue or all", async () => {
  const missing = Array.from({ length: 20 }, (_, id) => `no user ${1000 + id}`);
  await addDeadLetters("mail", ["status 500", "status 404", ...missing]);
  await addDeadLetters("teams/a/sync", ["status 500"]);
  const { out } = await quorate("jobs", "dead");
  expect(out).toContain("app-tasks.test.ts");
  expect(out.match(/^\S.*/gm)).toEqual([
    "mail: 20 failed with: no user *",
    "mail: 1 failed with: status 500",
    "mail: 1 failed with: status 404",
    "teams/a/sync: 1 failed with: status 500",
  ]);
  expect((await quorate("jobs", "retry", "--error=no user *")).out).toMatch(/^20 of 23 /);
  expect((await quorate("jobs", "retry", "mail")).out).toMatch(/^2 of 2 /);
  expect((await quorate("jobs", "retry")).out).toMatch(/^1 of 1 /);
  expect((await quorate("jobs", "list", "mail")).out).toBe(
    "mail: 22 ready, 0 later, 0 running, 0 dead\n",
  );
  expect((await quorate("jobs", "dead", "male")).err).toContain("doesn't exist");
});

test("a copy without jobs has only the app's keys, and a plain import warns", async () => {
  for (const key of LOOKALIKES) await store.put(key, "");
  const { out: data } = await quorate("export");
  await addDeadLetters("mail", ["bounced"]);
  const mail = new JobQueue(store, "mail");
  await mail.add("urgent", { priority: -1, id: "a/b-c" });
  await mail.add("reminder", { delaySeconds: 600, debounce: "ada" });
  const yearly = await schedule(store, "yearly", NEXT_YEAR, () => undefined);
  const all = fileWith((await quorate("export")).out);
  const { out: filtered } = await quorate("export", "--without-jobs");
  await yearly.stop();
  expect(filtered).toBe(data);

  await store.delete({ all: true });
  await store.put("stale", "");
  await quorate("import", all, "--replace", "--without-jobs", "--yes");
  expect(await keys()).toEqual(LOOKALIKES);
  const { err } = await quorate("import", all);
  expect(err.match(/Warning.*queue mail.*--without-jobs/g)).toHaveLength(1);
  expect((await quorate("export", "mail/", "--prefix")).out).toMatch(/bounced.*reminder.*urgent/s);
});

test("a reset keeps schedules, workers and quotas, and the history has the rest", async () => {
  await using _yearly = await schedule(store, "yearly", NEXT_YEAR, () => undefined);
  const mail = new JobQueue(store, "mail");
  const sent: string[] = [];
  await using _worker = mail.work(({ value }) => void sent.push(value));
  await quorate("quota", "set", "mail/", "--max-keys=100");
  await expect.poll(async () => (await keys()).join().match(/\/alive\//g), WAIT).toHaveLength(2);
  const registered = await keys();
  for (const key of [...LOOKALIKES, "\0", "yearly/report", "\uffff"]) await store.put(key, "");
  await mail.add("never", { delaySeconds: 600 });

  const { out, err } = await quorate("reset", "--yes");
  expect(out).toBe("8 keys deleted\n");
  expect(await keys()).toEqual(registered);
  expect((await quorate("quota", "list")).out).toContain("mail/");
  expect((await quorate("export", /--rev=\d+/.exec(err)?.[0] ?? "")).out).toContain("never");
  await mail.add("welcome");
  await expect.poll(() => sent, WAIT).toEqual(["welcome"]);
});

test.for([
  { reply: "y\n", isTTY: true, left: [] },
  { reply: "\n", isTTY: true, left: ["a"] },
  { reply: "", isTTY: true, left: ["a"] },
  { reply: "y\n", isTTY: false, left: ["a"] },
])("a reset names its target and asks: %j", async ({ reply, isTTY, left }) => {
  await store.put("a", "1");
  const input = Object.assign(new PassThrough().end(reply), { isTTY });
  const stdin = vi.spyOn(process, "stdin", "get").mockReturnValue(input as never);
  onTestFinished(() => stdin.mockRestore());
  expect((await quorate("reset")).err).toContain(`at ${cluster.addresses[0]}`);
  expect(await keys()).toEqual(left);
});

test("--yes doesn't apply to a target in a variable, and `res` still means `restore`", async () => {
  await store.put("a", "1");
  vi.stubEnv("ETCDCTL_ENDPOINTS", cluster.addresses[0]);
  expect((await run(["reset", "--yes"])).err).toContain("ETCDCTL_ENDPOINTS");
  expect(await keys()).toEqual(["a"]);
  expect(calledBy(["res"])?.commands[0]?.name).toBe("restore");
});

const GOOD = '{"key":"b","value":"2"}\n';

test.for([
  ["is empty", "", "--yes"],
  ["line 2", `${GOOD}{"key":`, "--yes"],
  ["too large", GOOD + JSON.stringify({ key: "c", value: "x".repeat(1_700_000) }), "--yes"],
  ["TTL", `${GOOD}{"key":"c","value":"","ttl":99000000000}`, "--yes"],
  ["excludes", GOOD, "--stream"],
  ["would be deleted", GOOD, "--dry-run"],
  ["confirm with --yes", GOOD, "--yes=false"],
] as const)("a replacement changes nothing, and says %j", async ([message, input, flag]) => {
  await store.put("a", "1");
  const { out, err } = await quorate("import", fileWith(input), "--replace", flag);
  expect(out + err).toContain(message);
  expect(await keys()).toEqual(["a"]);
});

test("a collection's export replaces it exactly, unless the file is bad", async () => {
  const ada = { player: "ada", points: 1, id: "her own" };
  await scores.in(store).put("é/1", ada);
  const before = await quorate("export");
  const { out } = await quorate("export", "--collection=scores/");
  expect(JSON.parse(out)).toEqual({ $recordId: "é/1", ...ada });
  await scores.in(store).put("2", { player: "grace", points: 2 });
  const replace = (text: string): Promise<Ran> =>
    quorate("import", fileWith(text), ...SCORES, "--replace", "--yes");
  for (const bad of ["[]", `${out}{`, out + out.replace("é", "twin")]) {
    expect((await replace(bad)).code).toBe(3);
    expect(await scores.in(store).get("2")).toBeDefined();
  }
  expect((await replace(out)).out).toContain("1 records deleted");
  expect((await quorate("export")).out).toBe(before.out);
  expect((await quorate("export", "--collection=scor")).err).toContain("no collection");
  await collection("lists/").in(store).put("1", [1]);
  expect((await quorate("export", "--collection=lists/")).err).toContain("not an object");
});

test("an exported number beyond 2^53 is imported as a number", async () => {
  await scores.in(store).put("1", { player: "ada", points: 1.7e18 });
  const { out } = await quorate("export", "--collection=scores/");
  await quorate("import", fileWith(out), ...SCORES);
  expect((await scores.in(store).get("1"))?.points).toBe(1.7e18);
  await quorate("import", fileWith(out.replace("0}", "1}")), ...SCORES);
  expect((await scores.in(store).get("1"))?.points).toBe("1700000000000000001");
});

test("an export warns of the records that an import would change", async () => {
  const client = join(ROOT, "shared/sdk/client");
  const module = fileWith(
    `import { collection } from "${client}/index.ts";
     import { cbor } from "${client}/cbor.ts";
     export const files = collection("files/", { codec: cbor() });`,
    "files.mjs",
  );
  const files = collection("files/", { codec: cbor() }).in(store);
  await files.put("a", { size: 1 });
  await files.put("b", { created: new Date(0) });
  await files.put("c", { content: Uint8Array.of(1) });
  const { err } = await quorate("export", "--collection=files", `--module=${module}`);
  expect(err).toMatch(/wouldn't restore 2 of them, such as "b".*export files\/ --prefix/);
});

test("the check before a deploy passes new indexes, and finds bad records in each namespace", async () => {
  const module = `--module=${join(ROOT, "test/support/task-releases.ts")}`;
  const check = (...more: string[]): Promise<Ran> =>
    quorate("collection", "check", module, ...more);
  expect(await check()).toMatchObject({
    code: 1,
    err: expect.stringContaining("no collection has"),
  });
  const tasks = collection("tasks/").in(store.namespace("teams/a/"));
  await tasks.put("1", { title: "Milk" });
  expect((await check()).code).toBe(0);
  await tasks.put("2", { name: "Tea" });
  const invalid = { code: 1, out: expect.stringContaining('"2" is invalid: title') };
  expect(await check()).toMatchObject(invalid);
  expect(await check("teams/a/tasks/", "--records-only")).toMatchObject(invalid);
  for (const id of ["1", "2"])
    await collection("scores/").in(store).put(id, { player: "ada", points: 1 });
  expect((await check(...SCORES.slice(1))).out).toContain('"2" has the same key as "1"');
});

test("--module loads TypeScript in a CommonJS package, and with esbuild what Node can't", async () => {
  await scores.in(store).put("1", { player: "ada", points: 1 });
  fileWith('{ "type": "commonjs" }', "package.json");
  fileWith(`export * from ${JSON.stringify(join(ROOT, "test/support/scores.ts"))};`, "data.ts");
  const check = (name: string, code: string): Promise<Ran> =>
    quorate("collection", "check", "scores/", `--module=${fileWith(code, name)}`);
  expect(await check("plain.ts", 'export * from "./data.ts";')).toMatchObject({ code: 0, err: "" });
  mkdirSync(join(folder, "node_modules"));
  symlinkSync(join(ROOT, "node_modules/esbuild"), join(folder, "node_modules/esbuild"));
  expect(await check("bare.ts", 'export * from "./data";')).toMatchObject({ code: 0, err: "" });
});

test.for([
  [["pay", "ada"], "must be JSON"],
  [["pay", "1", "2"], "one JSON array"],
  [["pay"], "--edge"],
] as const)("run %j says what to do", async ([words, advice]) => {
  expect((await quorate("run", ...words)).err).toContain(advice);
});
