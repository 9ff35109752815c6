/** One mutant for each rule about damaged disks. */
import type { Mutant } from "./mutants.ts";

const GUARD = "shared/peer/repair/storage-guard.ts";
const REFILL = "shared/peer/repair/refill.ts";
const TAIL = "node-runner/storage/wal/tail.ts";
const LOST_WRITE = /two entries committed at|not linearizable|conflicts with entry/;

/** Without a race, it needs random faults. */
function mutant(
  name: string,
  breaks: string,
  { race, ...search }: Pick<Mutant, "race" | "failsWith" | "seedsFrom">,
  [file, find, replace]: readonly [string, string, string],
): Mutant {
  const runs = race === undefined ? ({ badDisks: true } as const) : { race };
  return { name, breaks, ...search, edits: [{ file, find, replace }], seedsMax: 150, ...runs };
}

export const REPAIR_MUTANTS: readonly Mutant[] = [
  mutant(
    "receiptIgnored",
    "a lost last record counts as a torn write",
    { race: "damagedLastRecord", failsWith: LOST_WRITE },
    [TAIL, "isOfThisLog && receipt.ordinal > end.ordinal", "false"],
  ),
  mutant(
    "tornWriteIsDamage",
    "a torn write counts as damage",
    { race: "powerCut", failsWith: /expected a leader after/, seedsFrom: 30 },
    [TAIL, "return hasFlip ?", "return tornRemains(end) ?"],
  ),
  mutant(
    "refillingMemberVotes",
    "a member votes although it has forgotten entries",
    { race: "damagedLastRecord", failsWith: LOST_WRITE },
    ["shared/raft/election.ts", "if (core.isAbstaining)", "if (false)"],
  ),
  mutant(
    "refillingMemberCampaigns",
    "a member leads although it has forgotten entries",
    { race: "damagedLastRecord", failsWith: LOST_WRITE, seedsFrom: 36 },
    ["shared/raft/core.ts", "!this.isAbstaining", "true"],
  ),
  mutant(
    "repairEndsEarly",
    "a repair ends without an entry of a later term",
    { race: "damagedLastRecord", failsWith: /ends its repair before/ },
    [REFILL, "state.appliedTerm <= this.repair.term", "false"],
  ),
  mutant(
    "repairEndsUnflushed",
    "a repair ends while a crash could undo it",
    { failsWith: /ends its repair before/ },
    [REFILL, "state.backend.durableIndex >= this.#goal", "true"],
  ),
  mutant(
    "repairForgetsTerm",
    "a member sets its term aside with its log",
    { race: "damagedFollower", failsWith: /expected the term/ },
    ["shared/peer/start-peer.ts", "repair: this.#admission.record.repair", "repair: undefined"],
  ),
  mutant(
    "oldLeaderStays",
    "a refilling member asks for no new leader",
    { race: "damagedFollower", failsWith: /expected the repair/ },
    [REFILL, "this.#termChange.ask(from, term);", ""],
  ),
  mutant(
    "refillingMemberServes",
    "a member serves its empty store",
    { race: "damagedFollower", failsWith: /expected a refusal/ },
    [GUARD, 'kind === "healthy" || kind === "unrepairable"', "true"],
  ),
  mutant(
    "damageIsFatal",
    "damage outside a request stops the member for good",
    { failsWith: /stopped: StorageDamage/ },
    ["shared/peer/start-peer.ts", "this.#storage.fail(error)", "unguarded.fatal(error)"],
  ),
  mutant(
    "outvotedMemberStays",
    "a member ignores that the majority has another hash",
    { race: "silentDamage", failsWith: /expected the repair/ },
    [
      "shared/peer/service/maintenance/corruption.ts",
      "if (verdict.odd.includes(config.memberId)) {",
      "if (false) {",
    ],
  ),
];
