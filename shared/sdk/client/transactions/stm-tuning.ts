/** The parameters of `atomically`. This file imports nothing, so that bundlers inline them. */

/**
 * How long an `atomically` that had a conflict waits for those queued before it, which take a few
 * calls each.
 */
export const STM_TURN_MILLISECONDS = 30_000;
/**
 * Retries that follow a conflict at once, with the values that the commit has returned. Later ones
 * back off, and then read again, since those values have aged meanwhile.
 */
export const IMMEDIATE_RETRIES = 2;
/** A range's work for each key that it visits, as the bytes that could be decoded in that time. */
export const VISIT_BYTES = 64;
/**
 * The most that a failed commit reads. Members before 0.2.0 can replay only 4 KB of a lost response,
 * and the values may have grown. They count up to 48 bytes more for each entry, and 32 for each read.
 */
export const REREAD_BYTES_MAX = 3072;
export const OVERHEAD_BYTES = 48;
