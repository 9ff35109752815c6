/**
 * The revisions of a process's latest writes. A replica may lag behind them, and the cache must not keep
 * such a response. Every write passes here, so recording one is cheap, and the search is left to cache misses.
 */
import { evictOldest } from "../../../../base/bounded-map.ts";
import { compareBytes } from "../../../../base/bytes.ts";
import type { Bytes } from "../../../../base/bytes.ts";
import { KEY_BYTES_MAX, SCOPES_MAX, WRITES_MAX } from "./cache-tuning.ts";

/** One key, or a range as the link has it. */
export interface Keys {
  readonly key: Bytes;
  readonly rangeEnd?: Bytes | undefined;
}

interface Write extends Keys {
  readonly scope: string;
  readonly revision: number;
}

/** A ring, whose oldest write is at `next`. */
const writes: (Write | undefined)[] = [];
let next = 0;
/** The newest write of each scope that is not in the ring. */
const older = /* @__PURE__ */ new Map<string, number>();

export function recordWrite(scope: string, { key, rangeEnd }: Keys, revision: number): void {
  const write = { scope, key, rangeEnd, revision };
  if (key.length + (rangeEnd?.length ?? 0) > KEY_BYTES_MAX) return forgetKeys(write);
  const oldest = writes[next];
  if (oldest !== undefined) forgetKeys(oldest);
  writes[next] = write;
  next = (next + 1) % WRITES_MAX;
}

function forgetKeys({ scope, revision }: Write): void {
  older.set(scope, Math.max(older.get(scope) ?? 0, revision));
  evictOldest(older, SCOPES_MAX);
}

/** Returns a revision that includes all of the scope's writes of these keys. */
export function lastWriteOf(scope: string, keys: Keys): number {
  let revision = older.get(scope) ?? 0;
  for (const write of writes) {
    if (write?.scope !== scope || !reaches(write, keys.key) || !reaches(keys, write.key)) continue;
    revision = Math.max(revision, write.revision);
  }
  return revision;
}

/** Forgets the writes that a store has lost, because it was restored or created again. */
export function forgetWrites(scope: string): void {
  older.delete(scope);
  for (const [position, write] of writes.entries()) {
    if (write?.scope === scope) writes[position] = undefined;
  }
}

/** Whether the keys end after `start`. */
function reaches({ key, rangeEnd }: Keys, start: Bytes): boolean {
  if (!rangeEnd?.length) return compareBytes(key, start) >= 0;
  const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
  return isOpen || compareBytes(rangeEnd, start) > 0;
}
