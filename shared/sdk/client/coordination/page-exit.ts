/** Ends leases when their web page is closed, reloaded or left. Other runtimes have no such events. */
import * as LIMITS from "../../../base/link-limits.ts";
import type { ClientCore } from "../store/core.ts";
import { endpointsAt } from "../../../transport/endpoints.ts";
import type { Lease } from "../store/lease.ts";
import { unaryCall } from "../../../transport/unary-call.ts";
import type { FetchLike } from "../../../transport/platform.ts";
import { withToken } from "../../../transport/token.ts";

const page = globalThis as unknown as {
  addEventListener?(type: string, listener: () => void): void;
  removeEventListener?(type: string, listener: () => void): void;
};

/**
 * Listens for the page's exit, or for its return from the browser's back/forward cache. Returns a
 * function that stops listening.
 */
export function onPage(event: "pagehide" | "pageshow", listener: () => void): () => void {
  page.addEventListener?.(event, listener);
  return () => page.removeEventListener?.(event, listener);
}

/**
 * Revokes a lease from a `pagehide` listener, after which only microtasks run. It takes two routes,
 * since either can fail: the socket may close before the call is served, and a request that outlives
 * the page needs a token that is at hand. If both fail, the lease expires.
 */
export function revokeOnExit(dialer: ClientCore["dialer"], lease: Lease): void {
  const request = { method: "leaseRevoke", id: lease.id } as const;
  lease.revoke().catch(() => undefined);
  if (dialer === undefined) return;
  const { endpoints, platform, role, token } = dialer;
  const fetch: FetchLike = (url, init) => {
    const outliving = { ...init, keepalive: true };
    return platform.fetch(url, outliving);
  };
  const endpoint = endpointsAt(endpoints.ring.current.name, { ...platform, fetch }).ring.current;
  const timeoutMilliseconds = LIMITS.clientTimeoutMilliseconds;
  const how = { timeoutMilliseconds, requireLeader: true, write: true, heard: () => undefined };
  withToken(token, timeoutMilliseconds, (presented) =>
    unaryCall(endpoint, { request }, { ...how, greeting: { role, token: presented } }),
  ).catch(() => undefined);
}
