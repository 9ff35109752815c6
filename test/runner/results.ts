/** The results of a test run, and the summary that ends the output. */

export interface FileResult {
  readonly file: string;
  readonly seconds: number;
  readonly passed: number;
  readonly skipped: number;
  /** The full titles of the failed tests, and a line for each error outside a test. */
  readonly failures: readonly string[];
  /** The first line of each failed test's error, by title. It may name the seed of a random test. */
  readonly reasons?: Readonly<Record<string, string>>;
  /** The tests that passed only at their retry, with their first errors. */
  readonly flaky?: readonly string[];
}

/** Stands for the file of a failure that belongs to none. */
export const NO_FILE = "vitest";

const SLOWEST_COUNT = 15;

export function failedResult(file: string, reason: string): FileResult {
  return { file, seconds: 0, passed: 0, skipped: 0, failures: [reason] };
}

/** Adds a failure for each planned file that didn't run, and for an exit code that no failure explains. */
export function checkedResults(
  reported: readonly FileResult[],
  run: { planned: readonly string[]; exitCode: number | null },
): FileResult[] {
  const missing = run.planned.filter((file) => !reported.some((each) => each.file === file));
  const results = [...reported, ...missing.map((file) => failedResult(file, "did not run"))];
  if (run.exitCode !== 0 && !results.some(hasFailed)) {
    results.push(failedResult(NO_FILE, `exited with code ${run.exitCode}`));
  }
  return results;
}

/** A run in which no test passed has failed too: its filter matched nothing. */
export function hasPassed(results: readonly FileResult[]): boolean {
  return !results.some(hasFailed) && results.some(({ passed }) => passed > 0);
}

/** The slowest files, the flaky and failed tests, and last the counts, which `.ci/run` reads. */
export function summary(results: readonly FileResult[]): string {
  const slowest = results.toSorted((a, b) => b.seconds - a.seconds).slice(0, SLOWEST_COUNT);
  const sum = (count: (result: FileResult) => number): number =>
    results.reduce((total, result) => total + count(result), 0);
  const passed = sum((each) => each.passed);
  const failed = sum((each) => each.failures.length);
  const skipped = sum((each) => each.skipped);
  return [
    "Slowest files:",
    ...slowest.map(({ file, seconds }) => `${seconds.toFixed(0).padStart(6)} s  ${file}`),
    "",
    ...results.flatMap(({ file, flaky = [] }) => flaky.map((text) => `FLAKY ${file}: ${text}`)),
    ...results.flatMap((result) =>
      describeFailures(result).map((text) => `FAILED ${result.file}: ${text}`),
    ),
    `${passed} passed, ${failed} failed, ${skipped} skipped`,
  ].join("\n");
}

function describeFailures({ failures, reasons = {} }: FileResult): string[] {
  return failures.map((title) => (reasons[title] ? `${title}: ${reasons[title]}` : title));
}

function hasFailed(result: FileResult): boolean {
  return result.failures.length > 0;
}
