/** The value of a labelled lock's key, which tells operators about it. Who gets the lock never depends on it. */

const KINDS = ["mutex", "read", "write", "semaphore", "barrier"] as const;
/** The last time that a `Date` can hold. */
const TIME_MAX = 8.64e15;

export interface LockKind {
  readonly lock: (typeof KINDS)[number];
  /** Only a semaphore has this. */
  readonly permits?: number | undefined;
}

export interface LockNote extends LockKind {
  readonly owner?: string | undefined;
  /** When the owner asked for the lock, in milliseconds since 1970 by its own clock. */
  readonly since: number;
}

export function encodeLockNote({ lock, permits, owner, since }: LockNote): string {
  return JSON.stringify({ lock, permits, owner, since });
}

/** Returns undefined for any other value, such as an election's, or the empty one of etcd's clients. */
export function decodeLockNote(value: string): LockNote | undefined {
  if (!value.startsWith('{"lock":')) return undefined;
  let note: LockNote;
  try {
    note = JSON.parse(value) as LockNote;
  } catch {
    return undefined;
  }
  const { lock, permits = 1, owner = "", since } = note;
  const hasTime = typeof since === "number" && Math.abs(since) <= TIME_MAX;
  const hasPermits = Number.isSafeInteger(permits) && permits > 0;
  const isNote = KINDS.includes(lock) && hasTime && hasPermits && typeof owner === "string";
  return isNote ? note : undefined;
}
