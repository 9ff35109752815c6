/**
 * The size of a folder: the bytes of its keys and values, without their history. The store counts
 * keys, but sums bytes only for a quota. So the page reads a small folder whole. The first keys of a
 * large one give only a lower bound, because any later value may outweigh them all.
 */
import { Quotas } from "../../../sdk/client/index.ts";
import type { ReadOptions } from "../../../sdk/client/store/store.ts";
import { formatSize } from "../ui/format.ts";
import { bytesOf, selectorOf } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";
import type { Entry, Store } from "../store.ts";

export interface FolderSize {
  readonly count: number;
  readonly bytes: number;
  readonly accuracy: "exact" | "estimate" | "lowerBound";
}

const SAMPLE = { limit: 500, limitBytes: 256 * 1024 };
/** A folder up to this size is read again after every write. */
const REREAD_BYTES_MAX = 16 * 1024;

export function bytesIn(entries: readonly Entry[]): number {
  return entries.reduce((sum, { keyBytes, bytes }) => sum + keyBytes.length + bytes.length, 0);
}

/** Reads values only if `last` is absent or small, or the number of keys shows that it is outdated. */
export async function readFolderSize(
  store: Store,
  prefix: KeyName,
  how: Pick<ReadOptions, "consistency">,
  last?: FolderSize,
): Promise<FolderSize> {
  if (last !== undefined && last.bytes > REREAD_BYTES_MAX) {
    const measured = await quotaSize(store, prefix, how);
    if (measured !== undefined) return measured;
    const count = await store.count(selectorOf(prefix), how);
    const growth = count / last.count;
    if (last.accuracy === "lowerBound" && growth >= 1) return { ...last, count };
    const isSimilar = last.accuracy !== "lowerBound" && growth > 0.5 && growth < 2;
    if (isSimilar) return { count, bytes: last.bytes * growth, accuracy: "estimate" };
  }
  const { entries, count } = await store.list(selectorOf(prefix), { ...how, ...SAMPLE });
  const bytes = bytesIn(entries);
  if (entries.length === count) return { count, bytes, accuracy: "exact" };
  return (await quotaSize(store, prefix, how)) ?? { count, bytes, accuracy: "lowerBound" };
}

/** Returns undefined if the prefix has no quota, or the store can't say. */
async function quotaSize(
  store: Store,
  prefix: KeyName,
  how: Pick<ReadOptions, "consistency">,
): Promise<FolderSize | undefined> {
  // Reading a quota needs a leader.
  if (how.consistency === "serializable") return undefined;
  const quota = await new Quotas(store).get(bytesOf(prefix)).catch(() => undefined);
  const { keys: count, bytes } = quota ?? {};
  if (count === undefined || bytes === undefined) return undefined;
  return { count, bytes, accuracy: "exact" };
}

export function formatFolderSize({ bytes, accuracy }: FolderSize): string {
  return { exact: "", estimate: "≈ ", lowerBound: "> " }[accuracy] + formatSize(bytes);
}
