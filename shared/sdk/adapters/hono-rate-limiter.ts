/**
 * `quorate/hono-rate-limiter`: a store for hono-rate-limiter that counts across all servers of an app.
 * It is `RateLimiter`'s fixed window, with a caller's keys below `PREFIX WINDOW-LIMIT/KEY/`.
 * A client's second limiter with the same prefix, window and limit uses WINDOW-LIMIT-2, and so on.
 */
import { setNewest } from "../../base/bounded-map.ts";
import { hexOf } from "../../base/bytes.ts";
import { checkOptions, nameFrom } from "../../api/arguments.ts";
import { key as keyIs, put, text } from "../client/index.ts";
import type { CallOptions, OutagePolicy, Store } from "../client/index.ts";
import { COUNT_BASE, fixedWindow } from "../client/limits/fixed-window.ts";
import { OUTAGE_POLICIES, SharedLimit } from "../client/limits/shared-limit.ts";

/** The `store` interface of hono-rate-limiter. */
export interface RateLimitStore {
  init(options: { readonly windowMs: number; readonly limit?: unknown }): void;
  get(key: string): Promise<RateLimitInfo | undefined>;
  increment(key: string): Promise<RateLimitInfo>;
  decrement(key: string): Promise<void>;
  resetKey(key: string): Promise<void>;
  resetAll(): Promise<void>;
}

/** A caller's requests in its current window, and when that ends. */
export interface RateLimitInfo {
  totalHits: number;
  resetTime: Date;
}

/** Options of `rateLimits`. */
export interface RateLimitOptions extends CallOptions {
  /**
   * The prefix of all keys; "rate-limits/" by default. Servers recognize a limiter by its prefix,
   * `windowMs` and `limit`, and limiters that agree in these by the order of their creation.
   */
  readonly prefix?: string | undefined;
  /** What a request gets while the store is unreachable, as in `RateLimiter`; "throw" by default. */
  readonly onOutage?: OutagePolicy | undefined;
}

/** hono-rate-limiter's default window. */
const WINDOW_MILLISECONDS = 60_000;

/**
 * Returns the store for one limiter.
 *
 * @example
 * ```ts
 * app.use(rateLimiter({ windowMs: 60_000, limit: 100, store: rateLimits(store), keyGenerator }));
 * ```
 */
export function rateLimits(store: Store<string>, options: RateLimitOptions = {}): RateLimitStore {
  checkOptions(options, ["prefix", "onOutage"]);
  const onOutage = nameFrom(options.onOutage ?? "throw", OUTAGE_POLICIES, "onOutage");
  const all = store
    .as(text)
    .withDefaults(options)
    .namespace(options.prefix ?? "rate-limits/");
  let milliseconds = WINDOW_MILLISECONDS;
  let counters = all.namespace(`${milliseconds}-${limitName(undefined)}/`);
  let own: { readonly name: string; readonly twins: Twins } | undefined;
  let refusedAbove = COUNT_BASE;
  // Another server's `resetKey` must take effect at once. So a read, which writes no row, confirms each refusal.
  const shared = (): SharedLimit =>
    new SharedLimit(counters, fixedWindow(refusedAbove, milliseconds, 0), onOutage, {
      rememberedMilliseconds: 0,
    });
  return {
    init: (settings) => {
      const { windowMs, limit } = settings;
      const name = `${windowMs}-${limitName(limit)}`;
      // Two limiters that are given one store share its counters, as with a `MemoryStore`.
      const isKnown = own === undefined || (name === own.name && refusedAbove === limit);
      refusedAbove = isKnown && isFinal(settings) ? Number(limit) : COUNT_BASE;
      if (name === own?.name) return;
      const twins = twinsOf(all.namespace(name));
      const number = twins.isServing ? 1 : (twins.count += 1);
      own = { name, twins };
      milliseconds = windowMs;
      counters = all.namespace(number === 1 ? `${name}/` : `${name}-${number}/`);
    },
    get: async (key) => {
      const [hits, reset] = await counters.getMany([`${key}/hits`, `${key}/reset`]);
      if (hits === undefined || !(Number(reset?.value) > Date.now())) return undefined;
      return { totalHits: Number(hits.value), resetTime: new Date(Number(reset?.value)) };
    },
    increment: async (key) => {
      if (own !== undefined) own.twins.isServing = true;
      const { allowed, remaining, resetAt, error } = await shared().take(key, 1);
      const isUncounted = error !== undefined && onOutage === "allow" && remaining === 0;
      const counted = isUncounted ? 0 : refusedAbove - remaining;
      return { totalHits: allowed ? counted : refusedAbove + 1, resetTime: new Date(resetAt) };
    },
    decrement: async (key) => {
      const hits = `${key}/hits`;
      // The counter may have expired since the request was counted.
      const refund = {
        if: [keyIs(hits).value.notEquals("0")],
        do: [put(hits, "-1", { adds: true })],
      };
      await shared().refund(key, refund);
    },
    resetKey: (key) => shared().reset(key),
    resetAll: () => shared().resetAll(),
  };
}

/**
 * Whether a request above `limit` stays refused for the rest of its window. Otherwise the middleware
 * decides later, or takes requests back, so every request must be counted.
 */
function isFinal(settings: { readonly limit?: unknown }): boolean {
  const { limit, skipFailedRequests, skipSuccessfulRequests } = settings as Record<string, unknown>;
  const isCount = Number.isInteger(limit) && Number(limit) >= 1 && Number(limit) < COUNT_BASE;
  return isCount && !skipFailedRequests && !skipSuccessfulRequests;
}

/** The limiters of one client that have the same prefix, window and limit. */
interface Twins {
  count: number;
  /**
   * Whether one of them has counted a request. Later ones share the first one's counters: an app that
   * creates a new limiter in each request would otherwise limit nothing.
   */
  isServing: boolean;
}

/** An app may have a prefix for each tenant. The next limiter of a forgotten prefix counts as its first. */
const PREFIXES_MAX = 10_000;

const twinsByClient = new WeakMap<object, Map<string, Twins>>();

function twinsOf({ connection, scope }: Store<string>): Twins {
  const byPrefix = twinsByClient.get(connection) ?? new Map<string, Twins>();
  const prefix = hexOf(scope.prefix);
  const twins = byPrefix.get(prefix) ?? { count: 0, isServing: false };
  setNewest(byPrefix, prefix, twins, PREFIXES_MAX);
  twinsByClient.set(connection, byPrefix);
  return twins;
}

/** Names a limit the same on every server: a number by itself, and a function by its source. */
function limitName(limit: unknown): string {
  if (typeof limit !== "function") return typeof limit === "number" ? `${limit}` : "any";
  let hash = 0;
  for (const character of String(limit))
    hash = (Math.imul(hash, 31) + character.charCodeAt(0)) >>> 0;
  return `f${hash.toString(16)}`;
}
