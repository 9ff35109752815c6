/** Runs one `quorate` command as a process until it exits. */
import { spawn } from "node:child_process";
import { FROM_SOURCES } from "../package-sources.ts";
import { MAIN } from "./cluster.ts";

/** The `quorate` command. The hook saves a quarter of its start, and tests start it hundreds of times. */
export const COMMAND = [process.execPath, ...FROM_SOURCES, MAIN];

export interface Outcome {
  readonly code: number | null;
  readonly out: Buffer;
  readonly err: string;
}

export interface Run {
  /** A program to run instead of `quorate`, with its leading arguments. */
  readonly program?: readonly string[];
  readonly input?: string | Uint8Array;
  readonly env?: Readonly<Record<string, string>>;
  /** The timeout of a command that is meant to take long. */
  readonly milliseconds?: number;
}

/** The timeout of a command. One that exceeds it has no exit code. */
const COMMAND_MILLISECONDS = 20_000;

export async function runQuorate(args: readonly string[], how: Run = {}): Promise<Outcome> {
  const { program = COMMAND, input = "", env = {} } = how;
  const [command = "", ...before] = program;
  const child = spawn(command, [...before, ...args], {
    env: { ...process.env, ...env },
    timeout: how.milliseconds ?? COMMAND_MILLISECONDS,
  });
  const [out, err]: [Buffer[], Buffer[]] = [[], []];
  child.stdout.on("data", (chunk: Buffer) => out.push(chunk));
  child.stderr.on("data", (chunk: Buffer) => err.push(chunk));
  // A command that reads nothing may have ended by then.
  child.stdin.on("error", () => undefined);
  child.stdin.end(input);
  const code = await new Promise<number | null>((resolve, reject) => {
    child.once("error", reject);
    child.once("close", resolve);
  });
  return { code, out: Buffer.concat(out), err: Buffer.concat(err).toString() };
}
