/**
 * Collects the calls that one request makes together, as with `Promise.all`, into batches.
 *
 * A Worker may not use one request's I/O for another, and a request that ends takes its calls with it.
 * So a batch is open only for a few microtasks: the runtime runs all of those before it turns to
 * another request. A call that is alone waits for no timer.
 *
 * A batch can still outlive its request:
 *
 * 1. A request opens a batch, whose microtasks count down to its departure.
 * 2. The request reaches its CPU limit. The runtime drops its microtasks, and keeps the isolate.
 * 3. The next request finds the batch open, and nothing will ever send it.
 *
 * So a call waits one microtask before it joins. Microtasks run in order, so a live batch has ticked by
 * then. One that has not is dropped, and its calls are never sent.
 */
import { assert } from "../base/assert.ts";
import { QUIET_MICROTASKS } from "./call-tuning.ts";

export interface BatchSize {
  readonly count: number;
  readonly bytes: number;
}

interface Batch<Call> {
  readonly calls: Call[];
  count: number;
  bytes: number;
}

export class RequestBatcher<Call extends { reject(error: unknown): void }> {
  readonly #sizeMax: BatchSize;
  readonly #send: (calls: readonly Call[]) => Promise<void>;
  /** While its request lives, the open batch has a microtask queued that will add to `#ticks`. */
  #open: Batch<Call> | undefined;
  #ticks = 0;

  /** `send` settles each call. If it rejects, the unsettled ones fail with its error. */
  constructor(sizeMax: BatchSize, send: (calls: readonly Call[]) => Promise<void>) {
    this.#sizeMax = sizeMax;
    this.#send = send;
  }

  /** Calls keep their order. One that is larger than a batch is sent alone. */
  add(call: Call, size: BatchSize): void {
    const ticks = this.#ticks;
    void Promise.resolve().then(() => {
      const isAbandoned = this.#ticks === ticks;
      if (isAbandoned) this.#open = undefined;
      this.#join(call, size);
    });
  }

  #join(call: Call, { count, bytes }: BatchSize): void {
    const open = this.#open;
    const fits =
      open !== undefined &&
      open.count + count <= this.#sizeMax.count &&
      open.bytes + bytes <= this.#sizeMax.bytes;
    if (fits) {
      open.calls.push(call);
      open.count += count;
      open.bytes += bytes;
    } else {
      this.#open = { calls: [call], count, bytes };
      void this.#sendWhenQuiet(this.#open);
    }
  }

  async #sendWhenQuiet(batch: Batch<Call>): Promise<void> {
    const { calls } = batch;
    let quiet = 0;
    while (quiet < QUIET_MICROTASKS) {
      const { length } = calls;
      this.#ticks += 1;
      await Promise.resolve();
      quiet = calls.length === length ? quiet + 1 : 0;
    }
    if (this.#open === batch) this.#open = undefined;
    try {
      const fits = batch.count <= this.#sizeMax.count && batch.bytes <= this.#sizeMax.bytes;
      assert(fits || calls.length === 1, "only a single call exceeds the size of a batch");
      await this.#send(calls);
    } catch (error) {
      for (const call of calls) call.reject(error);
    }
  }
}
