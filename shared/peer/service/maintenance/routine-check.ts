/**
 * The schedule and the pace of the corruption check at members that may sleep. Such a member has no timer and
 * no memory for the check, so writes start it. It is therefore most likely to begin in a peak, at all members
 * at once. A *routine check* has three properties that make this harmless:
 *
 * - Its cost for each write doesn't grow with the store (`nextRoutineRevision`).
 * - All members hash the same revision, so each computes one hash for its own check and the others'.
 * - Its reads yield to other work (`yielding-reads.ts`).
 */
import type { MvccStore } from "../../../mvcc/store.ts";

/** A routine check hashes at a multiple of this. */
const STRIDE_REVISIONS_MIN = 16_384;
const STRIDE_REVISIONS_PER_KEY = 16;

/**
 * Returns the revision at which the next check is due. A check reads all keys and the whole history, so the
 * stride grows with both. It is a power of two, so members mostly agree on it although they plan at different times.
 */
export function nextRoutineRevision(
  store: Pick<MvccStore, "revision" | "compactRevision" | "keysAlive">,
): number {
  const { revision, compactRevision, keysAlive } = store;
  const history = revision - Math.max(0, compactRevision);
  const least = Math.max(STRIDE_REVISIONS_MIN, STRIDE_REVISIONS_PER_KEY * keysAlive, history);
  const stride = 2 ** Math.ceil(Math.log2(least));
  return (Math.floor(revision / stride) + 1) * stride;
}

/** Returns the newest revision up to this one at which a routine check may hash. */
export function lastRoutineRevision(revision: number): number {
  return revision - (revision % STRIDE_REVISIONS_MIN);
}
