/**
 * `npm run build`: compiles the published package into `dist/`. It emits one module and declaration
 * per source file, so that bundlers can tree-shake, bundles of the same entries for tests in
 * workerd, CommonJS copies of the client and the test cluster, and the libraries of `vendor.js`.
 *
 * It is plain JavaScript because npm also runs it at installation and at the first `npx quorate`,
 * where it must refuse an older Node. There it runs with `--lenient`, which doesn't check types and skips
 * the build if `dist/` is current. A git dependency is built with the root's `devDependencies` alone.
 */
import { spawnSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { BUILT_MANIFEST, beginBuild } from "./build-state.js";
import { bundle, bundleEntries, bundleWorker, licensesOf } from "./bundle.js";
import { CONSOLE_PAGE, buildConsole } from "./console.js";
import { addTools, ensureInstalled, ensureRuntime, isGitDependency } from "./install.js";
import { requireSupportedNode } from "./node-version.js";
import { vendorLibraries } from "./vendor.js";

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
const dist = join(root, "dist");
const manifest = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
const isLenient = process.argv.includes("--lenient");
const TERMINAL = process.platform === "win32" ? "\\\\.\\CONOUT$" : "/dev/tty";

/** npm hides the output of a dependency's scripts, so the progress of such a build goes to the terminal itself. */
function report(step) {
  const line = `quorate: ${step}\n`;
  process.stderr.write(line);
  if (!isGitDependency() || process.stderr.isTTY) return;
  try {
    // The escape sequence erases npm's spinner.
    writeFileSync(TERMINAL, `\r\u001b[K${line}`, { flag: "r+" });
  } catch {
    // The process has no terminal, as in CI.
  }
}

/** The exit code with which tsc reports errors, although it has written all its files. */
const ERRORS_BUT_EMITTED = 2;

function compile(project) {
  const tsc = join(root, "node_modules", "typescript", "bin", "tsc");
  const args = [tsc, "-p", project, ...(isLenient ? ["--noCheck"] : [])];
  const run = spawnSync(process.execPath, args, { cwd: root, stdio: "inherit" });
  if (run.status === 0) return;
  process.stderr.write(`quorate: the build of ${project} failed\n`);
  // After any other failure files are missing. The wrapper of a compiler that was killed exits with 1.
  if (!isLenient || run.status !== ERRORS_BUT_EMITTED) process.exit(1);
}

/** Each `lib` that an app's older settings may lack, with the names that need it. */
const NEWER_LIBS = [
  { name: "esnext.disposable", uses: /\b(Async)?Disposable\b|Symbol\.(asyncD|d)ispose\b/ },
  { name: "es2022.error", uses: /\bErrorOptions\b/ },
  // In older compilers, `es2022.error` uses `AggregateError` without referencing its `lib`.
  { name: "es2021.promise", uses: /\bErrorOptions\b/ },
];

/**
 * Rewrites `.ts` imports in declarations to `.js`, which consumers can resolve, and references the
 * newer `lib`s that each one needs.
 */
function finishDeclarations(folder) {
  for (const entry of readdirSync(folder, { withFileTypes: true, recursive: true })) {
    if (!entry.isFile() || !entry.name.endsWith(".d.ts")) continue;
    const path = join(entry.parentPath, entry.name);
    const text = readFileSync(path, "utf8");
    const renamed = text.replace(/((?:from|import\()\s*"\.{1,2}\/[^"]+)\.ts"/g, '$1.js"');
    const lib = NEWER_LIBS.filter(({ uses }) => uses.test(text))
      .map(({ name }) => `/// <reference lib="${name}" />\n`)
      .join("");
    if (lib + renamed !== text) writeFileSync(path, lib + renamed);
  }
}

/**
 * Bundles the executable into one file (`bundle.js`). Apps that embed a member import the modules
 * instead.
 */
function bundleExecutable() {
  const folder = join(dist, "node-runner");
  const { text, paths } = bundle();
  writeFileSync(join(folder, "main.cjs"), text);
  writeFileSync(join(folder, "main.cjs.licenses.txt"), licensesOf(paths));
  const main = `import { createRequire } from "node:module";
export const { isCommand, main } = createRequire(import.meta.url)("./main.cjs");
`;
  writeFileSync(join(folder, "main.js"), main);
}

/** Bundles the Worker for `quorate dev`, because a project that has miniflare may have no bundler. */
function bundleEdge() {
  const path = join(dist, "worker", "bundle.js");
  const { text, paths } = bundleWorker();
  writeFileSync(path, text);
  writeFileSync(`${path}.licenses.txt`, licensesOf(paths));
}

/**
 * Builds what `exports` names under the conditions `workerd` and `development`. Vitest loads each
 * module into workerd separately, for every test file, and the edge has over 600. An app's bundler
 * gets the modules, because it can drop an unused module whole, and must keep every statement of a
 * bundle that may have an effect.
 */
function bundleForTests() {
  const outdir = join(dist, "bundled");
  const entries = Object.values(manifest.exports)
    .flatMap((entry) => (entry.import ?? entry).workerd ?? [])
    .map((targets) => ({
      in: targets.default.replace(/^\.\/dist\/(.*)\.js$/, "$1.ts"),
      out: basename(targets.development, ".js"),
    }));
  // An app shares these packages with the store, and the console's page is loaded on demand.
  const external = ["hono", ...Object.keys(manifest.peerDependencies), "#console-page"];
  const { files, paths } = bundleEntries(entries, { outdir, external });
  mkdirSync(outdir, { recursive: true });
  for (const { path, text } of files) {
    writeFileSync(path, text.replace('"#console-page"', '"../shared/console/page.js"'));
  }
  writeFileSync(join(outdir, "licenses.txt"), licensesOf(paths));
}

/**
 * Replaces `#console-page` with a relative path, because the root's `imports` don't apply in
 * `dist/`, which has its own `package.json`.
 */
function resolveConsoleImport(name, target) {
  const path = join(dist, name);
  const text = readFileSync(path, "utf8");
  if (!text.includes('"#console-page"')) throw new Error(`${name} doesn't load the console's page`);
  writeFileSync(path, text.replace('"#console-page"', JSON.stringify(target)));
}

/** Compares modification times. A folder's time covers files that were added or removed. */
function isCurrent() {
  const built = statSync(BUILT_MANIFEST, { throwIfNoEntry: false });
  if (built === undefined) return false;
  const configs = ["tsconfig.base.json", "tsconfig.build.json", "tsconfig.cjs.json"];
  const files = ["package-lock.json", "package.json", ...configs];
  const folders = ["node-runner", "shared", "worker"].flatMap((folder) => [
    folder,
    ...readdirSync(join(root, folder), { recursive: true }).map((path) => join(folder, path)),
  ]);
  return [...files, ...folders].every((path) => statSync(join(root, path)).mtimeMs < built.mtimeMs);
}

/** Keeps the console's page, which running members and tests load, until the build replaces it by a rename. */
function clean() {
  mkdirSync(dist, { recursive: true });
  for (const entry of readdirSync(dist, { withFileTypes: true, recursive: true })) {
    const path = join(entry.parentPath, entry.name);
    if (!entry.isDirectory() && path !== CONSOLE_PAGE) rmSync(path);
  }
}

/**
 * npm runs `prepare` twice for a git dependency: in a nested install, and then itself. It shows only
 * the second run under `--foreground-scripts`, so that one builds then.
 */
function isLeftToNextRun() {
  const { _PACOTE_NO_PREPARE_: nested, npm_config_foreground_scripts: foreground } = process.env;
  return isGitDependency() && nested !== undefined && foreground === "true";
}

requireSupportedNode();
if (!isLenient) ensureInstalled();
else if (existsSync(join(root, "node_modules"))) addTools();
// `npx quorate` in a fresh clone runs `prepare` before anything is installed.
else ensureRuntime();
if (isLenient && (isCurrent() || isLeftToNextRun())) process.exit(0);
beginBuild();
clean();
report("building (1/4): the modules");
compile("tsconfig.build.json");
compile("worker/tsconfig.build.json");
cpSync(join(root, "shared", "api", "gen"), join(dist, "shared", "api", "gen"), { recursive: true });
report("building (2/4): the console");
if (!isLenient) compile("shared/console/page");
buildConsole();
report("building (3/4): the command and the bundles for workerd");
bundleExecutable();
bundleEdge();
bundleForTests();
vendorLibraries(dist);
resolveConsoleImport("shared/console/built-page.js", "./page.js");
resolveConsoleImport("node-runner/main.cjs", "../shared/console/page.js");
report("building (4/4): the client and the test cluster as CommonJS");
compile("tsconfig.cjs.json");
writeFileSync(join(dist, "cjs", "package.json"), '{ "type": "commonjs", "sideEffects": false }\n');
finishDeclarations(dist);
// This manifest gives Node the module type, and bundlers `sideEffects`.
const inner = {
  name: manifest.name,
  version: manifest.version,
  type: "module",
  sideEffects: false,
};
writeFileSync(BUILT_MANIFEST, `${JSON.stringify(inner, null, 2)}\n`);
