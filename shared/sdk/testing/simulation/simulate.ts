/**
 * Deterministic simulation of an app. Its programs run against production members in virtual time,
 * while both crash, pause and are partitioned. The seed determines everything, so a failure can be
 * replayed.
 */
import type { Fault } from "./app-faults.ts";
import { fewest } from "./delta-debugging.ts";
import { runScenario } from "./run-scenario.ts";
import type { Run, Scenario, SimulateOptions } from "./run-scenario.ts";
import { virtualGlobals } from "./virtual-globals.ts";

/**
 * What to run: one seed, a number of seeds, or one seed with selected faults, as a failure's
 * message gives them.
 */
export type Seeds =
  | number
  | { readonly seeds: number; readonly from?: number | undefined }
  | { readonly seed: number; readonly faults: readonly number[] };

/** The summary of a successful simulation. */
export interface Simulated {
  /** The number of seeds that ran. */
  readonly runs: number;
  /** The number of faults in all runs. */
  readonly faults: number;
  /** A checksum of all events of the last run. */
  readonly trace: number;
}

/** A failed simulation, with the shortest list of faults found that reproduces it. */
export class SimulationError extends Error {
  override readonly name = "SimulationError";
  /** The seed that failed. */
  readonly seed: number;
  /** The faults that reproduce the failure. */
  readonly faults: readonly Fault[];

  constructor(seed: number, run: Run, before: readonly Fault[]) {
    const { failure, cause, faults } = run;
    const list = faults.map(({ at, what }) => `\n  ${(at / 1000).toFixed(3)} s  ${what}`).join("");
    const numbers = faults.map(({ number }) => number).join(", ");
    const fewer = faults.length < before.length ? ` (of ${before.length})` : "";
    const text =
      faults.length === 0 ? "No fault is needed for it." : `Faults before${fewer}:${list}`;
    super(
      `seed ${seed} fails ${failure}\n${text}\n` +
        `To repeat it: simulate({ seed: ${seed}, faults: [${numbers}] }, ...)`,
      { cause },
    );
    this.seed = seed;
    this.faults = faults;
  }
}

const SHORTENING_RUNS_MAX = 100;
const PROGRESS_RUNS = 100;

/**
 * Runs a scenario in virtual time under injected faults, once per seed.
 *
 * @example
 * ```ts
 * await simulate({ seeds: 100 }, async ({ start, store, heal }) => {
 *   await start("app", (own) => own.store.create("a", "1").catch(() => undefined)).done;
 *   await heal();
 *   assert((await store.count("a")) <= 1);
 * });
 * ```
 * @throws {SimulationError} If a run fails. Its message says how to replay it.
 */
export async function simulate(
  seeds: Seeds,
  scenario: Scenario,
  options: SimulateOptions = {},
): Promise<Simulated> {
  const { from, count, only } = readSeeds(seeds);
  const { print, ...quiet } = options;
  const release = virtualGlobals();
  try {
    let faults = 0;
    let trace = 0;
    for (let seed = from; seed < from + count; seed += 1) {
      const run = await runScenario(scenario, { seed, only }, count === 1 ? options : quiet);
      if (run.failure !== undefined) {
        throw new SimulationError(seed, await shorten(seed, run, scenario, quiet), run.faults);
      }
      faults += run.faults.length;
      trace = run.trace;
      const done = seed - from + 1;
      if (count > 1 && done % PROGRESS_RUNS === 0) print?.(`${done} of ${count} seeds are fine`);
    }
    return { runs: count, faults, trace };
  } finally {
    release();
  }
}

function readSeeds(seeds: Seeds): { from: number; count: number; only?: readonly number[] } {
  const given = typeof seeds === "number" ? { from: seeds, seeds: 1 } : seeds;
  if ("faults" in given) {
    check(given.seed, "a seed");
    return { from: given.seed, count: 1, only: given.faults };
  }
  const { from = 1, seeds: count } = given;
  check(from, "a seed");
  if (check(count, "the number of seeds") === 0) throw new RangeError("there is no seed to run");
  return { from, count };
}

function check(value: unknown, what: string): number {
  if (Number.isSafeInteger(value) && (value as number) >= 0) return value as number;
  throw new RangeError(`${what} must be a non-negative integer, not ${String(value)}`);
}

/** Minimizes the faults of a failed run. */
async function shorten(
  seed: number,
  failed: Run,
  scenario: Scenario,
  options: SimulateOptions,
): Promise<Run> {
  let best = await runScenario(scenario, { seed, only: numbersOf(failed) }, options);
  if (best.failure === undefined) {
    const text =
      `seed ${seed} fails ${failed.failure}\nA second run didn't fail: the scenario depends on something that isn't ` +
      "simulated, such as files, the real network, or variables that outlast a run";
    throw new Error(text, { cause: failed.cause });
  }
  let runs = 0;
  await fewest(numbersOf(failed), async (only) => {
    if (runs === SHORTENING_RUNS_MAX) return undefined;
    runs += 1;
    const run = await runScenario(scenario, { seed, only }, options);
    if (run.failure === undefined) return undefined;
    best = run;
    return numbersOf(run);
  });
  return best;
}

function numbersOf({ faults }: Run): readonly number[] {
  return faults.map(({ number }) => number);
}
