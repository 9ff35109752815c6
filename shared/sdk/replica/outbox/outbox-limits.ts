/** The limits of an outbox, each with its reason. */

/** Writes that an outbox holds: pending ones, and refused ones until the app has handled them. */
export const WRITES_MAX = 1000;
/** Their total bytes, which a page holds in memory. */
export const BYTES_MAX = 16_000_000;
/**
 * Operations per outbox transaction. The marker and the enclosing transaction take two of the
 * members' 128.
 */
export const TXN_OPS = 126;
/**
 * Settled writes that an outbox remembers, without their values, because later writes may depend on
 * them.
 */
export const ENDED_MAX = 100;
/**
 * Writes that it sends at once: fewer than the settled ones that it remembers, so that no outcome
 * is missed.
 */
export const BATCH_WRITES = 50;
/** Their total bytes, which a slow connection must transfer within one call's timeout. */
export const BATCH_BYTES = 262_144;
/**
 * How long the cluster remembers an outbox after its last write: half a year. One that returns
 * later can't learn the outcome of a write whose response was lost.
 */
export const MARKER_SECONDS = 15_552_000;
/** How much of an error message the marker keeps. */
export const REASON_CHARACTERS_MAX = 500;
/** An outbox's longest backoff between two attempts to reach the cluster. */
export const RETRY_MILLISECONDS_MAX = 60_000;
/**
 * How long a tab waits for another tab that is sending. Then it sends too, since that one may be
 * frozen.
 */
export const TURN_MILLISECONDS = 30_000;
/** Attempts of an edit that may conflict with other tabs. */
export const EDITS_MAX = 100;
