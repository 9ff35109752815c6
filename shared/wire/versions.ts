/**
 * The table of protocol versions: what each added to the log and to the frames between members.
 *
 * Two numbers follow it. A member *speaks* a range of versions, and a connection uses the newest
 * that both ends speak. The *cluster version* is replicated: the leader can raise it once every member
 * speaks a newer one (`peer/consensus/version-keeper.ts`), and it decides what the log may hold and
 * how entries are applied. Code asks `state.members.supports(feature)`.
 *
 * A member is supported only beside its own release and the one before, although its handshake accepts
 * any version from `PEER_VERSION_MIN` on. It opens the data of every release, so it may find any
 * cluster version there until the leader has raised it.
 *
 * An upgrade can be rolled back. So a cluster goes beyond its *base version* only for a command that needs
 * more (`versionOfOptions` in `command-codec.ts`), or when the operator finalizes the upgrade. A change that no
 * command needs, such as another way to apply entries, otherwise reaches it one release later.
 *
 * To add a feature, give it the version after the last release's. All features of one release share
 * that number. After a release, make it the `PREVIOUS_RELEASE`. `PEER_VERSION_MIN` and
 * `SERVERLESS_BASE_VERSION` may then rise to its version too.
 */

/** The cluster version that each feature needs. */
export const SINCE = {
  /** Keys, transactions, compaction, leases, alarms, and changes of one member. */
  core: 1,
  /** An entry may carry an idempotency key. */
  idempotencyKeys: 2,
  /** Several members change in one step, by joint consensus. */
  jointChanges: 2,
  /** Users and roles exist, and an entry may name its author. */
  users: 4,
  /** A put may have a TTL, by a shared lease, or add to a counter. */
  ttlsAndCounters: 4,
  /** Writes wait for the replicas that hold a read lease. */
  readLeases: 4,
  /** The expiry of keys and leases is stored, and survives a leader change. */
  storedExpiry: 5,
  /** Prefixes have quotas. */
  quotas: 6,
  /** The log records the position of the continuous backup. */
  backup: 6,
  /** The leader can trim the deduplication table. */
  dedupTrim: 6,
  /** Idempotency keys and read leases belong to a user. */
  owners: 6,
  /** Idempotency keys and leases are charged to their caller's share. */
  shares: 7,
  /** A full quota has a reserve for locks, leases and moves. */
  reserve: 8,
  /** The deduplication table's bound counts the bytes that its rows have in the backend. */
  storedDedupBytes: 8,
  /** A transaction may carry a receipt, which its retries get in place of its results. */
  receipts: 8,
  /** A put may merge an unsigned number into its key's, for Deno KV's `sum`, `min` and `max`. */
  merges: 8,
  /** Members add checksums to their stored rows, and refill if they are damaged. */
  checksums: 9,
  /** A recovery from the loss of quorum can advance the revision. */
  revisionBump: 9,
  /** The deduplication table tracks the stamps that it evicts, so a first write needs no floor. */
  stamps: 9,
} as const;

export type Feature = keyof typeof SINCE;

/** A cluster version, as its member table offers it. */
export interface ClusterVersion {
  supports(feature: Feature): boolean;
}

/** The newest version that this code speaks. */
export const PEER_VERSION: number = Math.max(...Object.values(SINCE));

/** The oldest version that another member may speak: that of release 0.1.2. */
export const PEER_VERSION_MIN = 7;

/** The release that an upgrade rolls back to, and the newest version that it speaks: the base version on Node. */
export const PREVIOUS_RELEASE: { readonly name: string; readonly version: number } = {
  name: "0.5.0",
  version: 9,
};

/** The base version of a serverless store. It is lower, because adding checksums is billed, and so is opt-in. */
export const SERVERLESS_BASE_VERSION = 8;

/**
 * Returns why a member whose newest version is `version` is refused, or undefined if it isn't too
 * old. The text fits into a WebSocket's close frame, so that both members log it.
 */
export function tooOldReason(version: number): string | undefined {
  if (version >= PEER_VERSION_MIN) return undefined;
  return `protocol version ${version} is too old: upgrade all members one release at a time (docs/operate/upgrades.md)`;
}
