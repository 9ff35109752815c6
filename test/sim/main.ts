/** The simulator's command line: `npm run sim`. A failure ends with the one command that replays it. */
import { readOrExit } from "../support/usage.ts";
import { readCommandLine, replayCommand } from "./runner/command-line.ts";
import type { CommandLine } from "./runner/command-line.ts";
import { minimize } from "./runner/minimize.ts";
import { mutantNamed, mutateSources } from "./mutants/mutants.ts";
import { runPool } from "./runner/pool.ts";
import type { SimulationOptions, SimulationResult } from "./simulation.ts";

const HELP = `npm run sim -- [options]
Runs whole clusters in a simulated world, with faults, and checks what their clients saw.

  --seeds 100      new seeds, on all processors; --from N: the first one
  --seed N         one seed, with its trace (--quiet: only the end)
  --minimize N     finds a smaller run that still fails
  --mutant NAME    with a known bug put in
  --time MS --clients N --leases N --locks N --watchers N --users 0|1 --leaderLease 0|1
  --jointChanges 0|1 --lostDisks 0|1 --badDisks 0|1 --onDemand 0|1 --strikes 3,9
                   a smaller or other run
  --ttl 0|1        with keys that expire
  --distant 0|1    three voters at unequal distances, whose followers commit early
  --merges 1       with Deno KV's sum, min and max
  --readLeases 1   replicas that read under read leases
  --shrink 1       a cluster shrinks to one voter, while the leaving members restart
  --memberSet N    scenario N of a member set's start
  --elections 1    contested elections, in which voters crash after each vote
  --race NAME      one staged race of world/races.ts, in place of random faults
  --sleep 1        a store that sleeps and is evicted, with sparse requests
  --serverless rosters|controller|restore|functions|relays|regions|pages
                   the Worker and its Durable Objects, in one of their protocols
`;
const PROGRESS_MILLISECONDS = 5000;

const args = process.argv.slice(2);
if (args.includes("--help")) {
  print(HELP.trimEnd());
  process.exit();
}
const commandLine = readOrExit(
  () => readCommandLine(args, (Date.now() % 1_000_000) * 1000),
  "npm run sim -- --help lists the options",
);
const { mutant, mode } = commandLine;
if (mode === "fresh") await runMany(commandLine);
else await runHere(commandLine);

/** Runs in this thread. Modules loaded from here on are mutated. */
async function runHere({ run, quiet }: CommandLine): Promise<void> {
  if (mutant !== undefined) mutateSources(mutantNamed(mutant));
  const { simulate } = await import("./simulation.ts");
  if (mode === "replay") {
    const result = await simulate(run, quiet ? undefined : print);
    print(summaryOf(result));
    if (result.failure !== undefined) reportFailure(run, result.failure);
    return;
  }
  const smallest = await minimize(
    run,
    (options) => simulate(options),
    (smaller) => print(`fails: ${replayCommand(smaller, mutant)}`),
  );
  if (smallest === undefined) print(`seed ${run.seed} doesn't fail`);
  else reportFailure(smallest.run, smallest.failure);
}

async function runMany({ run, seeds }: CommandLine): Promise<void> {
  const { seed: first } = run;
  print(`seeds ${first} to ${first + seeds - 1}`);
  const started = performance.now();
  let shown = started;
  let done = 0;
  let failed = 0;
  const sums = new Map<string, number>();
  const ended = (result: SimulationResult): boolean => {
    done += 1;
    for (const [name, value] of Object.entries(result.figures)) {
      sums.set(name, (sums.get(name) ?? 0) + value);
    }
    if (result.failure !== undefined) {
      failed += 1;
      reportFailure({ ...run, seed: result.seed }, result.failure);
    }
    const now = performance.now();
    if (now - shown >= PROGRESS_MILLISECONDS) {
      shown = now;
      print(`${done} of ${seeds} seeds, ${failed} failed, ${seconds(started)} s`);
    }
    return false;
  };
  await runPool(seedsOf(run, seeds), { ...(mutant !== undefined && { mutant }), ended });
  const totals = [...sums].map(([name, value]) => `${name} ${value}`).join(", ");
  print(`${done} seeds in ${seconds(started)} s, ${failed} failed; in all: ${totals}`);
}

function* seedsOf(run: SimulationOptions, count: number): Generator<SimulationOptions> {
  for (let place = 0; place < count; place += 1) yield { ...run, seed: run.seed + place };
}

function reportFailure(run: SimulationOptions, failure: string): void {
  print(`seed ${run.seed} FAILED: ${failure}\nreplay: ${replayCommand(run, mutant)}`);
  process.exitCode = 1;
}

function summaryOf({ seed, failure, trace, strikes, figures }: SimulationResult): string {
  const state = failure === undefined ? "ok" : "FAILED";
  const counts = Object.entries(figures).map(([name, value]) => `${name} ${value}`);
  const text = `${state}, strikes ${strikes.length}, ${counts.join(", ")}`;
  return `seed ${seed}: ${text}, trace ${trace.toString(16)}`;
}

function seconds(since: number): string {
  return ((performance.now() - since) / 1000).toFixed(0);
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}
