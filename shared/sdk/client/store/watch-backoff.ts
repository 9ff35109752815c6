/**
 * The backoff of a watch. A member without a leader accepts a socket and then ends its watches, and a client that uses
 * POST opens a socket for each watch. In both cases, every retry costs a server a handshake.
 *
 * The watches of one client wait together: one's failure restarts the wait of all, and one's success ends it. But some
 * may keep failing for reasons of their own. So a watch that has failed less often goes first, and waits are bounded.
 * Each waits in short pauses, because a Worker's requests can't share a timer, and a long one would outlast `close()`.
 */
import type { RpcError } from "../../../api/errors.ts";
import { pause } from "../../../base/time/timers.ts";
import type { Connection } from "../../../transport/connection.ts";
import {
  WATCH_PAUSES_MAX,
  WATCH_PAUSES_TOTAL_MAX,
  WATCH_QUICK_RETRIES,
  WATCH_RETRY_MILLISECONDS,
} from "./store-tuning.ts";

/** The latest failure of each client's watches, until one of them is created. */
export const watchFailures = /* @__PURE__ */ new WeakMap<Connection, RpcError>();

/** Resolves when a watch with so many `failures` in a row may retry, or when `mayWait` is false. */
export async function watchBackoff(
  client: Connection,
  failures: number,
  mayWait: () => boolean,
): Promise<void> {
  const needed = Math.min(failures - WATCH_QUICK_RETRIES, WATCH_PAUSES_MAX);
  for (let pauses = 0, total = 0; pauses < needed && total < WATCH_PAUSES_TOTAL_MAX; total += 1) {
    const latest = watchFailures.get(client);
    if (!latest || !mayWait()) return;
    await pause(WATCH_RETRY_MILLISECONDS * (1 + Math.random()));
    pauses = latest === watchFailures.get(client) ? pauses + 1 : 0;
  }
}
