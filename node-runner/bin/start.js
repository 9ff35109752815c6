/**
 * The entry point of `npm start`. It installs what it runs and builds the package if needed, then
 * starts a local cluster and the edge. It is plain JavaScript because it must refuse an older Node, and
 * its help works before anything is installed.
 */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { ensureBuilt } from "./build-state.js";
import { ensureRuntime } from "./install.js";
import { requireSupportedNode } from "./node-version.js";
import { projectRoot } from "./project-root.js";
import { START_HELP } from "./start-help.js";

const args = process.argv.slice(2);
if (args.includes("--help") || args.includes("-h")) {
  process.stdout.write(`${START_HELP}\n`);
  process.exit(0);
}
requireSupportedNode();
const taken = optionsTakenByNpm();
if (taken.length > 0) {
  process.stderr.write(
    `quorate: npm took ${taken.join(", ")} for itself. ` +
      "Put options after two dashes: npm start -- --members=1 --port=4000\n",
  );
  process.exit(1);
}
ensureRuntime();

/**
 * Returns the options that npm consumed, as in `npm start --members=1`, which would silently start
 * three members.
 */
function optionsTakenByNpm() {
  const { env } = process;
  if (env.npm_lifecycle_event !== "start") return [];
  const names = ["members", "port", "edge-port", "data-dir", "serverless"];
  const given = names.filter((name) => env[`npm_config_${name.replace("-", "_")}`] !== undefined);
  // npm turns `--no-edge` into an empty `edge`.
  return [...given, ...(env.npm_config_edge === "" ? ["no-edge"] : [])].map((name) => `--${name}`);
}

// Programs in the clone, such as the README's, import `quorate/client` from the build.
ensureBuilt();
// This import comes after the installation, because building the page needs esbuild.
const { ensureConsole } = await import("./console.js");
ensureConsole();

const main = join(projectRoot, "node-runner", "cli", "dev", "main.ts");
await import(pathToFileURL(main).href);
