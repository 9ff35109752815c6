/** The parameters of a link's connection. This file imports nothing, so that bundlers inline them. */

/** The tick while a call or a probe is in flight. */
export const TICK_MILLISECONDS = 300;
/** The tick while only watches wait, and another member could serve them. */
export const WATCH_TICK_MILLISECONDS = 3000;
/** The first tick may come right after a message, so only the second one shows silence. */
export const PING_AT_TICK = 2;
/** The time that a pong may take. Within these bounds, it is twice what recent pongs took. */
export const PONG_MILLISECONDS_MIN = 600;
export const PONG_MILLISECONDS_MAX = 12_000;
export const HEAD_START_MILLISECONDS = 500;
/** The silence that ends a socket although its endpoint responds. TCP repairs a few lost packets sooner. */
export const KEEPALIVE_TIMEOUT_MILLISECONDS = 2700;
/** A message that was announced adds the time that it needs on a line of 64 kbit/s. */
export const SLOW_BYTES_PER_MILLISECOND = 8;
/** A verdict that may have been wrong adds this to the keepalive timeout, after quadrupling what was added before. */
export const BACKOFF_MILLISECONDS = 6000;
/** It lets the largest message, of 16 MiB, pass a line of 300 kbit/s. */
export const BACKOFF_MILLISECONDS_MAX = 400_000;
/** A socket that works for this long beyond the added time ends the backoff. */
export const STABLE_MILLISECONDS = 60_000;

/** The largest header of a batch of frames. */
export const BATCH_HEAD_BYTES_MAX = 9;
/** Fewer messages without a response may just be slow calls. */
export const UNANSWERED_MESSAGES_MIN = 4;
/** The bounds of the time without a response after which writes are held. */
export const SILENT_MILLISECONDS_MIN = 200;
export const SILENT_MILLISECONDS_MAX = 1000;
/** A frame is held for at most this time, and a write only if this much of its timeout is left. */
export const HOLD_MILLISECONDS = 300;
export const HELD_TIMEOUT_MILLISECONDS_MIN = 4000;

/** A slow uplink needs seconds for requests of this size in all, and a ping waits behind them. */
export const BULK_REQUEST_BYTES = 16_384;
/** After a handshake that has queued, the rest of its crowd may keep the server busy for this multiple of its time. */
export const BUSY_FACTOR = 4;

/** The dials of a watch that fit into a default timeout. */
export const WATCH_DIALS_MAX = 5;
/** A handshake that makes progress at some age may reach this multiple of that age. An edge reports more often. */
export const PROGRESS_FACTOR = 4;
/** A census costs subrequests, of which a Worker's socket has a fixed number. So its pauses grow there. */
export const WORKER_PAUSE_GROWTH = 1.5;

/** After so many dials in quick succession, each is one step further from the last, up to the longest spacing. */
export const QUICK_DIALS = 4;
export const SPACING_STEP_MILLISECONDS = 5;
export const SPACING_MILLISECONDS_MAX = 250;
/** Only a call with at least this timeout waits for that. */
export const SPACED_TIMEOUT_MILLISECONDS_MIN = 4000;
