/** `RateLimiter`: an exact limit that all servers of an app share, alone or inside a transaction. */
import { checkOptions, nameFrom, refuse, textFrom } from "../../../api/arguments.ts";
import { pickCallOptions } from "../../../transport/caller.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import { text } from "../data/values.ts";
import type { StmRun } from "../transactions/stm.ts";
import { proceeds } from "../transactions/stm-work.ts";
import type { AnyStore } from "../coordination/session.ts";
import type { Algorithm, RateLimitResult } from "./algorithm.ts";
import { isClockSkew } from "./clock-skew.ts";
import { fixedWindow } from "./fixed-window.ts";
import { OUTAGE_POLICIES, SharedLimit } from "./shared-limit.ts";
import type { OutagePolicy } from "./shared-limit.ts";
import { tokenBucket } from "./token-bucket.ts";
import { Opaque } from "../data/opaque.ts";

/** Options of `RateLimiter`. */
export interface RateLimiterOptions extends CallOptions {
  /** How much each caller may spend in a window. A token bucket holds this many tokens. */
  readonly limit: number;
  /** The length of the window. An empty token bucket refills in this time. */
  readonly windowMilliseconds: number;
  /** "fixedWindow" by default, which starts with a caller's first request. */
  readonly algorithm?: "fixedWindow" | "tokenBucket" | undefined;
  /**
   * What `take` does while the store is unreachable, overloaded or full; "throw" by default. "local" counts
   * in this process. With any policy but "throw" it waits one second, unless `timeoutMilliseconds` is set.
   */
  readonly onOutage?: OutagePolicy | undefined;
}

/** Options of `RateLimiter.take`. */
export interface TakeOptions extends CallOptions {
  /** How much of the limit the request spends; 1 by default. */
  readonly cost?: number | undefined;
}

const ALGORITHMS = { fixedWindow, tokenBucket } as const;
const WINDOW_MILLISECONDS_MAX = 366 * 86_400_000;
const LIMIT_MAX = 1_000_000_000_000_000;
/** A token's interval is whole nanoseconds. At this rate, rounding it loses at most 1 %. */
const TOKENS_PER_MILLISECOND_MAX = 10_000;

/**
 * Limits what each caller may spend in a time. The limit is exact across all servers. An allowed
 * request takes one call, and a caller who is known to be over the limit takes none. Creating a
 * limiter sends nothing, so a Worker may do it in each request.
 *
 * With a transaction in place of the store, the cost is spent only if that transaction commits.
 *
 * @example
 * ```ts
 * const limiter = new RateLimiter(store, "api", { limit: 100, windowMilliseconds: 60_000 });
 * const { allowed, retryAfterMilliseconds } = await limiter.take("ada");
 * ```
 */
export class RateLimiter extends Opaque {
  readonly #limit: number;
  readonly #counter: Counter;

  /** Its keys are below `rate-limits/<name>/`. All users of a name must agree on the options. */
  constructor(store: AnyStore | Transactional, name: string, options: RateLimiterOptions) {
    super();
    checkOptions(options, ["limit", "windowMilliseconds", "algorithm", "onOutage"]);
    // A caller's ID may contain slashes, and could then reach the keys of a limiter below this one.
    if (!/^[^/]+$/.test(textFrom(name, "a name"))) refuse("a name", 'text without a "/"', name);
    const prefix = `rate-limits/${name}/`;
    const algorithm = algorithmOf(options);
    const onOutage = nameFrom(options.onOutage ?? "throw", OUTAGE_POLICIES, "onOutage");
    this.#limit = options.limit;
    if ("in" in Object(store)) {
      this.#counter = counterIn(store as StmRun<unknown>, prefix, algorithm);
    } else if ("as" in Object(store)) {
      const keys = (store as AnyStore).as(text).withDefaults(options).namespace(prefix);
      this.#counter = new SharedLimit(keys, algorithm, onOutage);
    } else {
      refuse("a store", "a Store or a transaction", store);
    }
  }

  /**
   * Spends a request's cost of the caller's limit, if that much is left.
   *
   * @throws {RpcError} `invalidArgument` for a cost above the limit, which could never be allowed.
   */
  async take(caller: string, options: TakeOptions = {}): Promise<RateLimitResult> {
    checkOptions(options, ["cost"]);
    const cost = countFrom(options.cost ?? 1, "cost", this.#limit);
    return this.#counter.take(textFrom(caller, "a caller"), cost, pickCallOptions(options));
  }

  /** Gives a caller its whole limit back. Other servers may go on refusing it for a minute. */
  async reset(caller: string, options: CallOptions = {}): Promise<void> {
    checkOptions(options, []);
    await this.#counter.reset(textFrom(caller, "a caller"), options);
  }
}

/** The `tx` of a function or of `atomically`, with any codec. */
export type Transactional = Pick<StmRun<never>, "in">;

type Counter = Pick<SharedLimit, "take" | "reset">;

function counterIn(run: StmRun<unknown>, prefix: string, algorithm: Algorithm): Counter {
  const tx = run.in(run.store.as(text));
  const keysOf = (caller: string): string[] =>
    algorithm.suffixes.map((end) => prefix + caller + end);
  const isSkewedAt = async ([key = ""]: readonly string[]): Promise<boolean> => {
    const entry = await tx.entry(key);
    if (entry === undefined) return false;
    return isClockSkew(run.store.scope.client, algorithm, entry.lease, run.state.call);
  };
  return {
    async take(caller, cost) {
      const keys = keysOf(caller);
      const first = await Promise.all(keys.map((key) => tx.get(key)));
      const isLate = algorithm.isLate({ keys, cost, now: Date.now() }, first);
      const isSkewed = isLate && (await isSkewedAt(keys));
      // Another `take` of this transaction may write during a read, and must be seen.
      let state: (string | undefined)[] = [];
      const reread = (): void => void (state = keys.map((key) => tx.known(key)));
      // A read of a stopped run never settles.
      if (!proceeds(run.state.host.meter, reread)) return new Promise(() => undefined);
      const { result, writes } = algorithm.evaluate(
        { keys, cost, now: Date.now(), isSkewed },
        state,
      );
      tx.do(...writes);
      return result;
    },
    reset(caller) {
      for (const key of keysOf(caller)) tx.delete(key);
      return Promise.resolve();
    },
  };
}

function algorithmOf(options: RateLimiterOptions): Algorithm {
  const names = ["fixedWindow", "tokenBucket"] as const;
  const name = nameFrom(options.algorithm ?? "fixedWindow", names, "algorithm");
  const window = countFrom(
    options.windowMilliseconds,
    "windowMilliseconds",
    WINDOW_MILLISECONDS_MAX,
  );
  const most = name === "tokenBucket" ? window * TOKENS_PER_MILLISECOND_MAX : LIMIT_MAX;
  return ALGORITHMS[name](countFrom(options.limit, "limit", most), window);
}

function countFrom(value: number, name: string, most: number): number {
  const isCount = Number.isSafeInteger(value) && value >= 1 && value <= most;
  return isCount ? value : refuse(name, `an integer from 1 to ${most}`, value);
}
