/** The test runner behind `npm test`. It runs a set of the plan in vitest, and sums up. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, rmSync } from "node:fs";
import { setPriority } from "node:os";
import { join } from "node:path";
import { ROOT, allFiles, selectFiles, suiteName } from "./plan.ts";
import type { TestSet } from "./plan.ts";
import { checkedResults, hasPassed, summary } from "./results.ts";
import type { FileResult } from "./results.ts";

const HELP = `Usage:
  npm test                      the quick set: mostly unit tests, no external tools
  npm run test:all              every test
  npm run test:all -- --rest    the files that CI runs after npm test
  npm run test:all -- --extended    the files of CI's second job: mutants, installs, other runtimes, heavy integrations
  npm test -- ARGUMENTS         the tests that vitest's arguments select from all files, for example
                                test/edge/members/hedge.test.ts, test/unit/mvcc, --project api, -t "txn: "
`;

/** The simulator's nice value: about 6 % of a contended processor, enough for vitest's workers to start in time. */
const BACKGROUND_PRIORITY = 12;

let runCount = 0;

/** Runs vitest once. A background run has a low priority, and its output is printed when it ends. */
async function vitest(
  args: readonly string[],
  { planned = args, isBackground = false } = {},
): Promise<FileResult[]> {
  runCount += 1;
  const report = join(ROOT, ".cache", `test-results-${process.pid}-${runCount}.json`);
  const program = join(ROOT, "node_modules", "vitest", "vitest.mjs");
  const child = spawn(process.execPath, [program, "run", ...args], {
    cwd: ROOT,
    stdio: isBackground ? ["ignore", "pipe", "pipe"] : "inherit",
    env: { ...process.env, QUORATE_TEST_RESULTS: report },
  });
  if (isBackground && child.pid !== undefined) lowerPriority(child.pid);
  const output: Buffer[] = [];
  for (const stream of [child.stdout, child.stderr]) {
    stream?.on("data", (chunk: Buffer) => output.push(chunk));
  }
  const [exitCode] = (await once(child, "close")) as [number | null];
  process.stdout.write(Buffer.concat(output));
  const text = existsSync(report) ? readFileSync(report, "utf8") : "[]";
  rmSync(report, { force: true });
  return checkedResults(JSON.parse(text) as FileResult[], { planned, exitCode });
}

function lowerPriority(pid: number): void {
  try {
    setPriority(pid, BACKGROUND_PRIORITY);
  } catch (error) {
    console.warn(`the simulator keeps the priority of the other tests: ${String(error)}`);
  }
}

/**
 * The simulator runs in virtual time, so a lack of CPU can't change its results. It uses the processor time that the
 * other suites leave while they wait.
 */
async function runSet(set: TestSet): Promise<FileResult[]> {
  const files = selectFiles(set, allFiles());
  const simulated = files.filter((file) => suiteName(file) === "sim");
  const others = files.filter((file) => suiteName(file) !== "sim");
  console.log(`Running ${files.length} test files. The simulator runs in the background.`);
  let isSimulating = true;
  const simulation = vitest(simulated, { isBackground: true }).finally(() => {
    isSimulating = false;
  });
  const results = await vitest(others);
  if (isSimulating) console.log("Waiting for the simulator to finish.");
  return [...results, ...(await simulation)];
}

const args = process.argv.slice(2);
const NAMED_SETS = ["rest", "extended", "all"] as const;
const selection = args.filter((arg) => !NAMED_SETS.some((name) => arg === `--${name}`));
const set = NAMED_SETS.find((name) => args.includes(`--${name}`)) ?? "quick";

if (args.includes("--help") || args.includes("-h")) {
  process.stdout.write(HELP);
} else if ((set === "rest" || set === "extended") && selection.length > 0) {
  process.stderr.write(`--${set} takes no other arguments.\n${HELP}`);
  process.exitCode = 1;
} else {
  mkdirSync(join(ROOT, ".cache"), { recursive: true });
  const results = await (selection.length > 0 ? vitest(selection, { planned: [] }) : runSet(set));
  console.log(`\n${summary(results)}`);
  process.exitCode = hasPassed(results) ? 0 : 1;
}
