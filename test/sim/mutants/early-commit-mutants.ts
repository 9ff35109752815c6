/** The mutants of early commits. Each removes one condition of the argument in `shared/raft/early-commits.ts`. */
import type { RaceName } from "../runner/command-line.ts";
import type { Mutant } from "./mutants.ts";
import { DIVERGENCE, STALE_READ } from "./violations.ts";

type Change = readonly [file: string, find: string, replace: string];

const RULE = "shared/raft/early-commits.ts";
const READING = "shared/raft/reading.ts";
const IGNORES_ANNOUNCEMENTS: Change = [READING, "core.announcer?.index ?? 0", "0"];

function mutant(
  name: string,
  breaks: string,
  [race, failsWith]: readonly [RaceName, RegExp],
  ...changes: Change[]
): Mutant {
  const edits = changes.map(([file, find, replace]) => ({ file, find, replace }));
  return { name, breaks, race, failsWith, edits, seedsMax: 50 };
}

export const EARLY_COMMIT_MUTANTS: readonly Mutant[] = [
  mutant(
    "leaderMissesEarlyCommit",
    "the leader reads at its commit index while an announcement is open",
    ["earlyCommitReadAtLeader", STALE_READ],
    IGNORES_ANNOUNCEMENTS,
  ),
  mutant(
    "renewalMissesEarlyCommit",
    "the leader doesn't know a lease that a follower has granted",
    ["earlyCommitRenewal", /expected a TTL/],
    IGNORES_ANNOUNCEMENTS,
  ),
  mutant(
    "oldReportCounts",
    "a read relies on a report from before it began",
    ["earlyCommitReadAtLeader", STALE_READ],
    [RULE, "Math.max(partner.round, round)", "Infinity"],
  ),
  mutant(
    "followerMissesEarlyCommit",
    "a follower's read gets the leader's commit index while an announcement is open",
    ["earlyCommitReadAtFollower", STALE_READ],
    [READING, "announcer?.isOpen !== true", "true"],
  ),
  mutant(
    "offerMissesEarlyCommit",
    "an offered read point doesn't cover the other follower's announcement",
    ["earlyCommitReadAtFollower", STALE_READ],
    [RULE, "(from, this.index, context)", "(from, this.#core.log.commit, context)"],
  ),
  mutant(
    "announcesUnderLease",
    "a leader announces entries, and reads under its lease",
    ["earlyCommitLeaseRead", STALE_READ],
    [RULE, " || core.config.leaderLease !== undefined", ""],
  ),
  mutant(
    "reportsCommitIndex",
    "a follower reports its commit index, which a crash has lowered",
    ["earlyCommitRestart", STALE_READ],
    [RULE, "log.matches(log.durableIndex, term)", "false"],
  ),
  mutant(
    "reportsLostLog",
    "a follower that has lost its log replies to queries",
    ["earlyCommitLostLog", STALE_READ],
    [
      RULE,
      "!core.allowsEarlyCommits || core.isAbstaining || message.from !== core.leader",
      "false",
    ],
  ),
  mutant(
    "readsAwaitAnnounced",
    "reads wait for an announced entry that hung disks can't commit",
    ["earlyCommitHungFollowers", /expected a read/],
    [RULE, "Math.max(partner.round, round)", "0"],
  ),
  mutant(
    "announcesBeforeFlush",
    "the leader announces an entry that isn't durable",
    ["earlyCommitUnflushedLeader", DIVERGENCE],
    [
      RULE,
      "partner.forwardedIndex = this.#core.log.lastIndex",
      "this.#announce(id, this.#core.log.lastIndex)",
    ],
  ),
  mutant(
    "commitsBeforeFlush",
    "a follower commits an announced entry that isn't durable there",
    ["earlyCommitUnflushedFollower", DIVERGENCE],
    [RULE, "this.#announcedIndex, log.durableIndex", "this.#announcedIndex, log.lastIndex"],
  ),
  mutant(
    "announcesAmongFive",
    "two of five voters commit an entry",
    ["earlyCommitOfFive", DIVERGENCE],
    [RULE, " && voters.length === 3", ""],
  ),
  mutant(
    "announcementOutlivesTerm",
    "a follower applies an announcement to the next leader's entries",
    ["earlyCommitOldAnnouncement", DIVERGENCE],
    ["shared/raft/core.ts", "this.earlyCommitter = undefined;", ""],
  ),
  mutant(
    "commitsOtherTerm",
    "a follower whose log differs gets an announcement, and commits an entry of an earlier term",
    ["earlyCommitDivergentLog", DIVERGENCE],
    [RULE, "log.matches(held, core.term) && ", ""],
    [RULE, 'state === "replicate" && match >= this.#marks.due', "true"],
  ),
];
