/** Parses and prints a run's options, so that a failure can print the command that replays it. */
import { parseArgs } from "node:util";
import { mutantNamed } from "../mutants/mutants.ts";
import type { SimulationOptions } from "../simulation.ts";

/** The values of `--serverless`. */
export const PROTOCOLS = [
  "rosters",
  "controller",
  "restore",
  "functions",
  "relays",
  "regions",
  "pages",
] as const;

export type Protocol = (typeof PROTOCOLS)[number];

/** The values of `--race`. */
export const RACE_NAMES = [
  "crashAfterTruncation",
  "divergentLog",
  "lateProposal",
  "minorityRead",
  "overlappingReads",
  "lateHeartbeatResponses",
  "putDuringExpiry",
  "damagedOneOfTwo",
  "damagedTwoOfThree",
  "damagedWhileOneIsDown",
  "damagedAmongOlder",
  "votesWithoutDatabase",
  "copyFails",
  "leaderGetsCopy",
  "damagedSoleMember",
  "damagedBeforeReplay",
  "noWholeDatabase",
  "outvotedAndAlone",
  "noticedRollback",
  "damagedLastRecord",
  "powerCut",
  "damagedFollower",
  "silentDamage",
  "hungLeader",
  "renewalsDuringStall",
  "equallySlowDisks",
  "earlyCommitReadAtLeader",
  "earlyCommitReadAtFollower",
  "earlyCommitLeaseRead",
  "earlyCommitRenewal",
  "earlyCommitRestart",
  "earlyCommitLostLog",
  "earlyCommitHungFollowers",
  "earlyCommitUnflushedLeader",
  "earlyCommitUnflushedFollower",
  "earlyCommitOfFive",
  "earlyCommitOldAnnouncement",
  "earlyCommitDivergentLog",
] as const;

export type RaceName = (typeof RACE_NAMES)[number];

export interface CommandLine {
  readonly run: SimulationOptions;
  readonly mutant: string | undefined;
  /** What is to be done with it. */
  readonly mode: "replay" | "minimize" | "fresh";
  readonly seeds: number;
  readonly quiet: boolean;
}

/** Throws on unknown options. `fresh` is the first seed if none is given. */
export function readCommandLine(args: readonly string[], fresh: number): CommandLine {
  const text = { type: "string" } as const;
  const { values } = parseArgs({
    args: [...args],
    options: {
      seeds: text,
      from: text,
      seed: text,
      minimize: text,
      mutant: text,
      time: text,
      clients: text,
      leases: text,
      locks: text,
      watchers: text,
      leaderLease: text,
      jointChanges: text,
      lostDisks: text,
      badDisks: text,
      distant: text,
      users: text,
      ttl: text,
      merges: text,
      readLeases: text,
      onDemand: text,
      sleep: text,
      steps: text,
      elections: text,
      shrink: text,
      slowDisks: text,
      backup: text,
      memberSet: text,
      serverless: text,
      race: text,
      strikes: text,
      quiet: { type: "boolean", default: false },
    },
  });
  if (values.mutant !== undefined) mutantNamed(values.mutant);
  const { seed, minimize, time, clients, leases, locks, watchers, strikes } = values;
  const { leaderLease, jointChanges, lostDisks, users, ttl, readLeases, onDemand, sleep } = values;
  const first = minimize ?? seed ?? values.from;
  const run: SimulationOptions = {
    seed: first === undefined ? fresh : count(first),
    ...(time !== undefined && { time: count(time) }),
    ...(clients !== undefined && { clients: count(clients) }),
    ...(leases !== undefined && { leases: count(leases) }),
    ...(locks !== undefined && { locks: count(locks) }),
    ...(watchers !== undefined && { watchers: count(watchers) }),
    ...(leaderLease !== undefined && { leaderLease: count(leaderLease) }),
    ...(jointChanges !== undefined && { jointChanges: count(jointChanges) }),
    ...(lostDisks !== undefined && { lostDisks: count(lostDisks) }),
    ...(users !== undefined && { users: count(users) }),
    ...(ttl !== undefined && { ttl: count(ttl) }),
    ...(readLeases !== undefined && { readLeases: count(readLeases) }),
    ...(onDemand !== undefined && { onDemand: count(onDemand) }),
    ...(sleep !== undefined && { sleep: count(sleep) }),
    ...(values.backup !== undefined && { backup: count(values.backup) }),
    ...(values.memberSet !== undefined && { memberSet: count(values.memberSet) }),
    ...(values.badDisks !== undefined && { badDisks: count(values.badDisks) }),
    ...(values.distant !== undefined && { distant: count(values.distant) }),
    ...(values.merges !== undefined && { merges: count(values.merges) }),
    ...(values.steps !== undefined && { steps: count(values.steps) }),
    ...(values.elections !== undefined && { elections: count(values.elections) }),
    ...(values.slowDisks !== undefined && { slowDisks: count(values.slowDisks) }),
    ...(values.shrink !== undefined && { shrink: count(values.shrink) }),
    ...(values.serverless !== undefined && {
      serverless: choice("serverless", PROTOCOLS, values.serverless),
    }),
    ...(values.race !== undefined && { race: choice("race", RACE_NAMES, values.race) }),
    ...(strikes !== undefined && { strikes: strikes.split(",").filter(Boolean).map(count) }),
  };
  const single = seed === undefined ? "fresh" : "replay";
  return {
    run,
    mutant: values.mutant,
    mode: minimize === undefined ? single : "minimize",
    seeds: count(values.seeds ?? "100"),
    quiet: values.quiet,
  };
}

/** The command that repeats a run. */
export function replayCommand(run: SimulationOptions, mutant?: string): string {
  const { seed, strikes, ...sizes } = run;
  const words = ["npm run sim -- --seed", String(seed)];
  for (const [name, value] of Object.entries(sizes)) words.push(`--${name}`, String(value));
  if (strikes !== undefined) words.push(`--strikes ${strikes.join() || ","}`);
  if (mutant !== undefined) words.push("--mutant", mutant);
  return words.join(" ");
}

function choice<Name extends string>(flag: string, names: readonly Name[], name: string): Name {
  const found = names.find((each) => each === name);
  if (found !== undefined) return found;
  throw new Error(`--${flag} takes ${names.join(", ")}, not ${name}`);
}

function count(text: string): number {
  const number = Number(text);
  if (Number.isSafeInteger(number) && number >= 0) return number;
  throw new Error(`not a number: ${text}`);
}
