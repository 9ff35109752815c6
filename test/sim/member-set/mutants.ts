/** One mutant for each rule of a member set's start. */
import type { Mutant } from "../mutants/mutants.ts";

/** The numbers of `scenarios.ts`, which mustn't be loaded before a mutant is in place. */
const [TOTAL_LOSS, RECOVERY, SET_OF_ONE, LAST_VOLUME, OLD_VOLUMES, LATE_RESTORE] = [
  2, 3, 4, 5, 6, 7,
];

/** `seedsFrom` of the mutants that the first seed doesn't catch. */
const SEEDS_FROM: Readonly<Record<string, number>> = {
  setIgnoresSilence: 23,
  setIgnoresRivals: 13,
  setIgnoresSurvivor: 5,
  setAsksOnce: 2,
};

function mutant(
  name: string,
  breaks: string,
  failsWith: RegExp,
  memberSet: number,
  [file, find, replace]: readonly [file: string, find: string, replace: string],
): Mutant {
  const edits = [{ file: `node-runner/member/member-set/${file}`, find, replace }];
  return {
    name,
    breaks,
    failsWith,
    memberSet,
    edits,
    seedsFrom: SEEDS_FROM[name] ?? 1,
    seedsMax: 150,
  };
}

export const MEMBER_SET_MUTANTS: readonly Mutant[] = [
  mutant(
    "setTrustsNames",
    "a reply counts for whichever member was asked",
    /an empty cluster starts while db-\d+ may have data/,
    LAST_VOLUME,
    ["set-protocol.ts", "if (sameUrls([from], [url]))", "if (true)"],
  ),
  mutant(
    "setIgnoresSilence",
    "a restored member starts beside silent ones",
    /two clusters have a leader/,
    OLD_VOLUMES,
    ["restart-rules.ts", "isMajority(quorum) || silent.length === 0", "true"],
  ),
  mutant(
    "setIgnoresRivals",
    "a member starts beside another cluster's data",
    /two clusters have a leader|the pods don't become one cluster/,
    OLD_VOLUMES,
    ["restart-rules.ts", "if (rivals.length > 0)", "if (false)"],
  ),
  mutant(
    "setTrustsEqualIds",
    "two restores with equal ids count as one cluster",
    // Admission is a second defence. It stops the restored member, which may have led briefly by then.
    /has failed: DataLostError/,
    LATE_RESTORE,
    ["restart-rules.ts", "own.isUnused && !lists(own, reply.member)", "false"],
  ),
  mutant(
    "setSkipsBackup",
    "a set starts empty if its bucket fails",
    /an empty cluster starts while the backup may have data/,
    TOTAL_LOSS,
    [
      "set-origin.ts",
      "if (await this.#restore(identity))",
      "if (await this.#restore(identity).catch(() => false))",
    ],
  ),
  mutant(
    "setIgnoresSurvivor",
    "lost members restart without the survivor",
    /two clusters have a leader/,
    RECOVERY,
    ["set-origin.ts", "this.#pendingRecovery(replies, allies) ??", ""],
  ),
  mutant(
    "setStartsAtOnce",
    "a cold start doesn't wait for silent members",
    /two clusters have a leader/,
    SET_OF_ONE,
    ["set-origin.ts", "performance.now() < coldUntil", "false"],
  ),
  mutant(
    "setAsksOnce",
    "a member that runs never asks the silent ones again",
    /the old cluster stays beside the new/,
    SET_OF_ONE,
    ["set-keeper.ts", "for (const url of parts.unheard)", "for (const url of [])"],
  ),
];
