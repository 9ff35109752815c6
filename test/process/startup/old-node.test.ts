/** Tests what the launchers do before anything is installed or built: their help, and their refusal of an old Node. */
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { findOldNode } from "../../support/processes/old-node.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ROOT = join(import.meta.dirname, "../../..");
const EXECUTABLE = "node-runner/bin/quorate.js";
const LAUNCHERS = [
  EXECUTABLE,
  "node-runner/bin/start.js",
  "node-runner/bin/build.js",
  "test/run.js",
];
const { engines } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")) as {
  engines: { node: string };
};
const OLDEST = Number(engines.node.slice(">=".length));

const oldNode = findOldNode();
if (oldNode === undefined) console.warn("skipped: PATH has no real Node from 18 to 25");

let folder: string;

beforeEach(() => {
  folder = makeTempDir("old-node");
  const paths = ["package.json", "package-lock.json", "node-runner/bin", "node-runner/system"];
  for (const path of [...paths, "test/run.js"]) {
    cpSync(join(ROOT, path), join(folder, path), { recursive: true });
  }
});

afterEach(() => removeTempDir(folder));

/** With an empty `PATH`, a launcher that tries to install finds no npm. */
const run = (node: string, ...args: string[]) =>
  spawnSync(node, args, { cwd: folder, env: { PATH: "" }, encoding: "utf8" });

/** Runs a script on this Node, which reports another version and path. */
function runAs(version: string, script: string, path = process.execPath) {
  const code = `Object.defineProperty(process.versions, "node", { value: "${version}" });
                process.execPath = ${JSON.stringify(path)};`;
  return run(process.execPath, `--import=data:text/javascript,${encodeURIComponent(code)}`, script);
}

function expectRefusal({ status, stdout, stderr }: ReturnType<typeof run>): void {
  expect(stderr.split("\n")).toEqual([
    expect.stringContaining(`quorate: this needs Node ${OLDEST} or newer, but `),
    expect.stringContaining(`Install Node ${OLDEST} `),
    "",
  ]);
  expect([status, stdout]).toEqual([1, ""]);
}

test("npm start -- --help works in a fresh clone, and installs nothing", () => {
  for (const flag of ["--help", "-h"]) {
    const help = spawnSync("npm", ["start", "--", flag], { cwd: folder, encoding: "utf8" });
    expect([help.status, help.stdout]).toEqual([0, expect.stringContaining("--members N")]);
  }
  expect(existsSync(join(folder, "node_modules"))).toBe(false);
});

describe.each(LAUNCHERS)("%s", (script) => {
  test("refuses the last version before that of `engines`, and installs nothing", () => {
    expectRefusal(runAs(`${OLDEST - 1}.99.0`, script, "/bin/node"));
  });

  test.skipIf(oldNode === undefined)("refuses a real old Node in the same way", () => {
    expectRefusal(run(oldNode ?? "", script));
  });
});

test("an old Node in node_modules is named as the cause", () => {
  const path = join(folder, "node_modules", "node", "bin", "node");
  const { stderr } = runAs("24.18.1", EXECUTABLE, path);
  expect(stderr).toContain(`${path} is 24.18.1`);
  expect(stderr).toContain("npm uninstall node");
});

test("the package runs on the first version of `engines`", () => {
  mkdirSync(join(folder, "dist/node-runner"), { recursive: true });
  const program = 'export const main = () => console.log("ran");';
  writeFileSync(join(folder, "dist/node-runner/main.js"), program);
  expect(runAs(`${OLDEST}.0.0`, EXECUTABLE).stdout).toBe("ran\n");
});

test("a package that wasn't built says how to install it", () => {
  const { status, stderr } = run(process.execPath, EXECUTABLE);
  expect([status, stderr]).toEqual([1, expect.stringContaining("--ignore-scripts=false")]);
});
