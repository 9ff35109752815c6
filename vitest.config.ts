/** The test suites as vitest projects, one for each folder of `test/`. `test/README.md` describes them. */
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { defineConfig } from "vitest/config";
import { LongFilesFirst } from "./test/runner/long-files-first.ts";
import {
  TAGS,
  allFiles,
  mocksModules,
  sharesProcess,
  startsProcesses,
  suiteName,
} from "./test/runner/plan.ts";
import { ResultsReporter } from "./test/runner/results-reporter.ts";
import { freshSeed } from "./test/support/fresh-seed.ts";
import { PACKAGE_SOURCES } from "./test/support/package-sources.ts";

/** Vitest's workers, and the members that tests start, share a compile cache. */
process.env["NODE_COMPILE_CACHE"] = join(import.meta.dirname, ".cache", "compile-cache");

/** The workers inherit the seed. */
freshSeed();

/**
 * Node itself loads every module but the test files, from that cache. Vitest's own loader would fetch
 * hundreds of modules again for each test file, and turns each use of an import into a call.
 */
const LOADED_BY_NODE = /(?<!\.test)\.ts$/;

const alias = [...PACKAGE_SOURCES].map(([name, path]) => ({
  find: new RegExp(`^${name}$`),
  replacement: path,
}));

/** The default timeout of `expect.poll`, far above what a slow or paused machine needs. */
const POLL_MILLISECONDS = 20_000;

/** Timeouts of one test. The simulator's is long because it may wait for the CPU until the other suites end. */
const TIMEOUT_SECONDS: Readonly<Record<string, number>> = {
  unit: 30,
  sim: 4200,
  api: 120,
  process: 300,
};
const DEFAULT_TIMEOUT_SECONDS = 240;

/** Returns the project of a test file. A suite's files have one, except for two kinds of unit tests. */
function projectOf(file: string): string {
  const suite = suiteName(file);
  // Only vitest's loader can replace a module.
  if (suite === "unit" && mocksModules(file)) return "unit-mocks";
  return sharesProcess(file) ? "unit-core" : suite;
}

function project(name: string, files: string[]) {
  const suite = suiteName(files[0] ?? "");
  return {
    resolve: { alias },
    test: {
      name,
      include: files,
      isolate: name !== "unit-core",
      server: { deps: { external: name === "unit-mocks" ? [] : [LOADED_BY_NODE] } },
      environment: "node" as const,
      tags: [...TAGS],
      setupFiles: [
        "test/support/compile-cache.ts",
        "test/support/package-sources-hook.ts",
        "test/support/fast-equality.ts",
        "test/support/no-cloud.ts",
        ...(startsProcesses(suite) ? ["test/support/fail-on-violations.ts"] : []),
        ...(suite === "unit" ? ["test/support/property-defaults.ts"] : []),
      ],
      testTimeout: (TIMEOUT_SECONDS[suite] ?? DEFAULT_TIMEOUT_SECONDS) * 1000,
      // The mutants run concurrently, each in a thread of its own.
      ...(suite === "sim" && { maxConcurrency: availableParallelism() }),
      hookTimeout: 200_000,
      expect: { poll: { timeout: POLL_MILLISECONDS } },
      // Tests of real processes often wait, for elections and TTLs, so one more file fits.
      ...(startsProcesses(suite) && { maxWorkers: availableParallelism() + 1 }),
      // Real clusters run after the CPU-bound suites, because a starved cluster loses its leader.
      sequence: { groupOrder: startsProcesses(suite) ? 1 : 0 },
    },
  };
}

/** Set by `test/runner/main.ts`. */
const results = process.env["QUORATE_TEST_RESULTS"];

export default defineConfig({
  test: {
    maxWorkers: availableParallelism(),
    sequence: { sequencer: LongFilesFirst },
    ...(results !== undefined && { reporters: ["default", new ResultsReporter(results)] }),
    projects: Array.from(Map.groupBy(allFiles(), projectOf), ([name, files]) =>
      project(name, files),
    ),
  },
});
