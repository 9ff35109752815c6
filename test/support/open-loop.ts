/**
 * An open-loop peak: calls start at a given rate, whether or not earlier ones have ended. The simulator and the
 * benchmark both use it.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Store } from "../../shared/sdk/client/index.ts";
import type { LinkResponseOf } from "../../shared/wire/link.ts";

/** Each phase's offered load, as a multiple of the capacity. */
export const PHASES = [
  { load: 0.5, seconds: 5 },
  { load: 2, seconds: 20 },
  { load: 4, seconds: 10 },
  { load: 0.5, seconds: 15 },
] as const;
/** A phase's figures come from its end, when the store has had time to react. */
const MEASURED_SECONDS = 5;
const STEP_MILLISECONDS = 10;
/** Every client's timeout is shorter. */
const DRAIN_MILLISECONDS_MAX = 15_000;

/** `refused` is any failure that is known to have had no effect. */
export type CallOutcome = "succeeded" | "refused" | "unknown";

export interface PhaseFigures {
  readonly load: number;
  /** Successful calls per second, as a share of the capacity. */
  readonly goodput: number;
  readonly medianMilliseconds: number;
}

export interface PeakFigures extends Record<CallOutcome, number> {
  readonly calls: number;
  readonly phases: readonly PhaseFigures[];
}

/** Starts call number `index`, and reports its outcome once. */
export type StartCall = (index: number, ended: (outcome: CallOutcome) => void) => void;

export function outcomeOf(response: Promise<unknown>): Promise<CallOutcome> {
  return response.then(
    () => "succeeded",
    (error: { outcome?: string }) => (error.outcome === "none" ? "refused" : "unknown"),
  );
}

/** Returns the Raft term, however long a collapsed store takes to respond. */
export async function termOf(store: Store<string>): Promise<number> {
  const status = await store.status({ timeoutMilliseconds: 600_000 });
  return (status as LinkResponseOf<"status">).header.raftTerm;
}

/** `capacity` is in calls per second. */
export async function offerPeak(capacity: number, start: StartCall): Promise<PeakFigures> {
  const counts = { calls: 0, succeeded: 0, refused: 0, unknown: 0 };
  const phases: PhaseFigures[] = [];
  let measured = { from: Infinity, latencies: [] as number[] };
  const startOne = (): void => {
    const startedAt = performance.now();
    counts.calls += 1;
    start(counts.calls, (outcome) => {
      const now = performance.now();
      counts[outcome] += 1;
      if (outcome === "succeeded" && now >= measured.from) measured.latencies.push(now - startedAt);
    });
  };
  for (const { load, seconds } of PHASES) {
    const began = performance.now();
    measured = { from: began + (seconds - MEASURED_SECONDS) * 1000, latencies: [] };
    let started = 0;
    for (let elapsed = 0; elapsed < seconds * 1000; elapsed = performance.now() - began) {
      for (; started < (load * capacity * elapsed) / 1000; started += 1) startOne();
      await sleep(STEP_MILLISECONDS);
    }
    const latencies = measured.latencies.toSorted((a, b) => a - b);
    const goodput = (1000 * latencies.length) / (performance.now() - measured.from) / capacity;
    phases.push({
      load,
      goodput,
      medianMilliseconds: latencies[latencies.length >> 1] ?? Infinity,
    });
  }
  const open = (): number => counts.calls - counts.succeeded - counts.refused - counts.unknown;
  for (let waited = 0; open() > 0 && waited < DRAIN_MILLISECONDS_MAX; waited += 100)
    await sleep(100);
  return { ...counts, unknown: counts.unknown + open(), phases };
}
