/**
 * Dispatches `quorate NAME ...` to its command. A member takes only flags, so a positional argument
 * names a command. As with etcdctl, the common flags may precede it.
 */
import { shortened } from "../../shared/base/shortened.ts";
import { flagOf, readArguments } from "./input/arguments.ts";
import { CLIENT_FLAGS, COMMANDS, COMMAND_TABLE, IGNORED_FLAGS, flagsOf } from "./command-table.ts";
import { CommandFailure, EXIT } from "./command.ts";
import type { Command, CommandOutput, ParsedArgs, Streams } from "./command.ts";
import { escapedOutput } from "./output/escaped-output.ts";
import { didYouMean } from "../system/did-you-mean.ts";

interface Called {
  /** The command that the words name, or all that begin with the first word. */
  readonly commands: readonly Command[];
  readonly isComplete: boolean;
  readonly words: readonly string[];
  /** All arguments except the command's name. */
  readonly args: readonly string[];
}

/** Finds the command that the arguments name; undefined if they name none. */
export function calledBy(args: readonly string[]): Called | undefined {
  const at = wordFrom(args, 0);
  if (args[at] === undefined) return undefined;
  const firstWords = COMMANDS.flatMap(({ name, needsFullName }) => {
    const [word] = name.split(" ");
    return needsFullName && word !== args[at] ? [] : [word];
  });
  const first = expandWord(args[at], firstWords);
  const named = COMMANDS.filter(({ name }) => name.split(" ")[0] === first);
  if (named.length === 0) return undefined;
  const after = wordFrom(args, at + 1);
  const second = expandWord(
    args[after] ?? "",
    named.map(({ name }) => name.split(" ")[1]),
  );
  const whole = named.find(({ name }) => name === first || name === `${first} ${second}`);
  const used = whole?.name === first ? [at] : [at, after];
  return {
    commands: whole === undefined ? named : [whole],
    isComplete: whole !== undefined,
    words: [first, second],
    args: args.filter((_, position) => !used.includes(position)),
  };
}

/** Expands an unambiguous abbreviation, as etcdctl does: `compact` means `compaction`. */
function expandWord(parsed: string, words: readonly (string | undefined)[]): string {
  if (parsed === "" || words.includes(parsed)) return parsed;
  const [only, ...others] = new Set(words.filter((word) => word?.startsWith(parsed)));
  return only === undefined || others.length > 0 ? parsed : only;
}

/** Returns the position of the next argument that isn't part of a common flag, or `args.length`. */
function wordFrom(args: readonly string[], start: number): number {
  const common = [...CLIENT_FLAGS, ...IGNORED_FLAGS];
  for (let at = start; at < args.length; at += 1) {
    try {
      const found = flagOf(args[at] as string, common);
      if (found === undefined) return at;
      if (found.text === undefined && found.flag.kind !== "boolean") at += 1;
    } catch {
      return args.length;
    }
  }
  return args.length;
}

/** Returns the exit code, or undefined if the arguments are a member's. */
export async function runCommand(
  args: readonly string[],
  streams: Streams,
): Promise<number | undefined> {
  const output = escapedOutput(streams);
  const called = calledBy(args);
  if (called === undefined) {
    const word = args[wordFrom(args, 0)];
    if (word === undefined) return undefined;
    const names = COMMANDS.map(({ name }) => name.split(" ")[0] ?? "");
    const advice = didYouMean(word, names) || "; `quorate help` lists them all";
    output.err(`Error: there is no command ${JSON.stringify(word)}${advice}\n`);
    return EXIT.failed;
  }
  const { commands, isComplete, words } = called;
  const [command] = commands;
  if (command === undefined) return undefined;
  const own = called.args.slice(0, called.args.indexOf("--") >>> 0);
  if (own.includes("--help") || own.includes("-h")) {
    output.out((await import("./help.ts")).helpOf(commands, COMMAND_TABLE));
    return EXIT.done;
  }
  if (!isComplete) {
    const [first = "", second = ""] = words;
    const problem =
      second === "" ? `${first} needs a subcommand` : `${first} has no subcommand ${second}`;
    output.err(`${problem}\n${usageOf(commands)}`);
    return WRONG_NAME_CODE;
  }
  let parsed: ParsedArgs | undefined;
  try {
    parsed = readArguments(command, flagsOf(command), called.args, process.env);
    if (command.isClient) parsed = await withLocalStore(parsed, called.args, output);
    const action = await command.load();
    return await action(parsed, output);
  } catch (error) {
    const code = await report(error, command, { output, parsed });
    return parsed === undefined ? (command.usageCode ?? code) : code;
  }
}

/** If the command is to use the project's local store, this says so, and returns arguments that name it. */
async function withLocalStore(
  parsed: ParsedArgs,
  args: readonly string[],
  output: CommandOutput,
): Promise<ParsedArgs> {
  const { localTarget } = await import("./target/local-target.ts");
  const local = await localTarget(parsed, ".");
  if (local === undefined) return parsed;
  output.err(local.notice);
  return readArguments(parsed.command, parsed.flags, args, { ...process.env, ...local.variables });
}

const WRONG_NAME_CODE = 2;

/** Prints an expected error and returns its exit code. Without `parsed`, parsing has failed. */
async function report(
  error: unknown,
  command: Command,
  { output, parsed }: { output: CommandOutput; parsed: ParsedArgs | undefined },
): Promise<number> {
  const { RpcError } = await import("../../shared/api/errors.ts");
  const { GivenFileError } = await import("../network/tls/pem-file.ts");
  const isExpected = [CommandFailure, RpcError, GivenFileError].some(
    (kind) => error instanceof kind,
  );
  if (!isExpected) throw error;
  const { message, cause } = error as Error;
  const rpcError = [error, cause].find((each) => each instanceof RpcError);
  const { LimitError } = await import("../../shared/api/limit-error.ts");
  // It comes first, because scripts expect etcdctl's error in the last line.
  if (rpcError instanceof LimitError) output.err(`Limit: ${rpcError.detail}\n`);
  output.err(`Error: ${shortened(message)}\n`);
  if (rpcError !== undefined && parsed !== undefined) {
    const { adviceFor } = await import("./target/advice.ts");
    output.err(await adviceFor(rpcError, parsed));
  }
  if (error instanceof CommandFailure) {
    const isMisused = error.code === EXIT.badArguments;
    if (isMisused || parsed === undefined) output.err(usageOf([command]));
    return isMisused ? (command.usageCode ?? error.code) : error.code;
  }
  if (error instanceof GivenFileError) return EXIT.badArguments;
  const { SignInError } = await import("../network/client/member-client.ts");
  return error instanceof SignInError ? EXIT.noConnection : EXIT.failed;
}

/** Returns one usage line for each command. */
export function usageOf(commands: readonly Command[]): string {
  const lines = commands.map(({ name, takes, flags, isClient }) =>
    `quorate ${name} ${takes}${isClient || flags.length > 0 ? " [flags]" : ""}`
      .replaceAll(/ +/g, " ")
      .trimEnd(),
  );
  const [first = ""] = commands.map(({ name }) => name.split(" ")[0]);
  const name = commands.length === 1 ? commands[0]?.name : first;
  return `usage: ${lines.join("\n       ")}\n\`quorate help ${name}\` explains more.\n`;
}
