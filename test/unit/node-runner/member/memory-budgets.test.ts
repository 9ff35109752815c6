/** What a container's memory limit changes, and what it must not. */
import { expect, test, vi } from "vitest";
import { tuning } from "../../../../node-runner/bin/tuning.js";
import {
  budgetsFor,
  memoryShare,
  nominalHeapBytes,
} from "../../../../node-runner/member/memory-budgets.ts";
import { NODE_BUDGETS } from "../../../../shared/peer/budgets.ts";

const MIB = 2 ** 20;

function under(limitBytes: number) {
  using _limit = vi.spyOn(process, "constrainedMemory").mockReturnValue(limitBytes);
  return { share: memoryShare(), ...tuning({ nodeMajor: 26, execArgv: [], env: {} }) };
}

test.each([0, 1024 * MIB, 2 ** 64])("a limit of %d changes nothing", (limit) => {
  const { share, flags } = under(limit);
  expect(budgetsFor(share)).toEqual(NODE_BUDGETS);
  expect(flags).toContain("--max-semi-space-size=16");
});

test("256 MiB lower no limit at which a request is refused", () => {
  const { share, flags } = under(256 * MIB);
  expect(budgetsFor(share)).toEqual({
    ...NODE_BUDGETS,
    awaitsUnsentResults: true,
    readsBytes: 16 * MIB,
    unsentResultBytes: 16 * MIB,
  });
  expect(flags).toContain("--max-semi-space-size=4");
  expect(nominalHeapBytes(share, flags) - nominalHeapBytes(1, flags)).toBe(36 * MIB);
});
