/**
 * Compares a store's clock with this process's. The store reads its clock between a request's
 * departure and the response's arrival, so the lag is a lower bound that a slow network can't inflate.
 */
import type { Store } from "../../../../../shared/sdk/client/store/store.ts";
import type { Finding, Scratch } from "./scratch.ts";

export const SAMPLE_MILLISECONDS = 50;
const IDLE_SAMPLES = 5;
/**
 * Each sample costs the store a written row. After this many in one phase, each pause is longer than the
 * last by the factor, so that even a phase of five minutes takes under 150 samples.
 */
const DENSE_SAMPLES = 80;
const PAUSE_FACTOR = 1.1;
/** The difference between clocks that TTLs allow for. */
const LAG_MILLISECONDS_MAX = 250;

export class ClockSamples {
  readonly #scratch: Scratch;
  readonly #store: Store<string>;
  #count = 0;
  #lagMilliseconds = 0;
  /** The store's clock has been ahead of ours by at least this much. */
  #offset = -Infinity;

  constructor(scratch: Scratch) {
    this.#scratch = scratch;
    this.#store = scratch.connect();
  }

  /** Finds the offset between the clocks. The store must be idle. */
  async calibrate(): Promise<void> {
    for (let count = 0; count < IDLE_SAMPLES; count += 1) await this.#sample();
  }

  /** Samples one phase of a check, most densely at its start. */
  async sampleDuring(work: Promise<unknown>): Promise<void> {
    const lastDense = this.#count + DENSE_SAMPLES;
    let isWorking = true;
    const done = work.finally(() => (isWorking = false));
    const sampling = async (): Promise<void> => {
      // oxlint-disable-next-line no-unmodified-loop-condition -- The end of `work` sets it.
      while (isWorking) {
        const growth = PAUSE_FACTOR ** Math.max(0, this.#count - lastDense);
        const pause = this.#scratch.pause(SAMPLE_MILLISECONDS * growth);
        await Promise.all([this.#sample(), Promise.race([pause, done])]);
      }
    };
    await Promise.all([done, sampling()]);
  }

  /** `circumstances` ends the finding's sentence. */
  finding(circumstances: string): Finding {
    const lag = Math.round(this.#lagMilliseconds);
    const text = `the worst of ${this.#count} readings was ${lag} ms behind, ${circumstances}`;
    return { result: lag > LAG_MILLISECONDS_MAX ? "failed" : "ok", text };
  }

  async #sample(): Promise<void> {
    const sentAt = performance.now();
    const { timeMilliseconds } = await this.#store.status();
    if (timeMilliseconds === undefined) throw new Error("the store doesn't report its time");
    const lag = sentAt + this.#offset - timeMilliseconds;
    this.#lagMilliseconds = Math.max(this.#lagMilliseconds, lag);
    this.#offset = Math.max(this.#offset, timeMilliseconds - performance.now());
    this.#count += 1;
  }
}
