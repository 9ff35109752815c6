/**
 * A part of the scheduler's memory, with the line of runs that wait for it. The line's order is:
 *
 * 1. Calls come before live runs.
 * 2. Callers take turns. One that has used up its fair share is passed over.
 * 3. A caller's oldest run comes first.
 *
 * If the first run in that order doesn't fit, all wait, so that smaller runs can't starve it. A run
 * that is larger than the pool fits while it is alone there.
 */
import { assert } from "../base/assert.ts";
import { Tally } from "../base/fair-share.ts";

/** What the pool knows of a run. */
export interface Claim {
  readonly caller: string;
  readonly isLive: boolean;
  /** An older call has a lower number. */
  readonly arrival: number;
  /** The bytes that it holds, or waits for. */
  readonly bytes: number;
}

export interface PoolSize {
  readonly bytesMax: number;
  /** Runs start only up to this, which leaves the rest for their growth. */
  readonly startBytesMax: number;
}

export class MemoryPool<Run extends Claim> {
  readonly #size: PoolSize;
  readonly #held = new Tally<string>();
  #holders = 0;
  /** Each caller's waiting runs, oldest first and never none. The caller whose turn it is comes first. */
  readonly #calls = new Map<string, Run[]>();
  readonly #liveRuns = new Map<string, Run[]>();
  /** Whether the first run in line waits for memory to become free. */
  #isBlocked = false;

  constructor(size: PoolSize) {
    this.#size = size;
  }

  get heldBytes(): number {
    return this.#held.total;
  }

  /** What a run may borrow without knowing that it needs it. Each further holder gets less. */
  get spareBytes(): number {
    if (this.#isBlocked || this.#held.total > this.#size.bytesMax) return 0;
    return Math.floor((this.#size.bytesMax - this.#held.total) / (4 * (this.#holders + 1)));
  }

  /** Whether a running run may move into the pool without overtaking the line. */
  mayEnter(caller: string, bytes: number): boolean {
    return !this.#isBlocked && this.mayGrow(caller, 0, bytes);
  }

  /** Whether a run that holds `from` bytes here may hold `to`. */
  mayGrow(caller: string, from: number, to: number): boolean {
    const { bytesMax } = this.#size;
    const hasRoom = this.#hasRoom({ from, to }, bytesMax);
    return hasRoom && this.#isWithinShare(caller, { from, to }, bytesMax);
  }

  add({ caller, bytes }: Run): void {
    this.#held.add(caller, bytes);
    this.#holders += 1;
  }

  remove({ caller, bytes }: Run): void {
    this.#held.add(caller, -bytes);
    this.#holders -= 1;
  }

  join(run: Run): void {
    const line = this.#lineOf(run);
    const runs = line.get(run.caller) ?? [];
    runs.splice(runs.findLastIndex(({ arrival }) => arrival < run.arrival) + 1, 0, run);
    line.set(run.caller, runs);
  }

  withdraw(run: Run): void {
    const line = this.#lineOf(run);
    const others = line.get(run.caller)?.filter((each) => each !== run) ?? [];
    if (others.length > 0) line.set(run.caller, others);
    else line.delete(run.caller);
  }

  /** Moves the first run in line into the pool and returns it, if it fits. */
  admitNext(): Run | undefined {
    const run = this.#firstIn(this.#calls) ?? this.#firstIn(this.#liveRuns);
    this.#isBlocked =
      run !== undefined && !this.#hasRoom({ from: 0, to: run.bytes }, this.#size.startBytesMax);
    if (run === undefined || this.#isBlocked) return undefined;
    const line = this.#lineOf(run);
    const runs = line.get(run.caller) ?? [];
    runs.shift();
    line.delete(run.caller);
    if (runs.length > 0) line.set(run.caller, runs);
    this.add(run);
    return run;
  }

  #firstIn(line: ReadonlyMap<string, readonly Run[]>): Run | undefined {
    for (const [caller, [oldest]] of line) {
      assert(oldest !== undefined, "a caller in line has a run");
      const growth = { from: 0, to: oldest.bytes };
      if (this.#isWithinShare(caller, growth, this.#size.startBytesMax)) return oldest;
    }
    return undefined;
  }

  #lineOf({ isLive }: Run): Map<string, Run[]> {
    return isLive ? this.#liveRuns : this.#calls;
  }

  #hasRoom({ from, to }: { from: number; to: number }, bytesMax: number): boolean {
    const othersBytes = this.#held.total - from;
    return othersBytes === 0 || othersBytes + to <= bytesMax;
  }

  /** A caller's only run may fill the pool, because every run must fit by itself. */
  #isWithinShare(
    caller: string,
    { from, to }: { from: number; to: number },
    bytesMax: number,
  ): boolean {
    const isOnlyRun = this.#held.of(caller) === from;
    return isOnlyRun || this.#held.hasShare(caller, bytesMax, to - from);
  }
}
