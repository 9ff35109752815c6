/** The results of a test run: repeating failed files once, and the summary that ends the output. */

export interface FileResult {
  readonly file: string;
  readonly seconds: number;
  readonly passed: number;
  readonly skipped: number;
  /** The full titles of the failed tests, and a line for each error outside a test. */
  readonly failures: readonly string[];
  /** The first line of each failed test's error, by title. It may name the seed of a random test. */
  readonly reasons?: Readonly<Record<string, string>>;
  /** Whether every failure belongs to a test with one of the plan's `RETRY_TAGS`. */
  readonly mayRepeat?: boolean;
  /** The failures of the first run, if the file passed its second. */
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

/** Runs each failed file again whose tags allow it, once and alone. A file that fails twice keeps its first result. */
export async function repeatFailures(
  results: readonly FileResult[],
  runAlone: (file: string) => Promise<readonly FileResult[]>,
): Promise<FileResult[]> {
  const final: FileResult[] = [];
  for (const first of results) {
    const { file } = first;
    const isRepeated = hasFailed(first) && first.mayRepeat === true;
    const again = isRepeated ? await runAlone(file) : [];
    const second = again.some(hasFailed) ? undefined : again.find((each) => each.file === file);
    final.push(second === undefined ? first : { ...second, flaky: describeFailures(first) });
  }
  return final;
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
