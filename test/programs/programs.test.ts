/**
 * The promise that released programs keep working. Each program runs on the last release and on today's
 * sources, and must print the same, unless `exceptions.txt` says why not.
 *
 * @module-tag long
 */
import { hash } from "node:crypto";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { ROOT } from "../runner/plan.ts";
import { PACKAGE_SOURCES } from "../support/package-sources.ts";
import { removeTempDir } from "../support/processes/temp-dir.ts";
import { LAST_RELEASE, checkOut, hasLastRelease } from "../workerd-cluster/scripts.ts";
import { runProgram } from "./run-program.ts";

/** The digest of each release's folder. New programs go into the folder of the next release. */
const FROZEN = { "0.4.0": "fa7588e6d591ecec", "0.5.0": "36eb3fffc4f7e6d1" };

/** The last release lacks these entry points, so no program can compare them yet. */
const UNRELEASED: readonly string[] = [];

const read = (path: string): string => readFileSync(join(import.meta.dirname, path), "utf8");
const files = globSync("*/*.js", { cwd: import.meta.dirname })
  .map((path) => path.replaceAll("\\", "/"))
  .sort();
const programs = files.filter((path) => !/(\/kit|\.worker)\.js$/.test(path));
const exceptions = read("exceptions.txt")
  .split("\n")
  .filter((line) => /^[^#]/.test(line))
  .map((line) => {
    const [program = "", title = "", proof = "", reason = ""] = line.split(" | ");
    return { program, title, proof, reason };
  });

const roots = new Map<string, string>();
function rootOf(release: string): string {
  const root = roots.get(release) ?? checkOut(release);
  roots.set(release, root);
  return root;
}
afterAll(() => roots.forEach((root) => removeTempDir(root)));

test.for(programs)("%s gives the results of the last release", async (program, { skip }) => {
  skip(!hasLastRelease(), 'the last release is not in this clone: run "git fetch --unshallow"');
  const [released, today] = await Promise.all([
    runProgram(program, rootOf(LAST_RELEASE)),
    runProgram(program, ROOT),
  ]);
  if (process.env["SHOW_RESULTS"]) console.log(today);
  expect(Object.keys(today)).not.toEqual([]);
  expect
    .soft(Object.entries(today).filter(([, result]) => /^(WRONG|FAILED)/.test(result)))
    .toEqual([]);
  const expected: Record<string, string | undefined> = { ...released };
  const own = exceptions.filter((each) => each.program === program);
  for (const proof of new Set(own.map((each) => each.proof))) {
    const right =
      proof === "wrong" ? today : await runProgram(program, rootOf(proof.replace("as in ", "")));
    for (const { title } of own.filter((each) => each.proof === proof)) {
      if (proof === "wrong") expect.soft(released[title], title).toMatch(/^WRONG/);
      expect.soft(right[title], `"${title}" needs no exception`).not.toBe(released[title]);
      expected[title] = right[title];
    }
  }
  expect(today).toEqual(expected);
});

test("each exception names a program, its proof and a reason", () => {
  for (const { program, proof, reason } of exceptions) {
    expect(programs).toContain(program);
    expect(proof).toMatch(/^(wrong|as in [0-9a-f]{7})$/);
    expect(reason).not.toBe("");
  }
});

test("the programs import every released entry point, and nothing else of the project", () => {
  const text = files.map(read).join("\n");
  const released = [...PACKAGE_SOURCES.keys()].filter((name) => !UNRELEASED.includes(name));
  expect(new Set(text.match(/(?<=")quorate\/[\w/-]+/g))).toEqual(new Set(released));
  expect(text).not.toContain('"../');
});

test.for(Object.entries(FROZEN))("the programs of %s are unchanged", ([release, digest]) => {
  const texts = files.filter((path) => path.startsWith(`${release}/`)).map(read);
  expect(hash("sha256", texts.join("")).slice(0, 16)).toBe(digest);
});
