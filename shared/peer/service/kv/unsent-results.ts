/**
 * Holds a huge read back while earlier results are still being sent. A member reads faster than its clients receive, so
 * even reads that run one at a time would pile their results up beyond a small container's memory.
 *
 * A client that reads slowly or not at all delays the others only briefly, because its result soon stops counting.
 */
import type { Host } from "../../host.ts";
import type { Connection } from "../../services.ts";

const POLL_MILLISECONDS = 10;
/** A result counts for at most this long, and for at most the shorter time without progress. */
const SENDING_MILLISECONDS_MAX = 5000;
const STALLED_MILLISECONDS_MAX = 1000;

interface Sending {
  readonly since: number;
  bytes: number;
  progressedAt: number;
}

export class UnsentResults {
  readonly #host: Pick<Host, "now" | "schedule">;
  readonly #bytesMax: number;
  readonly #sending = new Map<Connection, Sending>();

  constructor(host: Pick<Host, "now" | "schedule">, bytesMax: number) {
    this.#host = host;
    this.#bytesMax = bytesMax;
  }

  /** Notes that a large result is about to reach this connection. */
  add(connection: Connection): void {
    this.#measure();
    const now = this.#host.now();
    this.#sending.set(connection, { since: now, bytes: Infinity, progressedAt: now });
  }

  whenSent(run: () => void): void {
    if (this.#measure() <= this.#bytesMax) run();
    else this.#host.schedule(POLL_MILLISECONDS, () => this.whenSent(run));
  }

  /** Forgets the results that no longer count, and returns the bytes of the others. */
  #measure(): number {
    const now = this.#host.now();
    let total = 0;
    for (const [connection, sending] of this.#sending) {
      const bytes = connection.unsentBytes ?? 0;
      if (bytes !== sending.bytes) sending.progressedAt = now;
      sending.bytes = bytes;
      const isStalled = now - sending.progressedAt > STALLED_MILLISECONDS_MAX;
      if (isStalled || now - sending.since > SENDING_MILLISECONDS_MAX)
        this.#sending.delete(connection);
      else total += bytes;
    }
    return total;
  }
}
