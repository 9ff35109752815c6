/** When a member gives memory back. `test/bench/comparison/memory.ts` measures how much. */
import { expect, test } from "vitest";
import { MemoryReducer } from "../../../../node-runner/system/memory-reducer.ts";

/** Each check has the MiB in use, and ends with "!" if the process was busy. Returns what each has done. */
function actionsOf(checks: string, limitBytes?: number): string {
  const now = { cpu: 0, mebibytes: 40, action: "" };
  const reducer = new MemoryReducer({
    cpuMilliseconds: () => now.cpu,
    usedBytes: () => now.mebibytes * 2 ** 20,
    bufferBytes: () => (now.mebibytes - 40) * 2 ** 20,
    collect: () => void (now.action = "collect"),
    trim: () => void (now.action = "trim"),
  });
  const actions = checks.split(" ").map((check) => {
    now.action = "-";
    now.mebibytes = Number.parseInt(check, 10);
    now.cpu += check.endsWith("!") ? 1000 : 10;
    if (limitBytes === undefined) reducer.check();
    else reducer.checkPressure(limitBytes);
    return now.action;
  });
  return actions.join(" ");
}

test("near a limit, growing buffers are collected under load, and steady ones are not", () => {
  expect(actionsOf("120! 140! 150! 150! 100! 135!", 256 * 2 ** 20)).toBe("- collect - - - collect");
});

test.each([
  ["a small load is left alone", "90! 90 90", "- - -"],
  ["a burst is collected once it is over", "300! 300! 300 90 90", "- - collect trim -"],
  ["live data are collected only once", "300 300 300 320", "collect trim - -"],
  ["a second burst is collected too", "300 300! 300 90", "collect - collect trim"],
])("%s", (_name, checks, actions) => {
  expect(actionsOf(checks)).toBe(actions);
});
