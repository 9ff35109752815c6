/** A `fetch` for measuring a voter alone: its requests come too slowly to get relays. */
import { setTimeout as sleep } from "node:timers/promises";

const PACE_MILLISECONDS = 3;

export function pacedFetch(): typeof fetch {
  let nextAt = 0;
  return async (...request) => {
    const wait = nextAt - performance.now();
    nextAt = Math.max(nextAt, performance.now()) + PACE_MILLISECONDS;
    if (wait > 0) await sleep(wait);
    return fetch(...request);
  };
}
