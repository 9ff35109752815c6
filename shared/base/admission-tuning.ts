/** The parameters of `admission-queue.ts`. This file imports nothing, so that bundlers inline them. */

/** Work needs this time to finish once it has left the queue, or a quarter of a shorter timeout. */
export const FINISH_MILLISECONDS = 1000;
/** Where that time is measured, work is allowed this multiple of it, because latency swings under load. */
export const FINISH_FACTOR = 1.5;
/** The end of a burst keeps only this share of that time, which a refusal needs to reach its caller. */
export const TAIL_SHARE = 0.25;
/** The work of this time after a rest counts as arriving together. */
export const BURST_START_MILLISECONDS = 1000;
/** While the load stays near that work's, so many margins stand in for a longer reserve. */
export const BURST_MARGINS = 2;
/** Callers in a loop keep the load within these factors. */
export const STEADY_GROWTH_MIN = 0.95;
export const STEADY_GROWTH_MAX = 1.1;
/** Expiries that begin this many timeouts after others have a new cause. */
export const SETBACK_TIMEOUTS = 3;
/** However slow work is, it may wait for this share of its timeout. */
export const WAIT_SHARE_MIN = 0.1;
/** Shedding begins if this share of the work expires for this long. The tail of a burst expires all at once. */
export const EXCESS_SHARE = 0.1;
export const EXCESS_MILLISECONDS = 1000;
/** Callers that come back after each refusal would keep a queue shedding, although waiting would serve them all. */
export const SHEDDING_MILLISECONDS = 60_000;
/** Refusals may empty the queue in the middle of a peak. So a peak is over only if the queue stays empty this long. */
export const REST_MILLISECONDS = 1000;
/** Equal timeouts differ by up to this factor, because hops subtract the time that they have taken. */
export const TIMEOUT_TOLERANCE = 1.25;

/**
 * The share of its timeout for which a shedding queue keeps work. Once the load has fallen to half of the capacity,
 * such a queue drains in twice that time. A shorter one would run dry between two convoys of responses.
 */
export const SHEDDING_SHARE = 0.2;
