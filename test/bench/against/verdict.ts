/** Decides from pairs of turns whether a difference in speed exceeds their noise. */
import { assert } from "../../../shared/base/assert.ts";

/**
 * Student's t for 99.8 % confidence, by the least number of turns. A run has about 80 rows, so the usual 95 %
 * would mark some of them by chance.
 */
const QUANTILES = [
  { turns: 32, t: 3.38 },
  { turns: 16, t: 3.73 },
  { turns: 12, t: 4.03 },
  { turns: 8, t: 4.79 },
  { turns: 4, t: 10.2 },
];
/** A smaller factor is never marked: two processes of the same code may differ in all their turns. */
const TOLERANCE = 1.05;

export interface Verdict {
  /** The geometric mean of the ratios. */
  readonly ratio: number;
  /** The range that the noise leaves for it. */
  readonly low: number;
  readonly high: number;
  readonly change: "slower" | "faster" | "none";
}

/** Each ratio is this checkout's rate in one turn, divided by the other's in the turn beside it. */
export function verdictOf(ratios: readonly number[]): Verdict {
  const logs = ratios.map(Math.log);
  const quantile = QUANTILES.find(({ turns }) => turns <= logs.length);
  assert(quantile !== undefined, "noise shows only in several turns");
  assert(logs.every(Number.isFinite), "every turn has completed a step");
  const mean = logs.reduce((sum, log) => sum + log) / logs.length;
  const variance = logs.reduce((sum, log) => sum + (log - mean) ** 2, 0) / (logs.length - 1);
  const noise = quantile.t * Math.sqrt(variance / logs.length);
  const range = {
    ratio: Math.exp(mean),
    low: Math.exp(mean - noise),
    high: Math.exp(mean + noise),
  };
  if (Math.abs(mean) <= Math.max(noise, Math.log(TOLERANCE))) return { ...range, change: "none" };
  return { ...range, change: mean < 0 ? "slower" : "faster" };
}
