/**
 * Runs a rate-limiting algorithm against the store. One transaction reads a caller's state and spends
 * the cost if there is room, so servers never conflict.
 *
 * What a caller has spent comes back only with time. So a state that refuses a request is remembered,
 * and refuses the next ones without a call. A request that the takes in flight leave no room for waits for
 * their responses, so that a burst can't overload the store.
 *
 * If a client's user may change, no response may refuse another take, so every take of a burst needs a call.
 * Such a client sends more takes than the limit could allow, as fast as the store is seen to serve them.
 */
import { RpcError } from "../../../api/errors.ts";
import { doubledDelay } from "../../../base/time/backoff.ts";
import { pause } from "../../../base/time/timers.ts";
import { realTimer } from "../../../base/time/real-time.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { get, key as keyIs, nested, remove } from "../data/operations.ts";
import type { GetResult, OperationResult, Transaction } from "../data/operations.ts";
import type { Store } from "../store/store.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import { isFull, isUnserved, throwIfAborted } from "../../../transport/signals.ts";
import type { Algorithm, RateLimitResult, Request } from "./algorithm.ts";
import { stateAfter } from "./algorithm.ts";
import { CallerMemory, type Observed, type Reservation } from "./caller-memory.ts";
import { isClockSkew } from "./clock-skew.ts";

/** What a limiter does with a request while the store is unreachable, overloaded or full. */
export type OutagePolicy = "allow" | "deny" | "local" | "throw";

export const OUTAGE_POLICIES: readonly OutagePolicy[] = ["allow", "deny", "local", "throw"];

/** The default time that a request waits for the store before it is allowed or denied without it. */
const OUTAGE_MILLISECONDS = 1000;
/** Another server may reset a caller. So a remembered refusal is checked by a read after this time. */
const REMEMBERED_MILLISECONDS_MAX = 60_000;
/** A second attempt is rare, and a later one needs another server to win a race each time. */
const ATTEMPTS_MAX = 10;
/** A Worker's request must not use another's promises, so a take that waits for others polls. */
const POLL_MILLISECONDS = { first: 1, max: 32 };
/** A take isn't sent with less than this share of its timeout left, because it would only load the store. */
const TIME_LEFT_SHARE_MIN = 0.25;
/**
 * A take that exceeds the limit is sent only if the store can serve those in flight in this share of its timeout.
 * So the last take that is sent still gets its response if the store's throughput halves.
 */
const DRAIN_SHARE_MAX = TIME_LEFT_SHARE_MIN / 2;

export class SharedLimit {
  readonly #store: Store<string>;
  readonly #algorithm: Algorithm;
  readonly #onOutage: OutagePolicy;
  readonly #rememberedMilliseconds: number;

  /** `store` is the namespace of the limiter's keys. */
  constructor(
    store: Store<string>,
    algorithm: Algorithm,
    onOutage: OutagePolicy,
    { rememberedMilliseconds = REMEMBERED_MILLISECONDS_MAX } = {},
  ) {
    this.#rememberedMilliseconds = rememberedMilliseconds;
    this.#store = store;
    this.#algorithm = algorithm;
    this.#onOutage = onOutage;
  }

  async take(caller: string, cost: number, options: CallOptions = {}): Promise<RateLimitResult> {
    const request = { keys: this.#keysOf(caller), cost, now: Date.now() };
    const memory = this.#memoryOf(request.keys);
    try {
      return await this.#admit(request, memory, this.#timed(options));
    } catch (error) {
      if (!isUnserved(error)) throw error;
      return this.#withoutStore({ ...request, now: Date.now() }, memory, error as RpcError);
    }
  }

  /** Takes one request back: by `transaction` in the store, and from the local count. */
  async refund(caller: string, transaction: Transaction<string>): Promise<void> {
    const keys = this.#keysOf(caller);
    this.#memoryOf(keys).adjustLocal({ keys, cost: -1, now: Date.now() });
    try {
      await this.#store.txn(transaction, this.#timed({}));
    } catch (error) {
      if (this.#onOutage === "throw" || !isUnserved(error)) throw error;
    }
  }

  async reset(caller: string, options?: CallOptions): Promise<void> {
    const keys = this.#keysOf(caller);
    await this.#store.txn({ do: keys.map((key) => remove(key)) }, options);
    this.#memoryOf(keys).forget();
  }

  async resetAll(): Promise<void> {
    await this.#store.delete({ all: true });
    this.#memoryOf(this.#keysOf("")).forgetAllCallers();
  }

  #keysOf(caller: string): string[] {
    return this.#algorithm.suffixes.map((suffix) => caller + suffix);
  }

  #memoryOf([firstKey = ""]: readonly string[]): CallerMemory {
    return new CallerMemory(this.#store, this.#algorithm, firstKey);
  }

  #timeoutOf({ timeoutMilliseconds }: CallOptions): number {
    const { client } = this.#store.scope;
    return timeoutMilliseconds ?? client.timeoutMilliseconds ?? LIMITS.clientTimeoutMilliseconds;
  }

  /** It doesn't fill in the client's default timeout, which an ordered client restarts while its queue moves. */
  #timed(options: CallOptions): CallOptions {
    const { defaults } = this.#store;
    const usual = this.#onOutage === "throw" ? undefined : OUTAGE_MILLISECONDS;
    return {
      ...options,
      signal: options.signal ?? defaults.signal,
      timeoutMilliseconds: options.timeoutMilliseconds ?? defaults.timeoutMilliseconds ?? usual,
    };
  }

  /** Refuses the request from memory, or sends it as soon as the takes in flight leave room. */
  async #admit(
    first: Request,
    memory: CallerMemory,
    options: CallOptions,
  ): Promise<RateLimitResult> {
    const { signal } = options;
    const timeoutMilliseconds = this.#timeoutOf(options);
    const deadline = memory.now() + timeoutMilliseconds;
    // A call may be lost, or its Worker's request may end, and the takes behind it still need time for their own.
    const lifetime = Math.min(timeoutMilliseconds / 2, this.#algorithm.windowMilliseconds);
    let left = timeoutMilliseconds;
    for (let polls = 0; polls === 0 || left > 0; polls += 1) {
      const request = { ...first, now: Date.now() };
      const isFresh = memory.isFresh(this.#rememberedMilliseconds);
      // A busy bucket always has a new token by now, so the time of the request's arrival counts too.
      const known = isFresh
        ? (memory.knownRefusal(request) ?? memory.knownRefusal(first))
        : undefined;
      const refusal = known ?? memory.localRefusal(request);
      if (refusal !== undefined) return refusal;
      const hasTime = left >= TIME_LEFT_SHARE_MIN * timeoutMilliseconds;
      if (hasTime && this.#maySend(request, memory, options)) {
        const reservation = memory.reserve(request, lifetime);
        if (polls === 0) return this.#send(request, memory, options, reservation);
        const bounded = { ...options, timeoutMilliseconds: left };
        return this.#send(request, memory, bounded, reservation).catch((error: RpcError) => {
          // The takes that it has waited for may have been slow, and not lost. Their responses then still decide.
          const late = isUnserved(error) && memory.refusalByEarlierTake(first, reservation);
          if (!late) throw error;
          return { ...late, error };
        });
      }
      await pause(Math.min(left, doubledDelay(polls, POLL_MILLISECONDS)), signal, realTimer);
      throwIfAborted(signal);
      left = Math.ceil(deadline - memory.now());
    }
    const text = `this caller's earlier takes got no verdict in ${timeoutMilliseconds} ms: nothing was spent, try again`;
    throw new RpcError("deadlineExceeded", text, { code: "deadlineExceeded", outcome: "none" });
  }

  /** An ordered client has its own queue, in which its default timeout restarts. A wait here would lose that. */
  #isQueuedInOrder({ timeoutMilliseconds }: CallOptions): boolean {
    return timeoutMilliseconds === undefined && this.#store.scope.client.inTurn !== undefined;
  }

  #maySend(request: Request, memory: CallerMemory, options: CallOptions): boolean {
    if (this.#isQueuedInOrder(options) || memory.hasRoom(request)) return true;
    if (memory.isShared) return false;
    // These policies allow nothing in an outage, so waiting would protect no limit, and could make a take time out.
    if (this.#onOutage === "throw" || this.#onOutage === "deny") return true;
    return memory.canDrainWithin(DRAIN_SHARE_MAX * this.#timeoutOf(options));
  }

  async #send(
    request: Request,
    memory: CallerMemory,
    options: CallOptions,
    reservation: Reservation,
  ): Promise<RateLimitResult> {
    try {
      if (memory.isUnwritten && memory.knownRefusal(request) !== undefined) {
        const { state, revision } = await this.#commit(request, options);
        memory.observe({ state, revision, isSkewed: memory.isSkewed }, reservation);
        const refusal = memory.knownRefusal(request);
        if (refusal !== undefined) return refusal;
      }
      const { result, ...observed } = await this.#spend(request, options);
      memory.observe(observed, reservation);
      if (!result.allowed) return result;
      // Other requests may have passed without the store meanwhile.
      const refusal = memory.localRefusal(request);
      memory.adjustLocal(request);
      return refusal ?? result;
    } finally {
      memory.release(reservation);
    }
  }

  /** Applies the outage policy to a request that the store has not served. */
  #withoutStore(request: Request, memory: CallerMemory, error: RpcError): RateLimitResult {
    const policy = this.#onOutage;
    const refusal = memory.knownRefusal(request);
    if (refusal !== undefined && (policy !== "throw" || memory.isUnwritten)) {
      memory.postponeCheck();
      return { ...refusal, error };
    }
    if (policy === "throw") throw error;
    if (policy === "allow" && isThrottled(error)) {
      // A count that ends with this request would let every excess request pass.
      if (!memory.isLasting) throw error;
      memory.responded();
    }
    const isBusy = memory.isStoreResponding && !isFull(error);
    if (policy === "local" || (policy === "allow" && isBusy))
      return { ...memory.spendLocally(request), error };
    const allowed = policy === "allow";
    const retryAfterMilliseconds = allowed ? 0 : OUTAGE_MILLISECONDS;
    const resetAt = request.now + OUTAGE_MILLISECONDS;
    return { allowed, remaining: 0, retryAfterMilliseconds, resetAt, error };
  }

  /** Returns the store's verdict, and the caller's state after it. */
  async #spend(
    first: Request,
    options: CallOptions,
  ): Promise<Observed & { result: RateLimitResult }> {
    let request = first;
    let transaction = this.#algorithm.spend(request);
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
      const { state, revision, modRevision, lease, isWritten } = await this.#commit(
        request,
        options,
        transaction,
      );
      const { result, writes } = this.#algorithm.evaluate(request, state);
      let { isSkewed } = request;
      if (result.allowed && isWritten)
        return { result, state: stateAfter(request, state, writes), revision, isSkewed };
      request = { ...request, now: Date.now() };
      if (this.#algorithm.isLate(request, state)) {
        const { scope, defaults } = this.#store;
        const filled = { ...defaults, ...options };
        isSkewed = await isClockSkew(scope.client, this.#algorithm, lease, filled);
        request = { ...request, isSkewed };
      }
      const current = this.#algorithm.evaluate(request, state);
      if (!current.result.allowed) return { result: current.result, state, revision, isSkewed };
      // Later requests may have overtaken this one, whose own time then shows too little room. But a busy
      // bucket shows a new token in every response, so a refused request tries once more, if it has the time.
      const hasTime = 2 * (request.now - first.now) < (options.timeoutMilliseconds ?? Infinity);
      if (!result.allowed && (attempt > 0 || !hasTime))
        return { result, state, revision, isSkewed };
      const isUnchanged = keyIs(request.keys[0] ?? "").modRevision.equals(modRevision);
      const otherwise = [nested(this.#algorithm.spend(request))];
      transaction = { if: [isUnchanged], do: current.writes, else: otherwise };
    }
    const text = "the rate limit kept changing: nothing was spent, try again";
    throw new RpcError("aborted", text, { code: "tooManyConflicts" });
  }

  /** Reads the caller's state, and then runs `transaction` at the same revision. */
  async #commit(
    { keys }: Request,
    options: CallOptions,
    transaction?: Transaction<string>,
  ): Promise<Observed & { modRevision: number; lease: bigint; isWritten: boolean }> {
    const operations = [
      ...keys.map((key) => get(key)),
      ...(transaction ? [nested(transaction)] : []),
    ];
    const { results, revision } = await this.#store.txn({ do: operations }, options);
    const entries = (results.slice(0, keys.length) as GetResult<string>[]).map(
      ({ entry }) => entry,
    );
    return {
      state: entries.map((entry) => entry?.value),
      revision,
      modRevision: entries[0]?.modRevision ?? 0,
      lease: entries[0]?.lease ?? 0n,
      isWritten: hasPut(results),
    };
  }
}

/** Servers up to 0.4.0 send these refusals without the code `rateLimited`. */
const OLD_RATE_LIMITS = /^too many (requests|bytes written)/;

/** Whether excess requests alone can cause this failure at a healthy store. */
function isThrottled({ code, message }: RpcError): boolean {
  if (code === undefined) return OLD_RATE_LIMITS.test(message);
  return code === "rateLimited" || code === "limitExceeded" || code === "tooManyConflicts";
}

function hasPut(results: readonly OperationResult<string>[]): boolean {
  return results.some(
    (each) => each.kind === "put" || (each.kind === "txn" && hasPut(each.results)),
  );
}
