/**
 * What the calls of one window have heard from an endpoint, where no socket's keepalive tells. A call that leaves a
 * busy endpoint only queues again at the next one. And since its clients all time out together, they would move
 * as a herd, and use one member at a time.
 */
import type { DelayWindow } from "../base/delay-window.ts";

/** An endpoint counts as silent after this time, which is less than any socket waits before it starts a race. */
export const SILENCE_MILLISECONDS = 900;
/** A saturated server responds in convoys, which are up to this far apart. */
const CONVOY_MILLISECONDS = 2500;

/** What other calls have recently heard from an endpoint. */
export interface EndpointHealth {
  readonly isBusy: boolean;
  readonly isSilent: boolean;
  heard(): void;
}

export class WindowHealth implements EndpointHealth {
  readonly #window: DelayWindow;
  readonly #now: () => number;
  #heardAt = -Infinity;
  #servedAt = -Infinity;

  constructor(window: DelayWindow, now: () => number) {
    this.#window = window;
    this.#now = now;
  }

  get isBusy(): boolean {
    return this.#window.size < Infinity;
  }

  get isSilent(): boolean {
    return this.#now() - this.#heardAt > SILENCE_MILLISECONDS;
  }

  /** Whether a queue explains a timeout. A member that can't commit still responds to probes, so they don't count. */
  get isServingQueue(): boolean {
    return this.isBusy && this.#now() - this.#servedAt <= CONVOY_MILLISECONDS;
  }

  heard(): void {
    this.#heardAt = this.#now();
  }

  served(): void {
    this.heard();
    this.#servedAt = this.#heardAt;
  }
}
