/** The parameters of a call's path. This file imports nothing, so that bundlers inline them. */

/** Each kind may have this many calls in flight, even while the others fill the link. */
export const RESERVED_CALLS = 8;
/** Locks depend on grants and revocations, so each of those kinds may have this many instead. */
export const RESERVED_LEASE_CALLS = 128;
/** A shedding queue spares this many releases. With more, single deletes are the load itself, and must be shed too. */
export const SPARED_RELEASES_MAX = 64;
/** A call that is overtaken by one that started so much later waits for something else than the store's queue. */
export const OVERTAKEN_MILLISECONDS = 1000;
/** One call passes a window in which nothing has moved for this long. Sooner, it would often just precede a convoy. */
export const STALL_MILLISECONDS = 1500;
/**
 * Waiting calls fill their window to this multiple, so that they leave in groups and share a POST or a frame. If each
 * took the place of one that has ended, batches could only split, as in TCP's silly window syndrome.
 */
export const GROUP_FACTOR = 1.2;
/** A timeout is reported within this time. If its place were free sooner, a whole new window would be sent first. */
export const REPORT_MILLISECONDS = 1000;
export const PRUNE_MILLISECONDS = 100;
/** After this time without a response, a store is between two convoys. */
export const CONVOY_GAP_MILLISECONDS = 300;
/** A waiting call looks at the queue at least this often, in case no call in flight reports its end. */
export const CHECK_MILLISECONDS = 3000;
/** The same at the end of a burst, where the queue keeps a call beyond its longest wait. */
export const TAIL_CHECK_MILLISECONDS = 100;

/** A healthy store responds within this time anywhere on earth. Without a probe, no attempt is dropped sooner. */
export const TURN_MILLISECONDS_MIN = 1500;
/** A probe waits for this multiple of a recent attempt's time, which counts less with each later attempt. */
export const PROBE_DELAY_FACTOR = 1.5;
export const PROBE_DELAY_DECAY = 0.9;

/** The first and the longest backoff before a retry. */
export const BACKOFF_MILLISECONDS = 25;
export const BACKOFF_MILLISECONDS_MAX = 2000;
/** A retry that has found an outage stands for those of the other calls for this long. */
export const OUTAGE_NEWS_MILLISECONDS = 100;
/** A busy store needs longer than a reconnect does, so the backoff starts this many doublings later. */
export const BACKPRESSURE_DOUBLINGS = 3;

/** An endpoint counts as silent after this time, which is less than any socket waits before it starts a race. */
export const SILENCE_MILLISECONDS = 900;
/** A saturated server responds in convoys, which are up to this far apart. */
export const CONVOY_MILLISECONDS = 2500;
/** A member that has completed a write this recently has a quorum and a working disk. */
export const COMMITTING_MILLISECONDS = 2000;

/** What an operation or a comparison takes beside its keys and value. */
export const BATCH_ITEM_BYTES = 64;
/**
 * Attempts share a timer if theirs differ by no more than this part of their calls' whole timeouts, or of the default
 * one. If it were a part of the time that is left, calls that have queued for long would each take a POST, just when
 * the store is overloaded.
 */
export const SHARED_TIMER_TOLERANCE = 0.02;
/** A batch leaves after this many microtasks without a new call. Methods differ in their number of `await`s. */
export const QUIET_MICROTASKS = 12;
/** The calls of a page that may share one turn, and so be in flight together. */
export const SHARING_CALLS_MAX = 256;
/** Write lanes that a client keeps for reuse. More concurrent writes than this are rare. */
export const LANES_MAX = 1024;
/** After a failover, one new client in this time starts at the first endpoint, which is the preferred one. */
export const FAILBACK_MILLISECONDS = 60_000;
