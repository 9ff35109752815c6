/** The promises of the reaction to damage, in every situation. The simulator has a mutant for each rule. */
import { expect, test } from "vitest";
import { EXTENTS } from "../../../../shared/base/storage-damage.ts";
import {
  assertTransition,
  reactionTo,
  type Reaction,
  type Situation,
} from "../../../../shared/peer/repair/damage-policy.ts";
import { DATABASE_HEALTHS } from "../../../../shared/wire/peer-call.ts";

const SITUATIONS: readonly Situation[] = [undefined, ...EXTENTS].flatMap((extent) =>
  ([...DATABASE_HEALTHS, "unknown", "none"] as const).flatMap((others) =>
    Array.from({ length: 16 }, (_, bits) => ({
      extent,
      others,
      hasLostLog: (bits & 1) > 0,
      isDispensable: (bits & 2) > 0,
      mayCopy: (bits & 4) > 0,
      canRefuseEntry: (bits & 8) > 0,
    })),
  ),
);

function reactionsIf(holds: (situation: Situation) => boolean): Reaction[] {
  return [...new Set(SITUATIONS.filter(holds).map(reactionTo))].sort();
}

function hasLog({ extent, hasLostLog }: Situation): boolean {
  return extent !== "log" && !hasLostLog;
}

test("a member gives up its vote if and only if its log is damaged, or it is alone and can't run", () => {
  const voteless: readonly Reaction[] = ["refillLog", "restartWithoutLog", "stop"];
  expect(reactionsIf((each) => !hasLog(each))).toEqual(voteless);
  const withLog = reactionsIf((each) => hasLog(each) && each.others !== "none");
  expect(withLog.filter((each) => voteless.includes(each))).toEqual([]);
});

test("data are set aside only if others can bring them back", () => {
  expect(reactionsIf((each) => !each.isDispensable)).not.toContain("restartWithoutLog");
  expect(reactionsIf((each) => each.others === "none")).not.toContain("restartWithoutDatabase");
});

test("damaged rows cost nothing else while no other database is whole", () => {
  const reactions = reactionsIf(
    (each) => hasLog(each) && each.extent === "rows" && each.others !== "whole",
  );
  expect(reactions).toEqual(["serveIntact"]);
});

test("a database that may be wrong is never served", () => {
  const reactions = reactionsIf((each) => hasLog(each) && each.extent === "content");
  expect(reactions).toEqual(["replaceDatabase", "standBy"]);
});

test("a halted member applies nothing again before a repair, and a stopped one stays stopped", () => {
  expect(() => assertTransition("serveReads", "serveIntact")).toThrow("can't go from");
  expect(() => assertTransition("stop", "restartWithoutLog")).toThrow("can't go from");
});
