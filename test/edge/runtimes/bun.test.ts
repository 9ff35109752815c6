/**
 * The edge's app on Bun. Bun has another engine (JavaScriptCore) and its own `fetch`, streams and
 * crypto, so this catches dependencies on details of workerd or Node.
 *
 * @module-tag extended
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { proxySuite } from "../suites/proxy-suite.ts";
import { startProgram } from "./start.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");

/** The executable is in the package for this platform, unless the package `bun` has moved it. */
function bunProgram(): string {
  const system = process.platform === "win32" ? "windows" : process.platform;
  const machine = process.arch === "arm64" ? "aarch64" : process.arch;
  const file = process.platform === "win32" ? "bun.exe" : "bun";
  const modules = join(ROOT, "node_modules");
  const own = join(modules, "@oven", `bun-${system}-${machine}`, "bin", file);
  return existsSync(own) ? own : join(modules, "bun", "bin", "bun.exe");
}

const args = ["run", join(import.meta.dirname, "bun.ts")];

proxySuite("on Bun", startProgram({ command: bunProgram(), args }, { hasSockets: true }));
