/** The parameters of `census.ts`. This file imports nothing, so that bundlers inline them. */

/** How long a member's welcome counts as its vote, and how long a choice without a majority holds. */
export const VOTE_MILLISECONDS = 5000;
/**
 * How long a call waits for a first count, and for a recount. The lost members of a forced cluster stay silent.
 * If the wait outlasted an attempt's turn (`attempt-timeout.ts`), the call would leave the only member that responds.
 */
export const COUNT_MILLISECONDS = 1000;
export const RECOUNT_MILLISECONDS = 250;
/** The outvoted clusters that are remembered. A machine may found a new one at each start. */
export const OUTVOTED_MAX = 64;
