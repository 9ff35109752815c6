/** The counts of the cost gate, and their comparison with a baseline. */

/** A count may exceed its baseline by this share. */
export const RISE_MAX = 0.02;
const NAMED_FILES_MAX = 8;
const METRICS = ["blocks", "bytes", "systemCalls"] as const;

/** What one call of a use costs. */
export interface Cost {
  /** The executed blocks of the product and its libraries, by V8's precise coverage. */
  readonly blocks: number;
  /** The bytes allocated on V8's heap, which excludes the contents of large buffers. */
  readonly bytes: number;
  /** The read and write system calls of all threads. A simulated platform has no such count. */
  readonly systemCalls?: number;
  /** The blocks of each source file or library. They explain a rise, and aren't gated. */
  readonly files: Readonly<Record<string, number>>;
}

/** Costs by the name of the use, such as "link get". */
export type Costs = Record<string, Cost>;

export interface Comparison {
  /** A table with a row for each use. */
  readonly table: string;
  /** The reasons for which the gate fails. */
  readonly failures: readonly string[];
  /** Whether a count has fallen by so much that the baseline would hide a later rise. */
  readonly hasFallen: boolean;
}

export function compareCosts(baseline: Costs, counted: Costs): Comparison {
  const rows = [row("", METRICS)];
  const failures: string[] = [];
  let hasFallen = false;
  for (const use of Object.keys({ ...counted, ...baseline })) {
    const before = baseline[use];
    const after = counted[use];
    if (before === undefined || after === undefined) {
      failures.push(`${use} ${before === undefined ? "has no baseline" : "was not counted"}`);
      continue;
    }
    const cells: string[] = [];
    const rises: string[] = [];
    for (const metric of METRICS) {
      const from = before[metric] ?? 0;
      const to = after[metric] ?? 0;
      if (from === 0 && to === 0) continue;
      cells.push(`${to} (${(to / from).toFixed(4)})`);
      if (to === 0) failures.push(`${use}: ${metric} were not counted`);
      if (to > from * (1 + RISE_MAX)) rises.push(`${metric} rose from ${from} to ${to}`);
      hasFallen ||= to < from * (1 - RISE_MAX);
    }
    rows.push(row(use, cells));
    if (rises.length > 0)
      failures.push(`${use}: ${rises.join(", ")}\n${risenFiles(before, after)}`);
  }
  return { table: rows.join("\n"), failures, hasFallen };
}

function row(name: string, cells: readonly string[]): string {
  return name.padEnd(28) + cells.map((cell) => cell.padStart(20)).join("");
}

function risenFiles(before: Cost, after: Cost): string {
  const lines = Object.entries(after.files)
    .map(([file, blocks]) => ({ file, rise: blocks - (before.files[file] ?? 0) }))
    .filter(({ rise }) => rise > 0)
    .toSorted((left, right) => right.rise - left.rise)
    .slice(0, NAMED_FILES_MAX)
    .map(({ file, rise }) => `  +${rise} blocks in ${file}`);
  return (
    lines.join("\n") || "  No file runs more blocks, so look for a new copy, closure or write."
  );
}
