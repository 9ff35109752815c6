/**
 * Runs the long reads that no client waits for, such as a hash or a scrub. Each runs its cursor to the end and
 * closes it. It returns undefined if the member stops first, or a snapshot replaces its state.
 */
import { RpcError } from "../../../api/errors.ts";
import type { Cursor } from "../../../mvcc/store.ts";
import type { ServiceContext } from "../context.ts";
import { PORTION, runCursor } from "../kv/range-reader.ts";
import type { StoppablePauses } from "./stoppable-pauses.ts";

/** If a turn takes so long, other input has queued. A step alone takes a few milliseconds. */
const BUSY_TURN_MILLISECONDS = 20;
/** The pause after such a turn lasts for this many of them, up to the maximum. */
const PAUSED_TURNS = 20;
const PAUSE_MILLISECONDS_MAX = 5000;
/** A lasting load may add rows faster than a pausing read takes them. So a read pauses only in its first minutes. */
const YIELDING_MILLISECONDS = 600_000;

type Context = Pick<ServiceContext, "host" | "state" | "turns">;

export class BackgroundReads {
  readonly #context: Context;
  readonly #pauses: StoppablePauses;

  constructor(context: Context, pauses: StoppablePauses) {
    this.#context = context;
    this.#pauses = pauses;
  }

  /** Reads as fast as a client's long read would. */
  async run<Result>(cursor: Cursor<Result>): Promise<Result | undefined> {
    const { state, turns } = this.#context;
    const stoppable: Required<Cursor<Result | undefined>> = {
      get heldBytes() {
        return cursor.heldBytes ?? 0;
      },
      get gathered() {
        return cursor.gathered;
      },
      advance: (budget) => this.#pauses.isStopped || cursor.advance(budget),
      result: () => (this.#pauses.isStopped ? undefined : cursor.result()),
      close: () => cursor.close(),
    };
    try {
      return await runCursor(stoppable, state, turns);
    } catch (error) {
      if (error instanceof RpcError) return undefined;
      throw error;
    }
  }

  /**
   * Takes little time from calls. It reads one portion in each turn of the event loop, because on Workers no clock
   * could end a longer step. After a slow turn it pauses, if `mayPause` holds.
   */
  async runYielding<Result>(
    cursor: Cursor<Result>,
    mayPause = (): boolean => true,
  ): Promise<Result | undefined> {
    const { host, state, turns } = this.#context;
    const { replacements } = state;
    const yieldsUntil = host.now() + YIELDING_MILLISECONDS;
    try {
      while (!this.#pauses.isStopped && state.replacements === replacements) {
        if (cursor.advance(PORTION)) return cursor.result();
        const steppedAt = host.now();
        await turns.next();
        const turn = host.now() - steppedAt;
        if (turn < BUSY_TURN_MILLISECONDS || steppedAt >= yieldsUntil || !mayPause()) continue;
        await this.#pauses.pause(Math.min(PAUSED_TURNS * turn, PAUSE_MILLISECONDS_MAX));
      }
      return undefined;
    } finally {
      cursor.close();
    }
  }
}
