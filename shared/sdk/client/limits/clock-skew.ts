/**
 * A late state (`algorithm.ts`) has one of two causes. If it was written under a longer window, it must not lock
 * its caller out. If its writer's clock is ahead of ours, it must count, or the limit would never be reached.
 * The TTL that its key was given tells them apart, and depends on no clock.
 */
import type { CallOptions, Caller } from "../../../transport/caller.ts";
import type { Algorithm } from "./algorithm.ts";
import { AHEAD_MILLISECONDS_MAX } from "./algorithm.ts";

/** Whether clocks are the cause. `lease` is that of the state's first key. */
export async function isClockSkew(
  client: Pick<Caller, "call">,
  { ttl }: Algorithm,
  lease: bigint,
  options?: CallOptions,
): Promise<boolean> {
  const asked = { method: "leaseTimeToLive", id: lease, keys: false } as const;
  const { grantedTtlSeconds } = await client.call(asked, options);
  // If the lease is gone, so is the state.
  return grantedTtlSeconds > 0 && (grantedTtlSeconds - ttl) * 1000 < AHEAD_MILLISECONDS_MAX;
}
