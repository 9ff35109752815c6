/**
 * Tells a finished build from a running and from an interrupted one. A build records its process ID
 * before it changes `dist/`, removes `dist/package.json` first, and writes that file last. This file
 * is plain JavaScript because `npm start` loads it before it checks the version of Node.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { projectRoot } from "./project-root.js";

export const BUILT_MANIFEST = join(projectRoot, "dist", "package.json");
const BUILDER = join(projectRoot, ".cache", "build.pid");
/** A build that is killed leaves its ID behind, and another process may get that ID later. */
const BUILD_MILLISECONDS_MAX = 5 * 60_000;

export function beginBuild() {
  mkdirSync(dirname(BUILDER), { recursive: true });
  writeFileSync(BUILDER, String(process.pid));
  process.once("exit", () => rmSync(BUILDER, { force: true }));
  rmSync(BUILT_MANIFEST, { force: true });
}

function isBuilding() {
  try {
    const pid = Number(readFileSync(BUILDER, "utf8"));
    const isRecent = Date.now() - statSync(BUILDER).mtimeMs < BUILD_MILLISECONDS_MAX;
    return isRecent && pid > 0 && process.kill(pid, 0);
  } catch {
    // No build has recorded its process, or that process has ended.
    return false;
  }
}

/**
 * Builds the package if no build has finished or is running. An outdated build is left alone, because
 * `npm start` itself runs the sources. If the build fails, the process exits with its exit code.
 */
export function ensureBuilt() {
  if (existsSync(BUILT_MANIFEST)) return;
  if (isBuilding()) {
    process.stderr.write("quorate: another process is building the package in dist/\n");
    return;
  }
  const script = join(projectRoot, "node-runner", "bin", "build.js");
  const { status } = spawnSync(process.execPath, [script, "--lenient"], { stdio: "inherit" });
  if (status !== 0) process.exit(status ?? 1);
}
