/** The parameters of `call-admission.ts` and `attempt-timeout.ts`. Bundlers inline them, as nothing is imported. */

/** The part of a link's limit that is left to renewals, fences, probes and `RESERVED_CALLS`. */
export const LINK_RESERVE = 512;
/** Each kind may have this many calls in flight, even while the others fill the link. */
export const RESERVED_CALLS = 8;
/** A call that is overtaken by one that started so much later waits for something else than the store's queue. */
export const OVERTAKEN_MILLISECONDS = 1000;
/** A window opens once it has been empty for this long. Calls that arrive in convoys empty it under overload too. */
export const IDLE_MILLISECONDS = 5000;
/**
 * Waiting calls fill their window to this multiple, so that they leave in groups and share a POST or a frame. If each
 * took the place of one that has ended, batches could only split, as in TCP's silly window syndrome.
 */
export const GROUP_FACTOR = 1.2;
/** A timeout is reported within this time. If its place were free sooner, a whole new window would be sent first. */
export const REPORT_MILLISECONDS = 1000;
export const PRUNE_MILLISECONDS = 100;
/** A waiting call looks at the queue at least this often, in case no call in flight reports its end. */
export const CHECK_MILLISECONDS = 3000;
/** The same at the end of a burst, where the queue keeps a call beyond its longest wait. */
export const TAIL_CHECK_MILLISECONDS = 100;

/** A healthy store responds within this time anywhere on earth. Without a probe, no attempt is dropped sooner. */
export const TURN_MILLISECONDS_MIN = 1500;
/** A probe waits for this multiple of a recent attempt's time, which counts less with each later attempt. */
export const PROBE_DELAY_FACTOR = 1.5;
export const PROBE_DELAY_DECAY = 0.9;
