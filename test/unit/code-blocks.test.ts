/**
 * Checks every code block of the README and of docs/. Programs are type-checked against the sources and the installed
 * libraries, as a strict project of a reader would. Shell blocks must parse, and so must each call of `quorate` in
 * them. Data must parse. `test/examples` also runs the README's programs.
 *
 * A block imports what it uses. It may leave to the reader only the names that are declared here.
 */
import { spawnSync } from "node:child_process";
import { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { transformSync } from "esbuild";
import { parse as parseToml } from "smol-toml";
import { expect, onTestFinished, test } from "vitest";
import { parse as parseYaml } from "yaml";
import { readArguments } from "../../node-runner/cli/input/arguments.ts";
import { flagsOf } from "../../node-runner/cli/command-table.ts";
import { calledBy } from "../../node-runner/cli/commands.ts";
import { parseArguments } from "../../node-runner/config/config.ts";
import { messageOf } from "../../shared/base/message-of.ts";
import { VARIABLES } from "../../worker/settings/variables.ts";
import { tutorialFiles } from "../package/tutorial.ts";

const root = join(import.meta.dirname, "..", "..");

/** What the pages' readers have: their store, their data and their own functions. */
const READER = `
  declare const store: import("quorate/client").Store<string>;
  declare const entry: import("quorate/client").Entry<string>, note: typeof entry;
  declare const edge: string, token: string, id: string, order: string, cursor: string | undefined;
  declare const user: { id: string }, session: { accessToken(): Promise<string> };
  declare const app: import("hono").Hono, keyGenerator: () => string;
  declare const freshToken: () => Promise<string>;
  type Work = (...args: unknown[]) => Promise<void>;
  declare const send: Work, cleanUp: Work, writeReport: Work, lead: Work, sendLetters: Work;
  declare const show: (...values: unknown[]) => void, paint: (color: string) => void;
  type Email = { to: string };
  type Settings = { theme: string; size: number };
  declare const defaults: Settings;
  declare const Task: import("quorate/client").StandardSchema<{ owners: string[] }>;
  declare const NewCheckout: () => null, OldCheckout: () => null, Spinner: () => null;
`;

/** Deno's and Bun's own declarations conflict with Node's, so these are the parts that the pages use. */
const OTHER_RUNTIMES = `
  declare const Deno: {
    env: { toObject(): Record<string, string>; get(name: string): string | undefined; set(name: string, value: string): void };
    serve(options: { port: number }, handler: (request: Request, info: object) => Response | Promise<Response>): void;
    openKv: typeof import("@deno/kv").openKv;
  };
  declare const Bun: {
    serve(options: { port: number; fetch(request: Request, server: object): unknown; websocket: object }): void;
  };
`;

/** What `wrangler types` generates for the pages' bindings, and a handler's arguments. */
const WORKER = `
  declare namespace Cloudflare {
    interface Env {
      PEER: DurableObjectNamespace<import("quorate/edge").PeerObject>;
      STORE: Service<typeof import("quorate/edge").StoreEntrypoint>;
      OLD_SESSIONS: KVNamespace;
      SESSIONS: Fetcher;
      QUORATE_SECRET: string;
    }
  }
  interface Env extends Cloudflare.Env {}
  declare const env: Env, request: Request;
`;

interface Block {
  readonly path: string;
  /** The line of the opening fence. */
  readonly line: number;
  readonly language: string;
  readonly code: string;
  /** The file of `test/package/apps` that a comment above the block names. Its framework checks it. */
  readonly file?: string | undefined;
}

const allBlocks: readonly Block[] = [
  "README.md",
  ...globSync("docs/**/*.md", { cwd: root }),
].flatMap((path) => {
  const text = readFileSync(join(root, path), "utf8");
  return [...text.matchAll(/^ *```(\w*)\n([^]*?)^ *```$/gm)].map((found) => ({
    path: path.replaceAll("\\", "/"),
    line: text.slice(0, found.index).split("\n").length,
    language: found[1] ?? "",
    code: found[2] ?? "",
    file: /<!-- file: (\S+) -->\n$/.exec(text.slice(0, found.index))?.[1],
  }));
});

const blocks = allBlocks.filter(({ file }) => file === undefined);

const example = (language: string, code: string): Block => ({ path: "x", line: 0, language, code });
const isProgram = ({ language }: Block): boolean => ["ts", "tsx", "js"].includes(language);
/**
 * The tutorial's files import each other. They are checked as `examples/board`, which they must equal.
 * `test/package/day-two.ts` compiles and runs those that its page adds to them.
 */
const standsAlone = (block: Block): boolean =>
  isProgram(block) && !["docs/tutorial.md", "docs/day-two.md"].includes(block.path);
const isWorker = ({ code }: Block): boolean =>
  /"quorate\/(edge|workers-kv)"|\benv\.STORE\b/.test(code);

/** Returns the compiler's errors, at their lines in the pages. */
function typeErrors(programs: readonly Block[], globals: string, options: object): string[] {
  // The folder is below the root, so that the blocks find its packages.
  mkdirSync(join(root, ".cache"), { recursive: true });
  const folder = mkdtempSync(join(root, ".cache", "code-blocks-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const files = programs.map(({ language }, position) => `${position}.${language}`);
  for (const [position, file] of files.entries()) {
    writeFileSync(join(folder, file), programs[position]?.code ?? "");
  }
  writeFileSync(join(folder, "globals.d.ts"), globals);
  const compilerOptions = {
    module: "ESNext",
    moduleResolution: "Bundler",
    moduleDetection: "force",
    checkJs: true,
    noUnusedLocals: false,
    noUnusedParameters: false,
    ...options,
  };
  const config = {
    extends: join(root, "tsconfig.base.json"),
    compilerOptions,
    files: [...files, "globals.d.ts"],
  };
  writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(config));
  const tsc = join(root, "node_modules", "typescript", "bin", "tsc");
  const { stdout, stderr } = spawnSync(process.execPath, [tsc, "--pretty", "false"], {
    cwd: folder,
    encoding: "utf8",
  });
  return `${stdout}${stderr}`
    .split(/\n(?! )/)
    // Readers compile against declarations, so errors in the sources under their libraries don't count.
    .filter((error) => error !== "" && !error.startsWith("../"))
    .map((error) =>
      error.replace(/^(\d+)\.\w+\((\d+),\d+\)/, (_, position: string, line: string) => {
        const block = programs[Number(position)];
        return `${block?.path}:${(block?.line ?? 0) + Number(line)}`;
      }),
    );
}

/** A block that must fail, which shows that the compiler ran and knows the store's type. */
const CONTROL = example("ts", 'await store.putt("a", "b");');
const CONTROL_ERROR: unknown = expect.stringMatching(/^x:1: .*'putt' does not exist/);
const COMPILER_MILLISECONDS = 120_000;

test(
  "programs for Node and browsers have no type errors",
  () => {
    const programs = blocks.filter((block) => standsAlone(block) && !isWorker(block));
    expect(programs.length).toBeGreaterThan(30);
    const options = { lib: ["ESNext", "DOM"], types: ["node"], jsx: "react-jsx" };
    const errors = typeErrors([CONTROL, ...programs], READER + OTHER_RUNTIMES, options);
    expect(errors).toEqual([CONTROL_ERROR]);
  },
  COMPILER_MILLISECONDS,
);

test(
  "programs for Workers have no type errors",
  () => {
    const programs = blocks.filter((block) => standsAlone(block) && isWorker(block));
    expect(programs.length).toBeGreaterThan(5);
    const options = { types: ["@cloudflare/workers-types", "@cloudflare/vitest-plugin/types"] };
    expect(typeErrors([CONTROL, ...programs], READER + WORKER, options)).toEqual([CONTROL_ERROR]);
  },
  COMPILER_MILLISECONDS,
);

test("the tutorial's programs are the files of examples/board", () => {
  const cwd = join(root, "examples", "board");
  const files = globSync("*/*.{ts,tsx,css}", { cwd }).map((path) => path.replaceAll("\\", "/"));
  const example = new Map(files.map((path) => [path, readFileSync(join(cwd, path), "utf8")]));
  expect(tutorialFiles()).toEqual(example);
  expect(
    blocks.filter((block) => isProgram(block) && block.path === "docs/tutorial.md"),
  ).toHaveLength(files.filter((path) => !path.endsWith(".css")).length);
});

test("the frameworks' examples are files of the tested apps", () => {
  const shown = allBlocks.filter(({ file }) => file !== undefined);
  expect(shown).not.toEqual([]);
  for (const { file = "", code } of shown) {
    expect(code).toBe(readFileSync(join(root, "test", "package", "apps", file), "utf8"));
  }
});

/** One of the values that `$NAME` has in docs/edge/production.md. */
const MEMBER_NAME = "us";

/** Returns the arguments of each call of `quorate`, without quotes and without the placeholder `...`. */
function quorateCalls(script: string): string[][] {
  const commands = script.replaceAll("\\\n", " ").matchAll(/^(?:\$ )?(?:npx )?quorate\b(.*)$/gm);
  return [...commands].map(([, rest = ""]) => {
    const words: string[] = rest.match(/(?:"[^"]*"|'[^']*'|[^\s"'])+/g) ?? [];
    const end = words.findIndex((word) => /^[#>|&;<]/.test(word));
    return words
      .slice(0, end < 0 ? undefined : end)
      .filter((word) => word !== "...")
      .map((word) => word.replace(/["']/g, "").replace("$NAME", MEMBER_NAME));
  });
}

/** The variables that the pages tell their readers to set. */
const SECRETS = {
  QUORATE_SECRET: "a",
  QUORATE_PEER_SECRET: "b",
  AWS_ACCESS_KEY_ID: "c",
  AWS_SECRET_ACCESS_KEY: "d",
};

/** Parses the arguments as `quorate` does, and runs nothing. */
function parseCall(args: readonly string[]): void {
  const called = calledBy(args);
  const command = called?.commands[0];
  if (called === undefined || command === undefined) {
    parseArguments(args, SECRETS);
  } else if (called.isComplete) {
    readArguments(command, flagsOf(command), called.args);
  } else {
    throw new Error(`there is no command ${called.words.join(" ")}`);
  }
}

const HAS_SHELL = process.platform !== "win32";

function parseScript(script: string): void {
  if (HAS_SHELL) {
    const { status, stderr } = spawnSync("sh", ["-n"], { input: script, encoding: "utf8" });
    if (status !== 0) throw new Error(stderr);
  }
  quorateCalls(script).forEach(parseCall);
}

function parseWranglerConfig(code: string): void {
  const known = new Set<string>(Object.values(VARIABLES).map(({ name }) => name));
  const unknown = Object.keys(parseToml(code)["vars"] ?? {}).find((name) => !known.has(name));
  if (unknown !== undefined) throw new Error(`${unknown} is not a setting of the Worker`);
}

function parseStylesheet(code: string): void {
  const [warning] = transformSync(code, { loader: "css" }).warnings;
  if (warning !== undefined) throw new Error(warning.text);
}

const PARSERS: Readonly<Record<string, (code: string) => unknown>> = {
  sh: parseScript,
  console: (code) => quorateCalls(code).forEach(parseCall),
  css: parseStylesheet,
  json: JSON.parse,
  toml: parseWranglerConfig,
  yaml: parseYaml,
};

/** Diagrams and plain text aren't code. */
const isProse = ({ language }: Block): boolean => ["mermaid", "text", ""].includes(language);

/** `test/interop/generated-clients.test.ts` runs these. */
const isRunElsewhere = ({ path, language }: Block): boolean =>
  path === "docs/other-languages.md" && language === "python";

function parseErrors({ path, line, language, code }: Block): string[] {
  const parse = PARSERS[language];
  if (parse === undefined) return [`${path}:${line}: no check for the language "${language}"`];
  try {
    parse(code);
    return [];
  } catch (error) {
    return [`${path}:${line}: ${messageOf(error)}`];
  }
}

test("commands and data parse", () => {
  const others = blocks.filter(
    (block) => !isProgram(block) && !isProse(block) && !isRunElsewhere(block),
  );
  expect(others.flatMap(({ code }) => quorateCalls(code)).length).toBeGreaterThan(60);
  expect(others.flatMap(parseErrors)).toEqual([]);
});

test.each<readonly [string, string, string]>([
  ["sh", "npx quorate get a --prefx", "--prefx"],
  ["sh", "quorate lease grunt 5", "lease grunt"],
  ["sh", "npx quorate --name=a \\\n  --data-dri=b # a member", "data-dri"],
  ...(HAS_SHELL ? [["sh", "curl 'http://localhost", ""] as const] : []),
  ["toml", "[vars", ""],
  ["toml", '[vars]\nQUORATE_VOTER = "3"', "QUORATE_VOTER is not"],
  ["python", "print()", "no check"],
])("a mistake in a block of %s is found: %s", (language, code, text) => {
  expect(parseErrors(example(language, code))).toEqual([expect.stringContaining(text)]);
});

test("the free plan's configuration is wrangler.toml without its limits", () => {
  const read = (name: string) => parseToml(readFileSync(join(root, name), "utf8"));
  const { limits: _limits, ...others } = read("wrangler.toml");
  expect({ ...read("wrangler.free.toml") }).toEqual(others);
});
