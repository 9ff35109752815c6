/**
 * Mutants: deliberate bugs, patched into the production sources as they load, which prove that the
 * checkers work (`npm run sim:mutants` runs them all). Each edit replaces one exact text in one
 * file, and fails unless that text occurs exactly once.
 */
import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import type { Protocol, RaceName } from "../runner/command-line.ts";
import { HOLLOW_MUTANTS } from "./hollow-mutants.ts";
import { MUTANTS } from "./mutant-table.ts";

export interface Edit {
  /** Relative to the project's root. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

export interface Bug {
  readonly name: string;
  /** Describes the bug. */
  readonly breaks: string;
  /** Matches the violation that this bug causes. A run that fails otherwise doesn't catch it. */
  readonly failsWith: RegExp;
  readonly edits: readonly Edit[];
}

/** A bug, and the runs that can catch it. */
export interface Mutant extends Bug {
  /** Needs the runs of `world/slow-disks.ts`. */
  readonly slowDisks?: true;
  /** Needs runs with reads under the leader lease. */
  readonly leaderLease?: true;
  /** Needs runs with joint consensus. */
  readonly jointChanges?: true;
  /** Needs runs in which disks are replaced by empty ones. */
  readonly lostDisks?: true;
  /** Needs runs in which disks are damaged, or hang. */
  readonly badDisks?: true;
  /** Needs runs with users and changing permissions. */
  readonly users?: true;
  /** Needs runs with TTL keys. */
  readonly ttl?: true;
  /** Needs the runs of `leased-reads.ts`. */
  readonly readLeases?: true;
  /** Needs the runs of `sleeping-store.ts`. */
  readonly sleep?: true;
  /** Needs the clients of `merge-clients.ts`. */
  readonly merges?: true;
  /** Needs the runs of `steps.ts`. */
  readonly steps?: true;
  /** Needs the runs of `shrink.ts`. */
  readonly shrink?: true;
  /** Needs this race of `races.ts`. */
  readonly race?: RaceName;
  /** Needs contested elections. */
  readonly elections?: true;
  /** Needs this scenario of `backup/scenarios.ts`. */
  readonly backup?: number;
  /** Needs this scenario of `member-set/scenarios.ts`. */
  readonly memberSet?: number;
  /** Needs the runs of this protocol of `serverless/`. */
  readonly serverless?: Protocol;
  /** The first seed; 1 by default. Set it to one that catches the mutant, to save the search. */
  readonly seedsFrom?: number;
  /** It must be caught within this many seeds. */
  readonly seedsMax: number;
}

const ROOT = new URL("../../../", import.meta.url);

export function mutantNamed(name: string): Mutant {
  const found = [...MUTANTS, ...HOLLOW_MUTANTS].find((mutant) => mutant.name === name);
  if (found !== undefined) return found;
  throw new Error(`no mutant ${name}; there are ${MUTANTS.map((each) => each.name).join(", ")}`);
}

/** Applies the mutant to the modules that this thread loads from now on. */
export function mutateSources(mutant: Mutant): void {
  const files = new Map(
    mutant.edits.map(({ file }) => [new URL(file, ROOT).href, mutatedSource(mutant, file)]),
  );
  registerHooks({
    load(url, context, nextLoad) {
      const source = files.get(url);
      const loaded = nextLoad(url, context);
      return source === undefined ? loaded : { ...loaded, source };
    },
  });
}

/** Returns a file with all of a mutant's edits applied; throws if one doesn't match. */
export function mutatedSource(mutant: Pick<Mutant, "name" | "edits">, file: string): string {
  let source = readFileSync(new URL(file, ROOT), "utf8");
  for (const edit of mutant.edits) {
    if (edit.file !== file) continue;
    const parts = source.split(edit.find);
    if (parts.length !== 2) {
      const count = parts.length - 1;
      throw new Error(`${mutant.name}: ${file} has this ${count} times, not once: ${edit.find}`);
    }
    source = parts.join(edit.replace);
  }
  return source;
}
