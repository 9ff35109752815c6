/**
 * `completion bash|zsh|fish` prints a script that completes commands, flags and their choices. The
 * script holds all of them, so the shell starts no program while the user types.
 */
import { CommandFailure, EXIT } from "./command.ts";
import type { Action, CommandFlag, CommandTable } from "./command.ts";

const SHELLS = ["bash", "zsh", "fish"] as const;

export const completionWith =
  (table: CommandTable): Action =>
  ({ positionals }, output) => {
    const shell = SHELLS.find((each) => each === positionals[0]);
    if (shell === undefined || positionals.length > 1) {
      throw new CommandFailure(`completion needs a shell: ${SHELLS.join(", ")}`);
    }
    output.out(shell === "fish" ? fish(table) : bash(table, shell === "zsh"));
    return Promise.resolve(EXIT.done);
  };

/** Lists each command's name and flags. */
function wordsOf({ groups, clientFlags }: CommandTable) {
  const commands = Object.values(groups).flat();
  return commands.map(({ name, flags, isClient }) => ({
    name,
    flags: isClient ? [...flags, ...clientFlags] : flags,
  }));
}

const flagWords = (flags: readonly CommandFlag[]): string[] =>
  flags.flatMap(({ name, kind, choices }) => {
    if (choices !== undefined) return choices.map((choice) => `--${name}=${choice}`);
    return [kind === "boolean" ? `--${name}` : `--${name}=`];
  });

function bash(table: CommandTable, isZsh: boolean): string {
  const commands = wordsOf(table);
  const firsts = [...new Set(commands.map(({ name }) => name.split(" ")[0] as string))];
  const seconds = firsts.flatMap((first) => {
    const words = commands.flatMap(({ name }) => {
      const [own, second] = name.split(" ");
      return own === first && second !== undefined ? [second] : [];
    });
    return words.length === 0 ? [] : [`    ${first}) words="${words.join(" ")}" ;;`];
  });
  const flags = commands.map(
    ({ name, flags }) => `    "${name} "*) words="${flagWords(flags).join(" ")}" ;;`,
  );
  return `${isZsh ? "#compdef quorate\nautoload -U +X bashcompinit && bashcompinit\n" : ""}_quorate() {
  local line="\${COMP_LINE:0:COMP_POINT}" word words=""
  word="\${line##* }"
  set -- $line
  shift
  if [[ $word == -* ]]; then
    case "$*" in
${flags.join("\n")}
    esac
  elif [[ $# -eq 0 || ( $# -eq 1 && -n $word ) ]]; then
    words="${firsts.join(" ")}"
  elif [[ $# -eq 1 || ( $# -eq 2 && -n $word ) ]]; then
    case "$1" in
${seconds.join("\n")}
    esac
  fi
  COMPREPLY=($(compgen -W "$words" -- "$word"))
  # Bash treats the = of a flag as a word break.
  [[ $word == *=* ]] && COMPREPLY=("\${COMPREPLY[@]#*=}")
  [[ \${COMPREPLY[0]} == *= ]] && compopt -o nospace 2> /dev/null
  return 0
}
complete -o default -F _quorate quorate
`;
}

function fish(table: CommandTable): string {
  const lines = wordsOf(table).flatMap(({ name, flags }) => {
    const [first = "", second] = name.split(" ");
    const condition = [first, second]
      .filter((word) => word !== undefined)
      .map((word) => `__fish_seen_subcommand_from ${word}`)
      .join("; and ");
    const own =
      second === undefined
        ? `complete -c quorate -n __fish_use_subcommand -a ${first}`
        : `complete -c quorate -n "__fish_seen_subcommand_from ${first}" -a ${second}`;
    const start = `complete -c quorate -n __fish_use_subcommand -a ${first}`;
    return [
      ...(second === undefined ? [own] : [start, own]),
      ...flags.map(({ name: flag, kind, choices, help }) => {
        const value = kind === "boolean" ? "" : ` -x${choices ? ` -a "${choices.join(" ")}"` : ""}`;
        const text = help.replaceAll(/['\\]/g, String.raw`\$&`);
        return `complete -c quorate -n "${condition}" -l ${flag}${value} -d '${text}'`;
      }),
    ];
  });
  return `${[...new Set(lines)].join("\n")}\n`;
}
