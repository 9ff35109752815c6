/**
 * Connection draining for a graceful shutdown: a listener waits until its clients have their
 * responses and disconnect.
 */
import { setTimeout as pause } from "node:timers/promises";

/**
 * During a graceful shutdown, how long a client that has all its responses may take to
 * disconnect. After half of it, the server refuses requests from clients that haven't noticed the
 * shutdown.
 */
export const STOP_LINGER_MILLISECONDS = 300;
/**
 * The share of the shutdown timeout in which calls in flight may complete. The rest is for
 * failing the others, and for closing member connections and storage.
 */
export const STOP_RESPONSE_SHARE = 0.8;

const POLL_MILLISECONDS = 10;

/** The grace period in milliseconds. The object form lets the caller shorten it later. */
export type Grace = number | { readonly milliseconds: number };

export interface Drainable {
  /** True while a client waits for a response, or hasn't read all of it. */
  isBusy(): boolean;
  /** True when no connection is left. */
  isGone(): boolean;
  /** Called at every poll, with the time since draining began. */
  looked?(milliseconds: number): void;
}

/**
 * Resolves when all clients have disconnected, when no request has been in flight for
 * `STOP_LINGER_MILLISECONDS`, or when the grace period ends. The caller closes the remaining
 * connections.
 */
export async function clientsLeft(listener: Drainable, grace: Grace): Promise<void> {
  const start = performance.now();
  let now = start;
  // Polls are counted instead of time. After a stall, timers run before sockets are read, so a
  // request that has arrived meanwhile would be dropped unseen.
  let idlePolls = 0;
  while (!listener.isGone()) {
    listener.looked?.(now - start);
    // Wait once even without a grace period, so that recent writes are flushed.
    await pause(POLL_MILLISECONDS);
    now = performance.now();
    idlePolls = listener.isBusy() ? 0 : idlePolls + 1;
    const most = typeof grace === "number" ? grace : grace.milliseconds;
    if (now - start >= most || idlePolls * POLL_MILLISECONDS >= STOP_LINGER_MILLISECONDS) return;
  }
}

/** The timeouts of a graceful shutdown, in milliseconds. */
export interface StopTimes {
  /** The timeout of the whole shutdown. */
  readonly stopMilliseconds: number;
  /** The extended timeout while requests that can still succeed are in flight. */
  readonly stopMillisecondsMax: number;
}

/**
 * Resolves when requests in flight have had enough time. `canRespond` says whether there is a
 * leader; without one, they can't succeed.
 */
export async function inFlightTimeout(times: StopTimes, canRespond: () => boolean): Promise<void> {
  const { stopMilliseconds, stopMillisecondsMax } = times;
  const least = STOP_RESPONSE_SHARE * stopMilliseconds;
  const most = stopMillisecondsMax - (stopMilliseconds - least);
  const start = performance.now();
  await pause(least, undefined, { ref: false });
  while (canRespond() && performance.now() - start < most) {
    await pause(POLL_MILLISECONDS, undefined, { ref: false });
  }
}
