/** The parameters of listings and watches. This file imports nothing, so that bundlers inline them. */

/** A listing that takes longer than the store keeps its history would start again for ever. */
export const LIST_ATTEMPTS_MAX = 5;
/** A page's keys in a listing with a limit or an order. Most such listings thus take one request. */
export const SHAPED_PAGE_KEYS = 10_000;

/** The minimum delay before a disconnected watch retries. Jitter of up to as much again spreads the clients out. */
export const WATCH_RETRY_MILLISECONDS = 100;
/** A failover passes several endpoints, so this many failures in a row add no backoff. */
export const WATCH_QUICK_RETRIES = 3;
/** Each further failure adds one such delay, up to this many. */
export const WATCH_PAUSES_MAX = 6;
/** The failures of other watches can prolong a wait to this many, which is about five seconds. */
export const WATCH_PAUSES_TOTAL_MAX = 32;
/** A watch ignores the backoff this close to a deadline, so that it survives an outage that ends just before. */
export const WATCH_URGENT_MILLISECONDS = 1500;
