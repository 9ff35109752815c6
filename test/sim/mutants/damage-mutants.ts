/** One mutant for each rule of the reaction to damage, and for what carries it out. */
import type { RaceName } from "../runner/command-line.ts";
import type { Mutant } from "./mutants.ts";

const POLICY = "shared/peer/repair/damage-policy.ts";
const GUARD = "shared/peer/repair/storage-guard.ts";
const REFUSED = "shared/peer/repair/refused-entries.ts";
const NO_SERVICE = /expected a (write|read)/;

function mutant(
  name: string,
  breaks: string,
  [race, failsWith]: readonly [RaceName, RegExp],
  [file, find, replace]: readonly [string, string, string],
): Mutant {
  return { name, breaks, race, failsWith, edits: [{ file, find, replace }], seedsMax: 30 };
}

export const DAMAGE_MUTANTS: readonly Mutant[] = [
  mutant(
    "lostLogForgotten",
    "a member that has set its log aside goes on as usual",
    ["noticedRollback", /expected a refused range|two entries committed/],
    [POLICY, 'hasLostLog ? "refillLog" : "serveAll"', '"serveAll"'],
  ),
  mutant(
    "rollbackForgotten",
    "a member that notices its rollback only stops",
    ["noticedRollback", /stopped: UnrepairableError/],
    [POLICY, 'isDispensable ? "restartWithoutLog" : "stop"', '"stop"'],
  ),
  mutant(
    "unusableDatabaseStops",
    "a member stops for good although another has a copy",
    ["votesWithoutDatabase", /stopped: UnrepairableError/],
    [POLICY, 'others === "none" ? "stop" : "restartWithoutDatabase"', '"stop"'],
  ),
  mutant(
    "databaseNeverReplaced",
    "a member keeps its damaged database",
    ["damagedOneOfTwo", /expected the repair/],
    [POLICY, 'others === "whole" && mayCopy', "false"],
  ),
  mutant(
    "replacedWithoutDonor",
    "a member gives up serving although no database is whole",
    ["noWholeDatabase", NO_SERVICE],
    [POLICY, 'others === "whole" && mayCopy', 'others !== "unknown" && mayCopy'],
  ),
  mutant(
    "copiesWithoutBackoff",
    "a member serves nothing between failed copies",
    ["copyFails", NO_SERVICE],
    [POLICY, " && mayCopy)", ")"],
  ),
  mutant(
    "outvotedMemberServes",
    "a member serves a database that may be wrong",
    ["outvotedAndAlone", /expected a refused range/],
    [POLICY, 'extent === "content"', "false"],
  ),
  mutant(
    "damagedRowsHalt",
    "a damaged row stops the writes that don't need it",
    ["damagedSoleMember", NO_SERVICE],
    [POLICY, 'extent === "rows" || ', ""],
  ),
  mutant(
    "soleMemberHalts",
    "one write that meets damage stops all others",
    ["damagedSoleMember", /expected (a write|more expiries)/],
    [POLICY, " || canRefuseEntry", ""],
  ),
  mutant(
    "haltedLeaderStays",
    "a leader that applies nothing keeps leading",
    ["noWholeDatabase", /expected a hand-over/],
    [POLICY, ' || others === "applying"', ""],
  ),
  mutant(
    "lastCopyStandsBy",
    "a member refuses reads although no other does better",
    ["damagedBeforeReplay", NO_SERVICE],
    [POLICY, '? "standBy" : "serveReads"', '? "standBy" : "standBy"'],
  ),
  mutant(
    "logGoesWithDatabase",
    "a damaged database costs the member its vote",
    ["votesWithoutDatabase", NO_SERVICE],
    ["shared/peer/repair/repair-record.ts", '? "log" : "database"', '? "log" : "all"'],
  ),
  mutant(
    "noEntriesWithoutDatabase",
    "a member without a database acknowledges nothing",
    ["votesWithoutDatabase", NO_SERVICE],
    ["shared/raft/follower.ts", " && log.lastIndex === 0", ""],
  ),
  mutant(
    "distrustForgotten",
    "a restart makes an outvoted member serve again",
    ["outvotedAndAlone", /expected a refused range/],
    [GUARD, "if (!this.isTrusted)", "if (false)"],
  ),
  mutant(
    "replayedEntryRefused",
    "a sole member drops a write that it has acknowledged",
    ["damagedBeforeReplay", /expected a refused range|elsewhere/],
    [REFUSED, " && appliedIndex >= this.#seenIndex", ""],
  ),
  mutant(
    "sharedEntryRefused",
    "a member drops a write that another applies",
    ["noWholeDatabase", /expected a (hand-over|refused put)|elsewhere/],
    [REFUSED, "this.isForcing || this.isStateCurrent", "true"],
  ),
  mutant(
    "olderLeaderUnprovoked",
    "a leader of 0.5.0 is never made to send a snapshot",
    ["damagedAmongOlder", /expected the repair/],
    [GUARD, "return this.#repair.admits(message);", "return true;"],
  ),
];
