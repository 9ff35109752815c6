/**
 * Backpressure on callers that repeat a large request which is refused. Reading such a request
 * blocks the event loop for milliseconds and achieves nothing. The first few errors are sent at
 * once, and the following ones at a fixed rate, which slows a caller that waits for its responses.
 *
 * The rate is shared by all callers, since most of them are refused before they are known. It delays
 * nothing but these errors.
 */
import { STATUS } from "./errors.ts";

const MIB = 1024 * 1024;
/** A smaller request costs about as much as an ordinary one. */
const LARGE_BYTES = 64 * 1024;
/**
 * Reading a MiB blocks the event loop for about 2 ms, and so do the items that a smaller request may
 * have. At this rate, refused requests take about 1 % of the time.
 */
const MILLISECONDS_PER_MIB = 250;
/** The time that a quiet period saves up, so that a single mistake gets its error at once. */
const CREDIT_MILLISECONDS = 1000;
/** The error must still arrive well within any client's default timeout. */
const DELAY_MILLISECONDS_MAX = 1000;

const REFUSALS: ReadonlySet<number> = new Set([
  STATUS.invalidArgument,
  STATUS.permissionDenied,
  STATUS.resourceExhausted,
  STATUS.internal,
  STATUS.unauthenticated,
]);

/**
 * Whether a gRPC status blames the request; a malformed one gets `internal`. Other errors, as in an
 * election, should be retried at once.
 */
export function isRefusal(status: number): boolean {
  return REFUSALS.has(status);
}

export class RefusalPacer {
  /** When the previous error was due. */
  #dueAt = -Infinity;

  /**
   * Counts a refused request, and returns the milliseconds by which to delay its error. That is at
   * most half the time until the caller's `deadline`.
   */
  delay(request: { readonly bytes: number; readonly deadline?: number }, now: number): number {
    const { bytes, deadline = Infinity } = request;
    if (bytes < LARGE_BYTES) return 0;
    const cost = Math.min(Math.max(1, bytes / MIB) * MILLISECONDS_PER_MIB, CREDIT_MILLISECONDS);
    const next = Math.max(this.#dueAt, now - CREDIT_MILLISECONDS) + cost;
    this.#dueAt = Math.min(next, now + DELAY_MILLISECONDS_MAX);
    return Math.max(0, Math.min(this.#dueAt - now, (deadline - now) / 2));
  }
}
