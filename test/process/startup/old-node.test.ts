/**
 * Tests the launcher and the directory lock on a Node that can't run TypeScript, and `npm start`
 * before anything is installed. `test/package` runs the real package on such a Node.
 */
import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdirSync, realpathSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { buildSync } from "esbuild";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { tryLock } from "../../../node-runner/storage/data-dir/file-lock.ts";
import { Child } from "../../support/processes/child.ts";
import { findOldNode } from "../../support/processes/old-node.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ROOT = join(import.meta.dirname, "../../..");
const exec = promisify(execFile);
const oldNode = findOldNode();
if (oldNode === undefined) console.warn("skipped: no Node between 20 and 23 is installed");

let folder: string;

beforeEach(() => {
  folder = realpathSync(makeTempDir("old-node"));
});

afterEach(() => removeTempDir(folder));

function write(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

test("npm start -- --help works in a fresh clone, and installs nothing", async () => {
  for (const name of ["package.json", "package-lock.json", join("node-runner", "bin")]) {
    cpSync(join(ROOT, name), join(folder, name), { recursive: true });
  }
  for (const flag of ["--help", "-h"]) {
    const { stdout } = await exec("npm", ["start", "--", flag], { cwd: folder });
    expect(stdout).toContain("--members N");
  }
  expect(existsSync(join(folder, "node_modules"))).toBe(false);
});

describe.skipIf(oldNode === undefined)("on an old Node", () => {
  const node = oldNode ?? "";

  /** Copies the launcher, with a program at `path` that prints its Node's major version. */
  function install(path: string): string {
    const bin = join("node-runner", "bin");
    cpSync(join(ROOT, bin), join(folder, bin), { recursive: true });
    write(join(folder, "package.json"), '{ "type": "module" }');
    write(
      join(folder, path),
      'export const main = () => console.log("ran by", process.versions.node.split(".")[0]);',
    );
    return join(folder, bin, "quorate.js");
  }

  /** Expects exit code 1 and returns the error output. */
  const refusal = async (executable: string): Promise<string> => {
    const failed = exec(node, [executable]).then(() => undefined);
    const error = await failed.catch((reason: { code: number; stderr: string }) => reason);
    expect(error?.code).toBe(1);
    return error?.stderr ?? "";
  };

  test("the package runs on that Node", async () => {
    const { stdout } = await exec(node, [install("dist/node-runner/main.js")]);
    expect(stdout).toMatch(/^ran by 2[0-3]\n$/);
  });

  test("a package that wasn't built says how to install it", async () => {
    expect(await refusal(install("unused.js"))).toContain("--ignore-scripts=false");
  });

  test("a checkout runs on its downloaded Node, or says how to get it", async () => {
    const executable = install("node-runner/main.ts");
    const installed = join(folder, "node_modules", ".bin", "node");
    expect(await refusal(executable)).toMatch(
      /needs Node 24\.5 or newer; this one is 2\d[^]*npm ci/,
    );
    mkdirSync(dirname(installed), { recursive: true });
    symlinkSync(process.execPath, installed);
    const major = Number.parseInt(process.versions.node);
    expect((await exec(node, [executable])).stdout).toBe(`ran by ${major}\n`);
  });

  test("its file lock and a new Node's exclude each other, and end with their process", async () => {
    const outfile = join(folder, "file-lock.mjs");
    const entryPoints = [join(ROOT, "node-runner", "storage", "data-dir", "file-lock.ts")];
    buildSync({ entryPoints, outfile, format: "esm" });
    symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"));
    const path = join(folder, "lock");
    const script = join(folder, "hold.mjs");
    write(
      script,
      `import { tryLock } from "./file-lock.mjs";
       const take = () => tryLock(${JSON.stringify(path)});
       take()?.();
       const [first, second] = [take(), take()];
       console.log(first ? "taken" : "busy", second ? "taken" : "busy", "done");
       if (first) setInterval(() => {}, 1000);`,
    );
    const unlock = tryLock(path);
    expect((await exec(node, [script])).stdout).toBe("busy busy done\n");
    unlock?.();

    const holder = await Child.start({ command: node, args: [script], readyText: "done" });
    try {
      expect(holder.log).toBe("taken busy done\n");
      expect(tryLock(path)).toBeUndefined();
      expect((await exec(node, [script])).stdout).toBe("busy busy done\n");
    } finally {
      holder.kill("SIGKILL");
      await holder.ended();
    }
    const after = tryLock(path);
    expect(after).toBeDefined();
    after?.();
  });
});
