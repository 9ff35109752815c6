/**
 * Loads the leases, and the holders and waiters of locks and elections. The keys of such a queue
 * are `NAME/LEASE`, with the lease in hexadecimal, and the oldest one is the holder.
 */
import { inTurns } from "../../../sdk/client/store/concurrent-map.ts";
import { formatId } from "../ui/format.ts";
import { bytesOf, nameOf } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";
import type { ConsoleSession } from "../session/session.ts";
import type { Bytes } from "../store.ts";

export interface Lease {
  /** The id in hexadecimal, as it appears in keys. */
  readonly id: string;
  readonly secondsLeft: number;
  readonly grantedSeconds: number;
  readonly keys: readonly KeyName[];
}

export interface Place {
  readonly lease: string;
  readonly value: Bytes;
  readonly revision: number;
  readonly secondsLeft: number;
}

export interface Line {
  readonly name: KeyName;
  /** The queue, holder first. */
  readonly places: readonly Place[];
}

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

/** Returns the name of a key's queue, if the key is named after its own lease. */
export function lineOf(key: KeyName, lease: string): KeyName | undefined {
  const ending = `/${lease}`;
  return key.length > ending.length && key.endsWith(ending)
    ? key.slice(0, -ending.length)
    : undefined;
}

export async function readLocks(session: ConsoleSession, leasesMax: number): Promise<Locks> {
  const all = await session.call<{ leases?: { ID: string }[] }>("lease/leases");
  const ids = (all.leases ?? []).map(({ ID }) => ID);
  const leases = (
    await inTurns(ids.slice(0, leasesMax), CALLS_MAX, (id) => readLease(session, id))
  ).filter((lease) => lease !== undefined);
  const known = new Map(leases.map((lease) => [lease.id, lease]));
  const names = leases.flatMap(({ id, keys }) => keys.flatMap((key) => lineOf(key, id) ?? []));
  const lines = await inTurns([...new Set(names)].sort(), CALLS_MAX, async (name) => {
    const { entries } = await session.store.list(
      { prefix: bytesOf(`${name}/`) },
      { sort: { by: "create", order: "ascend" }, limit: PLACES_MAX },
    );
    const places = await inTurns(entries, CALLS_MAX, async (entry) => {
      const lease = formatId(entry.lease);
      if (lineOf(nameOf(entry.keyBytes), lease) !== name) return undefined;
      const facts = known.get(lease) ?? (await readLease(session, String(entry.lease)));
      if (facts === undefined) return undefined;
      const { bytes: value, createRevision: revision } = entry;
      return { lease, value, revision, secondsLeft: facts.secondsLeft };
    });
    return { name, places: places.filter((place) => place !== undefined) };
  });
  return { lines, leases, leaseCount: ids.length };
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
