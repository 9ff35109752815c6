/** The test runner's decisions: which files run, which failures are repeated, and what counts as passed. */
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { ROOT, TAGS, allFiles, selectFiles, suiteName } from "../../runner/plan.ts";
import { checkedResults, hasPassed, summary } from "../../runner/results.ts";
import type { FileResult } from "../../runner/results.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const passing = (file: string): FileResult => ({
  file,
  seconds: 1,
  passed: 3,
  skipped: 1,
  failures: [],
});
const readSource = (file: string): string => readFileSync(join(ROOT, file), "utf8");

describe("the plan", () => {
  const files = allFiles();

  test("puts every file into exactly one set", () => {
    const sets = ["quick", "rest", "extended"] as const;
    expect(sets.flatMap((set) => selectFiles(set, files)).sort()).toEqual(files);
    expect(selectFiles("extended", files)).toContain("test/package/install.test.ts");
    expect(selectFiles("all", files)).toEqual(files);
  });

  test("has a quick set that touches every part and asks for no external tool", () => {
    const suites = new Set(selectFiles("quick", files).map(suiteName));
    expect([...suites].sort()).toEqual([
      "api",
      "edge",
      "examples",
      "process",
      "serverless",
      "sim",
      "unit",
    ]);
    expect(
      selectFiles("quick", files).filter((file) => /WithTools\(/.test(readSource(file))),
    ).toEqual([]);
  });
});

test("a run fails if a planned file is missing, vitest fails without a reason, or no test passes", () => {
  const passes = (planned: string[], exitCode: number | null): boolean =>
    hasPassed(checkedResults([passing("a")], { planned, exitCode }));
  expect(passes(["a"], 0)).toBe(true);
  expect(passes(["a", "b"], 0)).toBe(false);
  expect(passes(["a"], 1)).toBe(false);
  expect(passes(["a"], null)).toBe(false);
  expect(hasPassed([{ ...passing("a"), passed: 0 }])).toBe(false);
});

test("the summary lists the slowest file first", () => {
  const lines = summary([passing("fast"), { ...passing("slow"), seconds: 61 }]).split("\n");
  expect(lines.slice(1, 3)).toEqual(["    61 s  slow", "     1 s  fast"]);
});

test("only a test with the tag gets a second run, and the summary has each first error", () => {
  const folder = makeTempDir("runner");
  onTestFinished(() => removeTempDir(folder));
  writeFileSync(
    join(folder, "a.test.js"),
    `const failsOnce = (runs = 0) => () => { if (runs++ === 0) throw new Error("seed 7"); };
    test("tagged", { tags: "retry-registry" }, failsOnce());
    test("plain", failsOnce());`,
  );
  const reporter = JSON.stringify(join(ROOT, "test/runner/results-reporter.ts"));
  writeFileSync(
    join(folder, "vitest.config.mjs"),
    `import { ResultsReporter } from ${reporter};
    const [tags, reporters] = [${JSON.stringify(TAGS)}, [new ResultsReporter("results.json")]];
    export default { test: { globals: true, isolate: false, maxWorkers: 1, tags, reporters } };`,
  );
  spawnSync(process.execPath, [join(ROOT, "node_modules/vitest/vitest.mjs"), "run"], {
    cwd: folder,
  });
  const results = JSON.parse(readFileSync(join(folder, "results.json"), "utf8")) as FileResult[];
  expect(summary(results).split("\n").slice(-3)).toEqual([
    expect.stringMatching(/^FLAKY .*: tagged: seed 7$/),
    expect.stringMatching(/^FAILED .*: plain: seed 7$/),
    "1 passed, 1 failed, 0 skipped",
  ]);
}, 120_000);
