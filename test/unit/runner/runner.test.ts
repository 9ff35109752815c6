/** The test runner's decisions: which files run, which failures are repeated, and what counts as passed. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import {
  LONG_FILES,
  QUICK_FILES,
  ROOT,
  allFiles,
  selectFiles,
  startRank,
  suiteName,
} from "../../runner/plan.ts";
import {
  NO_FILE,
  REPEATED_FILES_MAX,
  checkedResults,
  failedResult,
  hasPassed,
  repeatFailures,
  summary,
} from "../../runner/results.ts";
import type { FileResult } from "../../runner/results.ts";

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

  test("puts every file into exactly one of the quick set and the rest", () => {
    expect([...selectFiles("quick", files), ...selectFiles("rest", files)].sort()).toEqual(files);
    expect(selectFiles("all", files)).toEqual(files);
  });

  test("runs files that it doesn't list", () => {
    const added = ["test/unit/new.test.ts", "test/edge/new.test.ts", "test/new/new.test.ts"];
    expect(selectFiles("quick", added)).toEqual(added.slice(0, 1));
    expect(selectFiles("rest", added)).toEqual(added.slice(1));
  });

  test("lists only files that exist", () => {
    expect([...QUICK_FILES, ...LONG_FILES].filter((file) => !files.includes(file))).toEqual([]);
  });

  test("has a quick set that touches every part and asks for no external tool", () => {
    const suites = new Set(selectFiles("quick", files).map(suiteName));
    expect([...suites].sort()).toEqual([
      "api",
      "edge",
      "examples",
      "package",
      "process",
      "sim",
      "unit",
    ]);
    expect(QUICK_FILES.filter((file) => /WithTools\(/.test(readSource(file)))).toEqual([]);
  });

  test("starts long files before others", () => {
    expect(startRank("test/process/crash-cluster.test.ts")).toBeLessThan(
      startRank("test/api/new.test.ts"),
    );
  });
});

describe("a failed file", () => {
  const FILE = "test/process/flags.test.ts";

  async function repeat(first: readonly FileResult[], second: readonly FileResult[], source = "") {
    const repeated: string[] = [];
    const results = await repeatFailures(first, {
      readSource: () => source,
      runAlone(file) {
        repeated.push(file);
        return Promise.resolve(second);
      },
    });
    return { repeated, results };
  }

  test("that passes alone is counted once and printed as flaky", async () => {
    const first = [passing("test/api/a.test.ts"), failedResult(FILE, "binds its port")];
    const { repeated, results } = await repeat(first, [passing(FILE)]);
    expect(repeated).toEqual([FILE]);
    expect(hasPassed(results)).toBe(true);
    expect(summary(results).split("\n").slice(-2)).toEqual([
      `FLAKY ${FILE}: binds its port`,
      "6 passed, 0 failed, 2 skipped",
    ]);
  });

  test("is printed with its error, which may have the only record of a seed", async () => {
    const first = [{ ...failedResult(FILE, "works"), reasons: { works: "seed 7 fails" } }];
    const line = `${FILE}: works: seed 7 fails\n`;
    expect(summary(first)).toContain(`FAILED ${line}`);
    expect(summary((await repeat(first, [passing(FILE)])).results)).toContain(`FLAKY ${line}`);
  });

  test.each([
    ["fails again", [failedResult(FILE, "another test")]],
    ["passes while vitest fails", [passing(FILE), failedResult(NO_FILE, "exited with code 1")]],
  ])("that %s stays failed, and gets no third run", async (_, second) => {
    const { repeated, results } = await repeat([failedResult(FILE, "binds its port")], second);
    expect(repeated).toEqual([FILE]);
    expect(summary(results).split("\n").slice(-2)).toEqual([
      `FAILED ${FILE}: binds its port`,
      "0 passed, 1 failed, 0 skipped",
    ]);
  });

  test.each([
    ["a unit test", "test/unit/a.test.ts", "works", ""],
    ["the simulator", "test/sim/a.test.ts", "works", ""],
    ["a crash test", "test/process/crash.test.ts", "works", ""],
    ["a test of released data", "test/process/released-data.test.ts", "works", ""],
    ["a comparison with random input", "test/api/differential.test.ts", "works", ""],
    ["a user of the linearizability checker", FILE, "works", "checkLinearizable(history)"],
    ["a test of linearizable reads", FILE, "reads are linearizable", ""],
    ["a test of lost data", FILE, "no write is lost", ""],
    ["an error outside any file", NO_FILE, "worker exited", ""],
  ])("is never repeated if it is %s", async (_, file, title, source) => {
    const { repeated, results } = await repeat(
      [failedResult(file, title)],
      [passing(file)],
      source,
    );
    expect(repeated).toEqual([]);
    expect(hasPassed(results)).toBe(false);
  });

  test("is not repeated when many have failed", async () => {
    const first = Array.from({ length: REPEATED_FILES_MAX + 1 }, (_, n) =>
      failedResult(`test/edge/${n}.test.ts`, "works"),
    );
    expect((await repeat(first, [])).repeated).toEqual([]);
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
