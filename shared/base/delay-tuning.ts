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
/** While no queue is proven, a window near its target must still catch up before calls are refused. */
export const UNPROVEN_GROW_MIN = 1.25;
/** Without a jump of the load, a probe needs so many steps of the latency in a row. */
export const LONG_CLIMB_STEPS = 3;
/** Any probe needs this multiple of the lowest latency, because on slow storage a call may need several flushes. */
export const PROBE_FLOOR_FACTOR = 4.5;
/** A queue is draining if the calls in flight have fallen below this share of their peak. */
export const DRAINING_SHARE = 0.9;
/** Latencies that differ by less than this factor count as equal. */
export const TOLERANCE = 1.25;
/** Latency has risen by a step if it exceeds the last step by both of these. */
export const STEP_FACTOR = 1.4;
export const STEP_MILLISECONDS = 100;
export const SIZE_MIN = 2;
/** A window opens once it has been empty for this long. Calls that arrive in convoys empty it under overload too. */
export const IDLE_MILLISECONDS = 5000;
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
/** The rate is an average over about this time. A store may have lost capacity since it carried an older load. */
export const CARRIED_SPAN_MILLISECONDS = 4000;
/** The rate starts as if this time had passed without calls, so that a first burst doesn't set it. */
export const CARRIED_PRIOR_MILLISECONDS = 400;
/** A probe's window, as a share of the calls in flight. Less would leave a store idle, and more would keep a queue. */
export const PROBE_CALLS_SHARE = 0.0625;
/** Under a steady load, a probe holds a call for at most this share of its spare time. No more spare time counts. */
export const PROBE_HOLD_SHARE = 0.45;
export const PROBE_SPARE_MILLISECONDS_MAX = 9000;
/** Lost calls may fill a probe's window. So after this quiet time it sends one more, which then overtakes them. */
export const PROBE_QUIET_MILLISECONDS = 1000;
/** A round is fast below this delay, or below this share of the latency before the probe. */
export const PROBE_FAST_MILLISECONDS = 750;
export const PROBE_FAST_SHARE = 0.62;
/** Under a carried load, a smaller fall of the latency is no sign of a queue. */
export const PROBE_FALL_SHARE = 0.2;
/** So much evidence proves a queue. One quick flush is too little, unless the latency has fallen by seconds. */
export const PROBE_EVIDENCE_MILLISECONDS = 750;
/** A probe goes on for this long after the queue has drained, or its calls would spoil the probes of other clients. */
export const PROBE_MILLISECONDS_MIN = 1500;
/** Without a proof, it ends this long after the queue would have drained. It is extended if a proof is in sight. */
export const PROBE_MILLISECONDS_MAX = 2500;
export const PROBE_EXTENSION_MILLISECONDS = 1000;
/** After a jump of the load, this multiple of the lenient target needs no proof. Held calls could no longer finish. */
export const PROBE_URGENT_FACTOR = 1.5;
/** The target is this multiple of a store's own delay. That delay varies, and a probe has only a few samples of it. */
export const PROBE_TARGET_FACTOR = 3;
/** Even the lenient target has too little room for a delay above this share of it. */
export const PROBE_DELAY_SHARE_MAX = 0.47;
/** After a probe without a proof, the next one needs this multiple of its latency. */
export const PROBE_REPEAT_FACTOR = 1.8;
