/**
 * The limits per caller at the edge: requests and written bytes per second, open watches and presence. They
 * are counted in the isolate's memory. Like Cloudflare's rate limiter, which the edge also uses if it
 * is bound, this sheds load and is not exact: isolates share no counts.
 *
 * An administrator has only the limit of requests. Each store counts its callers separately.
 */
import { RpcError } from "../../shared/api/errors.ts";
import { TokenBuckets } from "../../shared/base/token-buckets.ts";
import { writesTooFast, writtenBytes } from "../../shared/peer/service/auth/named-limits.ts";
import type { CallerLimitsConfig } from "../../shared/peer/service/auth/named-limits.ts";
import type { LinkRequest } from "../../shared/wire/link.ts";
import type { Grant } from "./grant.ts";
import { PresenceCounts } from "./presence-limits.ts";
import { RefusalLog } from "./refusal-log.ts";
import { SignInLimit } from "./sign-in-limit.ts";
import { WatchCounts } from "./watch-counts.ts";
import type { WatchHold } from "./watch-counts.ts";

export interface RateLimiterBinding {
  limit(options: { key: string }): Promise<{ success: boolean }>;
}

/** Where a request comes from, and what else counts it. */
export interface Arrival {
  /** Tells callers without a name apart, such as those with the edge's secret. */
  readonly address?: string | undefined;
  readonly rateLimiter?: RateLimiterBinding | undefined;
}

/** A client that reconnects opens all its watches at once, and a refused one would end for good. */
const UPKEEP_BURST_MIN = 1000;
const RATE_SETTING = "QUORATE_RATE_PER_SECOND";
const UNCOUNTED: WatchHold = { take: () => undefined, release: () => undefined };

/** The counts of all callers. */
export class CallerCounts {
  readonly config: CallerLimitsConfig;
  readonly requests: TokenBuckets | undefined;
  /** Renewals and new watches on sockets. They are counted apart, so that a flood of calls costs no lock. */
  readonly upkeep: TokenBuckets | undefined;
  readonly reruns: TokenBuckets | undefined;
  readonly writes: TokenBuckets | undefined;
  readonly watches: WatchCounts | undefined;
  readonly liveFunctions: WatchCounts | undefined;
  readonly presence = new PresenceCounts();
  readonly signIns = new SignInLimit();
  readonly refusals = new RefusalLog();

  /** `requestsPerSecond` is 0 for no limit. */
  constructor(requestsPerSecond: number, config: CallerLimitsConfig) {
    this.config = config;
    if (requestsPerSecond > 0) {
      const burst = Math.max(2 * requestsPerSecond, UPKEEP_BURST_MIN);
      this.requests = new TokenBuckets(requestsPerSecond);
      this.reruns = new TokenBuckets(requestsPerSecond);
      this.upkeep = new TokenBuckets(requestsPerSecond, burst);
    }
    this.writes = config.writeBytesPerSecond && new TokenBuckets(config.writeBytesPerSecond.max);
    this.watches = config.watches && new WatchCounts(config.watches);
    this.liveFunctions = config.liveFunctions && new WatchCounts(config.liveFunctions);
  }
}

/** A store's counts of its callers, and its name unless it is the default store. */
export interface MeteredStore {
  readonly limits: CallerCounts;
  readonly store?: { readonly name: string };
}

/** Charges one caller's requests to its limits. Each method throws `RpcError` if it is over one. */
export class CallerMeter {
  readonly #limits: CallerCounts;
  readonly #key: string;
  readonly #caller: string;
  readonly #storeName: string | undefined;
  readonly #isAdmin: boolean;
  readonly #rateLimiter: RateLimiterBinding | undefined;

  constructor(
    { limits, store }: MeteredStore,
    grant: Grant | undefined,
    { address = "", rateLimiter }: Arrival = {},
  ) {
    const who = grant?.caller || `address ${address}`;
    this.#limits = limits;
    this.#caller = who;
    this.#storeName = store?.name;
    this.#key = store === undefined ? who : `${store.name}\n${who}`;
    this.#isAdmin = grant?.admin === true;
    this.#rateLimiter = rateLimiter;
  }

  get countsRequests(): boolean {
    return this.#limits.requests !== undefined || this.#rateLimiter !== undefined;
  }

  async request(): Promise<void> {
    if (this.#limits.requests?.take(this.#key, Date.now()) === false)
      throw this.#logged(tooManyRequests(RATE_SETTING));
    const limited = await this.#rateLimiter?.limit({ key: this.#key });
    if (limited?.success === false) throw this.#logged(tooManyRequests("RATE_LIMITER"));
  }

  /** Counts a message on a socket that renews leases or creates a watch. */
  upkeep(kind: "renewal" | "watch"): void {
    const isAllowed = this.#limits.upkeep?.take(`${kind}\n${this.#key}`, Date.now());
    if (isAllowed === false) throw this.#logged(tooManyRequests(RATE_SETTING));
  }

  /** Counts runs of live functions apart from the caller's calls. Returns how long its next ones must wait. */
  reruns(count: number): number {
    return this.#limits.reruns?.charge(this.#key, Date.now(), count) ?? 0;
  }

  /** Counts the bytes that a request may write. Reads and deletes count nothing. */
  write(request: LinkRequest): void {
    const { writes, config } = this.#limits;
    const limit = config.writeBytesPerSecond;
    if (limit === undefined || this.#isAdmin) return;
    // What a function writes is unknown here, so its arguments count.
    const args = request.method === "run" ? request.args.length : 0;
    const bytes = "op" in request ? writtenBytes(request.op) : args;
    if (bytes > 0 && writes?.take(this.#key, Date.now(), bytes) === false) {
      throw this.#logged(writesTooFast(limit));
    }
  }

  /** Counts what an authorized request stores by the permission `presence`. */
  presence(grant: Grant, request: LinkRequest): void {
    if (this.#isAdmin || !grant.presence?.length) return;
    this.#limits.presence.charge(this.#key, grant, request, Date.now());
  }

  /** Begins to count the watches of one request or socket, which must release them. */
  holdWatches(): WatchHold {
    return (this.#isAdmin ? undefined : this.#limits.watches?.hold(this.#key)) ?? UNCOUNTED;
  }

  /** Does the same for live functions, each of which costs far more than a watch. */
  holdLiveFunctions(): WatchHold {
    return (this.#isAdmin ? undefined : this.#limits.liveFunctions?.hold(this.#key)) ?? UNCOUNTED;
  }

  #logged(refusal: RpcError): RpcError {
    this.#limits.refusals.add(this.#storeName, this.#caller, refusal);
    return refusal;
  }
}

export function arrivalOf(
  { headers }: Request,
  env: { readonly RATE_LIMITER?: RateLimiterBinding },
): Arrival {
  return { address: headers.get("cf-connecting-ip") ?? undefined, rateLimiter: env.RATE_LIMITER };
}

/** A 429: the request had no effect, and may succeed a second later. */
function tooManyRequests(setting: string): RpcError {
  const text = `too many requests: wait a second and try again, or raise ${setting}`;
  return new RpcError("resourceExhausted", text, { code: "rateLimited" });
}
