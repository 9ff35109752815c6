/**
 * The limits that the client and its end of the link need, each with its reason. `LIMITS` includes
 * them. They are separate exports in a separate file so that a browser bundle carries only those
 * that it uses.
 */
const MIB = 1024 * 1024;

/**
 * The nesting depth of transactions, which bounds recursion before operations are counted. No valid
 * transaction is deeper than its limit of operations, since each level uses one.
 */
export const txnDepthMax = 128;
/** A CBOR frame of a link or a peer connection, and a batch of them. */
export const frameBytesMax = 4 * MIB;
/** How deeply a CBOR frame may nest. */
export const frameDepthMax = 64;
/**
 * The transaction depth that fits in a frame: each transaction takes two levels, and the frame
 * four.
 */
export const clientTxnDepthMax = frameDepthMax / 2 - 2;

/** Calls in flight beyond which a client's calls wait. A client of 0.5.0 could have as many. */
export const clientCallsMax = 4096;
/** Calls in flight on one link connection. The rest is for renewals, fences, probes and each kind's reserved calls. */
export const linkCallsMax = clientCallsMax + 512;

/** How long the client waits for a link to open before it tries the next endpoint. */
export const clientConnectMilliseconds = 2000;
/** How long that handshake may still take meanwhile. With TLS it needs four round trips. */
export const clientHandshakeMilliseconds = 60_000;
/** A handshake counts as queued after this time. An edge then says so, before its client would dial again. */
export const handshakeProgressMilliseconds = 1000;
/**
 * After a link has been silent for between one and two times this, the client probes it. A machine
 * that has slept doesn't learn of dead connections, and proxies close idle ones after about a
 * minute.
 */
export const clientSilenceMilliseconds = 20_000;
/** A call's default deadline. It is above etcd's own 7 s, so that the member's response comes first. */
export const clientTimeoutMilliseconds = 10_000;
/** The longest client id in an idempotency key. */
export const dedupClientBytesMax = 32;
/** The length of the random ids that clients generate. */
export const clientIdBytes = 12;
/** Keys of one page when the client lists a range. */
export const clientPageKeys = 1000;
/**
 * Bytes at which such a page ends. A Worker holds about six times as much while it sends one as JSON.
 * An edge recognizes the pages that it may shorten by this number, so it can't change.
 */
export const clientPageBytes = 4 * MIB;
/**
 * The same for a page that the app asks for, which it expects whole if a response can carry it. That
 * leaves room in a link's response for the last value, and for the framing.
 */
export const appPageBytes = 14 * MIB;
/** Operations per transaction when the client splits a long list: the members' default limit. */
export const clientTxnOps = 128;
/**
 * Bytes of keys and values per such transaction: below the default `--max-request-bytes` of 1.5
 * MiB.
 */
export const clientTxnBytes = MIB;
/**
 * Undelivered bytes of a client's watch. Past it the watch is cancelled at the member, and resumes
 * once its reader has caught up.
 */
export const clientWatchBytesMax = 8 * MIB;
/**
 * How long a watch's stream must last to reset the backoff of the client, a follower's feed or the gRPC proxy. A
 * server may create each watch and then break its stream, so a created response doesn't end an outage. A shorter
 * stream that brings no new event counts as a failed attempt.
 */
export const watchStableMilliseconds = 500;
/** Lease ids of one keepalive message. */
export const leaseRenewIdsMax = 5000;
/** The longest time that `setTimeout` can wait. */
export const timerMillisecondsMax = 2 ** 31 - 1;
/**
 * The minimum interval between two calls of a live value's subscriber: one frame, however fast the
 * value changes.
 */
export const liveRestMilliseconds = 16;
