/**
 * Returns whether a time is recent. In a Worker, another request may have recorded it, whose clock is a little ahead.
 * But after the wall clock has jumped back, an old time must not stay recent.
 */
export function isRecent(time: number, milliseconds: number, now: number): boolean {
  return Math.abs(now - time) < milliseconds;
}
