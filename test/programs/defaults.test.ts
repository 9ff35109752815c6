/**
 * Flags and settings keep the last release's defaults. The reference's tables are generated from the
 * code (`test/unit/documents-reference.test.ts`), so they list every one of them.
 */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ROOT } from "../runner/plan.ts";
import { LAST_RELEASE, hasLastRelease } from "../workerd-cluster/scripts.ts";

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
