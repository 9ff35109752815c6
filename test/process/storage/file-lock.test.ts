/** Tests the data directory's file lock between processes, also against the `lockf` that a member of 0.5.0 may use. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { tryLock } from "../../../node-runner/storage/data-dir/file-lock.ts";
import { Child } from "../../support/processes/child.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ROOT = join(import.meta.dirname, "../../..");
const moduleAt = (path: string): string => `require(${JSON.stringify(join(ROOT, path))})`;

/** The expressions with which another process tries to lock `path`. */
const TAKE = {
  tryLock: `${moduleAt("node-runner/storage/data-dir/file-lock.ts")}.tryLock(path)`,
  // 2 is `F_TLOCK`.
  lockf: `${moduleAt("node_modules/koffi")}.load(null).func("int lockf(int, int, long)")(fs.openSync(path, "r+"), 2, 0) === 0`,
};

let folder: string;
beforeEach(() => void (folder = makeTempDir("file-lock")));
afterEach(() => removeTempDir(folder));

test("a process can't take the lock twice, until it has released it", () => {
  const path = join(folder, "lock");
  const unlock = tryLock(path);
  expect([unlock, tryLock(path)]).toEqual([expect.any(Function), undefined]);
  unlock?.();
  const again = tryLock(path);
  expect(again).toBeDefined();
  again?.();
});

test.each(["tryLock", "lockf"] as const)(
  "the lock and another process's %s exclude each other, and end with their process",
  async (kind) => {
    const path = join(folder, "lock");
    const args = [
      "--eval",
      `const path = ${JSON.stringify(path)};
       const isTaken = ${TAKE[kind]};
       console.log(isTaken ? "taken" : "busy", "done");
       if (isTaken) setInterval(() => {}, 1000);`,
    ];
    const attempt = (): string =>
      execFileSync(process.execPath, args, { encoding: "utf8", timeout: 20_000 });
    const unlock = tryLock(path);
    expect(attempt()).toBe("busy done\n");
    unlock?.();

    const holder = await Child.start({ command: process.execPath, args, readyText: "done" });
    try {
      expect(holder.log).toBe("taken done\n");
      expect(tryLock(path)).toBeUndefined();
      expect(attempt()).toBe("busy done\n");
    } finally {
      holder.kill("SIGKILL");
      await holder.ended();
    }
    const after = tryLock(path);
    expect(after).toBeDefined();
    after?.();
  },
);
