/** Adds packages and scripts to a project's `package.json`. What it has already is left alone. */
import { existsSync, readFileSync, realpathSync } from "node:fs";
import { basename, dirname, join, relative, resolve, sep } from "node:path";
import { applyEdits, modify } from "jsonc-parser";
import { packageRoot } from "../../system/package-root.ts";
import { findPackage, isOlder } from "./edge-runtime.ts";
import { valueAt } from "./config-format.ts";
import { Draft } from "./draft.ts";
import { VITE_PLUGIN } from "./vite-config.ts";

export const MANIFEST = "package.json";

/** Returns the version range or other source with which the project depends on a package. */
export function dependencyOn(draft: Draft, name: string): string | undefined {
  if (!draft.has(MANIFEST)) return undefined;
  const manifest = draft.data(MANIFEST);
  return ["dependencies", "devDependencies"]
    .map((group) => valueAt(manifest, [group, name]))
    .find((range) => typeof range === "string");
}

/**
 * Returns the version of a dependency: the installed one, or else the lowest that its range allows.
 * Returns undefined if the project doesn't name one.
 */
export function versionOf(draft: Draft, name: string): string | undefined {
  const range = dependencyOn(draft, name);
  if (range === undefined) return undefined;
  const folder = findPackage(name, draft.folder);
  if (folder !== undefined) return String(draft.data(join(folder, MANIFEST))["version"]);
  return lowestOf(range);
}

/** Whether the project's version of a tool may be older than the one that this release is tested with. */
export function isOlderThanTested(draft: Draft, name: string): boolean {
  const version = versionOf(draft, name);
  return version !== undefined && isOlder(version, lowestOf(testedVersions()[name] ?? "") ?? "0");
}

function lowestOf(range: string): string | undefined {
  return /^[\^~>=v ]*(\d[\d.]*)/.exec(range)?.[1];
}

export function scriptOf(draft: Draft, name: string): string | undefined {
  const command = valueAt(draft.data(MANIFEST), ["scripts", name]);
  return typeof command === "string" ? command : undefined;
}

export function addScript(draft: Draft, name: string, command: string): void {
  if (scriptOf(draft, name) !== undefined) return;
  draft.insert(MANIFEST, { path: ["scripts", name], value: command, isItem: false }, "scripts");
}

/** What `npm init` and `pnpm init` write for a project without tests. */
const PLACEHOLDER_TEST = 'echo "Error: no test specified" && exit 1';

/** Sets the script `test`, unless the project has one of its own. */
export function addTestScript(draft: Draft, command: string): void {
  if (scriptOf(draft, "test") !== PLACEHOLDER_TEST) return addScript(draft, "test", command);
  const text = draft.read(MANIFEST) ?? "";
  const edits = modify(text, ["scripts", "test"], command, {});
  draft.extend(MANIFEST, applyEdits(text, edits), "scripts");
}

/** Adds development tools, in the versions that this release is tested with. */
export function addTools(draft: Draft, names: readonly string[]): void {
  const missing = names.filter((name) => dependencyOn(draft, name) === undefined);
  const versions = testedVersions();
  for (const name of missing.sort()) {
    const insertion = { path: ["devDependencies", name], value: versions[name], isItem: false };
    draft.insert(MANIFEST, insertion, name);
  }
}

function testedVersions(): Readonly<Record<string, string>> {
  const groups = [".", "node-runner/runtime", "test/tools"].flatMap((folder) => {
    const text = readFileSync(join(packageRoot(), folder, MANIFEST), "utf8");
    const { devDependencies } = JSON.parse(text) as { devDependencies: Record<string, string> };
    return Object.entries(devDependencies);
  });
  // Only the tests of generated projects install the plugin.
  return { ...Object.fromEntries(groups), [VITE_PLUGIN]: "^1.72.0" };
}

export function addQuorate(draft: Draft): void {
  if (dependencyOn(draft, "quorate") !== undefined) return;
  const insertion = { path: ["dependencies", "quorate"], value: ownSource(draft), isItem: false };
  draft.insert(MANIFEST, insertion, "quorate");
}

/**
 * Returns where the running package came from: the tarball or git URL in the manifest of the project
 * that installed it, or else its folder. A version number alone could name another package.
 */
function ownSource({ folder }: Draft): string {
  // pnpm keeps packages further down in `node_modules`.
  const [installer = ""] = packageRoot().split(`${sep}node_modules${sep}`);
  const source = dependencyOn(new Draft(installer), "quorate") ?? `file:${packageRoot()}`;
  if (!source.startsWith("file:")) return source;
  const path = resolve(installer, source.slice("file:".length));
  return `file:${relative(realFolder(folder), path).replaceAll("\\", "/")}`;
}

/** npm resolves a relative path from the project's real folder, which may not exist yet. */
function realFolder(folder: string): string {
  if (existsSync(folder)) return realpathSync(folder);
  const parent = dirname(folder);
  return parent === folder ? folder : join(realFolder(parent), basename(folder));
}
