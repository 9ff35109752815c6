/**
 * A voter's decision how wide its tree of relays is (`relay-tree.ts`). It counts the edge's calls, those
 * that relays have merged too, and tells every caller the width. The tree grows at once, and shrinks after
 * half a minute at most. All of that happens during calls, so an idle voter holds no timer for it.
 *
 * A second's count comes late in a burst, and a cold voter may serve too few calls to reach it. So a burst
 * gets one relay at once, and loses it after a second unless the load lasts.
 *
 * Cloudflare creates an object near its first caller, and never moves it. So the voter calls each relay
 * before it tells anyone of it. Otherwise a relay could be a continent away from its voter.
 */
import { placeAt, relaysFor, WIDTH_MAX, widthWithin } from "../../cluster/relay-tree.ts";
import type { RelayPlace } from "../../cluster/relay-tree.ts";

/** Up to this many calls a second go straight to the voter. An object takes about 1000. */
const DIRECT_CALLS_MAX = 400;
/** The calls a second for one leaf. */
const LEAF_CALLS = 500;
const WINDOW_MILLISECONDS = 1000;
/**
 * A burst is more calls than these within so short a time, while that many are in flight. Those already wait
 * for each other for longer than a relay would delay them. A few fast callers, or many slow calls, are none.
 */
const BURST_CALLS = 100;
const BURST_MILLISECONDS = 200;
const BURST_IN_FLIGHT = 32;
/** The width follows the busiest window of this period and the last. */
const PERIOD_MILLISECONDS = 15_000;
/** A voter that has just started doesn't know its load yet, and must not call everyone back from the tree. */
const STARTING_MILLISECONDS = 3000;
/** The relays that a lone voter calls at once. Several voters need their connections for each other. */
const PLACING_MAX = 4;

export interface SizerHost {
  /** A monotonic clock in milliseconds. */
  now(): number;
  isAlone(): boolean;
  /** Calls a relay. It must settle in bounded time. */
  place(relay: RelayPlace): Promise<unknown>;
}

export class TreeSizer {
  readonly #host: SizerHost;
  #startedAt: number | undefined;
  #window = { start: Number.NEGATIVE_INFINITY, calls: 0 };
  #shortWindow = { start: Number.NEGATIVE_INFINITY, calls: 0 };
  #burstAt = Number.NEGATIVE_INFINITY;
  #inFlight = 0;
  /** The most calls in one window. */
  #peaks = { period: 0, current: 0, last: 0 };
  /** The widest tree that callers have used. Its relays exist. */
  #usedWidth = 0;
  #placed = 0;
  #isPlacing = false;

  constructor(host: SizerHost) {
    this.#host = host;
  }

  /** Counts calls of the edge, which have come through a tree of this width. */
  count(calls: number, width: number): void {
    const now = this.#host.now();
    this.#startedAt ??= now;
    if (now - this.#window.start >= WINDOW_MILLISECONDS) this.#window = { start: now, calls: 0 };
    this.#window.calls += calls;
    const period = Math.floor(now / PERIOD_MILLISECONDS);
    if (period !== this.#peaks.period) {
      const last = period === this.#peaks.period + 1 ? this.#peaks.current : 0;
      this.#peaks = { period, current: 0, last };
    }
    this.#peaks.current = Math.max(this.#peaks.current, this.#window.calls);
    this.#usedWidth = Math.max(this.#usedWidth, width);
    this.#placed = Math.max(this.#placed, relaysFor(width));
    if (!this.#isPlacing && this.#missing > 0) void this.#place();
  }

  /** Counts a call that has come alone and straight from the edge, and is in flight until `served` settles. */
  async countDirect<Result>(served: Promise<Result>): Promise<Result> {
    const now = this.#host.now();
    if (now - this.#shortWindow.start >= BURST_MILLISECONDS)
      this.#shortWindow = { start: now, calls: 0 };
    this.#shortWindow.calls += 1;
    this.#inFlight += 1;
    if (this.#shortWindow.calls > BURST_CALLS && this.#inFlight >= BURST_IN_FLIGHT)
      this.#burstAt = now;
    this.count(1, 0);
    try {
      return await served;
    } finally {
      this.#inFlight -= 1;
    }
  }

  /** The width that callers should use. Undefined if they should keep theirs. */
  get width(): number | undefined {
    const width = Math.min(this.#wanted, widthWithin(this.#placed));
    const isStarting = this.#host.now() - (this.#startedAt ?? 0) < STARTING_MILLISECONDS;
    return isStarting && width < Math.max(1, this.#usedWidth) ? undefined : width;
  }

  get #wanted(): number {
    const calls = Math.max(this.#peaks.current, this.#peaks.last);
    const isBurst = this.#host.now() - this.#burstAt < WINDOW_MILLISECONDS;
    if (calls <= DIRECT_CALLS_MAX) return isBurst ? 1 : 0;
    const widest = this.#host.isAlone() ? WIDTH_MAX.alone : WIDTH_MAX.several;
    return Math.min(widest, Math.ceil(calls / LEAF_CALLS));
  }

  /** The first sign of a burst creates the top relay. Later, that call would wait behind the burst. */
  get #missing(): number {
    const prepared = this.#inFlight >= BURST_IN_FLIGHT ? 1 : 0;
    return Math.max(prepared, relaysFor(this.#wanted)) - this.#placed;
  }

  /** A relay that fails counts as placed: callers find their way around it. */
  async #place(): Promise<void> {
    this.#isPlacing = true;
    while (this.#missing > 0) {
      const first = this.#placed;
      const length = Math.min(this.#missing, this.#host.isAlone() ? PLACING_MAX : 1);
      const relays = Array.from({ length }, (_, offset) => placeAt(first + offset));
      await Promise.allSettled(relays.map((relay) => this.#host.place(relay)));
      this.#placed = Math.max(this.#placed, first + length);
    }
    this.#isPlacing = false;
  }
}
