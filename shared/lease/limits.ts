/** The limits of leases. */

/** The shortest TTL, as in etcd: 1.5 election timeouts in whole ticks, rounded up to seconds. */
export function leaseSecondsMinOf(timing: {
  electionTicks: number;
  tickMilliseconds: number;
}): number {
  const ticks = Math.floor(1.5 * timing.electionTicks);
  return Math.ceil((ticks * timing.tickMilliseconds) / 1000);
}

/** The longest TTL of a lease or a key (etcd: lease.MaxLeaseTTL). */
export const LEASE_TTL_SECONDS_MAX = 9_000_000_000;
/**
 * Keys per shared lease, which expire at one revision. One transaction's keys share a lease even
 * if they are more.
 */
export const SHARED_LEASE_KEYS_MAX = 100;
