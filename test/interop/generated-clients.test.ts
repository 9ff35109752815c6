/**
 * Generates a Python and a Go client with the commands of docs/other-languages.md, and runs that page's
 * programs and those in `generated-clients/` against a serverless store that requires a token.
 *
 * @module-tag extended
 */
import { execFile } from "node:child_process";
import { cpSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { PATIENT, startServerless } from "../edge/edge.ts";
import type { StrictEdge } from "../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { describeWithTools, findTool } from "../support/processes/tools.ts";

const root = join(import.meta.dirname, "..", "..");
const PAGE = readFileSync(join(root, "docs", "other-languages.md"), "utf8");
const TOKEN = "the-secret-of-the-generated-clients";
/** With a cold cache, Go compiles its standard library first. */
const COMMAND_MILLISECONDS = 190_000;

function blocksOf(language: string): string[] {
  const blocks = [...PAGE.matchAll(/^```(\w+)\n([^]*?)^```$/gm)];
  return blocks.filter((block) => block[1] === language).map((block) => block[2] ?? "");
}

/** The page's Python files by name. Each names itself in its first line. */
const PYTHON_FILES = new Map(
  blocksOf("python").map((code) => [code.slice("# ".length, code.indexOf("\n")), code]),
);

type Shell = (script: string) => Promise<{ stdout: string; stderr: string }>;

/** Gives the suite a store and a folder with a generated client. A script that fails there throws. */
function useClientOf(generator: string): Shell {
  let folder: string;
  let edge: StrictEdge;
  const shell: Shell = (script) => {
    // The generator's virtual environment has the Python in which the client's libraries are installed.
    const programs = dirname(realpathSync(findTool(generator) ?? generator));
    const PATH = [programs, process.env["PATH"]].join(delimiter);
    const env = { ...process.env, PATH, EDGE: edge.url, TOKEN, GOPROXY: "off", no_proxy: "*" };
    const options = { cwd: folder, env, timeout: COMMAND_MILLISECONDS };
    return promisify(execFile)("sh", ["-ec", script], options);
  };
  beforeAll(async () => {
    folder = makeTempDir("generated-client");
    const variables = { ...PATIENT, QUORATE_VOTERS: "1", QUORATE_SECRET: TOKEN };
    const entry = join(root, "test", "worker", "apps", "functions-app.ts");
    edge = await startServerless(join(folder, "data"), variables, { entry });
    cpSync(join(import.meta.dirname, "generated-clients"), folder, { recursive: true });
    for (const [name, code] of PYTHON_FILES) writeFileSync(join(folder, name), code);
    const commands = blocksOf("sh").filter((script) => script.includes(generator));
    const { stdout, stderr } = await shell(commands.join(""));
    // A generator skips what it doesn't understand, and only warns.
    expect(stdout + stderr).not.toMatch(/warning/i);
  });
  afterAll(async () => {
    await edge?.stop();
    removeTempDir(folder);
  });
  return shell;
}

describeWithTools(["openapi-python-client"], "a generated Python client", () => {
  const shell = useClientOf("openapi-python-client");

  test.for(["keys.py", "report.py"])("the page's %s prints what its comments say", async (name) => {
    const comments = [...(PYTHON_FILES.get(name) ?? "").matchAll(/print\(.* # (.*)/g)];
    const { stdout } = await shell(`exec python3 ${name}`);
    expect(stdout.trimEnd().split("\n")).toEqual(comments.map(([, line]) => line));
  });

  test("puts, gets, lists, transacts and renews; the page's retry, watch and lock hold", async () => {
    const { stderr } = await shell("exec python3 check.py");
    expect(stderr).toMatch(/^Ran [1-9].*\n\nOK$/m);
  });
});

describeWithTools(["go", "oapi-codegen"], "a generated Go client", () => {
  const shell = useClientOf("oapi-codegen");

  test("puts, gets, lists, transacts and renews", async () => {
    const { stdout } = await shell("go build -o check check.go; exec ./check");
    expect(stdout.trimEnd().split("\n")).toEqual([
      "renew 60",
      "get [0 255]",
      "list 1 go/a b+c%2F?#é AP8=",
      "transact first true",
      "transact first true",
      "transact second false",
      "revoked 404",
    ]);
  });
});
