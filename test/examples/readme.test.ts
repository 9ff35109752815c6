/**
 * Runs the README's snippets as they are printed there, against a serverless store in workerd.
 *
 * @module-tag quick
 */
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { build } from "esbuild";
import { Miniflare, convertV4MiniflareOptions } from "miniflare";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { FROM_SOURCES, PACKAGE_SOURCES } from "../support/package-sources.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";

const readme = readFileSync(join(import.meta.dirname, "../../README.md"), "utf8");
const snippets = [...readme.matchAll(/```[jt]s\n([^]*?)```/g)].map(([, code = ""]) => code);
const [ownWorker = "", quickStart = ""] = snippets;

const folder = makeTempDir("readme");
afterAll(() => removeTempDir(folder));

/** Starts a Worker with the given source and a `PEER` binding. Returns its URL. */
async function startWorker(source: string): Promise<URL> {
  const { outputFiles } = await build({
    stdin: { contents: source, loader: "ts", resolveDir: folder },
    alias: Object.fromEntries(PACKAGE_SOURCES),
    external: ["cloudflare:*", "node:*", "#console-page"],
    conditions: ["workerd"],
    bundle: true,
    format: "esm",
    write: false,
  });
  const worker = new Miniflare(
    convertV4MiniflareOptions({
      cf: false,
      modules: [{ type: "ESModule", path: "index.js", contents: outputFiles[0]?.text ?? "" }],
      compatibilityDate: "2026-11-02",
      compatibilityFlags: ["nodejs_compat"],
      durableObjects: { PEER: { className: "PeerObject", useSQLite: true } },
    } as unknown as Parameters<typeof convertV4MiniflareOptions>[0]),
  );
  onTestFinished(() => worker.dispose());
  return worker.ready;
}

test("every program of the README has a test here", () => {
  expect(snippets).toHaveLength(2);
});

test("the quick start prints what its comment says, and exits by itself", async () => {
  const { origin } = await startWorker('export { default, PeerObject } from "quorate/edge";');
  const script = join(folder, "hello.mjs");
  writeFileSync(script, quickStart.replace("http://127.0.0.1:8787", origin));
  const args = [...FROM_SOURCES, script];
  const printed = await promisify(execFile)(process.execPath, args, { timeout: 60_000 });
  expect(printed).toMatchObject({ stdout: /\/\/ (.*\n)$/.exec(quickStart)?.[1], stderr: "" });
});

test("the Worker counts its visits", async () => {
  const url = await startWorker(ownWorker);
  expect(await (await fetch(url)).text()).toBe("visit 1");
  expect(await (await fetch(url)).text()).toBe("visit 2");
});
