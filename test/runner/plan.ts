/**
 * The test plan: which files each of CI's jobs and `npm test` run, and in which project.
 * Files are found on disk, so a new one needs no entry here. Paths are relative to the project's root.
 */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";

export const ROOT = join(import.meta.dirname, "..", "..");

/** Each file is in one of the first three sets. `quick` is `npm test`. */
export type TestSet = "quick" | "rest" | "extended" | "all";

/** Vitest's tags. A file takes one with a `@module-tag` line in its header. */
export const TAGS = [
  {
    name: "quick",
    description: "npm test runs it beside the unit tests; it needs no external tool",
  },
  { name: "slow", description: "a unit test of several seconds, whose part faster ones cover" },
  {
    name: "extended",
    description: "CI's second job runs it: mutants, installs, heavy integrations",
  },
  { name: "long", description: "it starts early, so that no processor idles at the end" },
  // Any other failure may be a rare bug, which a second run would hide.
  {
    name: "retry-registry",
    description: "it installs from npm's registry, which can be down",
    retry: 1,
  },
] as const;

/** Vitest's own filter would load every file to skip its tests, so the runner selects files itself. */
export function hasTag(file: string, tag: (typeof TAGS)[number]["name"]): boolean {
  return readFileSync(join(ROOT, file), "utf8").includes(` * @module-tag ${tag}\n`);
}

export function allFiles(): string[] {
  const found = globSync("test/**/*.test.ts", { cwd: ROOT });
  return found.map((path) => path.replaceAll("\\", "/")).sort();
}

/** The folder below `test/`, which is also the name of the vitest project. */
export function suiteName(file: string): string {
  return file.split("/")[1] ?? "";
}

export function mocksModules(file: string): boolean {
  return /\bvi\.(mock|doMock)\(/.test(readFileSync(join(ROOT, file), "utf8"));
}

/** The folders of `test/unit` that test the deterministic core, which keeps no state in its modules. */
const CORE_FOLDERS =
  /^test\/unit\/(api|auth|backend|base|fuzz|lease|mvcc|peer|raft|replica|wire)\//;

/** Whether a file can run after another in one process, which saves starting Node and loading the core. */
export function sharesProcess(file: string): boolean {
  if (!CORE_FOLDERS.test(file)) return false;
  return !/\b(vi|process|globalThis)\.|useVirtualTime/.test(readFileSync(join(ROOT, file), "utf8"));
}

export function startsProcesses(suite: string): boolean {
  return suite !== "unit" && suite !== "sim";
}

export function selectFiles(set: TestSet, files: readonly string[]): string[] {
  const isQuick = (file: string): boolean =>
    suiteName(file) === "unit" ? !hasTag(file, "slow") : hasTag(file, "quick");
  const setOf = (file: string): TestSet =>
    hasTag(file, "extended") ? "extended" : isQuick(file) ? "quick" : "rest";
  return files.filter((file) => set === "all" || setOf(file) === set);
}
