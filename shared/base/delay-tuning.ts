/** The parameters of `delay-window.ts` and its parts. This file imports nothing, so that bundlers inline them. */

export const INTERVAL_MILLISECONDS = 100;
/** The lowest target. A renewal that waits so long is safe, and the store never runs dry. */
export const TARGET_MILLISECONDS = 1000;
/** The lowest lenient target is this share of the calls' timeout, or calls would fail before they show a queue. */
export const LENIENT_SHARE = 0.5;
/** But a lenient target is at least so many strict ones. */
export const LENIENT_FACTOR_MIN = 2;
/** No longer timeout counts, so that a step of growth beyond the lenient target still lets a lease of 10 s renew. */
export const TIMEOUT_MILLISECONDS_MAX = 8000;
/** The longest timeout counts less with each call that has a shorter one. */
export const TIMEOUT_DECAY = 0.99;
/** Near its target, a lenient window must still catch up before its queue refuses calls. */
export const LENIENT_GROW_MIN = 1.25;
/** If a jump of the load will show a queue at this latency or less, the window stays open until then. */
export const AWAITED_MILLISECONDS_MAX = 1600;
/** A load that was carried needs so many steps in a row, or the lenient target, as when the store has lost capacity. */
export const LONG_CLIMB_STEPS = 3;
/** Latencies that differ by less than this factor count as equal. */
export const TOLERANCE = 1.25;
/** Latency has risen by a step if it exceeds the last step by both of these. */
export const STEP_FACTOR = 1.4;
export const STEP_MILLISECONDS = 100;
export const SIZE_MIN = 2;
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
/** A slow call counts less with each interval. A stall says little about the next call, so its time is capped. */
export const SWING_MILLISECONDS_MAX = 2000;
export const SWING_DECAY = 0.95;
/** A load counts as carried up to this multiple of the known rate. */
export const CARRIED_FACTOR = 1.4;
/** Bursts may exceed that by so many calls, plus the usual calls of this time. */
export const CARRIED_SLACK_CALLS = 8;
export const CARRIED_SLACK_MILLISECONDS = 250;
/** A delay up to this multiple of the usual one is no news, and so doesn't show a queue. */
export const CARRIED_LATENCY_FACTOR = 4;
/** The rate and the latency are averages over about this time. */
export const CARRIED_SPAN_MILLISECONDS = 8000;
/** The rate starts as if this time had passed without calls, so that a first burst doesn't set it. */
export const CARRIED_PRIOR_MILLISECONDS = 400;
/** A store's rate of writes is an average over about this time, which is longer than a strict window's convoy. */
export const WRITE_RATE_SPAN_MILLISECONDS = 1500;
/** The rate of a saturated store swings by less than this factor. */
export const WRITE_RATE_FALL_MAX = 1.7;
/** Revisions show a store's work only while they rise by at least this much for each of one caller's writes. */
export const WRITE_RATE_OWN_SHARE = 0.8;
/** A window grows by this factor when the rate has fallen. If the store has lost capacity, more would lose leases. */
export const WRITE_RATE_GROW = 4;
