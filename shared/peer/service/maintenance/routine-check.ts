/**
 * The schedule of the corruption check at members that may sleep. Such a member has no timer and no memory for
 * the check, so writes start it. It is therefore most likely to begin in a peak, at all members at once. So in a
 * *routine check* all members hash the same revision, and each computes one hash for its own check and the others'.
 * Its reads also yield to calls (`background-reads.ts`).
 */
import type { MvccStore } from "../../../mvcc/store.ts";

/** A routine check hashes at a multiple of this. */
const STRIDE_REVISIONS_MIN = 16_384;
const STRIDE_REVISIONS_PER_KEY = 16;

/**
 * Returns the revision at which the next check is due. A check reads all keys, so the stride grows with their
 * number. It is a power of two, so members mostly agree on it although they plan at different times.
 */
export function nextRoutineRevision({
  revision,
  keysAlive,
}: Pick<MvccStore, "revision" | "keysAlive">): number {
  const least = Math.max(STRIDE_REVISIONS_MIN, STRIDE_REVISIONS_PER_KEY * keysAlive);
  const stride = 2 ** Math.ceil(Math.log2(least));
  return (Math.floor(revision / stride) + 1) * stride;
}

/** Returns the newest revision up to this one at which a routine check may hash. */
export function lastRoutineRevision(revision: number): number {
  return revision - (revision % STRIDE_REVISIONS_MIN);
}
