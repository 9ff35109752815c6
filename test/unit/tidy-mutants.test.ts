/** The mutants' edits fit today's sources. This fails in a second, where running the mutants takes minutes. */
import { expect, test } from "vitest";
import * as CONTROLS from "../edge/controls.ts";
import { HOLLOW_MUTANTS } from "../sim/mutants/hollow-mutants.ts";
import { MUTANTS } from "../sim/mutants/mutant-table.ts";
import { mutatedSource } from "../sim/mutants/mutants.ts";

const EDITED = [
  ...MUTANTS,
  ...HOLLOW_MUTANTS,
  ...Object.entries(CONTROLS).map(([name, edits]) => ({ name, edits })),
];

test("the text of every mutant's edit occurs once in its file", () => {
  for (const mutant of EDITED) {
    for (const { file, replace } of mutant.edits) {
      expect(mutatedSource(mutant, file)).toContain(replace);
    }
  }
});

test("an edit that no longer fits its file is refused", () => {
  const [mutant] = MUTANTS;
  const edits = mutant?.edits.map((edit) => ({ ...edit, find: "this text is nowhere" })) ?? [];
  const outdated = { name: "outdated", breaks: "nothing", failsWith: /never/, seedsMax: 1, edits };
  expect(() => mutatedSource(outdated, edits[0]?.file ?? "")).toThrow("0 times, not once");
});
