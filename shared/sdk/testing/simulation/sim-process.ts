/**
 * A simulated process, from start to crash. All input reaches the production code through `enter`:
 * a dead process gets none, and a paused one gets it all on resume, like a suspended virtual
 * machine. Its monotonic clock has its own rate and origin, and its wall clock can be wrong by any
 * amount and jump.
 */
import type { Prng } from "../../../base/prng.ts";
import type { World } from "./virtual-time.ts";

/** Monotonic clocks get random origins, which exposes code that compares two of them. */
const CLOCK_ZERO_MILLISECONDS_MAX = 1_000_000_000;
export const EPOCH_MILLISECONDS = 1_700_000_000_000;

export class SimProcess {
  readonly world: World;
  readonly name: string;
  readonly prng: Prng;
  /** The speed of this clock relative to the world's. */
  readonly clockRate: number;
  /** The error of the wall clock. */
  wallErrorMilliseconds = 0;
  alive = true;
  readonly #clockZero: number;
  #paused = false;
  #held: (() => void)[] = [];

  constructor(world: World, options: { name: string; clockRate: number }) {
    this.world = world;
    this.name = options.name;
    this.clockRate = options.clockRate;
    this.prng = world.prng.fork();
    this.#clockZero = this.prng.below(CLOCK_ZERO_MILLISECONDS_MAX);
  }

  get paused(): boolean {
    return this.#paused;
  }

  now(): number {
    return this.#clockZero + this.world.now * this.clockRate;
  }

  wallClock(): number {
    return EPOCH_MILLISECONDS + Math.floor(this.world.now) + this.wallErrorMilliseconds;
  }

  enter(run: () => void): void {
    if (!this.alive) return;
    if (this.#paused) this.#held.push(run);
    else run();
  }

  /** Sets a timer in the world's time, and returns a function that cancels it. */
  after(milliseconds: number, run: () => void): () => void {
    // A timer that is due may wait behind other input, which can still cancel it.
    let isCanceled = false;
    const cancel = this.world.schedule(milliseconds, () => {
      this.enter(() => {
        if (!isCanceled) run();
      });
    });
    return () => {
      isCanceled = true;
      cancel();
    };
  }

  sleep(milliseconds: number): Promise<void> {
    return new Promise((resolve) => {
      this.after(milliseconds, resolve);
    });
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    // Each held input becomes its own event, so that promises settle in between.
    for (const run of this.#held.splice(0)) this.after(0, run);
  }

  kill(): void {
    this.alive = false;
    this.#held = [];
  }
}
