/**
 * The transport of `connect({ ordered: true })`. Writes and function calls don't wait for each other's responses, and
 * the store keeps their order (`send-order.ts`). A transaction runs in the client, so it has a turn of its own between
 * them. Each resolves once the client's live views show it. Reads, watches and leases take no turn.
 */
import { RpcError } from "../api/errors.ts";
import { deferred } from "../base/deferred.ts";
import { limit, runtimeTimer } from "../base/time/timers.ts";
import { isKeyWrite } from "../wire/link.ts";
import type { LinkMethod, LinkRequest, LinkRequestOf, LinkResponseOf } from "../wire/link.ts";
import { isOutage, joinSignals } from "./signals.ts";
import { BACKOFF_MILLISECONDS_MAX, SHARING_CALLS_MAX } from "./call-tuning.ts";
import { cancelledError, closedError, deadlineError } from "./caller.ts";
import type { CallOptions, Caller, InTurn } from "./caller.ts";
import type { CallerOptions } from "./link-caller.ts";
import type { SendOptions } from "./retry-loop.ts";

/**
 * A transaction that makes no request for this long loses its turn, because its body may be waiting
 * for a call that is queued behind it. No backoff after a conflict is longer.
 */
const IDLE_MILLISECONDS = BACKOFF_MILLISECONDS_MAX;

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
  /** The start and the end of the newest turn. Neither rejects. */
  #start: Promise<unknown> = Promise.resolve();
  #end = this.#start;
  /** The calls of the newest turn that have not ended; undefined if that is a transaction's. */
  #sharing: { calls: number } | undefined;
  #transaction: Transaction | undefined;
  /** When the store last responded to a request of any turn. */
  #respondedAt = -Infinity;

  constructor(transport: Caller, options: CallerOptions) {
    this.#transport = transport;
    this.#options = options;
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
    options: SendOptions = {},
  ): Promise<LinkResponseOf<Method>> {
    const asked = request as LinkRequest;
    const transaction = this.#transaction;
    if (transaction && transaction.signal === options.signal) {
      return this.#keepTurn(transaction, this.#send(request, options));
    }
    // A revocation waits behind the writes in the socket's window, so its timeout must restart like theirs.
    if (asked.method === "leaseRevoke") {
      const bounds: SendOptions = { ...options, deadline: this.#deadlineOf(options) };
      return this.#transport.call(request, bounds);
    }
    const takesTurn = !options.isApart && (asked.method === "run" || isKeyWrite(asked));
    if (!takesTurn) return this.#transport.call(request, options);
    const response = await this.#takeTurn(options, true, (deadline) =>
      this.#send(request, { ...options, deadline }),
    );
    await this.views?.whenShown(response.header.revision);
    return response;
  }

  readonly inTurn: InTurn = async (bounds, work) => {
    const result = await this.#takeTurn(bounds, false, (_, end) => {
      const { signal, off } = joinSignals(bounds.signal);
      const endTurn = (): void => {
        transaction.cancelIdleTimer();
        if (this.#transaction === transaction) this.#transaction = undefined;
        end();
      };
      const cancelIdleTimer = runtimeTimer(IDLE_MILLISECONDS, endTurn);
      const transaction = { signal, requestsInFlight: 0, cancelIdleTimer, endTurn };
      this.#transaction = transaction;
      return work(signal).finally(endTurn).finally(off);
    });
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
    options: SendOptions,
  ): Promise<LinkResponseOf<Method>> {
    const settled = (outcome: unknown): void => {
      const isCancelled = outcome instanceof RpcError && outcome.status === "canceled";
      if (!isOutage(outcome) && !isCancelled) this.#respondedAt = this.#options.platform.now();
    };
    const response = this.#transport.call(request, options);
    response.then(settled, settled);
    return response;
  }

  #deadlineOf({ timeoutMilliseconds: own }: CallOptions): () => number {
    const calledAt = this.#options.platform.now();
    return () =>
      own ? calledAt + own : Math.max(calledAt, this.#respondedAt) + this.timeoutMilliseconds;
  }

  /**
   * Queues a call at once, and runs `begin` at its turn. That may end the turn early. The client's default
   * timeout restarts while the queue moves, so that only an outage fails a long queue.
   */
  #takeTurn<Result>(
    options: CallOptions,
    isShared: boolean,
    begin: (deadline: () => number, end: () => void) => Promise<Result>,
  ): Promise<Result> {
    const { signal } = options;
    const { platform, endpoints } = this.#options;
    const deadline = this.#deadlineOf(options);
    let turn = this.#sharing;
    if (!isShared || !turn || turn.calls >= SHARING_CALLS_MAX) {
      this.#start = this.#end;
      turn = { calls: 0 };
      this.#sharing = isShared ? turn : undefined;
    }
    const { promise: ended, resolve: end } = deferred();
    this.#end = this.#end.then(() => ended);
    turn.calls += 1;
    endpoints.countPending(1);
    return new Promise<Result>((resolve, reject) => {
      /** Undefined once the call has been dropped. */
      let cancelWait: (() => void) | undefined;
      const wait = (): void => {
        const milliseconds = Math.ceil(deadline() - platform.now());
        cancelWait = undefined;
        // After `signIn`, a queued transaction would run on the next user's transport.
        if (this.closed) reject(closedError());
        else if (signal?.aborted) reject(cancelledError({ write: false, cause: signal.reason }));
        else if (milliseconds <= 0) reject(deadlineError({ write: false }));
        else cancelWait = limit({ milliseconds, signal }, wait);
      };
      wait();
      // The calls of a turn begin in the order in which they are registered here.
      this.#start
        .then(() => {
          if (!cancelWait) return;
          cancelWait();
          if (this.closed) throw closedError();
          resolve(begin(deadline, end));
        })
        .catch(reject);
    }).finally(() => {
      end();
      turn.calls -= 1;
      endpoints.countPending(-1);
    });
  }
}
