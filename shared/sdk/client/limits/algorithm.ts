/** What a rate-limiting algorithm provides, so that it can run in the store, in memory and in a transaction. */
import type { PutOperation, Transaction } from "../data/operations.ts";

/**
 * A caller's state ends at most one window from now, or this much later if another server's clock is ahead.
 * A state that ends even later is *late*. It counts only if clocks explain it, and no longer window (`clock-skew.ts`).
 */
export const AHEAD_MILLISECONDS_MAX = 10_000;

/** The verdict of a `RateLimiter`. */
export interface RateLimitResult {
  /** Whether the request is within the limit. A refused request spends nothing. */
  readonly allowed: boolean;
  /** What the caller may still spend now. */
  readonly remaining: number;
  /** After a refusal, the time until the same request can be allowed; otherwise 0. */
  readonly retryAfterMilliseconds: number;
  /** When the caller has its whole limit again, in milliseconds since 1970. */
  readonly resetAt: number;
  /** Why the store gave no verdict, if this one is that of `onOutage`. */
  readonly error?: Error;
}

/** One request of one caller. */
export interface Request {
  /** The caller's keys, in the order of the algorithm's `suffixes`. */
  readonly keys: readonly string[];
  readonly cost: number;
  readonly now: number;
  /** Whether a late state counts. */
  readonly isSkewed?: boolean | undefined;
}

/** The values of a caller's keys. */
export type State = readonly (string | undefined)[];

export interface Verdict {
  readonly result: RateLimitResult;
  /** The writes that spend the cost in this very state; none after a refusal. */
  readonly writes: readonly PutOperation<string>[];
}

export interface Algorithm {
  /** The ends of a caller's keys. Every allowed request writes the first. */
  readonly suffixes: readonly string[];
  readonly windowMilliseconds: number;
  /** The TTL of those keys, which grows with the window. */
  readonly ttl: number;
  /** Whether `evaluate` ignores the state because it is late. */
  isLate(request: Request, state: State): boolean;
  evaluate(request: Request, state: State): Verdict;
  /**
   * Returns a transaction that spends the cost without knowing the state. It writes only if `evaluate`
   * allows the request, and then almost always.
   */
  spend(request: Request): Transaction<string>;
}

/** Applies a verdict's writes to a state in memory. */
export function stateAfter({ keys }: Request, state: State, writes: Verdict["writes"]): State {
  return keys.map((key, position) => {
    const write = writes.find((each) => each.key === key);
    if (write?.options.adds !== true) return write?.value ?? state[position];
    return `${BigInt(state[position] ?? 0) + BigInt(write.value)}`;
  });
}
