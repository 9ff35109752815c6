/** The parameters of `lease.ts`. This file imports nothing, so that bundlers inline them. */

/** One client's renewals that fall due within this time share a message. */
export const RENEW_GATHER_MILLISECONDS = 100;
/**
 * A lease's owner considers it expired this share of its TTL early, to allow for clock drift
 * against the members.
 */
export const DRIFT_SHARE = 0.01;
/** The minimum of that margin: a busy event loop fires a timer late, however short the TTL. */
export const MARGIN_MILLISECONDS_MIN = 100;
/** A timer that is this late belonged to a Worker request that has ended. */
export const MINDER_LATE_MILLISECONDS = 1000;
/** An election with the members' default timing takes up to this long if its first vote is split. */
export const ELECTION_MILLISECONDS = 4000;
/** A short lease is renewed early so that it outlasts an election, but not more often than this. */
export const EARLY_RENEWAL_MILLISECONDS_MIN = 1000;
/** The least time before a renewal in flight gets a second one. It exceeds the time that gathers renewals. */
export const OVERLAP_MILLISECONDS_MIN = 250;
/** The least pause after a failed renewal. A retry that was due within the gathering time would leave at once. */
export const RETRY_MILLISECONDS_MIN = RENEW_GATHER_MILLISECONDS + 10;
