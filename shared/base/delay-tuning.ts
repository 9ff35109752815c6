/** The parameters of `delay-window.ts`. This file imports nothing, so that bundlers inline them. */

export const INTERVAL_MILLISECONDS = 100;
/** A store reports no longer busy time, so that the figure has faded soon after a peak. */
export const BUSY_MILLISECONDS_MAX = 4000;
/** A store's queue may explain a latency if the store has been busy for this share of it. */
export const BUSY_SHARE = 0.5;
/** Some responses carry no busy time, such as a replica's. So one that does stands for those of this time after it. */
export const BUSY_NEWS_MILLISECONDS = 500;
/** A shorter busy time, or a smaller rise of the latency, is no sign that a queue has begun. */
export const QUEUE_MILLISECONDS_MIN = 250;
/** The lowest target. A renewal that waits so long is safe, and the store never runs dry. */
export const TARGET_MILLISECONDS = 1000;
/** A target is this multiple of a delay that no window can lower. After rounding, it is still above that delay. */
export const DELAY_FACTOR = 1.5;
/** The lowest lenient target is this share of the calls' timeout, or calls would fail before they show a queue. */
export const LENIENT_SHARE = 0.5;
/** But a lenient target is at least so many strict ones. */
export const LENIENT_FACTOR_MIN = 2;
/** No longer timeout counts, so that a step of growth beyond the lenient target still lets a lease of 10 s renew. */
export const TIMEOUT_MILLISECONDS_MAX = 8000;
/** The longest timeout counts less with each call that has a shorter one. */
export const TIMEOUT_DECAY = 0.99;
/** While no queue is proven, a window near its target must still catch up before calls are refused. */
export const UNPROVEN_GROW_MIN = 1.25;
/** Latencies that differ by less than this factor count as equal. */
export const TOLERANCE = 1.25;
export const SIZE_MIN = 2;
/** A window opens once it has been empty for this long. Calls that arrive in convoys empty it under overload too. */
export const IDLE_MILLISECONDS = 5000;
/** Fewer calls than this are no cause of a queue. */
export const QUEUE_CALLS_MIN = 4;
/** Other clients need this time to shrink their windows too, before the latency can show the effect. */
export const TRIAL_MILLISECONDS = 2000;
/** A queue that has been shown explains high latency for this long. */
export const PROOF_MILLISECONDS = 15_000;
/** It doesn't explain a latency that half the window has changed by less than this share. */
export const STEADY_SHARE = 0.05;
/** The factors by which one interval changes the size. A pause of the store must not take most of it away. */
export const SHRINK_MIN = 0.7;
export const SHRINK_MAX = 0.9;
export const GROW_MIN = 1.1;
export const GROW_MAX = 2;
/** The growth above the lenient target at a store that is not busy, but may have a queue that it doesn't report. */
export const CAUTIOUS_GROWTH = 1.25;
/** A slow call counts less with each interval. A stall says little about the next call, so its time is capped. */
export const SWING_MILLISECONDS_MAX = 2000;
export const SWING_DECAY = 0.95;
