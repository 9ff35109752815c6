/**
 * A vitest reporter that writes one `FileResult` per test file to the path in `QUORATE_TEST_RESULTS`.
 * Vitest's own JSON report omits unhandled errors and the time spent in hooks.
 */
import { writeFileSync } from "node:fs";
import { relative } from "node:path";
import type { Reporter, SerializedError, TestModule } from "vitest/node";
import { ROOT } from "./plan.ts";
import { NO_FILE, failedResult } from "./results.ts";
import type { FileResult } from "./results.ts";

export class ResultsReporter implements Reporter {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  onTestRunEnd(modules: readonly TestModule[], unhandled: readonly SerializedError[]): void {
    const errorsIn = (module: TestModule): SerializedError[] =>
      unhandled.filter((error) => error["VITEST_TEST_PATH"] === module.moduleId);
    const attributed = modules.flatMap(errorsIn);
    const results = [
      ...modules.map((module) => fileResult(module, errorsIn(module))),
      ...unhandled
        .filter((error) => !attributed.includes(error))
        .map((error) => failedResult(NO_FILE, firstLine(error))),
    ];
    writeFileSync(this.#path, JSON.stringify(results));
  }
}

function fileResult(module: TestModule, unhandled: readonly SerializedError[]): FileResult {
  const tests = (state: "passed" | "failed" | "skipped" | "pending"): string[] =>
    Array.from(module.children.allTests(state), (test) => test.fullName);
  const hookErrors = [...module.children.allSuites()].flatMap((suite) =>
    suite.errors().map((error) => `${suite.fullName}: ${firstLine(error)}`),
  );
  const failures = [
    ...tests("failed"),
    ...tests("pending").map((title) => `${title} (did not finish)`),
    ...hookErrors,
    ...[...module.errors(), ...unhandled].map(firstLine),
  ];
  if (failures.length === 0 && !module.ok()) failures.push("failed outside its tests");
  const reasons = [...module.children.allTests("failed")].flatMap((test) => {
    const [error] = test.result().errors ?? [];
    return error === undefined ? [] : [[test.fullName, firstLine(error)] as const];
  });
  const flaky = [...module.children.allTests("passed")]
    .filter((test) => test.diagnostic()?.flaky)
    .map((test) => `${test.fullName}: ${test.result().errors?.map(firstLine).join()}`);
  const { collectDuration, duration } = module.diagnostic();
  return {
    file: relative(ROOT, module.moduleId).replaceAll("\\", "/"),
    seconds: (collectDuration + duration) / 1000,
    passed: tests("passed").length,
    skipped: tests("skipped").length,
    failures,
    flaky,
    reasons: Object.fromEntries(reasons),
  };
}

function firstLine(error: SerializedError): string {
  return error.message.split("\n")[0] ?? "";
}
