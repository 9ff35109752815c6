/**
 * Follows up on expiries that read leases have held back. One log entry expires many leases, and is
 * held back as a whole. So the leader proposes the unaffected leases again at once, and each of the
 * others as soon as its read leases have ended.
 */
import { CLUSTER } from "../../../auth/auth-table.ts";
import { keyAlone } from "../../../auth/key-ranges.ts";
import { EMPTY } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { Command, Compare, Op } from "../../../wire/command.ts";
import type { Expiry, ReadLeaseHold } from "../../state/read-leases.ts";
import { encodeReadLease } from "../../../wire/read-lease.ts";
import type { ServiceContext } from "../context.ts";
import { SHARED_LEASE_KEYS_MAX } from "../../../lease/limits.ts";

/** A proposal that fails is made again when the lease clock retries the expiry. */
const UNAWAITED = { applied: (): void => undefined, failed: (): void => undefined };

export class HeldExpiries {
  readonly #context: ServiceContext;
  /** Each entry's leases that still wait. */
  #waiting: Expiry[] = [];
  #endedCount = 0;

  constructor(context: ServiceContext) {
    this.#context = context;
  }

  /** Called after every apply. `term` is undefined unless this member runs the leases' clock. */
  review(term: number | undefined): void {
    const { readLeases } = this.#context.state;
    const fresh = readLeases.takeHeldExpiries().filter((each) => each.term === term);
    if (fresh.length === 0 && readLeases.endedCount === this.#endedCount) return;
    this.#endedCount = readLeases.endedCount;
    // The lease clock retries an expiry that waits for long, and the newer entry replaces the older.
    const again = new Set(fresh.flatMap(({ ids }) => ids));
    const older = this.#waiting
      .filter((each) => each.term === term)
      .map((each) => ({ ...each, ids: each.ids.filter((id) => !again.has(id)) }));
    this.#waiting = [];
    if (term === undefined) return;
    for (const expiry of older) this.#split(expiry, term);
    for (const expiry of fresh) {
      for (const id of this.#split(expiry, term)) this.#expirePartly(id, expiry);
    }
  }

  /** Proposes what can make progress, and returns the leases that keep waiting. */
  #split(expiry: Expiry, term: number): readonly bigint[] {
    const { consensus, state } = this.#context;
    const [due, waiting]: [bigint[], bigint[]] = [[], []];
    for (const id of expiry.ids) {
      // Its client may have revoked it, and granted another under the same id.
      if (!this.#hasExpired(id)) continue;
      const holds = state.readLeases.against({ ...expiry, ids: [id] });
      // A holder that hasn't been asked to release yet is asked by the next entry.
      const isBlocked = holds.length > 0 && holds.every(({ isWanted }) => isWanted);
      (isBlocked ? waiting : due).push(id);
    }
    if (due.length > 0) consensus.proposeAsLeader({ ...expiry, ids: due }, term);
    if (waiting.length > 0) this.#waiting.push({ ...expiry, ids: waiting });
    return waiting;
  }

  /** Removes those keys of a waiting lease that need not wait with the rest. */
  #expirePartly(id: bigint, expiry: Expiry): void {
    const { lessor, readLeases } = this.#context.state;
    // Otherwise a lease could wait for its own read lease, or two leases for each other's.
    for (const hold of readLeases.heldUnder(id)) {
      if (hold.isWanted) this.#propose(releaseOf(hold));
    }
    // A shared lease may hold several tenants' keys. Only those of one transaction belong together.
    const { revision } = expiry;
    if (revision === undefined) return;
    const budget = { rows: SHARED_LEASE_KEYS_MAX, bytes: Infinity };
    const { attachments, hasMore } = lessor.attachments(id, EMPTY, budget);
    // A larger lease holds the keys of a single transaction.
    if (hasMore) return;
    const held = attachments.filter(({ key }) => readLeases.against(deleteOf(key)).length > 0);
    const heldRevisions = new Set(held.map(({ joinedAt }) => joinedAt));
    const success = attachments
      .filter(({ joinedAt }) => !heldRevisions.has(joinedAt))
      .map(({ key }) => deleteIfUnchanged(key, { lease: id, revision }));
    if (success.length > 0) this.#propose({ kind: "txn", compares: [], success, failure: [] });
  }

  #hasExpired(id: bigint): boolean {
    const { state, host } = this.#context;
    return (state.lessor.remaining(id, host.now()) ?? 1) <= 0;
  }

  #propose(command: Command): void {
    const { consensus, access } = this.#context;
    consensus.propose(command, UNAWAITED, {}, access.isAuthEnabled ? CLUSTER : undefined);
  }
}

/** Releasing for the holder is safe: its lease has expired, and no leader renews a wanted one. */
function releaseOf({ at, lease, key, rangeEnd }: ReadLeaseHold): Command {
  const value = encodeReadLease({ state: "released", key, rangeEnd });
  const options = { previousKv: false, ignoreValue: false, ignoreLease: false };
  return { kind: "put", key: at, value, lease, ...options };
}

function deleteOf(key: Bytes): Op & Command {
  return { kind: "deleteRange", ...keyAlone(key), previousKv: false };
}

function deleteIfUnchanged(key: Bytes, since: { lease: bigint; revision: number }): Op {
  const compares: Compare[] = [
    { key, rangeEnd: EMPTY, target: "lease", result: "equal", operand: since.lease },
    { key, rangeEnd: EMPTY, target: "mod", result: "less", operand: BigInt(since.revision + 1) },
  ];
  return { kind: "txn", compares, success: [deleteOf(key)], failure: [] };
}
