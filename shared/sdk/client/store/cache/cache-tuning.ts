/** The parameters of the client's cache. This file imports nothing, so that bundlers inline them. */

/** A larger result would evict too many others. */
export const RESULT_BYTES_MAX = 1_048_576;
/** A reader waits for another's call until that is this old, and for this share of its own timeout. */
export const WAIT_MILLISECONDS_MAX = 1000;
export const WAIT_SHARE = 0.25;
/**
 * In a Worker, the other's request may have ended, and nothing reports that. So a reader takes over after this many
 * round trips. Until a result has measured the trip, it is assumed. The minimum allows for a near store's jitter.
 */
export const TAKEOVER_TRIPS = 2;
export const TAKEOVER_ASSUMED_TRIP_MILLISECONDS = 100;
export const TAKEOVER_MILLISECONDS_MIN = 50;
/**
 * A result with this many hits is refreshed this many round trips before it expires. The refresh allows only a
 * share of the bound, because a member would otherwise respond with a state that is about to expire too.
 */
export const REFRESH_HITS_MIN = 16;
export const REFRESH_TRIPS = 2;
export const REFRESH_AGE_SHARE = 0.25;

/** An older write, or one with longer keys, counts as a write of all keys of its scope. */
export const WRITES_MAX = 1024;
export const KEY_BYTES_MAX = 1024;
export const SCOPES_MAX = 1024;
