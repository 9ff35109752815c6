/** Runs a program in a process whose counts repeat. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import type { Costs } from "./counts.ts";

const PROGRAM_MILLISECONDS_MAX = 600_000;

const V8_FLAGS = [
  // Optimized code allocates less, and a background thread decides when it is ready.
  "--no-turbofan",
  "--no-maglev",
  "--no-sparkplug",
  // Otherwise the collector's work depends on the machine's speed, memory and cores.
  "--single-threaded-gc",
  "--no-incremental-marking",
  "--no-flush-bytecode",
  "--no-allocation-site-pretenuring",
  "--min-semi-space-size=32",
  "--max-semi-space-size=32",
  "--initial-old-space-size=512",
  "--max-old-space-size=1024",
  "--random-seed=1",
];

/** Returns what the program writes to `costs.json`. It is counted by the `meter.ts` beside it. */
export function runCounted(
  program: string,
  argument: string,
  node: string = process.execPath,
): Costs {
  const cwd = makeTempDir("cost");
  const modules = ["--import", join(dirname(program), "meter.ts"), program];
  // The environment could name a compile cache, whose code has no counters.
  const options = { cwd, env: {}, stdio: "inherit", timeout: PROGRAM_MILLISECONDS_MAX } as const;
  execFileSync(node, [...V8_FLAGS, ...modules, argument], options);
  const costs: Costs = JSON.parse(readFileSync(join(cwd, "costs.json"), "utf8"));
  removeTempDir(cwd);
  return costs;
}
