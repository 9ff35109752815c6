/**
 * A rate limiter in a Worker: 100 requests a minute per IP address, counted across all locations.
 * The window starts with the first request. During an outage of the store, each isolate counts for itself.
 */
import { RateLimiter, connect } from "quorate/client";
import type { Fetcher } from "quorate/client";

interface Env {
  /** A service binding to the edge. */
  readonly STORE: Fetcher;
  /** The edge's secret. It is undefined if the edge has none, as in local development. */
  readonly QUORATE_SECRET?: string;
}

export default {
  async fetch(request: Request, { STORE, QUORATE_SECRET }: Env): Promise<Response> {
    const store = connect({ fetcher: STORE, token: QUORATE_SECRET }); // from elsewhere { edge, token }
    const limiter = new RateLimiter(store, "api", {
      limit: 100,
      windowMilliseconds: 60_000,
      onOutage: "local",
    });
    const address = request.headers.get("cf-connecting-ip") ?? "unknown";
    const { allowed, retryAfterMilliseconds } = await limiter.take(address);
    if (allowed) return new Response("hello");
    const headers = { "retry-after": `${Math.ceil(retryAfterMilliseconds / 1000)}` };
    return new Response("Too many requests", { status: 429, headers });
  },
};
