/**
 * Bounds the memory of concurrent reads of large values. Thousands of reads may become due at once,
 * and each would hold its copy of a value until its response is sent. So a read waits, before it
 * reads anything, while
 *
 * - this event-loop iteration has read its share of large results,
 * - long reads in progress hold the member's budget for them, unless it reads a single key, or
 * - its connection has large results that are unsent, and it or the member is over its limit.
 *
 * A connection without such results never waits for another one's slow reader. So the member holds
 * at most its limit, plus one result for each connection. Connections take turns.
 */
import { rpcError } from "../../../api/errors.ts";
import type { Budgets } from "../../budgets.ts";
import type { Host } from "../../host.ts";
import type { CallContext, Connection } from "../../services.ts";

const MIB = 1024 * 1024;
/** Smaller results aren't counted: the limits on calls in flight bound them. */
export const LARGE_RESULT_BYTES = 16 * 1024;
/** A few milliseconds of copying. Waiting reads get half, so that new ones can pass them. */
const TURN_BYTES_MAX = 8 * MIB;
/** This keeps a connection well below the unsent bytes at which its listener closes it. */
const CONNECTION_BYTES_MAX = 16 * MIB;
/** How often the connections are measured while reads wait for slow readers. */
const POLL_MILLISECONDS = 2;
const POLL_MILLISECONDS_MAX = 100;

/** What a connection holds, in large results. */
interface Share {
  /** The bytes of reads that take more steps. */
  readingBytes: number;
  /** An upper bound: the last measurement, plus the results since. */
  unsentBytes: number;
  readonly waiting: Set<() => void>;
}

export class ReadPacer {
  readonly #host: Pick<Host, "defer" | "now" | "schedule">;
  readonly #budgets: Budgets;
  /** The connections that hold or wait for something, in the order of their turns. */
  readonly #shares = new Map<Connection, Share>();
  #bytes = 0;
  #readingBytes = 0;
  #turnBytes = 0;
  #isReviewDue = false;
  #cancelPoll: (() => void) | undefined;
  #pollMilliseconds = POLL_MILLISECONDS;

  constructor(host: Pick<Host, "defer" | "now" | "schedule">, budgets: Budgets) {
    this.#host = host;
    this.#budgets = budgets;
  }

  mustWait(call: CallContext, isPoint: boolean = false): boolean {
    if (this.#shares.size === 0) return false;
    if (this.#turnBytes >= TURN_BYTES_MAX || (this.#isReadingFull && !isPoint)) return true;
    const share = this.#shares.get(connectionOf(call));
    return share !== undefined && (share.waiting.size > 0 || this.#isFull(share));
  }

  /** Calls `read` in the call's turn, and resolves to its result. */
  wait<Result>(
    call: CallContext,
    read: (waitedMilliseconds: number) => Result | Promise<Result>,
  ): Promise<Result> {
    const since = this.#host.now();
    const { waiting } = this.#shareOf(call);
    this.#reviewSoon();
    return new Promise((resolve, reject) => {
      const run = (): void => {
        try {
          resolve(read(Math.max(0, this.#host.now() - since)));
        } catch (error) {
          reject(error);
        }
      };
      waiting.add(run);
      call.onCancel(() => waiting.delete(run) && reject(rpcError("canceled")));
    });
  }

  /** Counts what a read has gathered in its first step. `result` is a promise if it takes more. */
  count(call: CallContext, bytes: number, result: unknown): void {
    if (bytes < LARGE_RESULT_BYTES) return;
    const share = this.#shareOf(call);
    this.#bytes += bytes;
    this.#turnBytes += bytes;
    this.#readingBytes += bytes;
    share.readingBytes += bytes;
    const ended = (): void => {
      this.#readingBytes -= bytes;
      share.readingBytes -= bytes;
      share.unsentBytes += bytes;
      this.#reviewSoon();
    };
    if (!(result instanceof Promise)) return ended();
    result.then(ended, ended);
    this.#reviewSoon();
  }

  get #isReadingFull(): boolean {
    return this.#readingBytes >= this.#budgets.readsBytes;
  }

  #isFull({ readingBytes, unsentBytes }: Share): boolean {
    const bytes = readingBytes + unsentBytes;
    if (bytes >= CONNECTION_BYTES_MAX) return true;
    return bytes > 0 && this.#bytes >= this.#budgets.unsentResultBytes;
  }

  #shareOf(call: CallContext): Share {
    const connection = connectionOf(call);
    let share = this.#shares.get(connection);
    if (share === undefined) {
      share = { readingBytes: 0, unsentBytes: 0, waiting: new Set() };
      this.#shares.set(connection, share);
    }
    return share;
  }

  #reviewSoon(): void {
    if (this.#isReviewDue) return;
    this.#isReviewDue = true;
    this.#host.defer(() => this.#review());
  }

  /** Runs after the results of an iteration have reached their connections. */
  #review(): void {
    this.#isReviewDue = false;
    this.#cancelPoll?.();
    this.#cancelPoll = undefined;
    this.#turnBytes = 0;
    this.#measure();
    const hasRead = this.#serveWaiting();
    if (![...this.#shares.values()].some(({ waiting }) => waiting.size > 0)) return;
    const pause = hasRead ? POLL_MILLISECONDS : 2 * this.#pollMilliseconds;
    this.#pollMilliseconds = Math.min(pause, POLL_MILLISECONDS_MAX);
    this.#cancelPoll = this.#host.schedule(this.#pollMilliseconds, () => this.#reviewSoon());
  }

  #measure(): void {
    for (const [connection, share] of this.#shares) {
      const unsentBytes = Math.min(share.unsentBytes, connection.unsentBytes ?? 0);
      this.#bytes -= share.unsentBytes - unsentBytes;
      share.unsentBytes = unsentBytes;
      if (unsentBytes + share.readingBytes + share.waiting.size === 0) {
        this.#shares.delete(connection);
      }
    }
  }

  /** Serves one read of each connection in turn. Returns whether there was any. */
  #serveWaiting(): boolean {
    let hasRead = false;
    // A connection that is served moves to the end, where this loop meets it again.
    for (const [connection, share] of this.#shares) {
      if (this.#turnBytes >= TURN_BYTES_MAX / 2 || this.#isReadingFull) break;
      const [run] = share.waiting;
      if (run === undefined || this.#isFull(share)) continue;
      share.waiting.delete(run);
      this.#shares.delete(connection);
      this.#shares.set(connection, share);
      run();
      hasRead = true;
    }
    return hasRead;
  }
}

/** A call without a connection has its own. */
function connectionOf(call: CallContext): Connection {
  return call.connection ?? (call as Connection);
}

/** Returns a read's age after it has waited. A linearizable read, of age 0, stays one. */
export function agedBy(age: number | undefined, waitedMilliseconds: number): number | undefined {
  return age === undefined || age === 0 ? age : age + waitedMilliseconds;
}
