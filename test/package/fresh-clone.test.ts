/**
 * Tests what the commands of a clone install and build first. A stub script replaces npm, prints its
 * call and fails, so that each command ends there.
 */
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, utimesSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { pinnedVersion } from "../../node-runner/bin/download-node.js";
import { neededBy } from "../../node-runner/bin/install.js";
import type { LockedPackage } from "../../node-runner/bin/install.js";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";

const ROOT = join(import.meta.dirname, "..", "..");
const { packages: LOCKED } = JSON.parse(readFileSync(join(ROOT, "package-lock.json"), "utf8")) as {
  packages: Record<string, LockedPackage>;
};
const RUNTIME = neededBy(LOCKED, ["", "node-runner/runtime"]);

const START = "node-runner/bin/start.js";
const BUILD = "node-runner/bin/build.js";
const TEST = "test/run.js";
const INSTALLS_RUNTIME = "called: ci --workspaces --workspace=node-runner/runtime ";
const INSTALLS_ALL = "called: ci --workspaces --include-workspace-root";
const ADDS_TOOLS = "called: install --no-save --workspaces --include-workspace-root";

let clone: string;

beforeEach(() => {
  clone = makeTempDir("clone");
  const paths = [
    "package.json",
    "package-lock.json",
    "node-runner/bin",
    "node-runner/runtime/package.json",
    "node-runner/system",
    TEST,
  ];
  for (const path of paths) cpSync(join(ROOT, path), join(clone, path), { recursive: true });
  write("tools/npm", '#!/bin/sh\necho "called: $*"\nexit 7\n');
});
afterEach(() => removeTempDir(clone));

function write(path: string, text: string): void {
  mkdirSync(dirname(join(clone, path)), { recursive: true });
  writeFileSync(join(clone, path), text, { mode: 0o755 });
}

function recordInstalled(paths: readonly string[], changed: typeof LOCKED = {}): void {
  const packages = { ...Object.fromEntries(paths.map((path) => [path, LOCKED[path]])), ...changed };
  write("node_modules/.package-lock.json", JSON.stringify({ packages }));
}

function run(...args: string[]): { stdout: string; stderr: string; status: number | null } {
  const env = { PATH: `${join(clone, "tools")}${delimiter}${process.env["PATH"]}` };
  return spawnSync(process.execPath, args, { cwd: clone, env, encoding: "utf8" });
}

test.each([
  [START, INSTALLS_RUNTIME],
  [`${BUILD} --lenient`, INSTALLS_RUNTIME],
  [BUILD, INSTALLS_ALL],
  [TEST, INSTALLS_ALL],
])("%s installs first, and ends with npm's code", (command, call) => {
  const { stdout, stderr, status } = run(...command.split(" "));
  expect(stdout).toContain(call);
  expect(stderr).toContain("npm ci failed");
  expect(status).toBe(7);
});

test("npm start needs none of the large tools", () => {
  expect(RUNTIME).toContain("node_modules/workerd");
  expect(RUNTIME.filter((path) => /\/(bun|deno|buf|oxlint|vitest)$/.test(path))).toEqual([]);
});

test("npm test adds its tools to those of npm start, and starts over if that was cut short", () => {
  recordInstalled(RUNTIME);
  expect(run(TEST).stdout).toContain(ADDS_TOOLS);
  expect(run(TEST).stdout).toContain(INSTALLS_ALL);
});

/** Returns the flag that runs some code before a script. */
const after = (code: string): string => `--import=data:text/javascript,${encodeURIComponent(code)}`;

test("npm install also starts over if its tools were cut short", () => {
  recordInstalled(RUNTIME);
  const prepare = [after('process.env.npm_command = "install"'), BUILD, "--lenient"];
  expect(run(...prepare).stdout).toContain(ADDS_TOOLS);
  expect(run(...prepare).stdout).toContain(INSTALLS_ALL);
});

test("npm start replaces outdated packages, and a checkout keeps the tools that it had", () => {
  const outdated = { "node_modules/ws": { version: "1.0.0" } };
  recordInstalled(RUNTIME, outdated);
  expect(run(START).stdout).toContain(INSTALLS_RUNTIME);
  recordInstalled(Object.keys(LOCKED), outdated);
  expect(run(START).stdout).toContain(INSTALLS_ALL);
});

test("npm start repeats an interrupted build, but no running or finished one", () => {
  recordInstalled(RUNTIME);
  write("node-runner/bin/console.js", "export const ensureConsole = () => undefined;");
  write("node-runner/cli/dev/main.ts", 'console.log("started");');
  write(
    BUILD,
    `import { writeFileSync } from "node:fs";
     import { BUILT_MANIFEST, beginBuild } from "./build-state.js";
     beginBuild();
     if (process.argv[2] === "killed") process.kill(process.pid, "SIGKILL");
     writeFileSync(BUILT_MANIFEST, "{}");
     console.log("built");`,
  );
  write("dist/package.json", "{}");
  expect(run(START).stdout).toBe("started\n");
  run(BUILD, "killed");
  expect(run(START).stdout).toBe("built\nstarted\n");
  run(BUILD, "killed");
  write(".cache/build.pid", String(process.pid));
  expect(run(START).stdout).toBe("started\n");
  // A later process has the ID of a build of long ago.
  utimesSync(join(clone, ".cache/build.pid"), 0, 0);
  expect(run(START).stdout).toBe("built\nstarted\n");
});

describe("the Node of the cost gate", () => {
  const WORKING_NODE = `#!/bin/sh\necho v${pinnedVersion()}\n`;
  const onNode = (version: string): string =>
    after(`Object.defineProperty(process.versions, "node", { value: "${version}" });`);

  /** Makes npm install this executable, in the package that the manifest asks for. */
  function publish(executable: string): void {
    write("tools/published", executable);
    write(
      "tools/npm",
      `#!/bin/sh
       bin=node_modules/$(grep -o 'node-[a-z0-9-]*' package.json)/bin
       mkdir -p $bin && cp "${clone}/tools/published" $bin/node`,
    );
  }

  beforeEach(() => {
    write(
      "gate.js",
      `import { execFileSync } from "node:child_process";
       import { ensurePinnedNode } from "./node-runner/bin/download-node.js";
       process.stdout.write(execFileSync(ensurePinnedNode(), ["--version"]));`,
    );
  });

  test("no dependency brings a Node, which would hide the machine's", () => {
    expect(Object.keys(LOCKED)).not.toContain("node_modules/node");
  });

  test("another version downloads it once, and other scripts keep their own", () => {
    publish(WORKING_NODE);
    expect(run(onNode("26.0.0"), "gate.js").stdout).toContain("downloading");
    expect(run(onNode("26.0.0"), "gate.js").stdout).toBe(`v${pinnedVersion()}\n`);
    expect(existsSync(join(clone, "node_modules/.bin/node"))).toBe(false);
  });

  test("the pinned version downloads nothing", () => {
    expect(run(onNode(pinnedVersion()), "gate.js").stdout).toBe(`${process.version}\n`);
  });

  test.each([
    ["npm could not download", (): void => undefined],
    ["doesn't run on this system", (): void => publish("#!/lib/missing-loader\n")],
  ])("a failed download says what to install (%s)", (reason, arrange) => {
    arrange();
    const { stderr, status } = run(onNode("26.0.0"), "gate.js");
    expect(stderr).toContain(reason);
    expect(stderr).toContain(`Install Node ${pinnedVersion()}`);
    expect(status).toBe(1);
  });
});

test("what npm start installs lacks no required peer, although it installs no peers", () => {
  const missing = RUNTIME.flatMap((path) => {
    const { peerDependencies = {}, peerDependenciesMeta = {} } = LOCKED[path] ?? {};
    return Object.keys(peerDependencies).filter(
      (name) => !peerDependenciesMeta[name]?.optional && !RUNTIME.includes(`node_modules/${name}`),
    );
  });
  expect(missing).toEqual([]);
});
