/** `npm run bench -- --help` leads to every benchmark. */
import { globSync, readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { expect, test, vi } from "vitest";
import { PROGRAMS, runProgram } from "../../bench/programs.ts";

const BENCH = join(import.meta.dirname, "..", "..", "bench");

test("every file that no other one loads is a listed program", () => {
  // The cost gate has a command of its own, and the soak computes its deployments' paths.
  const exclude = ["cost", "soak"];
  const files = globSync("**/*.ts", { cwd: BENCH, exclude }).map((path) => join(BENCH, path));
  const loaded = files.flatMap((file) =>
    [...readFileSync(file, "utf8").matchAll(/"([\w./-]+\.ts)"/g)].map(([, path = ""]) =>
      join(dirname(file), path),
    ),
  );
  const entries = ["main", ...Object.keys(PROGRAMS)];
  expect(files.filter((file) => !loaded.includes(file)).sort()).toEqual(
    entries.map((path) => join(BENCH, `${path}.ts`)).sort(),
  );
});

test("each program's help shows its command", () => {
  using log = vi.spyOn(console, "log").mockReturnValue();
  for (const name of Object.keys(PROGRAMS).map((path) => basename(path))) {
    expect(runProgram(name, ["--help"])).toBe(0);
    expect(log).toHaveBeenLastCalledWith(expect.stringContaining(`npm run bench -- ${name}`));
  }
});
