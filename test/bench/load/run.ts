/** The state that the clients of one run share: its phase, samples and failures. */
import { Prng } from "../../../shared/base/prng.ts";

/** The initial capacity for samples. The array doubles as needed. */
const SAMPLES_FIRST = 1 << 16;

/** How long a window may be extended if no call has completed in it. */
const FIRST_CALL_MILLISECONDS_MAX = 10_000;

/** What one window of a run has measured. */
export interface WindowResult {
  readonly calls: number;
  readonly seconds: number;
  readonly callsPerSecond: number;
  readonly p50Milliseconds: number;
  readonly p99Milliseconds: number;
  /** The generator's CPU time per measured call. */
  readonly generatorMicroseconds: number;
}

export interface LoadResult {
  /** One result per requested window. */
  readonly windows: readonly WindowResult[];
  /** The errors of the whole run. */
  readonly errors: number;
  /** The first failure's text. */
  readonly firstError: string;
}

/**
 * A measured window. It starts after a delay from the start of the load, or when the previous
 * window ends.
 */
export interface Window {
  readonly waitMilliseconds: number;
  readonly measureMilliseconds: number;
}

export interface Windows {
  readonly windows: readonly Window[];
  /** Called at the start and end of each measured window. */
  readonly onWindow?: (edge: "begin" | "end") => void;
}

export const sleep = (milliseconds: number) =>
  new Promise<void>((resolve) => {
    setTimeout(resolve, milliseconds);
  });

export class Run {
  readonly seed: number;
  readonly prng: Prng;
  stopping = false;
  nextKey = 0;
  errors = 0;
  firstError = "";
  /** The revisions of acknowledged writes. */
  readonly revisions: number[] = [];
  /** Clients that have not ended yet; the last one calls `finished`. */
  active = 0;
  finished: (() => void) | undefined;
  /** Called for each call that the server sheds. Without it, such a call is an error. */
  onShed: (() => void) | undefined;
  #measuring = false;
  #samples = new Float64Array(SAMPLES_FIRST);
  #sampleCount = 0;
  readonly #results: WindowResult[] = [];

  constructor(seed: number) {
    this.seed = seed;
    this.prng = new Prng(seed);
  }

  /** Records a successful call that began at `startedAt` (performance.now). */
  done(startedAt: number): void {
    if (!this.#measuring) return;
    if (this.#sampleCount === this.#samples.length) {
      const grown = new Float64Array(2 * this.#samples.length);
      grown.set(this.#samples);
      this.#samples = grown;
    }
    this.#samples[this.#sampleCount] = performance.now() - startedAt;
    this.#sampleCount += 1;
  }

  fail(text: string): void {
    this.errors += 1;
    if (this.firstError === "") this.firstError = text;
  }

  clientEnded(): void {
    this.active -= 1;
    if (this.active === 0) this.finished?.();
  }

  /** Counts the calls that complete in each window. */
  async measure({ windows, onWindow }: Windows): Promise<void> {
    for (const { waitMilliseconds, measureMilliseconds } of windows) {
      if (waitMilliseconds > 0) await sleep(waitMilliseconds);
      onWindow?.("begin");
      const [began, cpu] = [performance.now(), process.cpuUsage()];
      this.#sampleCount = 0;
      this.#measuring = true;
      await sleep(measureMilliseconds);
      // An empty window would say nothing about a slow server.
      for (let wait = 0; wait < FIRST_CALL_MILLISECONDS_MAX && this.#isWaiting; wait += 10)
        await sleep(10);
      this.#measuring = false;
      const seconds = (performance.now() - began) / 1000;
      const spent = process.cpuUsage(cpu);
      onWindow?.("end");
      this.#results.push(this.#window(seconds, spent.user + spent.system));
    }
  }

  get #isWaiting(): boolean {
    return this.#sampleCount === 0 && this.errors === 0;
  }

  #window(seconds: number, generatorMicroseconds: number): WindowResult {
    const calls = this.#sampleCount;
    const sorted = this.#samples.subarray(0, calls).sort();
    const at = (quantile: number) =>
      sorted[Math.min(calls - 1, Math.floor(quantile * calls))] ?? Number.NaN;
    return {
      calls,
      seconds,
      callsPerSecond: calls / seconds,
      p50Milliseconds: at(0.5),
      p99Milliseconds: at(0.99),
      generatorMicroseconds: generatorMicroseconds / calls,
    };
  }

  /**
   * Checks that the revisions are distinct, and that the store's revision grew by exactly their
   * number.
   */
  checkWrites(before: number, after: number): void {
    const revisions = Float64Array.from(this.revisions).sort();
    let twice = 0;
    for (let at = 1; at < revisions.length; at += 1) {
      if (revisions[at] === revisions[at - 1]) twice += 1;
    }
    if (twice > 0) this.fail(`${twice} revisions were given to two writes`);
    this.checkCount("the revision", before, after);
  }

  /** `what` grows by one with each write. */
  checkCount(what: string, before: number, after: number): void {
    const [writes, grown] = [this.revisions.length, after - before];
    // A failed write may have been applied, so each failure allows one more.
    if (grown < writes || grown > writes + this.errors) {
      this.fail(`${writes} writes, but ${what} grew by ${grown}`);
    }
  }

  result(): LoadResult {
    return { windows: this.#results, errors: this.errors, firstError: this.firstError };
  }
}
