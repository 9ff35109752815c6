/** Runs the program that a user names after `--`. Its arguments reach it as text, on every system. */
import { spawn } from "node:child_process";
import type { ChildProcess, SpawnOptions } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import type * as CrossSpawn from "cross-spawn";

export interface ProgramOptions {
  readonly env: NodeJS.ProcessEnv;
  /** Passes this process's SIGTERM on to the program. */
  readonly forwardsSigterm?: boolean;
}

/** Exactly one of the two fields is null. */
export interface ProgramExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** On Windows, Node doesn't find `npm` (ENOENT), and refuses `npm.cmd` (EINVAL), because a batch file needs cmd.exe. */
const BATCH_FILE_ERRORS: ReadonlySet<string | undefined> = new Set(["ENOENT", "EINVAL"]);

/** Resolves once the program has exited, and rejects if it can't be started. It shares this process's output. */
export async function runUserProgram(
  program: string,
  args: readonly string[],
  { env, forwardsSigterm = false }: ProgramOptions,
): Promise<ProgramExit> {
  const child = await start(program, args, { env, stdio: ["ignore", "inherit", "inherit"] });
  const forward = (): void => void child.kill("SIGTERM");
  if (forwardsSigterm) process.on("SIGTERM", forward);
  try {
    await once(child, "close");
    return { code: child.exitCode, signal: child.signalCode };
  } finally {
    process.off("SIGTERM", forward);
  }
}

/** Node tries first, because cross-spawn would let a script hide an executable of the same name. */
async function start(
  program: string,
  args: readonly string[],
  options: SpawnOptions,
): Promise<ChildProcess> {
  try {
    const child = spawn(program, args, options);
    await once(child, "spawn");
    return child;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (process.platform !== "win32" || !BATCH_FILE_ERRORS.has(code)) throw error;
    // In the executable's bundle, `import()` would make Node print a warning.
    const crossSpawn = createRequire(import.meta.url)("cross-spawn") as typeof CrossSpawn;
    return crossSpawn.spawn(program, args, options);
  }
}
