/**
 * Follows docs/move/deno-kv.md word for word, against `quorate dev` with a serverless store. Only
 * the page's addresses are replaced, by local ones.
 */
import { execFile } from "node:child_process";
import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect } from "../../../shared/sdk/client/index.ts";
import { bytes } from "../../../shared/sdk/client/data/values.ts";
import { Child } from "../../support/processes/child.ts";
import { MAIN } from "../../support/processes/cluster.ts";
import { runQuorate } from "../../support/processes/command.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");
const PAGE = readFileSync(join(ROOT, "docs", "move", "deno-kv.md"), "utf8");
const BLOCKS = [...PAGE.matchAll(/^```\w+\n(.*?)^```/gms)].map(([, code = ""]) => code);
const DAY_SECONDS = 86_400;
const folder = makeTempDir("deno-kv-page");
let dev: Child;
let edge: string;
/** The URL that `--deno-kv-port` prints. */
let url: string;

beforeAll(async () => {
  const [edgePort, port] = await freePorts(2);
  const [, flags = ""] = /`npx quorate (dev [^`]*)`/.exec(PAGE) ?? [];
  dev = await Child.start({
    command: process.execPath,
    args: [MAIN, ...flags.replace("4512", `${port}`).split(" ")].concat(
      "--serverless",
      `--edge-port=${edgePort}`,
      `--data-dir=${join(folder, "data")}`,
    ),
    cwd: folder,
    readyText: "quorate is ready",
    readyMilliseconds: 200_000,
  });
  edge = `http://127.0.0.1:${edgePort}`;
  url = /Deno KV serves on (\S+)/.exec(dev.log)?.[1] ?? "";
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"));
  for (const name of ["main.js", "client.mjs", "copy.js"])
    writeFileSync(join(folder, name), block(`// ${name}`));
}, 240_000);

afterAll(async () => {
  await dev?.stop();
  removeTempDir(folder);
});

/** Returns the page's code block that contains the text. */
function block(text: string): string {
  const code = (BLOCKS.find((each) => each.includes(text)) ?? expect.unreachable(text))
    .replace("https://api.deno.com/databases/ID/connect", `${url}/hosted`)
    .replace("https://edge.example.com/deno-kv", url)
    .replace("https://edge.example.com", edge)
    .replace("npx quorate", `"${process.execPath}" "${MAIN}"`);
  expect(code).not.toContain("https:");
  return code;
}

function shell(script: string): Promise<{ stdout: string; stderr: string }> {
  const env = {
    PATH: [join(ROOT, "node_modules", "deno"), process.env["PATH"]].join(delimiter),
    QUORATE_TOKEN: "new",
    OLD_TOKEN: "old",
    DENO_NO_UPDATE_CHECK: "1",
    DENO_DIR: join(folder, "deno"),
    NO_COLOR: "1",
  };
  return promisify(execFile)("bash", ["-ec", script], { cwd: folder, env, timeout: 100_000 });
}

/** Runs the code in Deno with `kv` open at the path, and returns what it prints. */
async function inDeno(path: string, code: string): Promise<string> {
  const opening = `const kv = await Deno.openKv(${JSON.stringify(path)});`;
  writeFileSync(join(folder, "own.js"), `${opening}\n${code}\nDeno.exit();`);
  const flags = "--unstable-kv --allow-net=127.0.0.1 --allow-env --allow-read --allow-write";
  return (await shell(`DENO_KV_ACCESS_TOKEN=any deno run ${flags} own.js`)).stdout;
}

/** Writes an app's data: each kind of value, the largest size, many keys, and expiries. */
const FILL = `
  await kv.set(["binary", Uint8Array.of(0, 255)], Uint8Array.of(2, 0, 255));
  await kv.set(["object", -1.5, 2n, true], { at: new Date(0), tags: new Set(["é"]) });
  await kv.set(["count"], new Deno.KvU64(2n ** 64n - 2n));
  for (let n = 0; n < 20; n += 1)
    await kv.set(["large", n], Uint8Array.from({ length: 65536 }, (_, at) => at * n));
  for (const part of [0, 1]) {
    const many = kv.atomic();
    for (let n = 0; n < 600; n += 1) many.set(["many", part, n], n);
    await many.commit();
  }
  for (const part of [1, 2]) {
    const sessions = kv.atomic();
    for (let n = 0; n < 100; n += 1) sessions.set(["sessions", n, part], n, { expireIn: part * 3e6 });
    await sessions.commit();
  }`;
const LIST = `
  for await (const { key, value } of kv.list({ prefix: [] }, { batchSize: 500 })) {
    if (["visits", "expired"].includes(key[0])) continue;
    const digest = value instanceof Uint8Array && await crypto.subtle.digest("SHA-256", value);
    console.log(key, digest ? new Uint8Array(digest).join() : value);
  }`;

/** Returns the seconds left of each lease in the default database, with its number of keys. */
async function expiries(): Promise<{ seconds: number; keys: number }[]> {
  await using store = connect({ edge, timeoutMilliseconds: 60_000 });
  const { entries } = await store.as(bytes).list({ prefix: "deno-kv/default/" });
  const found = [];
  for (const lease of new Set(entries.map((entry) => entry.lease))) {
    if (lease === 0n) continue;
    const body = JSON.stringify({ ID: `${lease}` });
    const response = await fetch(`${edge}/v3/lease/timetolive`, { method: "POST", body });
    const { TTL } = (await response.json()) as { TTL: string };
    const keys = entries.filter((entry) => entry.lease === lease);
    found.push({ seconds: Number(TTL), keys: keys.length });
  }
  return found.sort((a, b) => a.seconds - b.seconds);
}

async function clear(): Promise<void> {
  await using store = connect({ edge, timeoutMilliseconds: 60_000 });
  await store.delete({ prefix: "deno-kv/default/" });
}

test("an unchanged app and npm's client both work at the printed URL", async () => {
  expect((await shell(block("DENO_KV_DEFAULT_PATH"))).stdout).toBe("[Deno.KvU64: 1n]\n");
  expect((await shell(`"${process.execPath}" client.mjs`)).stdout).toContain("1n");
});

test("import copies Deno's SQLite file with its expiries", { timeout: 120_000 }, async () => {
  // The program exits without closing the file, so its writes are still in the write-ahead log.
  const last = `await kv.enqueue("later", { delay: 1e6 }); await kv.set(["expired"], 1, { expireIn: 1e6 });`;
  const original = await inDeno("old.sqlite3", `${FILL}\n${LIST}\n${last}`);
  using file = new DatabaseSync(join(folder, "old.sqlite3"));
  file.exec(
    `UPDATE kv SET expiration_ms = 1 WHERE k = x'02${Buffer.from("expired").toString("hex")}00'`,
  );
  const { stdout, stderr } = await shell(block("import old.sqlite3"));
  expect(stdout).toBe("1423 keys written, 0 as they were, 1 expired\n");
  expect(stderr).toContain("1 queue messages are not imported");
  expect(await inDeno(url, LIST)).toBe(original);
  expect(await expiries()).toEqual([
    { seconds: expect.closeTo(3000, -3), keys: 100 },
    { seconds: expect.closeTo(6000, -3), keys: 100 },
  ]);
  const sum = `await kv.atomic().sum(["count"], 3n).commit(); console.log((await kv.get(["count"])).value);`;
  expect(await inDeno(url, sum)).toBe("[Deno.KvU64: 1n]\n");
  await clear();
});

test(
  "the script copies a hosted database, and its sessions expire",
  { timeout: 120_000 },
  async () => {
    const original = await inDeno(`${url}/hosted`, `${FILL}\n${LIST}`);
    await shell(block("--allow-env copy.js"));
    expect(await inDeno(url, LIST)).toBe(original);
    const leases = await expiries();
    expect(leases.reduce((sum, { keys }) => sum + keys, 0)).toBe(200);
    for (const { seconds } of leases) expect(seconds).toBeCloseTo(DAY_SECONDS, -3);
  },
);

test("import takes the database's name, and says what is wrong with its input", async () => {
  const [small, other, json] = ["small.db", "other.db", "keys.json"].map((name) =>
    join(folder, name),
  );
  await inDeno("small.db", `await kv.set(["a"], "b");`);
  using foreign = new DatabaseSync(other as string);
  foreign.exec("CREATE TABLE users (name)");
  writeFileSync(json as string, '{"key":"a","value":"b"}');
  const run = (path = "", name = "app") =>
    runQuorate(["import", path, `--edge=${edge}`, `--deno-kv-database=${name}`]);
  expect((await run(small, "a/b")).err).toContain("--deno-kv-database must be a name");
  expect((await run(other)).err).toContain("can't be read as a database of Deno KV");
  expect((await run(json)).err).toContain("needs the path of Deno KV's SQLite file");
  expect((await run(small)).code).toBe(0);
  expect(await inDeno(`${url}/app`, `console.log((await kv.get(["a"])).value);`)).toBe("b\n");
});
