/** When a survivor ignores `--member-set-recover-from`. */
import { expect, test } from "vitest";
import { haveQuorum } from "../../../../../node-runner/member/member-set/restart-rules.ts";

test("a member under repair can't vote, so it doesn't keep a survivor from recovering", () => {
  const members = ["a", "b", "c"].map((id) => ({ id, name: id, peerUrls: [id], isLearner: false }));
  const known = { cluster: "1", members, removed: [] };
  const own = { ...known, member: "a", dataDir: "data", isUnused: false };
  const ally = {
    ...known,
    member: "b",
    url: "b",
    from: "b",
    state: "running",
    isCurrent: false,
  } as const;
  expect(haveQuorum(own, [ally])).toBe(true);
  expect(haveQuorum(own, [{ ...ally, isUnderRepair: true }])).toBe(false);
});
