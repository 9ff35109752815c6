/**
 * Holds a huge read back while earlier results are still being sent. A member reads faster than its clients receive, so
 * even reads that run one at a time would pile their results up beyond a small container's memory.
 *
 * A client that reads slowly or not at all delays the others only briefly, because its result soon stops counting.
 * However many such clients there are, a read loses at most a share of its timeout to them.
 */
import type { Queued } from "../../../base/admission-queue.ts";
import type { Host } from "../../host.ts";
import type { Connection } from "../../services.ts";

const POLL_MILLISECONDS = 10;
/** A result counts for at most this long, and for at most the shorter time without progress. */
const SENDING_MILLISECONDS_MAX = 5000;
const STALLED_MILLISECONDS_MAX = 1000;
/** Reads stop waiting once one of them has used this share of its timeout. */
const TIMEOUT_SHARE = 1 / 4;
/** A caller that states no timeout may still have one, as HTTP clients do. */
const ASSUMED_TIMEOUT_MILLISECONDS = 10_000;

export type ReadTimes = Pick<Queued, "queuedAt" | "expiresAt">;

interface Sending {
  readonly since: number;
  bytes: number;
  progressedAt: number;
}

export function hasTimeToWait({ queuedAt, expiresAt }: ReadTimes, now: number): boolean {
  const timeout = expiresAt === Infinity ? ASSUMED_TIMEOUT_MILLISECONDS : expiresAt - queuedAt;
  return now - queuedAt < timeout * TIMEOUT_SHARE;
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

  /** Calls `run` once the results are sent, or once `mayWait` returns false. */
  whenSent(run: () => void, mayWait: () => boolean): void {
    if (this.#measure() <= this.#bytesMax || !mayWait()) run();
    else this.#host.schedule(POLL_MILLISECONDS, () => this.whenSent(run, mayWait));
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
