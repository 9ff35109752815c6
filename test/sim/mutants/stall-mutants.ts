/** The mutants of the reaction to slow and hung disks. The unit test of `stall-rules.ts` has one for each rule. */
import type { Mutant } from "./mutants.ts";

const RULES = "shared/peer/stall/stall-rules.ts";
const CONSENSUS = "shared/peer/consensus/consensus.ts";

/** Without a race, it needs the runs of `world/slow-disks.ts`, where `seedsFrom` selects a known case. */
function mutant(
  name: string,
  breaks: string,
  { race, ...search }: Pick<Mutant, "race" | "failsWith" | "seedsFrom">,
  [file, find, replace]: readonly [string, string, string],
): Mutant {
  const runs = race === undefined ? ({ slowDisks: true } as const) : { race };
  return { name, breaks, ...search, edits: [{ file, find, replace }], seedsMax: 150, ...runs };
}

export const STALL_MUTANTS: readonly Mutant[] = [
  mutant(
    "stalledLeaderStays",
    "a leader whose disk hangs keeps leading",
    { race: "hungLeader", failsWith: /expected another leader/ },
    [RULES, "successors: successorsOf(facts)", "successors: []"],
  ),
  mutant(
    "stalledMemberServes",
    "a member whose disk hangs keeps its clients",
    { race: "hungLeader", failsWith: /expected a refusal/ },
    [RULES, "own.blocksRequests &&", "false &&"],
  ),
  mutant(
    "renewalsWaitForDisk",
    "leases expire while their renewals wait for the disk",
    { race: "renewalsDuringStall", failsWith: /expected a renewal/ },
    [CONSENSUS, "isMidEntry || this.#applier.congested", "isMidEntry"],
  ),
  mutant(
    "handOverWithoutMajority",
    "a stalled leader hands over although its own vote is needed",
    { race: "renewalsDuringStall", failsWith: /expected the same leader/ },
    [RULES, "isMajority(prompt.length, facts)", "true"],
  ),
  mutant(
    "leadershipCircles",
    "a member with a slow disk takes the leadership over",
    { race: "equallySlowDisks", failsWith: /expected the same term/ },
    [
      RULES,
      "declinesLeadership,\n    volunteers: !declinesLeadership && !mayLose && !mayHang",
      "declinesLeadership: false,\n    volunteers: true",
    ],
  ),
  mutant(
    "handOverToSlowVoters",
    "a stalled leader hands over to voters that may not win",
    { seedsFrom: 18, failsWith: /useless transfers/ },
    [RULES, "< limit", "< Infinity"],
  ),
  mutant(
    "allMembersRefuse",
    "members send their clients away although no write can commit elsewhere",
    { seedsFrom: 12, failsWith: /have no better one/ },
    [RULES, " && othersCanServe(facts)", ""],
  ),
  mutant(
    "renewalsWaitForExpiry",
    "renewals wait for an expiry that a hung disk can't commit",
    { seedsFrom: 4, failsWith: /a renewed lease has expired/ },
    [CONSENSUS, " || this.#confirmations.hasPostponed", ""],
  ),
  mutant(
    "timeoutDuringVoteFlush",
    "an election times out while the own vote is being flushed",
    { seedsFrom: 16, failsWith: /expected a leader|elections/ },
    ["shared/raft/raft.ts", "this.#voteSequence > 0 &&", "false &&"],
  ),
  mutant(
    "slowVotersNotAwaited",
    "a candidate gives the voters less time than its own flush took",
    { seedsFrom: 16, failsWith: /expected a leader|elections/ },
    ["shared/raft/raft.ts", "if (awaitsSlowVoters(core)) return;", ""],
  ),
];
