/** Tests whether a pending timer holds a clock back, as it does with `Date.now()` on Cloudflare. */
import { realTimer } from "../../shared/base/time/real-time.ts";

/** Together the rounds compute for a few milliseconds. */
const PROBE_ROUNDS = 8;
const ROUND_TERMS = 100_000;

/** A free clock passes a timer that is due. A coarse clock counts as held, which is safe. */
export function isClockHeld(read: () => number): boolean {
  const clearTimer = realTimer(0, () => undefined);
  try {
    const began = read();
    let root = began;
    for (let round = 0; round < PROBE_ROUNDS; round += 1) {
      for (let term = 1; term <= ROUND_TERMS; term += 1) root = Math.sqrt(root + term);
      // The condition uses the root so that the compiler can't remove its computation.
      if (root > 0 && read() > began) return false;
    }
    return true;
  } finally {
    clearTimer();
  }
}
