/**
 * Bounds the time for which one event-loop iteration reads floods of requests. libuv reads up to 2 MiB from each socket
 * before it goes on, which takes a member with little CPU time seconds. A renewal needs several iterations.
 */

/** It far exceeds the time for starting and applying calls, so that a surplus is refused, and not left to age. */
const READ_MILLISECONDS_MAX = 200;
/** A chunk with fewer new streams is no part of a flood, and doesn't pay for the clock. */
const FLOOD_STREAMS_MIN = 16;

let budgetEnd: number | undefined;

/** Reports a chunk that has opened this many streams. Returns whether its socket must wait for the next iteration. */
export function exceedsReadBudget(streams: number): boolean {
  if (streams < FLOOD_STREAMS_MIN) return false;
  const now = performance.now();
  if (budgetEnd !== undefined) return now > budgetEnd;
  budgetEnd = now + READ_MILLISECONDS_MAX;
  setImmediate(() => (budgetEnd = undefined));
  return false;
}
