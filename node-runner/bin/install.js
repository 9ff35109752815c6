/**
 * Installs a checkout's packages if they differ from the lock file. `.npmrc` leaves both workspaces
 * out of npm's own installs, so this file adds them: `npm start` gets only `node-runner/runtime`, and
 * all other commands also `test/tools`. It is plain JavaScript without dependencies, because it runs
 * before anything is installed.
 */
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { projectRoot } from "./project-root.js";

const RUNTIME = "node-runner/runtime";
const TOOLS = "test/tools";
/** The last flag leaves out optional peers that the lock file has for the tests, such as wrangler's vitest. */
const WITH_RUNTIME = `--workspaces --workspace=${RUNTIME} --legacy-peer-deps`;
const WITH_ALL = "--workspaces";

/** Once an install has finished, npm records its packages here, in the lock file's format. */
const INSTALLED = join(projectRoot, "node_modules", ".package-lock.json");
/** Exists while packages are being added. If it remains, some of them may be incomplete. */
const ADDING = join(projectRoot, "node_modules", ".quorate-adding");
const STARTING_OVER =
  "quorate: the last install was cut short, so all packages are replaced. If npm start is running, stop it.\n";
/** Set for the npm that this file starts, which runs `prepare` again. */
const NESTED = "QUORATE_INSTALLING";

const readPackages = (path) => JSON.parse(readFileSync(path, "utf8")).packages;
const lockedPackages = () => readPackages(join(projectRoot, "package-lock.json"));
const installedPackages = () => (existsSync(INSTALLED) ? readPackages(INSTALLED) : {});

/** Returns the path at which the package at `from` finds a dependency, as Node resolves it. */
function resolveIn(packages, from, name) {
  const path = from === "" ? `node_modules/${name}` : `${from}/node_modules/${name}`;
  if (path in packages) return path;
  if (from === "") return undefined;
  return resolveIn(packages, from.slice(0, Math.max(from.lastIndexOf("/"), 0)), name);
}

/** Returns the paths of all packages of a lock file that these need, on any platform and without peers. */
export function neededBy(packages, roots) {
  // A set's iterator also visits the items that are added meanwhile.
  const paths = new Set(roots);
  for (const path of paths) {
    const { dependencies, devDependencies, optionalDependencies } = packages[path];
    const names = Object.keys({ ...dependencies, ...devDependencies, ...optionalDependencies });
    for (const name of names) paths.add(resolveIn(packages, path, name) ?? path);
  }
  return [...paths].filter((path) => !roots.includes(path));
}

/** True if the root and these workspaces have their packages, except optional ones, and none is outdated. */
function isInstalled(...workspaces) {
  const locked = lockedPackages();
  const installed = installedPackages();
  const isPresent = (path) => path in installed || locked[path].optional === true;
  const isCurrent = (path) => !(path in locked) || locked[path].version === installed[path].version;
  const needed = neededBy(locked, ["", ...workspaces]);
  return needed.every(isPresent) && Object.keys(installed).every(isCurrent);
}

/** Returns once all that `npm start` runs is installed. If npm fails, the process exits with npm's exit code. */
export function ensureRuntime() {
  if (isInstalled(RUNTIME)) return;
  // `npm ci` empties node_modules, and a checkout that had the tools must not lose them.
  if (TOOLS in installedPackages()) return ensureInstalled();
  replaceAll("what npm start needs", WITH_RUNTIME);
}

/** Returns once everything is installed. If npm fails, the process exits with npm's exit code. */
export function ensureInstalled() {
  if (isInstalled(RUNTIME, TOOLS)) return;
  // `npm start` may be running, so its packages must stay in place.
  if (isInstalled(RUNTIME) && !existsSync(ADDING)) return addWorkspaces();
  if (existsSync(ADDING)) process.stdout.write(STARTING_OVER);
  replaceAll("the dependencies", WITH_ALL);
}

/** Adds the workspaces after `npm ci` or `npm install` in a checkout. Does nothing while npm prepares a dependency. */
export function addTools() {
  const { env } = process;
  const isOwnInstall =
    ["ci", "install", "install-ci-test", "install-test"].includes(env.npm_command) &&
    realpathSync(env.npm_config_local_prefix ?? projectRoot) === realpathSync(projectRoot);
  if (!isOwnInstall || isGitDependency() || env[NESTED] !== undefined) return;
  if (existsSync(ADDING)) ensureInstalled();
  else if (!isInstalled(RUNTIME, TOOLS)) addWorkspaces();
}

/** True in the temporary clone in which npm builds a git dependency. */
export function isGitDependency() {
  return /[\\/]_cacache[\\/]tmp[\\/]git-clone/.test(projectRoot);
}

function replaceAll(what, workspaces) {
  announce(`${what} (npm ci)`);
  runNpm("ci", workspaces);
}

function addWorkspaces() {
  announce("the tools for development and tests");
  writeFileSync(ADDING, "");
  runNpm("install --no-save", WITH_ALL);
  rmSync(ADDING, { force: true });
}

function announce(what) {
  process.stdout.write(`quorate: installing ${what}, once; this can take a few minutes\n`);
}

function runNpm(command, workspaces) {
  const flags = `${workspaces} --include-workspace-root --no-audit --no-fund --loglevel=error`;
  // On Windows, npm is a script that needs a shell.
  const run = spawnSync(`npm ${command} ${flags}`, {
    cwd: projectRoot,
    stdio: "inherit",
    shell: true,
    env: { ...process.env, [NESTED]: "true" },
  });
  if (run.status === 0) return;
  process.stderr.write(
    `quorate: npm ${command} failed (its message is above). Check the connection to the npm registry and try again.\n`,
  );
  process.exit(run.status ?? 1);
}
