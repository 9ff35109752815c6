/**
 * Each wrangler snippet of the manual gives the bindings that it names, when it is pasted into a Worker.
 *
 * @module-tag extended
 */
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse, stringify } from "smol-toml";
import { expect, onTestFinished, test } from "vitest";
import { UserProject } from "../../package/user-project.ts";
import { ROOT } from "../../runner/plan.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const WRANGLER = join(ROOT, "node_modules", "wrangler", "bin", "wrangler.js");
const WORKER = "export default {}; export class PeerObject {} export class LeaseHub {}";
const NAMES = /(?<=\b(?:binding|name) = ")[A-Z_]+(?=")|^QUORATE_\w+/gm;

const snippets = globSync("docs/**/*.md", { cwd: ROOT }).flatMap((page) => {
  const blocks = readFileSync(join(ROOT, page), "utf8").matchAll(/^```toml\n([^]*?)^```$/gm);
  return [...blocks].map(([, code = ""], position) => ({ page, position, code }));
});

test.for(snippets)("snippet $position of $page", async ({ code }) => {
  const project = new UserProject(makeTempDir("snippet"));
  onTestFinished(() => removeTempDir(project.folder));
  const config = { name: "app", compatibility_date: "2026-11-02", ...parse(code), main: "app.js" };
  expect(config, "the free plan rejects limits").not.toHaveProperty("limits");
  writeFileSync(project.path("wrangler.toml"), stringify(config));
  writeFileSync(project.path("app.js"), WORKER);
  const quiet = "WRANGLER_SEND_METRICS=false WRANGLER_HIDE_BANNER=true NO_COLOR=1";
  const output = await project.run(
    `${quiet} "${process.execPath}" "${WRANGLER}" deploy --dry-run 2>&1`,
  );
  expect(output).not.toContain("WARNING");
  const bound = output.match(/(?<=^env\.)\w+/gm) ?? [];
  expect(bound.sort()).toEqual(code.match(NAMES)?.sort());
});
