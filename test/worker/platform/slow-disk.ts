/**
 * The disk and the output gate of one Durable Object, over any real or virtual clock. It flushes one
 * batch at a time, so a write during a flush waits for that one and for its own. An object that writes
 * steadily therefore delays every output by one to two flushes.
 */
import type { RealTime } from "./clamped-clock.ts";

export class SlowDisk {
  /** The flushes that have been begun or queued. */
  flushes = 0;
  /** Resolves when all writes so far are durable. Undefined if they are. */
  gate: Promise<void> | undefined;
  readonly #time: Pick<RealTime, "after">;
  /** Whether the last flush has not begun yet, so that a write still joins it. */
  #isCollecting = false;

  constructor(time: Pick<RealTime, "after">) {
    this.#time = time;
  }

  write(flushMilliseconds: number): void {
    if (flushMilliseconds === 0 || this.#isCollecting) return;
    this.#isCollecting = true;
    this.flushes += 1;
    // The writes of one event share a flush.
    const gate = (this.gate ?? this.#pause(0)).then(async () => {
      this.#isCollecting = false;
      await this.#pause(flushMilliseconds);
      if (this.gate === gate) this.gate = undefined;
    });
    this.gate = gate;
  }

  #pause(milliseconds: number): Promise<void> {
    return new Promise((resolve) => this.#time.after(milliseconds, resolve));
  }
}
