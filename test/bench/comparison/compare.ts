/**
 * Runs the comparison with etcd, interleaved. A cell is one workload with a number of members and
 * clients. Each round runs both sides on fresh data with the same seed, alternating which goes
 * first. A run has two measured windows: the first seconds after the start, and one with warm code.
 */
import { runByTool } from "./etcd-tool.ts";
import { runLoad, type LoadOptions, type Workload } from "../load/load.ts";
import { usageOfAll, type Usage } from "../process-usage.ts";
import type { LoadResult, WindowResult } from "../load/run.ts";
import { startSide, type Side } from "./sides.ts";

export interface Cell {
  readonly members: number;
  readonly clients: number;
  readonly workload: Workload;
}

export interface CompareOptions {
  readonly sides: readonly Side[];
  readonly rounds: number;
  readonly seed: number;
  readonly connections: number;
  /** Whether connections are spread over all members or all go to the leader. */
  readonly to: "members" | "leader";
  readonly warmupMilliseconds: number;
  readonly measureMilliseconds: number;
  /** The etcd executable. The default is the one in PATH. */
  readonly etcd?: string | undefined;
  /** If set, etcd's own benchmark tool generates the load. */
  readonly tool?: string | undefined;
}

/** One window of one side's run. */
export interface Measured extends WindowResult {
  /** The CPU time of all members per measured call. */
  readonly serverMicroseconds: number;
  readonly rssBytes: number;
  readonly anonymousBytes: number;
}

/** One side's run of one round. */
export interface SideRun extends Pick<LoadResult, "errors" | "firstError"> {
  /** The first seconds after the start. */
  readonly cold: Measured;
  readonly warm: Measured;
}

export interface CellResult {
  readonly cell: Cell;
  /** Each side's runs, one per round. */
  readonly rounds: ReadonlyMap<Side, readonly SideRun[]>;
}

export const COLD_SECONDS = 2;

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = Math.floor(sorted.length / 2);
  const upper = sorted[middle] ?? Number.NaN;
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? Number.NaN) + upper) / 2;
}

async function measure(
  side: Side,
  cell: Cell,
  round: number,
  options: CompareOptions,
): Promise<SideRun> {
  const { connections, warmupMilliseconds, measureMilliseconds, tool } = options;
  const server = await startSide(side, cell.members, options.etcd);
  try {
    // Each round starts with another member, so that a single client meets both leader and
    // followers.
    const turn = round % server.addresses.length;
    const all = [...server.addresses.slice(turn), ...server.addresses.slice(0, turn)];
    const usages: Usage[] = [];
    const load: LoadOptions = {
      addresses: options.to === "leader" ? server.addresses.slice(0, 1) : all,
      clients: cell.clients,
      connections: Math.min(connections, cell.clients),
      workload: cell.workload,
      seed: options.seed + round,
      windows: [
        { waitMilliseconds: 0, measureMilliseconds: COLD_SECONDS * 1000 },
        { waitMilliseconds: warmupMilliseconds, measureMilliseconds },
      ],
      onWindow: () => usages.push(usageOfAll(server.pids)),
    };
    const result = await (tool === undefined ? runLoad(load) : runByTool(tool, load));
    const measured = result.windows.map((window, index): Measured => {
      const [begin, end] = usages.slice(2 * index) as [Usage, Usage];
      const { rssBytes, anonymousBytes } = end;
      const cpuSeconds = end.cpuSeconds - begin.cpuSeconds;
      const serverMicroseconds = (cpuSeconds * 1e6) / window.calls;
      return { ...window, serverMicroseconds, rssBytes, anonymousBytes };
    });
    const [cold, warm] = measured as [Measured, Measured];
    return { cold, warm, errors: result.errors, firstError: result.firstError };
  } finally {
    await server.stop();
  }
}

/** Runs all rounds of a cell, and calls `onRun` after each run. */
export async function compareCell(
  cell: Cell,
  options: CompareOptions,
  onRun: (side: Side, round: number, run: SideRun) => void,
): Promise<CellResult> {
  const rounds = new Map<Side, SideRun[]>(options.sides.map((side) => [side, []]));
  for (let round = 0; round < options.rounds; round += 1) {
    const order = round % 2 === 0 ? options.sides : options.sides.toReversed();
    for (const side of order) {
      const run = await measure(side, cell, round, options);
      rounds.get(side)?.push(run);
      onRun(side, round, run);
    }
  }
  return { cell, rounds };
}
