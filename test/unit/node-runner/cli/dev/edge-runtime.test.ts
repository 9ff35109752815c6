/** Which runtime `quorate dev` chooses for the edge, by a project's packages and its Node. */
import { mkdirSync, realpathSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { chooseEdgeRuntime } from "../../../../../node-runner/cli/project/edge-runtime.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";

let project: string;
beforeEach(() => void (project = realpathSync(makeTempDir("runtime"))));
afterEach(() => removeTempDir(project));

function install(path: string, version: string): string {
  const folder = join(project, "node_modules", path);
  mkdirSync(folder, { recursive: true });
  const manifest = { version, engines: { node: ">=26.3.0" } };
  writeFileSync(join(folder, "package.json"), JSON.stringify(manifest));
  return folder;
}

const choose = (node: string, folder = project) => chooseEdgeRuntime(folder, node, false);

test("without miniflare it is Node, and the remedy installs it", () => {
  expect(choose("26.10.0")).toMatchObject({ remedy: "npm install --save-dev miniflare" });
});

test("miniflare is found from a subfolder, unless it needs a newer Node or is too old", () => {
  const folder = install("miniflare", "5.1.0");
  expect(choose("26.3.0", join(project, "src"))).toEqual({ kind: "miniflare", folder });
  expect(choose("26.2.0")).toMatchObject({ reason: expect.stringContaining("needs Node 26.3") });
  install("miniflare", "3.20250718.0");
  expect(choose("26.10.0")).toMatchObject({ reason: expect.stringContaining("too old") });
});

test("wrangler's miniflare is found where pnpm keeps it", () => {
  const folder = install(".pnpm/w/node_modules/miniflare", "5.1.0");
  const wrangler = install(".pnpm/w/node_modules/wrangler", "4.1.0");
  symlinkSync(wrangler, join(project, "node_modules", "wrangler"), "junction");
  expect(choose("26.10.0")).toEqual({ kind: "miniflare", folder });
});
