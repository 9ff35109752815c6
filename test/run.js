/**
 * The entry point of `npm test` and `npm run test:all`. It installs the dependencies if needed and starts
 * `test/runner/main.ts`. It is plain JavaScript because it must refuse an older Node.
 */
import { spawnSync } from "node:child_process";
import { delimiter, join } from "node:path";
import { ensureInstalled } from "../node-runner/bin/install.js";
import { requireSupportedNode } from "../node-runner/bin/node-version.js";
import { projectRoot } from "../node-runner/bin/project-root.js";

requireSupportedNode();
ensureInstalled();

// Every bundle of the edge imports the console's page. Building it needs the installed esbuild.
const { ensureConsole } = await import("../node-runner/bin/console.js");
ensureConsole();

const main = join(projectRoot, "test", "runner", "main.ts");
const bin = join(projectRoot, "node_modules", ".bin");
const { status } = spawnSync(process.execPath, [main, ...process.argv.slice(2)], {
  cwd: projectRoot,
  stdio: "inherit",
  env: { ...process.env, PATH: `${bin}${delimiter}${process.env.PATH}` },
});
process.exitCode = status ?? 1;
