/** Two limits that all servers of an app share: requests per user, and the bytes that they upload. */
import { RateLimiter } from "quorate/client";
import type { Store } from "quorate/client";

export function limitsOf(store: Store<string>): Record<"requests" | "uploads", RateLimiter> {
  return {
    // Without the store, the app stays up and each server counts for itself.
    requests: new RateLimiter(store, "requests", {
      limit: 5,
      windowMilliseconds: 4000,
      onOutage: "local",
    }),
    // A user may upload 10 MB at once, and then 10 MB an hour: `uploads.take(user, { cost: bytes })`.
    uploads: new RateLimiter(store, "uploads", {
      algorithm: "tokenBucket",
      limit: 10_000_000,
      windowMilliseconds: 3_600_000,
    }),
  };
}
