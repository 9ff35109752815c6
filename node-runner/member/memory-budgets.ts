/**
 * Derives a member's budgets from its container's memory limit. Only those budgets shrink at which work waits or goes
 * to the disk. The limits at which a request is refused stay the same. `bin/tuning.js` sizes the young generation.
 */
import { getHeapStatistics } from "node:v8";
import { type Budgets, NODE_BUDGETS } from "../../shared/peer/budgets.ts";

const MIB = 1024 * 1024;
/** The default budgets are made for this much memory. */
const FULL_BYTES = 1024 * MIB;
/** With less than this share of them, a batch would hold only a few of the largest requests. */
const SHARE_MIN = 1 / 4;
const FULL_SEMI_SPACE_MIB = 16;

/** Returns the share of the default budgets that fits. Without a limit, Node reports 0, undefined or a huge number. */
export function memoryShare(limitBytes: number = process.constrainedMemory()): number {
  return Math.min(1, Math.max(SHARE_MIN, (limitBytes || Infinity) / FULL_BYTES));
}

export function budgetsFor(share: number): Budgets {
  if (share === 1) return NODE_BUDGETS;
  return {
    ...NODE_BUDGETS,
    // The oldest read may exceed this budget, and Node itself doesn't shrink, so it falls faster than the limit.
    readsBytes: NODE_BUDGETS.readsBytes * share ** 2,
    unsentResultBytes: NODE_BUDGETS.unsentResultBytes * share,
    awaitsUnsentResults: true,
  };
}

/**
 * The heap size from which the limits on watches and keys derive. V8's figure includes three semi-spaces. Those objects
 * live in the old generation, so the smaller semi-space of a small container must not lower the limits.
 */
export function nominalHeapBytes(
  share: number,
  execArgv: readonly string[] = process.execArgv,
): number {
  const bytes = getHeapStatistics().heap_size_limit;
  const semiSpace = /--max-semi-space-size=(\d+)/.exec(execArgv.join(" "))?.[1];
  if (share === 1 || semiSpace === undefined) return bytes;
  return bytes + 3 * Math.max(0, FULL_SEMI_SPACE_MIB - Number(semiSpace)) * MIB;
}
