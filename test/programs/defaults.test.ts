/**
 * Flags and settings keep the last release's defaults. The reference's tables are generated from the
 * code (`test/unit/documents-reference.test.ts`), so they list all but the flags of single commands.
 */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { COMMANDS } from "../../node-runner/cli/command-table.ts";
import type { Command } from "../../node-runner/cli/command.ts";
import { ROOT } from "../runner/plan.ts";
import { removeTempDir } from "../support/processes/temp-dir.ts";
import { LAST_RELEASE, checkOut, hasLastRelease } from "../workerd-cluster/scripts.ts";

/** Returns "NAME = DEFAULT" for each row of the page's tables of defaults. */
function defaultsIn(page: string): string[] {
  const tables = page.match(/(?:^\|.*\n)+/gm) ?? [];
  return tables.flatMap((table) => {
    const [head = [], , ...rows] = table
      .trim()
      .split("\n")
      .map((line) => line.split(" | "));
    const column = head.indexOf("Default");
    return column < 0 ? [] : rows.map((row) => `${row[0]?.split("`")[1]} = ${row[column]}`);
  });
}

test.skipIf(!hasLastRelease()).for(["flags", "commands", "settings"])(
  "the %s keep their defaults",
  (name) => {
    const path = `docs/reference/${name}.md`;
    const page = execFileSync("git", ["show", `${LAST_RELEASE}:${path}`], { cwd: ROOT });
    const released = defaultsIn(page.toString());
    const today = defaultsIn(readFileSync(join(ROOT, path), "utf8"));
    expect(released.length).toBeGreaterThan(20);
    expect(released.filter((each) => !today.includes(each))).toEqual([]);
  },
);

function defaultsOf(commands: readonly Command[]): string[] {
  return commands.flatMap(({ name, flags }) =>
    flags.map((flag) => `${name} --${flag.name} = ${flag.default}`),
  );
}

test.skipIf(!hasLastRelease())("each command's own flags keep their defaults", async () => {
  const folder = checkOut(LAST_RELEASE);
  onTestFinished(() => removeTempDir(folder));
  const path = join(folder, "node-runner/cli/command-table.ts");
  const released = defaultsOf(((await import(path)) as { COMMANDS: Command[] }).COMMANDS);
  const today = defaultsOf(COMMANDS);
  expect(released).toContain("get --consistency = l");
  expect(released.filter((each) => !today.includes(each))).toEqual([]);
});
