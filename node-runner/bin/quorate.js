#!/usr/bin/env node
/**
 * The `quorate` executable. It takes one of two paths:
 *
 * - Command: it runs in this process, and loads only the modules that it needs.
 * - Member: this process replaces itself with a Node that has the flags of `tuning.js`, which takes 40 ms and keeps
 *   the process id. Without `execve`, as on Windows, the member runs untuned.
 */
import { join } from "node:path";
import { nodeMajor, requireSupportedNode } from "./node-version.js";
import { projectRoot } from "./project-root.js";

requireSupportedNode();
// An older Node would fail on a static import of these before it is refused.
const { hasProgram, loadBundle, loadModules } = await import("./load-program.js");
const { tuning } = await import("./tuning.js");

const script = join(projectRoot, "node-runner", "bin", "quorate.js");
const args = process.argv.slice(2);

function fail(message) {
  process.stderr.write(message);
  process.exit(1);
}

function missingTuning() {
  try {
    return tuning({ nodeMajor, execArgv: process.execArgv, env: process.env });
  } catch (error) {
    return fail(`quorate: ${error.message}\n`);
  }
}

/** Returns false, and runs nothing, if the arguments name no command. */
async function runCommand() {
  // Only flags means a member, so the modules needn't be loaded to find out.
  if (args.every((arg) => arg.startsWith("-"))) return false;
  const program = await loadModules();
  if (!program.isCommand(args)) return false;
  await program.main(args);
  return true;
}

/** Doesn't return: the new process runs this script again, and finds no flag missing. */
function restartAsMember({ flags, env }) {
  const { execPath, execArgv } = process;
  process.execve(execPath, [execPath, ...flags, ...execArgv, script, ...args], env);
}

/** Runs a member or a command with the flags that this process has. */
async function runBundle() {
  const { program, keepCode } = await loadBundle();
  await program.main(args, keepCode);
}

if (!hasProgram) {
  fail(
    "quorate: the package was installed from git without being built, because npm's scripts were disabled. " +
      "Remove it, and install it again with --ignore-scripts=false, or from a tarball of `npm pack`.\n",
  );
}
const missing = missingTuning();
const canRestart = process.execve !== undefined && process.platform !== "win32";
if (missing.flags.length === 0 || !canRestart) await runBundle();
else if (!(await runCommand())) restartAsMember(missing);
