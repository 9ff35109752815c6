/**
 * Runs long reads that no client waits for, so that they take little time from calls. A read takes one portion in
 * each turn of the event loop, because on Workers no clock could end a longer step. After a slow turn it pauses.
 */
import type { Cursor } from "../../../mvcc/store.ts";
import type { ServiceContext } from "../context.ts";
import { PORTION } from "../kv/range-reader.ts";

/** If a turn takes so long, other input has queued. A step alone takes a few milliseconds. */
const BUSY_TURN_MILLISECONDS = 20;
/** The pause after such a turn lasts for this many of them, up to the maximum. */
const PAUSED_TURNS = 20;
const PAUSE_MILLISECONDS_MAX = 5000;
/** A lasting load may add rows faster than a pausing read takes them. So a read pauses only in its first minutes. */
const YIELDING_MILLISECONDS = 600_000;

type Context = Pick<ServiceContext, "host" | "state" | "turns">;

export class YieldingReads {
  readonly #context: Context;
  /** The functions that end the current pauses. */
  readonly #wakes = new Set<() => void>();
  #isStopped = false;

  constructor(context: Context) {
    this.#context = context;
  }

  /**
   * Runs a cursor to its end and closes it. Returns undefined if the member stops, or a snapshot replaces its state.
   * The read pauses only while `mayPause` holds.
   */
  async run<Result>(
    cursor: Cursor<Result>,
    mayPause = (): boolean => true,
  ): Promise<Result | undefined> {
    const { host, state, turns } = this.#context;
    const { replacements } = state;
    const yieldsUntil = host.now() + YIELDING_MILLISECONDS;
    try {
      while (!this.#isStopped && state.replacements === replacements) {
        if (cursor.advance(PORTION)) return cursor.result();
        const steppedAt = host.now();
        await turns.next();
        const turn = host.now() - steppedAt;
        const yields = steppedAt < yieldsUntil && mayPause() && !this.#isStopped;
        if (yields && turn >= BUSY_TURN_MILLISECONDS)
          await this.#pause(Math.min(PAUSED_TURNS * turn, PAUSE_MILLISECONDS_MAX));
      }
      return undefined;
    } finally {
      cursor.close();
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const wake of this.#wakes) wake();
  }

  #pause(milliseconds: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        cancel();
        this.#wakes.delete(wake);
        resolve();
      };
      const cancel = this.#context.host.schedule(milliseconds, wake);
      this.#wakes.add(wake);
    });
  }
}
