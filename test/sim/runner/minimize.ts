/**
 * Shrinks a failing run: less time, fewer faults (removing halves, then quarters, down to single
 * ones), fewer clients. Any failure counts, whatever its message, because a smaller run draws
 * different random numbers.
 */
import { fewest } from "../../../shared/sdk/testing/simulation/delta-debugging.ts";
import type { SimulationOptions, SimulationResult } from "../simulation.ts";

export interface Minimized {
  readonly run: SimulationOptions;
  readonly failure: string;
  readonly runs: number;
}

type Run = (options: SimulationOptions) => Promise<SimulationResult>;

const RUNS_MAX = 200;
/** Stands for an option without a limit. */
const UNBOUNDED = 1_000_000;
/** The granularity of shortening a run. */
const TIME_STEP_MILLISECONDS = 250;

/** Returns undefined if the run doesn't fail. `note` is called for each smaller failing run. */
export async function minimize(
  run: SimulationOptions,
  simulate: Run,
  note: (run: SimulationOptions) => void,
): Promise<Minimized | undefined> {
  const search = new Search(simulate, note);
  if (!(await search.tries(run))) return undefined;
  for (let before = -1; search.size < before || before < 0;) {
    before = search.size;
    await search.shorten();
    await search.leaveStrikesOut();
    await search.sendClientsAway();
  }
  return search.best;
}

class Search {
  readonly #simulate: Run;
  readonly #note: (run: SimulationOptions) => void;
  #run: SimulationOptions = { seed: 0 };
  #result: SimulationResult | undefined;
  #runs = 0;

  constructor(simulate: Run, note: (run: SimulationOptions) => void) {
    this.#simulate = simulate;
    this.#note = note;
  }

  get best(): Minimized {
    return { run: this.#run, failure: this.#result?.failure ?? "", runs: this.#runs };
  }

  /** The measure to minimize. */
  get size(): number {
    const { time, clients, leases, locks, watchers } = this.#run;
    const counts = [clients, leases, locks, watchers].map((count) => count ?? UNBOUNDED);
    const clientCount = counts.reduce((sum, count) => sum + count, 0);
    return (time ?? UNBOUNDED) + 1000 * (this.#strikes.length + clientCount);
  }

  get #strikes(): readonly number[] {
    return this.#result?.strikes.map(({ number }) => number) ?? [];
  }

  /** Keeps the run as the best so far if it fails. */
  async tries(run: SimulationOptions): Promise<boolean> {
    if (this.#runs >= RUNS_MAX) return false;
    this.#runs += 1;
    const result = await this.#simulate(run);
    if (result.failure === undefined) return false;
    this.#run = run;
    this.#result = result;
    this.#note(run);
    return true;
  }

  async shorten(): Promise<void> {
    const ended = this.#result?.ended ?? 0;
    const atFailure = Math.ceil(ended / TIME_STEP_MILLISECONDS) * TIME_STEP_MILLISECONDS;
    const time = Math.min(this.#run.time ?? Infinity, atFailure);
    await this.tries({ ...this.#run, time });
    for (const part of [0.25, 0.5, 0.75, 0.9]) {
      const shorter = Math.round((time * part) / TIME_STEP_MILLISECONDS) * TIME_STEP_MILLISECONDS;
      if (await this.tries({ ...this.#run, time: shorter })) return;
    }
  }

  async leaveStrikesOut(): Promise<void> {
    const listed = this.#run.strikes?.length ?? UNBOUNDED;
    // Faults after the failure were never injected.
    if (listed > this.#strikes.length) await this.tries({ ...this.#run, strikes: this.#strikes });
    await fewest(this.#strikes, async (strikes) => {
      return (await this.tries({ ...this.#run, strikes })) ? this.#strikes : undefined;
    });
  }

  async sendClientsAway(): Promise<void> {
    for (const kind of ["watchers", "locks", "leases", "clients"] as const) {
      for (const count of [0, 1, 2]) {
        if ((this.#run[kind] ?? Infinity) <= count) break;
        if (await this.tries({ ...this.#run, [kind]: count })) break;
      }
    }
  }
}
