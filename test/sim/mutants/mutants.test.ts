/**
 * The simulator finds known bugs: each mutant is caught within its bound of seeds, and no hollow one is.
 *
 * @module-tag extended
 * @module-tag long
 */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, expect, test } from "vitest";
import { catchMutant, Controls, describeVerdict } from "./catch-mutant.ts";
import { MUTANTS } from "./mutant-table.ts";
import { mutantNamed } from "./mutants.ts";

const controls = new Controls();
afterAll(() => controls.end());

test.concurrent.for(MUTANTS)("$name is caught: $breaks", async (mutant) => {
  const verdict = await catchMutant(mutant, controls);
  const report = describeVerdict(mutant, verdict);
  process.stdout.write(`${report}\n`);
  expect(verdict.kind, report).toBe("caught");
});

test.for([
  ["doesNothing", "survives"],
  ["onlyThrows", "fails for another reason"],
  ["callsUnknownName", "crashes"],
] as const)("the rule: `npm run sim:mutants` fails for %s, which %s", async ([name, kind]) => {
  const main = join(import.meta.dirname, "mutants-main.ts");
  await expect(promisify(execFile)(process.execPath, [main, name])).rejects.toMatchObject({
    code: 1,
    stdout: expect.stringContaining(`${name}: ${kind},`),
  });
});

test("the rule: a seed that fails on unchanged sources catches nothing", async () => {
  const failing = { failureOf: () => Promise.resolve("by a real bug") };
  const verdict = await catchMutant(mutantNamed("removedDoesNotRestart"), failing);
  expect(verdict.kind).toBe("fails without the mutant too");
  expect(verdict.evidence).toContain("fails by a real bug");
});
