/** Asks before a command deletes data. */
import { createInterface } from "node:readline";
import { CommandFailure, EXIT } from "../command.ts";
import type { CommandOutput, ParsedArgs } from "../command.ts";
import { impliedStore } from "./local-target.ts";
import { targetFlagOf, targetOf } from "./target.ts";
import { environmentName } from "../input/arguments.ts";

/** Names the target and `what` it loses, and throws unless the user or `--yes` agrees. */
export async function confirmDeletion(
  parsed: ParsedArgs,
  output: CommandOutput,
  what: string,
): Promise<void> {
  const { name } = await targetOf(parsed);
  output.err(`This deletes ${what} at ${name}.\n`);
  const refusal = parsed.boolean("yes") ? await doubtAboutTarget(parsed) : await ask();
  if (refusal === undefined) return;
  throw new CommandFailure(`nothing was changed: ${refusal}`, EXIT.failed);
}

/** A script that resets the local store must not reach production through a forgotten variable or tunnel. */
async function doubtAboutTarget(parsed: ParsedArgs): Promise<string | undefined> {
  const flag = targetFlagOf(parsed);
  if (flag === undefined) {
    if ((await impliedStore(parsed, ".")) === undefined) return undefined;
    return "that is a member, and not this project's store. Name the target with --edge or --endpoints";
  }
  const variable = environmentName(flag);
  if (parsed.isFlag(flag) || !process.env[variable]) return undefined;
  return `--yes doesn't apply to the target in ${variable}. Name it with --${flag}, or unset the variable`;
}

/** Returns why the command must stop, unless the user agrees. */
async function ask(): Promise<string | undefined> {
  if (!process.stdin.isTTY) return "there is no terminal to ask on, so confirm with --yes";
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  const reply = await new Promise<string>((resolve) => {
    terminal.once("close", () => resolve(""));
    terminal.question("Continue? [y/N] ", resolve);
  });
  terminal.close();
  return /^y(es)?$/i.test(reply.trim()) ? undefined : "you didn't confirm";
}
