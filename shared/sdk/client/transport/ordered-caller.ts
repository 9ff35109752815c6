/**
 * The transport of `connect({ ordered: true })`. Writes, function calls and transactions take turns
 * in the order in which the app made them, and each resolves once the client's live views show it.
 * Reads, watches and leases never wait.
 *
 * A write that has timed out may still be on its way. The next one takes its lane, and so supersedes it
 * (`write-lanes.ts`).
 */
import { hexOf } from "../../../base/bytes.ts";
import { deferred } from "../../../base/deferred.ts";
import { isKeyWrite } from "../../../wire/link.ts";
import type { LinkMethod, LinkRequest, LinkRequestOf, LinkResponseOf } from "../../../wire/link.ts";
import { runtimeTimer, within } from "../platform.ts";
import { isOutage, joinSignals } from "../recipes/signals.ts";
import { cancelledError, closedError, deadlineError } from "./caller.ts";
import type { CallOptions, Caller, InTurn } from "./caller.ts";
import type { CallerOptions } from "./link-caller.ts";
import { BACKOFF_MILLISECONDS_MAX } from "./retry-loop.ts";

/**
 * A transaction that makes no request for this long loses its turn, because its body may be waiting
 * for a call that is queued behind it. No backoff after a conflict is longer.
 */
const IDLE_MILLISECONDS = BACKOFF_MILLISECONDS_MAX;
/** The writes that may share one turn. */
const SHARING_WRITES_MAX = 256;

/** The transaction whose turn it is. */
interface Transaction {
  /** Its requests carry this signal, which tells them from the app's other calls. */
  readonly signal: AbortSignal;
  requestsInFlight: number;
  /** The idle timer runs exactly while no request is in flight. */
  cancelIdleTimer(): void;
  readonly endTurn: () => void;
}

export class OrderedCaller implements Caller {
  readonly timeoutMilliseconds: number;
  readonly watch: Caller["watch"];
  /** The client's live views, once it has had one. */
  views: { whenShown(revision: number): Promise<void> } | undefined;
  readonly #transport: Caller;
  readonly #options: CallerOptions;
  readonly #isSocket: boolean;
  /** The start and the end of the newest turn. Neither rejects. */
  #start: Promise<unknown> = Promise.resolve();
  #end = this.#start;
  /** The keys that the newest turn writes; empty unless other writes may share it. */
  readonly #keys = new Set<string>();
  #transaction: Transaction | undefined;
  /** When the store last responded to a request of any turn. */
  #respondedAt = -Infinity;

  constructor(transport: Caller, options: CallerOptions, isSocket: boolean) {
    this.#transport = transport;
    this.#options = options;
    this.#isSocket = isSocket;
    this.timeoutMilliseconds = options.timeoutMilliseconds;
    this.watch = (...args) => transport.watch(...args);
  }

  get closed(): boolean {
    return this.#transport.closed === true;
  }

  close(): void {
    this.#transport.close();
    this.#transaction?.endTurn();
  }

  async call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options: CallOptions = {},
  ): Promise<LinkResponseOf<Method>> {
    const asked = request as LinkRequest;
    const transaction = this.#transaction;
    if (transaction && transaction.signal === options.signal) {
      return this.#keepTurn(transaction, this.#send(request, options));
    }
    if (asked.method !== "run" && !isKeyWrite(asked)) return this.#transport.call(request, options);
    const { end, timeoutMilliseconds } = await this.#takeTurn(options, this.#pipelinedKey(asked));
    const response = await this.#send(request, { ...options, timeoutMilliseconds }).finally(end);
    await this.views?.whenShown(response.header.revision);
    return response;
  }

  readonly inTurn: InTurn = async (bounds, work) => {
    const { end } = await this.#takeTurn(bounds);
    const { signal, off } = joinSignals(bounds.signal);
    const endTurn = (): void => {
      transaction.cancelIdleTimer();
      if (this.#transaction === transaction) this.#transaction = undefined;
      end();
    };
    const cancelIdleTimer = runtimeTimer(IDLE_MILLISECONDS, endTurn);
    const transaction = { signal, requestsInFlight: 0, cancelIdleTimer, endTurn };
    this.#transaction = transaction;
    const result = await work(signal).finally(endTurn).finally(off);
    await this.views?.whenShown(result.revision);
    return result;
  };

  async #keepTurn<Response>(transaction: Transaction, sent: Promise<Response>): Promise<Response> {
    transaction.cancelIdleTimer();
    transaction.requestsInFlight += 1;
    try {
      return await sent;
    } finally {
      transaction.requestsInFlight -= 1;
      if (transaction.requestsInFlight === 0 && this.#transaction === transaction) {
        transaction.cancelIdleTimer = runtimeTimer(IDLE_MILLISECONDS, transaction.endTurn);
      }
    }
  }

  #send<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options: CallOptions,
  ): Promise<LinkResponseOf<Method>> {
    const settled = (outcome: unknown): void => {
      if (!isOutage(outcome)) this.#respondedAt = this.#options.platform.now();
    };
    const response = this.#transport.call(request, options);
    response.then(settled, settled);
    return response;
  }

  /** Puts and deletes of different keys share a turn on a socket, which keeps their order. */
  #pipelinedKey(request: LinkRequest): string | undefined {
    if (!this.#isSocket || this.#options.fallback?.isOn) return undefined;
    const { method } = request;
    const isOneKey = method === "put" || (method === "deleteRange" && !request.op.rangeEnd.length);
    return isOneKey ? hexOf(request.op.key) : undefined;
  }

  /** Queues a call at once. Resolves at its turn, with the time that it has left. */
  async #takeTurn(
    options: CallOptions,
    key?: string,
  ): Promise<{ readonly end: () => void; readonly timeoutMilliseconds: number }> {
    const keys = this.#keys;
    const hasRoom = keys.size > 0 && keys.size < SHARING_WRITES_MAX;
    if (key === undefined || keys.has(key) || !hasRoom) {
      this.#start = this.#end;
      keys.clear();
    }
    if (key !== undefined) keys.add(key);
    const { promise: ended, resolve: end } = deferred();
    this.#end = this.#end.then(() => ended);
    try {
      return { end, timeoutMilliseconds: await this.#waitFor(this.#start, options) };
    } catch (error) {
      end();
      throw error;
    }
  }

  /**
   * Returns the time that is left after the wait. The client's default timeout restarts while the
   * queue moves, so that only an outage fails a long queue.
   */
  async #waitFor(start: Promise<unknown>, options: CallOptions): Promise<number> {
    const { signal, timeoutMilliseconds: own } = options;
    const { platform } = this.#options;
    const calledAt = platform.now();
    const expired = (): Error => deadlineError({ write: false });
    let hasStarted = false;
    for (;;) {
      const since = own ? calledAt : Math.max(calledAt, this.#respondedAt);
      const milliseconds = Math.ceil(since + (own ?? this.timeoutMilliseconds) - platform.now());
      // After `signIn`, a queued transaction would run on the next user's transport.
      if (this.closed) throw closedError();
      if (signal?.aborted) throw cancelledError({ write: false, cause: signal.reason });
      if (milliseconds <= 0) throw expired();
      if (hasStarted) return milliseconds;
      hasStarted = await within(start, { milliseconds, signal }, expired).then(
        () => true,
        () => false,
      );
    }
  }
}
