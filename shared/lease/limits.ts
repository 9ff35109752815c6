/** The limits of leases. The shortest TTL is no constant: it follows the election timeout. */

/** The longest TTL of a lease or a key (etcd: lease.MaxLeaseTTL). */
export const LEASE_TTL_SECONDS_MAX = 9_000_000_000;
/**
 * Keys per shared lease, which expire at one revision. One transaction's keys share a lease even
 * if they are more.
 */
export const SHARED_LEASE_KEYS_MAX = 100;
