/** Runs a long read that nobody waits for, so that it takes little time from calls. */
import type { Cursor } from "../../../mvcc/store.ts";
import { pauseOn } from "../../host.ts";
import type { ServiceContext } from "../context.ts";
import { PORTION } from "../kv/range-reader.ts";

/** If a turn of the event loop takes so long, other input has queued. A step alone takes a few milliseconds. */
const BUSY_TURN_MILLISECONDS = 20;
/** After such a turn, a read pauses for this multiple of its time. */
const PAUSE_FACTOR = 20;
const PAUSE_MILLISECONDS_MAX = 5000;

/**
 * Runs a cursor to its end and closes it, unless a snapshot replaces the state first. It takes one portion in each
 * turn, because on Workers no clock could end a longer step. While `mayPause` holds, it leaves a busy member nearly
 * all of its time. At an idle one it never pauses.
 */
export async function readYielding<Result>(
  cursor: Cursor<Result>,
  { host, state, turns }: Pick<ServiceContext, "host" | "state" | "turns">,
  mayPause: () => boolean,
): Promise<Result | undefined> {
  const { replacements } = state;
  try {
    while (state.replacements === replacements) {
      if (cursor.advance(PORTION)) return cursor.result();
      const steppedAt = host.now();
      await turns.next();
      const turn = host.now() - steppedAt;
      if (turn >= BUSY_TURN_MILLISECONDS && mayPause())
        await pauseOn(host, Math.min(PAUSE_FACTOR * turn, PAUSE_MILLISECONDS_MAX));
    }
    return undefined;
  } finally {
    cursor.close();
  }
}
