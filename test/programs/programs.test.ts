/**
 * The promise that released programs keep working. Each program runs on the last release and on today's
 * sources, and must print the same, apart from added fields, unless `exceptions.txt` says why not.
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
import { LAST_RELEASE, RELEASE_0_4, checkOut, hasLastRelease } from "../workerd-cluster/scripts.ts";
import { runProgram } from "./run-program.ts";
import type { Results } from "./run-program.ts";

/** The digest of each release's folder. New programs go into the folder of the next release. */
const FROZEN = {
  "0.4.0": "fa7588e6d591ecec",
  "0.5.0": "36eb3fffc4f7e6d1",
  "0.6.0": "cc914547d227d972",
};

/** The last release lacks these entry points, so no program can compare them yet. */
const UNRELEASED: readonly string[] = [];

/** The programs of these folders select what they print, so even an added field is a difference. */
const EXACT = /^0\.[45]\.0\//;

/** For each section of the changelog since 0.5.0, the release whose results it corrects. */
const RELEASE_BEFORE: Readonly<Record<string, string>> = {
  "0.5.0": RELEASE_0_4,
  "0.6.0": LAST_RELEASE,
};

const NEEDS_HISTORY = 'the last release is not in this clone: run "git fetch --unshallow"';

const read = (path: string): string => readFileSync(join(import.meta.dirname, path), "utf8");
const files = globSync("*/*.js", { cwd: import.meta.dirname })
  .map((path) => path.replaceAll("\\", "/"))
  .sort();
const programs = files.filter((path) => !/(\/kit|\.worker)\.js$/.test(path));
const rowsOf = (path: string): string[][] =>
  read(path)
    .split("\n")
    .filter((line) => /^[^#]/.test(line))
    .map((line) => line.split(" | "));
const exceptions = rowsOf("exceptions.txt").map(
  ([program = "", title = "", proof = "", reason = ""]) => ({ program, title, proof, reason }),
);
const corrections = rowsOf("corrections.txt").map(([program = "", title = "", words = ""]) => ({
  program,
  title,
  words,
}));

const roots = new Map<string, string>();
function rootOf(release: string): string {
  const root = roots.get(release) ?? checkOut(release);
  roots.set(release, root);
  return root;
}
afterAll(() => roots.forEach((root) => removeTempDir(root)));

const runs = new Map<string, Promise<Results>>();
function resultsOn(release: string, program: string): Promise<Results> {
  const name = `${release} ${program}`;
  const run = runs.get(name) ?? runProgram(program, rootOf(release));
  runs.set(name, run);
  return run;
}

/** Parses the results, so that a failure shows the field that differs. */
function parsed(results: Readonly<Record<string, string | undefined>>): object {
  const parse = (text = "null"): unknown =>
    /^(WRONG|FAILED)/.test(text) ? text : JSON.parse(text);
  return Object.fromEntries(Object.entries(results).map(([title, text]) => [title, parse(text)]));
}

test.for(programs)("%s gives the results of the last release", async (program, { skip }) => {
  skip(!hasLastRelease(), NEEDS_HISTORY);
  const [released, today] = await Promise.all([
    resultsOn(LAST_RELEASE, program),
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
    const right = proof === "wrong" ? today : await resultsOn(proof.replace("as in ", ""), program);
    for (const { title } of own.filter((each) => each.proof === proof)) {
      if (proof === "wrong") expect.soft(released[title], title).toMatch(/^WRONG/);
      expect.soft(right[title], `"${title}" needs no exception`).not.toBe(released[title]);
      expected[title] = right[title];
    }
  }
  expect(Object.keys(today)).toEqual(Object.keys(expected));
  if (EXACT.test(program)) expect(today).toEqual(expected);
  else expect(parsed(today)).toMatchObject(parsed(expected));
});

/** Returns the items under the changelog's headings "Corrected results", each as one line. */
function correctedResults(): { readonly release: string; readonly text: string }[] {
  const [recent = ""] = read("../../CHANGELOG.md").split("\n## 0.4.0");
  return recent.split("\n## ").flatMap((section) => {
    const [release = ""] = section.split("\n");
    const list = section.split("\n### ").find((part) => part.startsWith("Corrected results"));
    const items = list?.split("\n- ").slice(1) ?? [];
    return items.map((item) => ({ release, text: item.replaceAll(/\s+/g, " ") }));
  });
}

test("each corrected result in the changelog has a line in corrections.txt", () => {
  const unproven = correctedResults().filter(
    ({ text }) => !corrections.some(({ words }) => text.includes(words)),
  );
  expect(unproven).toEqual([]);
});

test.for(corrections)(
  "$program finds $title wrong before its correction",
  async ({ program, title, words }, { skip }) => {
    const items = correctedResults().filter(({ text }) => text.includes(words));
    expect(items, `the corrected results that say "${words}"`).toHaveLength(1);
    const before = RELEASE_BEFORE[items[0]?.release ?? ""];
    if (before === undefined) throw new Error("add the changelog's section to RELEASE_BEFORE");
    skip(!hasLastRelease(), NEEDS_HISTORY);
    expect((await resultsOn(before, program))[title]).toMatch(/^WRONG/);
  },
);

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
