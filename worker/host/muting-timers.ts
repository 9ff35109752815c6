/**
 * Runtime timers for an object that cancels one at nearly every input. workerd keeps memory for each cleared
 * timer (`cluster/timer-stack.ts`), so a busy voter would grow for as long as it stays awake.
 *
 * Where a pending timer holds the clock, as on Cloudflare, it must be cleared all the same. Where the clock is
 * free, as in self-hosted workerd, a short timer is only muted: it fires, and does nothing.
 */
import type { Schedule } from "../../shared/base/time/timers.ts";

/** Probing the clock takes milliseconds, which an object that wakes for a few calls should not spend. */
export const CLEARS_BEFORE_PROBE = 200;
/** A muted timer delays the object's hibernation by up to this time. */
export const MUTED_MILLISECONDS_MAX = 1000;
/** Muted timers count towards the platform's 10 000. */
export const MUTED_TIMERS_MAX = 2000;

/** Calls `probeIsClockHeld` at most once. */
export function mutingTimers(schedule: Schedule, probeIsClockHeld: () => boolean): Schedule {
  let clears = 0;
  let muted = 0;
  let isClockFree = false;
  return (milliseconds, run) => {
    let state: "pending" | "muted" | "over" = "pending";
    const clear = schedule(milliseconds, () => {
      const wasMuted = state === "muted";
      state = "over";
      if (wasMuted) muted -= 1;
      else run();
    });
    return () => {
      if (state !== "pending") return;
      if (isClockFree && milliseconds <= MUTED_MILLISECONDS_MAX && muted < MUTED_TIMERS_MAX) {
        state = "muted";
        muted += 1;
        return;
      }
      state = "over";
      clear();
      clears += 1;
      if (clears === CLEARS_BEFORE_PROBE) isClockFree = !probeIsClockHeld();
    };
  };
}
