/**
 * Runs a rate-limiting algorithm against the store. One transaction reads a caller's state and spends
 * the cost if there is room, so servers never conflict.
 *
 * What a caller has spent comes back only with time. So a state that refuses a request is remembered,
 * and refuses the next ones without a call.
 */
import { RpcError } from "../../../api/errors.ts";
import { doubledDelay } from "../../../base/time/backoff.ts";
import { pause } from "../../../base/time/timers.ts";
import type { Slot } from "../store/cache/slots.ts";
import { get, key as keyIs, nested, remove } from "../data/operations.ts";
import type { GetResult, OperationResult, Transaction } from "../data/operations.ts";
import type { Store } from "../store/store.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import { isTransient, isUnserved } from "../../../transport/signals.ts";
import type { Algorithm, RateLimitResult, Request, State, Verdict } from "./algorithm.ts";
import { isClockSkew } from "./clock-skew.ts";

/** What a limiter does with a request while the store is unreachable, overloaded or full. */
export type OutagePolicy = "allow" | "deny" | "throw";

export const OUTAGE_POLICIES: readonly OutagePolicy[] = ["allow", "deny", "throw"];

/** The default time that a request waits for the store before it is allowed or denied without it. */
const OUTAGE_MILLISECONDS = 1000;
/** Another server may reset a caller. So a remembered refusal is checked by a read after this time. */
const REMEMBERED_MILLISECONDS_MAX = 60_000;
/** A second attempt is rare, and a later one needs another server to win a race each time. */
const ATTEMPTS_MAX = 10;
const BURST_PAUSE_MILLISECONDS = { first: 25, max: 200 };
/** Even a failed write clears its key's cache slot. So a copy for outages is kept beside that key. */
const UNWRITTEN_SUFFIX = "\0";

interface Remembered extends Pick<Request, "isSkewed"> {
  readonly state: State;
  readonly readAt: number;
}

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
    const request = (): Request => ({ keys: this.#keysOf(caller), cost, now: Date.now() });
    const rememberedSince = Date.now() - this.#rememberedMilliseconds;
    const allowed = this.#onOutage === "allow";
    const fallback = (error: RpcError): RateLimitResult => ({
      allowed,
      remaining: 0,
      retryAfterMilliseconds: allowed ? 0 : OUTAGE_MILLISECONDS,
      resetAt: Date.now() + OUTAGE_MILLISECONDS,
      ...this.#refusalSince(rememberedSince, request()),
      error,
    });
    return this.underPolicy((bounded) => this.#take(request(), bounded), fallback, options);
  }

  /** Makes calls with the policy's timeout. Unless the policy is "throw", an outage gives `fallback`. */
  async underPolicy<Result>(
    calls: (options: CallOptions) => Promise<Result>,
    fallback: (error: RpcError) => Result,
    options: CallOptions = {},
  ): Promise<Result> {
    if (this.#onOutage === "throw") return calls(options);
    const timeoutMilliseconds =
      options.timeoutMilliseconds ??
      this.#store.defaults.timeoutMilliseconds ??
      OUTAGE_MILLISECONDS;
    try {
      const signal = options.signal ?? this.#store.defaults.signal;
      const bounded = { ...options, signal, timeoutMilliseconds };
      return await (this.#onOutage === "allow" ? outlastBurst(calls, bounded) : calls(bounded));
    } catch (error) {
      // A denial lets nobody past the limit, so it also covers the failures that a caller can cause.
      const isCovered = this.#onOutage === "deny" ? isUnserved(error) : isStoreDown(error);
      if (!isCovered) throw error;
      return fallback(error as RpcError);
    }
  }

  async reset(caller: string, options?: CallOptions): Promise<void> {
    const keys = this.#keysOf(caller);
    await this.#store.txn({ do: keys.map((key) => remove(key)) }, options);
    this.#slot({ keys }, UNWRITTEN_SUFFIX)?.store(undefined, 0);
  }

  #keysOf(caller: string): string[] {
    return this.#algorithm.suffixes.map((suffix) => caller + suffix);
  }

  async #take(first: Request, options: CallOptions): Promise<RateLimitResult> {
    const refusal = await this.#rememberedRefusal(first, options);
    if (refusal !== undefined) return refusal;
    let request = first;
    let transaction = this.#algorithm.spend(request);
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
      const { state, modRevision, lease, isWritten } = await this.#commit(
        request,
        options,
        transaction,
      );
      const { result, writes } = this.#algorithm.evaluate(request, state);
      if (result.allowed && isWritten) {
        if (result.remaining === 0) this.#remember(request, stateAfter(request, state, writes));
        return result;
      }
      // Later requests may have overtaken this one, whose own time then shows too little room.
      request = { ...request, now: Date.now() };
      if (this.#algorithm.isLate(request, state)) {
        const { scope, defaults } = this.#store;
        const filled = { ...defaults, ...options };
        const isSkewed = await isClockSkew(scope.client, this.#algorithm, lease, filled);
        request = { ...request, isSkewed };
      }
      const current = this.#algorithm.evaluate(request, state);
      if (!current.result.allowed) {
        this.#remember(request, state);
        return current.result;
      }
      transaction = this.#algorithm.spend(request);
      if (result.allowed) {
        const isUnchanged = keyIs(request.keys[0] ?? "").modRevision.equals(modRevision);
        transaction = { if: [isUnchanged], do: current.writes, else: [nested(transaction)] };
        continue;
      }
      // If a round trip outlasts a token's interval, every response seems to show a new token. So a
      // refused request tries only once more, and only if it has the time.
      const hasTime = 2 * (request.now - first.now) < (options.timeoutMilliseconds ?? Infinity);
      if (attempt > 0 || !hasTime) return result;
    }
    const text = "the rate limit kept changing: nothing was spent, try again";
    throw new RpcError("aborted", text, { code: "tooManyConflicts" });
  }

  async #rememberedRefusal(
    first: Request,
    options: CallOptions,
  ): Promise<RateLimitResult | undefined> {
    const remembered = this.#slot(first)?.value;
    const request = { ...first, isSkewed: remembered?.isSkewed };
    const refusal = remembered && this.#refusalIn(remembered.state, request);
    if (!refusal || request.now - remembered.readAt < this.#rememberedMilliseconds) return refusal;
    try {
      const { state } = await this.#commit(request, options);
      this.#remember(request, state);
      return this.#refusalIn(state, request);
    } catch (error) {
      if (!isUnserved(error)) throw error;
      // An outage must not let a caller in who is known to be over the limit.
      this.#remember(request, remembered.state);
      return refusal;
    }
  }

  /** If a request gets no response, those to others may still show that the limit is used up. */
  #refusalSince(time: number, request: Request): RateLimitResult | undefined {
    const known = this.#slot(request, UNWRITTEN_SUFFIX)?.value;
    if (known === undefined || known.readAt < time) return undefined;
    return this.#refusalIn(known.state, { ...request, isSkewed: known.isSkewed });
  }

  #refusalIn(state: State, request: Request): RateLimitResult | undefined {
    const { result } = this.#algorithm.evaluate(request, state);
    return result.allowed ? undefined : result;
  }

  /** Reads the caller's state, and then runs `transaction` at the same revision. */
  async #commit(
    { keys }: Request,
    options: CallOptions,
    transaction?: Transaction<string>,
  ): Promise<{ state: State; modRevision: number; lease: bigint; isWritten: boolean }> {
    const operations = [
      ...keys.map((key) => get(key)),
      ...(transaction ? [nested(transaction)] : []),
    ];
    const { results } = await this.#store.txn({ do: operations }, options);
    const entries = (results.slice(0, keys.length) as GetResult<string>[]).map(
      ({ entry }) => entry,
    );
    return {
      state: entries.map((entry) => entry?.value),
      modRevision: entries[0]?.modRevision ?? 0,
      lease: entries[0]?.lease ?? 0n,
      isWritten: hasPut(results),
    };
  }

  #slot(
    { keys: [key = ""] }: Pick<Request, "keys">,
    suffix = "",
  ): Slot<Remembered | undefined> | undefined {
    const { scope, view } = this.#store;
    return scope.client.closed
      ? undefined
      : scope.core.cache?.slot(view.space.range(key + suffix), `limit${suffix}`);
  }

  #remember(request: Request, state: State): void {
    const { isSkewed } = request;
    const remembered = { state, isSkewed, readAt: Date.now() };
    for (const suffix of ["", UNWRITTEN_SUFFIX]) {
      this.#slot(request, suffix)?.store(remembered, 2 * state.join().length);
    }
  }
}

/**
 * A burst of requests fills a link with calls, and so does a stalled store. Only the latter is an
 * outage, so refused calls are repeated until their timeout.
 */
async function outlastBurst<Result>(
  calls: (options: CallOptions) => Promise<Result>,
  options: CallOptions & { readonly timeoutMilliseconds: number },
): Promise<Result> {
  let { timeoutMilliseconds } = options;
  const deadline = Date.now() + timeoutMilliseconds;
  for (let refusals = 0; ; refusals += 1) {
    try {
      return await calls({ ...options, timeoutMilliseconds });
    } catch (error) {
      if (!isTransient(error) || error.code !== "limitExceeded" || error.outcome !== "none")
        throw error;
      const delay = doubledDelay(refusals, BURST_PAUSE_MILLISECONDS);
      timeoutMilliseconds = Math.min(timeoutMilliseconds, deadline - Date.now()) - delay;
      if (timeoutMilliseconds <= 0) throw error;
      await pause(delay, options.signal);
    }
  }
}

/** Servers up to 0.4.0 send these refusals without the code `rateLimited`. */
const OLD_RATE_LIMITS = /^too many (requests|bytes written)/;

/** Excess requests alone cause contention and reach a caller's rate limits, so these must not let them pass. */
function isStoreDown(error: unknown): boolean {
  if (!isUnserved(error)) return false;
  const { code, message } = error as RpcError;
  if (code === undefined) return !OLD_RATE_LIMITS.test(message);
  return code !== "tooManyConflicts" && code !== "rateLimited";
}

function hasPut(results: readonly OperationResult<string>[]): boolean {
  return results.some(
    (each) => each.kind === "put" || (each.kind === "txn" && hasPut(each.results)),
  );
}

function stateAfter({ keys }: Request, state: State, writes: Verdict["writes"]): State {
  return keys.map((key, position) => {
    const write = writes.find((each) => each.key === key);
    if (write?.options.adds !== true) return write?.value ?? state[position];
    return `${BigInt(state[position] ?? 0) + BigInt(write.value)}`;
  });
}
