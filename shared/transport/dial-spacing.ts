/**
 * Spaces the dials of one link. Each call backs off by itself, but every new call may start a dial, and a member
 * without a leader is left right after its welcome. So a busy client would dial back to back throughout an outage.
 */
import { unfaked } from "../base/time/real-time.ts";
import { pause, type Schedule } from "../base/time/timers.ts";
import { QUICK_DIALS, SPACING_MILLISECONDS_MAX, SPACING_STEP_MILLISECONDS } from "./link-tuning.ts";

export class DialSpacing {
  #dials = 0;
  #dialedAt = -Infinity;
  #aborter: AbortController | undefined;

  /** Reports that a dial is due, and returns a promise if it must wait. */
  wait(now: number, schedule: Schedule | undefined): Promise<void> | undefined {
    // A test with fake timers may never advance them, or pass a call's whole timeout during a real wait.
    if (unfaked("setTimeout") !== setTimeout) return undefined;
    const gap = Math.max(0, now - this.#dialedAt);
    this.#dials = gap > 2 * SPACING_MILLISECONDS_MAX ? 1 : this.#dials + 1;
    const spacing = (this.#dials - QUICK_DIALS) * SPACING_STEP_MILLISECONDS;
    const delay = Math.max(0, Math.min(spacing, SPACING_MILLISECONDS_MAX) - gap);
    this.#dialedAt = now + delay;
    this.#aborter = delay > 0 ? new AbortController() : undefined;
    return this.#aborter && pause(delay, this.#aborter.signal, schedule);
  }

  /** Ends the wait, if there is one. */
  hurry(): void {
    this.#aborter?.abort();
  }
}
