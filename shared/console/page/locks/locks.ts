/**
 * Loads the leases, and the holders and waiters of locks and elections. The keys of such a queue
 * are `NAME/LEASE`, with the lease in hexadecimal.
 */
import {
  lockStates,
  queueOfKey,
  withRivalQueues,
} from "../../../sdk/client/coordination/lock-states.ts";
import type { LockState, QueuedKey } from "../../../sdk/client/coordination/lock-states.ts";
import { inTurns } from "../../../sdk/client/store/concurrent-map.ts";
import { formatId } from "../ui/format.ts";
import { bytesOf, nameOf } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";
import type { ConsoleSession } from "../session/session.ts";

export interface Lease {
  /** The id in hexadecimal, as it appears in keys. */
  readonly id: string;
  readonly secondsLeft: number;
  readonly grantedSeconds: number;
  readonly keys: readonly KeyName[];
}

interface Place extends QueuedKey {
  readonly lease: string;
  readonly secondsLeft: number;
}

/** One lock's holders and waiters, in the order of their arrival. */
export type Line = readonly (Place & LockState)[];

export interface Locks {
  readonly lines: readonly Line[];
  readonly leases: readonly Lease[];
  /** The total number of leases. `leases` has only the first ones. */
  readonly leaseCount: number;
}

/** The most concurrent calls. Browsers open six connections to a host. */
const CALLS_MAX = 6;
/** The most entries that are shown for one queue. */
const PLACES_MAX = 50;

export async function readLocks(session: ConsoleSession, leasesMax: number): Promise<Locks> {
  const all = await session.call<{ leases?: { ID: string }[] }>("lease/leases");
  const ids = (all.leases ?? []).map(({ ID }) => ID);
  const leases = (
    await inTurns(ids.slice(0, leasesMax), CALLS_MAX, (id) => readLease(session, id))
  ).filter((lease) => lease !== undefined);
  const known = new Map(leases.map((lease) => [lease.id, lease]));
  const names = leases.flatMap(({ id, keys }) =>
    keys.flatMap((key) => queueOfKey(key, BigInt(`0x${id}`)) ?? []),
  );
  const queues = await inTurns(withRivalQueues(names), CALLS_MAX, async (name) => {
    const { entries } = await session.store.list(
      { prefix: bytesOf(`${name}/`) },
      { sort: { by: "create", order: "ascend" }, limit: PLACES_MAX },
    );
    const places = await inTurns(entries, CALLS_MAX, async (entry) => {
      const lease = formatId(entry.lease);
      if (queueOfKey(nameOf(entry.keyBytes), entry.lease) !== name) return undefined;
      const facts = known.get(lease) ?? (await readLease(session, String(entry.lease)));
      if (facts === undefined) return undefined;
      const { bytes: value, createRevision } = entry;
      return { queue: name, lease, value, createRevision, secondsLeft: facts.secondsLeft };
    });
    return places.filter((place) => place !== undefined);
  });
  return { lines: lockStates(queues.flat()), leases, leaseCount: ids.length };
}

/** Returns undefined if the lease is gone. */
async function readLease(session: ConsoleSession, ID: string): Promise<Lease | undefined> {
  const answer = await session.call<{ TTL?: string; grantedTTL?: string; keys?: string[] }>(
    "lease/timetolive",
    { ID, keys: true },
  );
  const secondsLeft = Number(answer.TTL ?? 0);
  if (secondsLeft < 0) return undefined;
  return {
    id: formatId(BigInt(ID)),
    secondsLeft,
    grantedSeconds: Number(answer.grantedTTL ?? 0),
    keys: (answer.keys ?? []).map(atob),
  };
}
