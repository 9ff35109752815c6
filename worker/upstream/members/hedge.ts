/**
 * Hedged reads ("The Tail at Scale", CACM 2013): a slow read is also sent to a second member, and
 * the first response wins. Either response is one that its member would have given anyway, so a
 * hedged read is still linearizable. Writes are never hedged.
 *
 * A read is slow if it takes longer than most of the isolate's recent reads and than a floor, so
 * hedging backs off when all members slow down. Each read also adds a tenth of a token to a bucket,
 * and a hedge costs one token. So hedging adds at most a tenth to the load of an overloaded
 * cluster.
 */
import { assert } from "../../../shared/base/assert.ts";
import { timer } from "../../../shared/base/time/timers.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import { Aborter } from "../../../shared/transport/aborter.ts";

/** The delay before a hedge while there are too few samples. */
export const HEDGE_UNKNOWN_MILLISECONDS = 500;
/** Hedges per read, and their burst. */
export const HEDGE_SHARE = 0.1;
export const HEDGE_BURST = 10;
/** The latency samples that determine the delay, its quantile, and the reads between two updates. */
export const HEDGE_SAMPLES = 64;
const QUANTILE = 0.95;
const LEARN_EVERY = 16;

export interface HedgeOptions {
  /** The minimum delay before a hedge. */
  readonly floorMilliseconds: number;
  /** A monotonic clock in milliseconds. */
  now(): number;
  readonly after?: Schedule;
}

/** Sends one attempt, which is abandoned when the aborter fires. */
export type Ask<Reply> = (aborter: Aborter) => Promise<Reply>;

export interface Asks<Reply> {
  readonly first: Ask<Reply>;
  /** The timeout of the first attempt, after which it is aborted. */
  readonly milliseconds: number;
  /** The longest delay before the second attempt. */
  readonly delayMax?: number;
  /** Sent once if the first attempt is slow. If it fails, the first attempt's result counts. */
  readonly second: Ask<Reply>;
  /** The caller's signal. */
  readonly signal: AbortSignal | undefined;
  /** The caller's timers, if it has cheaper ones than the runtime's. */
  readonly after?: Schedule | undefined;
}

export interface Hedged<Reply> {
  readonly response: Reply;
  readonly by: "first" | "second";
}

/** The latency statistics and hedge budget that all reads of an isolate share. */
export class Hedges {
  readonly #options: Required<HedgeOptions>;
  /** The latencies of recent reads in milliseconds, as a ring buffer. */
  readonly #recent: number[] = [];
  #position = 0;
  #late: number;
  #tokens = HEDGE_BURST;

  constructor(options: HedgeOptions) {
    this.#options = { after: timer, ...options };
    this.#late = Math.max(options.floorMilliseconds, HEDGE_UNKNOWN_MILLISECONDS);
  }

  /** The hedging delay: the 95th percentile of recent reads, but at least the floor. */
  get lateMilliseconds(): number {
    return this.#late;
  }

  /** Rejects with the first attempt's error, unless the second attempt succeeds before that. */
  async read<Reply>(asks: Asks<Reply>): Promise<Hedged<Reply>> {
    const { first, milliseconds, second, signal, after = this.#options.after } = asks;
    const { now } = this.#options;
    this.#tokens = Math.min(HEDGE_BURST, this.#tokens + HEDGE_SHARE);
    const began = now();
    const firstAborter = new Aborter();
    const unfollow = follow(signal, firstAborter);
    const asked = first(firstAborter);
    const late = Math.min(this.#late, asks.delayMax ?? milliseconds);
    const isLate = (await isLateAfter(asked, late, after)) && signal?.aborted !== true;
    // The timeout is set only for a slow read, so nearly all reads need a single timer.
    const cancel = isLate
      ? after(milliseconds - late, () => firstAborter.abort())
      : (): void => undefined;
    try {
      return isLate && this.#take()
        ? await race(asked, { second, signal, firstAborter })
        : { response: await asked, by: "first" };
    } finally {
      cancel();
      unfollow();
      // If the first attempt lost, this is a lower bound of its latency.
      this.#learn(now() - began);
    }
  }

  #take(): boolean {
    if (this.#tokens < 1) return false;
    this.#tokens -= 1;
    return true;
  }

  #learn(milliseconds: number): void {
    this.#recent[this.#position % HEDGE_SAMPLES] = Math.max(0, milliseconds);
    this.#position += 1;
    // Sorting is too expensive to do for every read, and the percentile is unreliable until the
    // buffer is full.
    if (this.#position % LEARN_EVERY !== 0) return;
    if (this.#recent.length < HEDGE_SAMPLES) return;
    const sorted = [...this.#recent].sort((a, b) => a - b);
    const late = sorted[Math.floor(HEDGE_SAMPLES * QUANTILE)];
    assert(late !== undefined, "the quantile is one of the samples");
    this.#late = Math.max(this.#options.floorMilliseconds, late);
  }
}

/**
 * Cancels the timer directly. Aborting a signal would create an exception with a stack trace,
 * which costs a quarter of the edge's CPU time for a read.
 */
function isLateAfter(asked: Promise<unknown>, late: number, after: Schedule): Promise<boolean> {
  return new Promise((resolve) => {
    const cancel = after(late, () => resolve(true));
    const settled = (): void => {
      cancel();
      resolve(false);
    };
    asked.then(settled, settled);
  });
}

/** Resolves with the first response of the two, and aborts the other attempt. */
function race<Reply>(
  asked: Promise<Reply>,
  options: Pick<Asks<Reply>, "second" | "signal"> & { readonly firstAborter: Aborter },
): Promise<Hedged<Reply>> {
  const { second, signal, firstAborter } = options;
  const secondAborter = new Aborter();
  const other = second(secondAborter).finally(follow(signal, secondAborter));
  return new Promise((resolve, reject) => {
    asked
      .then((response) => resolve({ response, by: "first" }), reject)
      .finally(() => secondAborter.abort());
    other.then(
      (response) => {
        resolve({ response, by: "second" });
        firstAborter.abort();
      },
      () => undefined,
    );
  });
}

/** Aborts an attempt when the caller's signal aborts. The returned function stops that. */
function follow(signal: AbortSignal | undefined, aborter: Aborter): () => void {
  const abort = (): void => aborter.abort(signal?.reason);
  if (signal?.aborted) abort();
  signal?.addEventListener("abort", abort);
  return () => signal?.removeEventListener("abort", abort);
}
