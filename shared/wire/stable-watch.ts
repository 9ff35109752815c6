/**
 * The rule by which the client, a follower's feed and the gRPC proxy reset the backoff of a watch. This file
 * imports nothing, so that bundlers inline it.
 */

/**
 * A server may create each watch and then break its stream, so a created response doesn't end an outage. A stream
 * that lasts less than this time, and brings no new event, counts as a failed attempt.
 */
export const WATCH_STABLE_MILLISECONDS = 500;
