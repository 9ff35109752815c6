/** Repeats a write that gives something back, since nobody else would until its lease expires. */
import { RpcError } from "../../../api/errors.ts";
import { pause } from "../../../base/time/timers.ts";
import { backoff } from "../../../transport/retry-loop.ts";

const ATTEMPTS_MAX = 4;

/**
 * The transport retries through an outage, but drops a write whose retry would come behind a later one.
 * The order of a cleanup doesn't matter, so this makes it again.
 */
export async function cleanUp<Result>(write: () => Promise<Result>): Promise<Result> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await write();
    } catch (error) {
      const isDropped = error instanceof RpcError && error.status === "aborted" && error.retryable;
      if (!isDropped || attempt === ATTEMPTS_MAX) throw error;
      await pause(backoff(attempt, Math.random()));
    }
  }
}
