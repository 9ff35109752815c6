/**
 * Searches a mutant's seeds, in order, for one that catches it. A seed catches a mutant only if its run
 * fails for the reason that the mutant names, and its control passes: the same run on unchanged sources.
 */
import { messageOf } from "../../../shared/base/message-of.ts";
import { replayCommand } from "../runner/command-line.ts";
import type { Mutant } from "./mutants.ts";
import { SeedWorker } from "../runner/pool.ts";
import type { SimulationOptions, SimulationResult } from "../simulation.ts";

export interface Verdict {
  readonly kind:
    | "caught"
    | "survives"
    | "fails for another reason"
    | "crashes"
    | "fails without the mutant too";
  readonly runs: number;
  /** The command of the deciding run, and its failure. */
  readonly evidence: string;
}

/** Runs the controls. Many mutants fall at the same seed, so they share one thread and its results. */
export class Controls {
  readonly #worker = new SeedWorker(undefined);
  readonly #results = new Map<string, Promise<SimulationResult>>();
  /** The tail of the queue of runs. */
  #last: Promise<unknown> = Promise.resolve();

  async failureOf(run: SimulationOptions): Promise<string | undefined> {
    const command = replayCommand(run);
    let result = this.#results.get(command);
    if (result === undefined) {
      result = this.#last.then(() => this.#worker.run(run));
      this.#results.set(command, result);
      this.#last = result;
    }
    return (await result).failure;
  }

  end(): Promise<void> {
    return this.#worker.end();
  }
}

/**
 * One thread runs the seeds. One of the first few usually catches the mutant, so another thread
 * would only pay for loading and compiling the simulator again.
 */
export async function catchMutant(
  mutant: Mutant,
  controls: Pick<Controls, "failureOf">,
): Promise<Verdict> {
  const worker = new SeedWorker(mutant.name);
  let runs = 0;
  let otherFailure: string | undefined;
  try {
    for (const run of seedsOf(mutant)) {
      runs += 1;
      const command = replayCommand(run, mutant.name);
      let failure: string | undefined;
      try {
        ({ failure } = await worker.run(run));
      } catch (error) {
        return { kind: "crashes", runs, evidence: evidenceOf(command, messageOf(error)) };
      }
      if (failure === undefined) continue;
      if (!mutant.failsWith.test(failure)) {
        otherFailure ??= evidenceOf(command, failure);
        continue;
      }
      const control = await controls.failureOf(run);
      if (control === undefined)
        return { kind: "caught", runs, evidence: evidenceOf(command, failure) };
      const evidence = evidenceOf(replayCommand(run), control);
      return { kind: "fails without the mutant too", runs, evidence };
    }
  } finally {
    await worker.end();
  }
  if (otherFailure === undefined) return { kind: "survives", runs, evidence: "every seed passes" };
  return { kind: "fails for another reason", runs, evidence: otherFailure };
}

export function describeVerdict(
  { name, seedsMax }: Mutant,
  { kind, runs, evidence }: Verdict,
): string {
  return `${name}: ${kind}, ${runs} of at most ${seedsMax} runs: ${evidence}`;
}

function evidenceOf(command: string, failure: string): string {
  return `\`${command}\` fails ${failure.split("\n")[0]}`;
}

function* seedsOf(mutant: Mutant): Generator<SimulationOptions> {
  const { seedsFrom = 1, seedsMax, leaderLease, jointChanges, lostDisks, users, ttl } = mutant;
  for (let seed = seedsFrom; seed < seedsFrom + seedsMax; seed += 1) {
    if (mutant.serverless !== undefined) {
      yield { seed, serverless: mutant.serverless };
      continue;
    }
    if (mutant.slowDisks === true) {
      yield { seed, slowDisks: 1 };
      continue;
    }
    if (mutant.race !== undefined) {
      yield { seed, race: mutant.race };
      continue;
    }
    yield {
      seed,
      leaderLease: leaderLease === true ? 1 : 0,
      jointChanges: jointChanges === true ? 1 : 0,
      lostDisks: lostDisks === true ? 1 : 0,
      users: users === true ? 1 : 0,
      ttl: ttl === true ? 1 : 0,
      distant: 0,
      ...(mutant.readLeases && { readLeases: 1 }),
      ...(mutant.badDisks && { badDisks: 1 }),
      ...(mutant.merges && { merges: 1 }),
      ...(mutant.steps && { steps: 1 }),
      ...(mutant.elections && { elections: 1 }),
      ...(mutant.shrink && { shrink: 1 }),
      ...(mutant.sleep && { sleep: 1 }),
      ...(mutant.backup !== undefined && { backup: mutant.backup }),
      ...(mutant.memberSet !== undefined && { memberSet: mutant.memberSet }),
    };
  }
}
