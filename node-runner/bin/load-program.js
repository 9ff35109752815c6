/** Loads `node-runner/main.ts` for the executable: from the sources in a checkout, from `dist/` in the package. */
import { existsSync } from "node:fs";
// A named import of `enableCompileCache` would fail on Deno, which has no compile cache.
import * as nodeModule from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { codeFolder } from "./code-folder.js";
import { projectRoot } from "./project-root.js";

const SOURCE = join(projectRoot, "node-runner", "main.ts");
const BUILT = join(projectRoot, "dist", "node-runner", "main.js");
const BUILT_BUNDLE = join(projectRoot, "dist", "node-runner", "main.cjs");

/** A checkout runs its TypeScript sources. The package has only their build. */
const isCheckout = existsSync(SOURCE);

/** False for a package that was installed from git while npm's scripts were disabled. */
export const hasProgram = isCheckout || existsSync(BUILT);

/** Loads the program module by module. That is fastest for a command, which needs few of them. */
export function loadModules() {
  enableCompileCache();
  return import(pathToFileURL(isCheckout ? SOURCE : BUILT).href);
}

/**
 * Loads the program as one file, which is fastest for a member, or as modules if there is no bundle.
 * Returns `{ program, keepCode }` as `loadWithCode` does.
 */
export async function loadBundle() {
  enableCompileCache();
  const path = await bundlePath();
  if (path === undefined) return { program: await loadModules(), keepCode: undefined };
  const { loadWithCode } = await import("./compiled-code.js");
  return loadWithCode(path);
}

async function bundlePath() {
  if (!isCheckout) return existsSync(BUILT_BUNDLE) ? BUILT_BUNDLE : undefined;
  try {
    const { currentBundle } = await import("./bundle.js");
    return currentBundle();
  } catch {
    // esbuild isn't installed, the folder is read-only, or a source has an error, which Node then reports.
    return undefined;
  }
}

function enableCompileCache() {
  if (nodeModule.enableCompileCache === undefined) return;
  const folder = process.env["NODE_COMPILE_CACHE"] || codeFolder();
  if (folder !== undefined) nodeModule.enableCompileCache(folder);
}
